package lease

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// checkHands verifies that the per-agent lease lists match the leases.
func (d *Table) checkHands() error {
	d.mu.Lock()
	want, of := map[string]int{}, map[ledger.TaskID]string{}
	for _, s := range d.mu.slots {
		if s.lease.Agent != "" && !s.brief.Self {
			want[s.lease.Agent]++
			of[s.brief.ID] = s.lease.Agent
		}
	}
	agents := slices.Collect(maps.Keys(d.mu.holders.of))
	opened := d.mu.opened
	d.mu.Unlock()
	for agent := range want {
		if !slices.Contains(agents, agent) {
			return fmt.Errorf("%s holds %d and is not known", agent, want[agent])
		}
	}
	for _, agent := range agents {
		list, more, knows := d.HeldBy(agent)
		if knows != opened || opened && (more != 0 || len(list) != want[agent]) {
			return fmt.Errorf("%s holds %d, listed are %d and %d more (%t)", agent, want[agent], len(list), more, knows)
		}
		for _, x := range list {
			if of[x.ID] != agent {
				return fmt.Errorf("%s is said to hold %s, which %q holds", agent, x.ID, of[x.ID])
			}
		}
	}
	return nil
}

// TestPerAgentLeaseLists exceeds the limits on tracked agents and on listed leases per agent.
func TestPerAgentLeaseLists(t *testing.T) {
	var queued []sched.Handle
	d := NewTable(1, func(list []Ready) {
		for _, r := range list {
			queued = append(queued, r.Handle)
		}
	})
	d.Lead(1, func(func(ledger.Brief) bool) {})
	d.Open(1, nil, 1)
	brief := func(i int) ledger.Brief {
		return ledger.Brief{ID: ledger.NewTaskID(1, 1000, uint64(i)), Capability: "a:x", State: ledger.StateReady, LeaseMillis: 1000}
	}
	for i := range MaxLeases + 2 {
		d.Applied([]ledger.Event{{Brief: brief(i)}})
	}
	d.LeaseTo(queued[:MaxLeases+1], "many", 1, 1, nil)
	if list, more, _ := d.HeldBy("many"); len(list) != MaxLeases || more != 1 {
		t.Errorf("%d listed and %d more", len(list), more)
	}
	for i := range MaxLeases + 1 {
		g := brief(i)
		g.State = ledger.StateCompleted
		d.Applied([]ledger.Event{{Brief: g}})
	}
	if list, more, _ := d.HeldBy("many"); len(list) != 0 || more != 0 {
		t.Errorf("%d listed and %d more of tasks that ended", len(list), more)
	}
	for i := range holdersKept + 1 { // each agent leases the last task and returns it
		h := queued[len(queued)-1]
		g := d.LeaseTo([]sched.Handle{h}, fmt.Sprint("agent-", i), 1, 1, nil)
		if err := d.checkHands(); len(g) != 1 || err != nil {
			t.Fatalf("agent %d: %v %v", i, g, err)
		}
		d.GiveBack(g[0].ID, g[0].Epoch)
	}
	if n := len(d.mu.holders.of); n > holdersKept {
		t.Errorf("%d agents remembered, most with nothing", n)
	}
}
