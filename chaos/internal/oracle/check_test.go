package oracle

import (
	"slices"
	"testing"
	"time"
)

func at(second int64) time.Time { return time.Unix(1000+second, 0) }

func validLog() (*Log, *Task) {
	t := &Task{ID: "t1", Effect: true, Approved: at(1), LeasedUntil: at(60), Acts: []time.Time{at(4)}, State: "completed", Result: `{"key":"k"}`,
		Starts: []Start{{Agent: "a", Epoch: 2, At: at(2), Reserved: at(3)}}}
	return &Log{Tasks: map[string]*Task{"k": t}, Counts: map[string]int{"work": 1}, Events: []Event{{"1-1", "x"}, {"1-1", "x"}},
		Holds: []Hold{{"n", false, "a", at(0), at(9)}, {"n", true, "c", at(1), at(9)}, {"n", false, "b", at(9), at(12)}}}, t
}

func TestPlantedViolations(t *testing.T) {
	start := func(epoch uint64, second int64) func(*Log, *Task) {
		return func(_ *Log, t *Task) { t.Starts = append(t.Starts, Start{Agent: "b", Epoch: epoch, At: at(second)}) }
	}
	steady := func(epoch uint64) func(*Log, *Task) {
		return func(l *Log, t *Task) {
			t.Steady, t.Starts[0].Reserved = true, time.Time{}
			start(epoch, 10)(l, t)
		}
	}
	gaveUp := func(second int64) func(*Log, *Task) {
		return func(l *Log, t *Task) {
			t.Starts[0].GaveUp = at(second)
			start(3, 55)(l, t)
		}
	}
	slot := func(key string) func(*Log, *Task) {
		return func(l *Log, _ *Task) {
			l.Slots = []Hold{{"k", false, "t1", at(0), at(9)}, {key, false, "t2", at(5), at(6)}}
		}
	}
	hold := func(name string, leader bool) func(*Log, *Task) {
		return func(l *Log, _ *Task) { l.Holds = append(l.Holds, Hold{name, leader, "b", at(5), at(5)}) }
	}
	for name, c := range map[string]struct {
		plant func(*Log, *Task)
		want  []string
	}{
		"valid":                   {func(*Log, *Task) {}, nil},
		"repeated":                {func(_ *Log, t *Task) { t.Acts = append(t.Acts, at(8)) }, []string{RuleEffect}},
		"repeated after restore":  {func(_ *Log, t *Task) { t.Acts, t.Restored = append(t.Acts, at(8)), at(6) }, []string{RuleRestoreEffect}},
		"completed but not run":   {func(_ *Log, t *Task) { t.Acts = nil }, []string{RuleEffect}},
		"run but failed":          {func(_ *Log, t *Task) { t.State = "failed" }, []string{RuleEffect}},
		"healthy but failed":      {func(_ *Log, t *Task) { t.State, t.Acts = "failed", nil }, []string{RuleOperation}},
		"approved too late":       {func(_ *Log, t *Task) { t.Approved = at(5) }, []string{RuleApproval}},
		"result lost":             {func(_ *Log, t *Task) { t.Result = "" }, []string{RuleResult}},
		"verified without result": {func(_ *Log, t *Task) { t.Result, t.Verified = "", true }, nil},
		"gate bypassed":           {func(_ *Log, t *Task) { t.Result, t.Gated = `{"key":"draft"}`, true }, []string{RuleGate}},
		"restarted":               {start(3, 10), []string{RuleRestarted}},
		"restarted late":          {start(3, 55), []string{RuleRestarted}},
		"returned in an outage":   {gaveUp(50), nil},
		"stopped after a restart": {gaveUp(56), []string{RuleRestarted}},
		"restarted after lease":   {start(3, 60), nil},
		"older lease, late":       {start(1, 10), nil},
		"restarted by one leader": {steady(3), []string{RuleRestarted}},
		"restarted by the next":   {steady(1 << 60), nil},
		"limit exceeded":          {slot("k"), []string{RuleLimit}},
		"another limit key":       {slot("l"), nil},
		"two holders":             {hold("n", false), []string{RuleReserved}},
		"two leaders":             {hold("n", true), []string{RuleLeader}},
		"another name":            {hold("m", false), nil},
		"event ID reused":         {func(l *Log, _ *Task) { l.Events[1].Content = "y" }, []string{RuleEventID}},
		"several at once": {func(l *Log, t *Task) {
			l.Report(RuleCrash, "n1 exited")
			t.State = ""
			clear(l.Counts)
		}, []string{RuleCrash, RuleStalled, RuleCoverage}},
	} {
		l, task := validLog()
		c.plant(l, task)
		found := l.Check([]string{"work"})
		if !slices.EqualFunc(found, c.want, func(v Violation, rule string) bool { return v.Rule == rule && Guarantee(rule) != "" }) {
			t.Errorf("%s: got %v, want %v", name, found, c.want)
		}
	}
}

func TestExpiredGrantIsNotRecorded(t *testing.T) {
	l := NewLog()
	if l.Held(Hold{From: at(11), Until: at(10)}); len(l.Holds) != 0 {
		t.Errorf("recorded %v", l.Holds)
	}
}
