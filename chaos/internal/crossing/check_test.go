package crossing

import (
	"encoding/json"
	"strconv"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/node/api"
)

func TestPlantedViolationsAreCaught(t *testing.T) {
	runAgain := func(copyID string, siteFails bool) func(*Load, *job) {
		return func(l *Load, j *job) {
			l.hub.Faults.Note() // explains nothing at the site
			if siteFails {
				l.site.Faults.Note()
			}
			l.record(j.key, run{copyID: copyID, epoch: 2, at: time.Now()})
		}
	}
	for name, c := range map[string]struct {
		effect bool
		plant  func(*Load, *job)
		want   string
	}{
		"nothing":                 {true, func(*Load, *job) {}, ""},
		"repeated effect":         {true, runAgain("copy", true), oracle.RuleEffect},
		"second copy":             {false, runAgain("other", true), oracle.RuleEffect},
		"retry without a fault":   {false, runAgain("copy", false), oracle.RuleEffect},
		"retry after a fault":     {false, runAgain("copy", true), ""},
		"lost task":               {false, func(_ *Load, j *job) { j.lost = true }, oracle.RuleResult},
		"lost result":             {false, func(_ *Load, j *job) { j.seen.Result = nil }, oracle.RuleResult},
		"completed without a run": {false, func(_ *Load, j *job) { j.runs = nil }, oracle.RuleResult},
		"failed":                  {false, func(_ *Load, j *job) { j.seen.State = "failed" }, oracle.RuleResult},
		"open":                    {false, func(_ *Load, j *job) { j.seen.CompletedAt = nil }, oracle.RuleUnfinished},
		"stray":                   {false, func(l *Load, _ *job) { l.record("other", run{}) }, oracle.RulePayload},
		"cancelled after its run": {true, func(_ *Load, j *job) {
			j.cancelled = true
			j.seen.State = "cancelled"
		}, oracle.RuleEffect},
	} {
		l := New("test", new(End), new(End))
		j := l.jobs[l.add(Batch{Direction: Down}, c.effect).IdempotencyKey]
		j.id = "original"
		j.seen = api.Task{TaskID: j.id, State: "completed", CompletedAt: new(time.Now()), Result: json.RawMessage(strconv.Quote(receipt(j.key)))}
		l.record(j.key, run{copyID: "copy", epoch: 1, at: time.Now()})
		c.plant(l, j)
		var got string
		for _, v := range l.Check() {
			got += v.Rule
		}
		if got != c.want {
			t.Errorf("%s: got the violations %v, want the rule %q", name, l.Check(), c.want)
		}
	}
}
