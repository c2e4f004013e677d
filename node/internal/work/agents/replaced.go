package agents

import (
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/directory"
)

// No process uses a generated agent ID twice. The control leader therefore deregisters such an agent once its
// connection and leases have ended. Its deployment keeps its evidence.
//
// A closed connection does not prove that the process has ended. The agent may come back with late results, which count
// only while it is registered. It stays until a healthy agent of its pool offers one of its capabilities, and can thus run
// those tasks again.
const (
	replacedAfter    = time.Minute
	replacedInterval = 5 * time.Second
	maxReplaced      = 256 // agents deregistered per interval
)

// replacedAgents deregisters the agents that have been replaced.
type replacedAgents struct {
	agents *Agents
}

func (r replacedAgents) loop() {
	n := r.agents
	heldAt := map[string]int64{} // when each absent agent was last found to hold a lease
	n.Every(replacedInterval, func() {
		status, _ := n.Store.ShardStatus(spec.ControlShard) // read before the agents, so that a later registration survives
		if !status.Ready || n.FormatOf(spec.ControlShard) < ledger.Format3 {
			clear(heldAt)
			return
		}
		now := n.LedgerMillis()
		next := map[string]int64{}
		var cmds []ledger.Command
		for _, id := range r.list(now - replacedAfter.Milliseconds()) {
			next[id] = heldAt[id]
			if len(cmds) == maxReplaced {
				continue
			}
			if r.agents.mayHoldLeases(id) {
				next[id] = now
			} else if now-heldAt[id] >= replacedAfter.Milliseconds() {
				cmds = append(cmds, &control.AgentDeregisterAsOf{ID: id, AsOf: status.Applied})
			}
		}
		heldAt = next
		cmds = slices.DeleteFunc(cmds, func(c ledger.Command) bool { // it may have come back during the queries
			a, _ := n.directory.Local(c.(*control.AgentDeregisterAsOf).ID)
			return !isAbsent(&a)
		})
		if len(cmds) > 0 {
			n.DoLocal(n.Ctx, spec.ControlShard, cmds) // the next round repeats what fails
		}
	})
}

func isAbsent(a *control.Agent) bool {
	return a.State == control.AgentOffline || a.State == control.AgentUnresponsive
}

// list returns the agents with a generated ID that have been absent since the given time, and are replaced.
func (r replacedAgents) list(sinceMillis int64) (ids []string) {
	var absent []control.Agent
	type offer struct{ pool, action, target string }
	offerOf := func(a *control.Agent, c control.CapabilitySpec) offer {
		return offer{r.agents.fleets.HomeOf(a).Pool(), c.Action, c.Target}
	}
	offered := map[offer]bool{}
	r.agents.Control.View(func(c *control.Control) {
		c.EachAgent(func(_ int, a *control.Agent) {
			if isAbsent(a) && a.UpdatedMillis <= sinceMillis && directory.HasGeneratedID(a.Manifest) {
				absent = append(absent, *a)
			}
		})
		if len(absent) == 0 {
			return
		}
		c.EachAgent(func(_ int, a *control.Agent) {
			for i := 0; a.State == control.AgentHealthy && i < len(a.Capabilities); i++ {
				offered[offerOf(a, a.Capabilities[i])] = true
			}
		})
	})
	for i := range absent {
		a := &absent[i]
		if slices.ContainsFunc(a.Capabilities, func(c control.CapabilitySpec) bool { return offered[offerOf(a, c)] }) {
			ids = append(ids, a.ID)
		}
	}
	return ids
}

// mayHoldLeases reports whether an agent holds a lease, or a shard cannot tell.
func (n *Agents) mayHoldLeases(agent string) bool {
	for shard := uint32(1); shard < n.Shards(); shard++ {
		if n.Stalled(shard) {
			return true
		}
		list, err := route.QueryLeader(n.Ctx, n.Router, shard, route.MethodLeasesOf, leasesOfRequest{shard, agent}, n.leasesOfHere)
		if err != nil || len(list) > 0 {
			return true
		}
	}
	return false
}
