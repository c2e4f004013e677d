package console

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Running, retried, stolen and handed-off attempts each get their own timeline segment.
func TestTimelineSegments(t *testing.T) {
	now := time.Now()
	over := api.TaskTxn{Handoffs: []api.Handoff{{State: api.HandoffAccepted, From: "ann", To: "bob"}, {State: "refused", From: "bob", To: "cy"}}}
	for want, x := range map[course]api.Task{
		{"running", "run", "", ""}:                  {State: "running", AgentID: "bob"},
		{"running", "turn", "stolen from", "ann"}:   {State: "running", AgentID: "bob", StolenFrom: "ann"},
		{"running", "hand", "handed off by", "ann"}: {State: "running", AgentID: "bob", TaskTxn: over},
		{"ready", "wait", "", ""}:                   {State: "ready"},
		{"retrying", "back", "", ""}:                {State: "ready", Attempts: 1},
		{"in doubt", "doubt", "", ""}:               {State: "unknown"},
	} {
		if got := courseOf(x); got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
	failed := now.Add(-time.Minute)
	l := lifeOf(&api.Task{State: "ready", Attempts: 1, CreatedAt: failed.Add(-time.Minute), UpdatedAt: failed}, axis{now.Add(-2 * time.Minute), now})
	if len(l.Bars) != 3 || l.Bars[0].Kind != "run" || l.Bars[1].Kind != "bad" || l.Bars[2].Kind != "back" {
		t.Errorf("%+v", l)
	}
}

// The timeline shows no activity between attempts, or for a task that was never leased.
func TestTimelineOmitsIdleTime(t *testing.T) {
	at := func(s int) time.Time { return time.Unix(1000+int64(s), 0) }
	failed := func(s int) api.Record {
		return api.Record{Verb: "fail", From: "running", To: "failed", AgentID: "a", Time: at(s), AssignedAt: at(s - 1), StartedAt: at(s - 1)}
	}
	end := at(101)
	d := threadOf(&api.Task{State: "failed", CreatedAt: at(0), CompletedAt: &end}, []api.Record{failed(2), {Verb: "retry", From: "failed", To: "ready", Time: at(99)}, failed(101)}, at(200), false)
	for _, p := range d.Parts {
		if p.to.Sub(p.from) > 2*time.Second {
			t.Errorf("%s for %s", p.Kind, p.to.Sub(p.from))
		}
	}
	if list := phases(&api.Task{State: "cancelled", CreatedAt: at(0), UpdatedAt: at(9)}, at(10)); len(list) != 1 || list[0].Kind != "wait" {
		t.Errorf("%+v", list)
	}
}

// Updates slow down as the number of distinct open pages grows.
func TestPace(t *testing.T) {
	for _, c := range []struct{ pages, rendered, beats int }{{1, 1, 1}, {50, 4, 1}, {8, 8, 1}, {9, 9, 2}, {50, 50, 7}, {1000, 4, 5}} {
		if p := (&changeNotifier{listeners: c.pages}); p.pace(c.rendered) != c.beats {
			t.Errorf("%+v wait %d beats", c, p.pace(c.rendered))
		}
	}
}

func TestTimelineRunsDuringTheFirstStep(t *testing.T) {
	created := time.Now()
	began, saved := created.Add(time.Second), created.Add(6*time.Second)
	l := stepList{values: []*api.Step{{OpenedAt: began, At: saved}}}
	records := l.withStarts([]api.Record{{Verb: "step", AgentID: "a", Time: saved}, {Verb: "suspend", AgentID: "a", To: "submitted", Time: saved}})
	parts := threadOf(&api.Task{State: "submitted", CreatedAt: created}, records, saved, false).Parts
	if len(parts) != 2 || parts[1].Kind != "run" || !parts[1].from.Equal(began) {
		t.Errorf("%+v", parts)
	}
}
