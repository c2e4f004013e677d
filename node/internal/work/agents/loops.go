package agents

import (
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/sched"
)

// Intervals of the node's loops.
const (
	depthInterval = 100 * time.Millisecond
	// backlogGrace is how long local agents get to take queued tasks before peers are notified.
	// Without it, most peer requests arrive just after a local agent has taken the task.
	backlogGrace = 2 * time.Millisecond
)

// timerLoop fires the lease table timers and proposes the resulting commands.
func (n *Agents) timerLoop() {
	n.Every(lease.TimerInterval, func() {
		now := n.NowMillis()
		for shard, r := range *n.Replicas.Of.Load() {
			due, asks := r.LeaseTable.Due(now)
			var cmds, pins []ledger.Command
			for _, c := range due {
				if _, ok := c.(*ledger.Pin); ok {
					pins = append(pins, c)
				} else {
					cmds = append(cmds, n.Interrupting(shard, c))
				}
			}
			if len(pins) > 0 {
				n.Background(func() { _, _ = n.CommitPins(n.Ctx, shard, pins) }) // a pin that fails is retried by its timer
			}
			for part := range slices.Chunk(cmds, route.MaxForwarded) {
				n.Propose(shard, part)
			}
			if len(asks) > 0 {
				n.askHeld(asks)
			}
		}
	})
}

// agentLoop reports recently seen agents and expires fleet requirements. On the control leader it
// also detects unresponsive agents.
func (n *Agents) agentLoop() {
	n.Every(n.directory.LivenessTick(), func() {
		n.directory.FlushSeen(n.Sessions, n.Holds.Leased(n.NowMillis()))
		n.eligibility.ExpireRequirements()
		if id, _ := n.Leaders.Of(spec.ControlShard); id == n.ID.RaftID {
			n.directory.MarkUnresponsive()
		}
	})
}

// depthLoop announces the local queue depths to the peers. A new backlog is announced after backlogGrace if
// local agents can serve it and no peer has one, and immediately otherwise. The announcement is repeated when its tasks become
// unclaimed (prefetch.go), and then every depthInterval until the backlog is gone.
func (n *Agents) depthLoop() {
	var told []lease.Depth
	var since map[string]time.Time
	var again, grace <-chan time.Time
	for {
		var list []lease.Depth
		select {
		case <-n.Ctx.Done():
			return
		case <-n.Backlog:
			if grace != nil {
				continue
			}
			if list = n.queued(); len(told) == 0 && n.Depths.empty() && n.servedHere(list) { // local agents may be between tasks
				grace = time.After(backlogGrace)
				continue
			}
		case <-grace:
			list = n.queued()
		case <-again:
			list = n.queued()
		}
		grace = nil
		if len(list) > 0 && n.assignQueuedRemote(list) {
			list = n.queued()
		}
		var wait time.Duration
		since, wait = n.markUnclaimed(list, since)
		if len(list) > 0 || len(told) > 0 {
			n.NotifyPeers(route.NotifyDepths, list) // repeated while the backlog lasts
		}
		told, again = list, nil
		if len(list) > 0 {
			again = time.After(wait)
		}
	}
}

// queued returns the non-empty local queues.
func (n *Agents) queued() (list []lease.Depth) {
	n.Sched.EachFront(func(f sched.Front) { list = append(list, depthOf(f)) })
	if n.RemoteIdle.retries.Some.Load() {
		for _, d := range n.RemoteIdle.retries.Depths() {
			list = n.withRetries(list, d)
		}
	}
	return list
}

// withRetries adds withheld retries to their queue in list.
func (n *Agents) withRetries(list []lease.Depth, d lease.Depth) []lease.Depth {
	for i := range list {
		if q := &list[i]; q.Capability == d.Capability && q.Fleet == d.Fleet && q.Band == d.Band {
			q.Queued += d.Queued
			return list
		}
	}
	for _, f := range n.fleets.All() {
		if f.FleetID == d.Fleet {
			d.Weight = f.Weight
		}
	}
	return append(list, d)
}

// servedHere reports whether local agents cover every capability in list.
func (n *Agents) servedHere(list []lease.Depth) bool {
	n.AgentSlots.Lock()
	defer n.AgentSlots.Unlock()
	for _, d := range list {
		served := false
		capability, _, _ := sched.CutScope(d.Capability)
		for _, s := range n.AgentSlots.Of {
			if served = sched.Matches(s.caps, capability) && n.eligibility.MayServe(s.home.Pool(), d.Capability); served {
				break
			}
		}
		if !served {
			return false
		}
	}
	return true
}

// heard stores a peer's queue depths and wakes the local agents that match them.
func (n *Agents) heard(from uint64, list []lease.Depth) {
	n.setDepths(from, list)
	lostBefore := n.NowMillis() - lostCreditMillis
	for _, d := range list {
		n.parked.wake(d.Queued, func(s *agentSlot, want int) int {
			if s.incoming.Load() > 0 {
				return 0
			}
			return s.wakeIf(want, func(call parkedCall) bool {
				return (call.lentTo != from || call.since < lostBefore) && sched.Matches(call.caps, d.Capability)
			})
		})
	}
}
