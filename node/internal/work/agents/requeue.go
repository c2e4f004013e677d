package agents

import (
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/sched"
)

// eligibilityChanged applies a change in which agents may take which tasks. See [eligibility.Service.Watch].
func (n *Agents) eligibilityChanged(requeue bool) {
	if requeue {
		n.reclassify()
	} else {
		n.Background(n.wakeAll)
	}
}

// reclassify moves queued tasks to the scheduler classes that the current fleet requirements call for.
func (n *Agents) reclassify() {
	if n.Store == nil { // still starting: there are no queues or waiting agents
		return
	}
	for _, r := range *n.Replicas.Of.Load() {
		r.LeaseTable.Reclassify()
	}
	n.Background(func() {
		n.reclassifying.Lock()
		defer n.reclassifying.Unlock()
		for shard := range n.LedHere() {
			if d := n.LeaseTable(shard); d != nil {
				d.Again()
			}
		}
		n.wakeAll()
	})
}

// wakeAll wakes all waiting lease calls, because each agent may now qualify for different tasks.
func (n *Agents) wakeAll() {
	n.AgentSlots.Lock()
	defer n.AgentSlots.Unlock()
	for _, s := range n.AgentSlots.Of {
		s.wake(lease.MaxAgents)
	}
}

// EvidenceChanged makes an agent's waiting lease calls decide again which tasks it may take. It runs on a shard's
// goroutine.
func (n *Agents) EvidenceChanged(agent string, worse bool) {
	if !n.eligibility.Reconsider(agent, worse) {
		return
	}
	if s := n.localSlot(agent); s != nil {
		s.wake(lease.MaxAgents)
	}
}

// wakeAble wakes up to n waiting lease calls that match a guarded or scoped capability, and returns the number woken.
func (s *agentSlot) wakeAble(capability string, n int) int {
	return s.wakeIf(n, func(call parkedCall) bool { return sched.Matches(call.caps, capability) })
}

// updateWeights passes the weights in the fleet records to the scheduler.
func (n *Agents) updateWeights() {
	weights := map[string]int{}
	for _, f := range n.fleets.All() {
		if f.Weight > 0 {
			weights[f.FleetID] = f.Weight
		}
	}
	n.Sched.SetFleetWeights(weights)
}
