package lease

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

func TestShareOfVictim(t *testing.T) {
	for waiting, want := range map[int]int{1: 1, 2: 1, 3: 2, 10: 5, 2 * StealBatch: StealBatch, 2*StealBatch + 1: StealBatch, 1000: StealBatch} {
		if got := (&Victim{Waiting: waiting}).Share(MaxLeases); got != want {
			t.Errorf("of %d: %d, want %d", waiting, got, want)
		}
	}
	if got := (&Victim{Waiting: 10}).Share(3); got != 3 {
		t.Errorf("with room for 3: %d", got)
	}
}

// A recall takes the oldest leases first. It takes only unstarted leases that have waited long
// enough and that the stealing agent can run.
func TestRecallOrder(t *testing.T) {
	h := NewHoldings(time.Now)
	id := func(n uint64) ledger.TaskID { return ledger.NewTaskID(1, 1000, n) }
	for n := range uint64(6) {
		g := &Grant{ID: id(n), Epoch: 7, LeaseMillis: 1000, Action: "do", Target: "it"}
		if n == 3 {
			g.Target = "other"
		}
		h.Admit(g, "a", "", int64(100-n)*10)
	}
	h.Begin(id(5), 7)
	h.Begin(id(4), 6) // stale epoch: ignored
	h.Add(id(9), "a", "", 7, 1000, 0)
	if w := h.Waiting(); len(w) != 1 || w[0].Waiting != 6 || w[0].Held != 7 {
		t.Fatalf("%+v", w)
	}
	now := int64(1000) + stealResidence
	names := func(list []Grant) (s string) {
		for _, g := range list {
			s += fmt.Sprint(g.ID[15]&7, " ")
		}
		return s
	}
	if got := names(h.Recall("a", []string{"do:it"}, 2, now-20)); got != "4 2 " {
		t.Errorf("recalled %s", got)
	}
	if got := names(h.Recall("a", []string{"do:*"}, 9, now)); got != "3 1 0 " {
		t.Errorf("then %s", got)
	}
	if got := names(h.Recall("a", []string{"*:*"}, 9, now+recallAgain-21)); got != "" {
		t.Errorf("again, too soon: %s", got)
	}
	if got := names(h.Recall("a", []string{"*:*"}, 9, now+recallAgain-20)); got != "4 2 " {
		t.Errorf("again %s", got)
	}
	if caps, next := h.Stealable(map[string]struct{}{"a": {}}, now+recallAgain-20); len(caps) != 0 || next != now+recallAgain {
		t.Errorf("ripe %v, next %d", caps, next)
	}
	h.Begin(id(4), 7)
	h.DropAgent("a")
	if len(h.mu.agents) != 0 || h.Busy("a") {
		t.Errorf("after everything is gone: %v", h.mu.agents)
	}
}

// A lease moves only if the victim still holds it, has not started it, and the stealing agent can
// run it. The move fences the old epoch.
func TestTableMove(t *testing.T) {
	var pushed []sched.Handle
	d := NewTable(1, func(list []Ready) {
		for _, r := range list {
			pushed = append(pushed, r.Handle)
		}
	})
	ids := map[string]ledger.TaskID{}
	var events []ledger.Event
	for _, n := range []string{"a", "b", "c", "d"} {
		ids[n] = taskNamed(n)
		b := ledger.Brief{ID: ids[n], Capability: "do:it", State: ledger.StateReady, LeaseMillis: 60_000, ReadyMillis: scriptStart}
		if n == "d" {
			b.Capability = "do:other"
		}
		events = append(events, ledger.Event{Brief: b})
	}
	q := MoveRequest{From: "v", To: "t", Node: 7, FromLoad: .9, ToLoad: .1, Caps: []string{"do:it"}}
	if _, _, ok := d.Move(&q, "n2", scriptStart); ok {
		t.Fatal("a follower moved a lease")
	}
	d.Lead(2, func(func(ledger.Brief) bool) {})
	d.Open(2, nil, scriptStart)
	d.Applied(events)
	got := map[ledger.TaskID]uint64{}
	for _, g := range d.LeaseTo(pushed, "v", 6, scriptStart, nil) {
		got[g.ID] = g.Epoch
		q.Tasks = append(q.Tasks, WireGrant{ID: g.ID, Epoch: g.Epoch})
	}
	d.Renew(&RenewRequest{ID: ids["b"], Agent: "v", Node: 6, Epoch: got[ids["b"]], Start: true}, scriptStart) // started
	d.AdmitSettlement(ids["c"], "v", got[ids["c"]], scriptStart)                                              // settling
	moved, cmds, ok := d.Move(&q, "n2", scriptStart+500)
	if !ok || len(moved) != 1 || moved[0].ID != ids["a"] || moved[0].Epoch <= got[ids["a"]] || len(cmds) != 1 {
		t.Fatalf("moved %+v, %v", moved, ok)
	}
	if s := *cmds[0].(*ledger.Steal); s != (ledger.Steal{ID: ids["a"], From: "v", FromEpoch: got[ids["a"]], Agent: "t", Node: "n2", Epoch: moved[0].Epoch, FromLoad: 900, ToLoad: 100}) {
		t.Errorf("%+v", s)
	}
	if _, v := d.Renew(&RenewRequest{ID: ids["a"], Agent: "v", Node: 6, Epoch: got[ids["a"]]}, scriptStart+600); v != ClaimStale {
		t.Errorf("the old holder's renewal: %s", verdictNames[v])
	}
	if again, _, _ := d.Move(&q, "n2", scriptStart+700); len(again) != 0 {
		t.Errorf("moved again: %+v", again)
	}
	if l, _, _ := d.Overlay(ids["a"]); l.Agent != "t" || l.node != 7 || l.From() != "v" || l.confirmed || l.ExplainSteal() == "" {
		t.Errorf("%+v", l)
	}
	if _, _, from, v := d.AdmitSettlement(ids["a"], "t", moved[0].Epoch, scriptStart+800); v != ClaimValid || from != "v" {
		t.Errorf("the thief's end: from %q, %s", from, verdictNames[v])
	}
}
