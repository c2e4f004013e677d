package agents

import (
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/sched"
)

// agentSlots holds the slots of the agents that lease through this node.
type agentSlots struct {
	sync.Mutex
	Of map[string]*agentSlot
}

// CloseSlots closes all agent slots. Waiting lease calls return no tasks.
func (n *Agents) CloseSlots() {
	n.AgentSlots.Lock()
	defer n.AgentSlots.Unlock()
	for _, s := range n.AgentSlots.Of {
		s.close()
	}
}

// TasksChanged updates statistics and local leases from task events, and notifies agents of revocations.
func (n *Agents) TasksChanged(_ uint32, events []ledger.Event) {
	n.scores.Applied(events)
	n.followHandoffs(events)
	if gone := n.Holds.Applied(events); len(gone) > 0 {
		n.Sessions.tell(gone)
	}
}

// TasksReloaded checks this node's leases in the shard with its leader. The leader also replicates the skipped
// attempts' trust counts. Affinity owners are only hints.
func (n *Agents) TasksReloaded(shard uint32) {
	for _, w := range n.Holds.WitnessedOf(shard) {
		if e, known := n.CurrentEvent(w.ID); !known || e.State.Terminal() || e.Epoch >= w.Epoch {
			n.Holds.DropWitness(w.ID, w.Epoch)
		}
	}
	if n.Holds.Recheck(shard) {
		n.Background(n.dropOverdue)
	}
}

// NewTable returns the lease table for a shard replica.
func (n *Agents) NewTable(shard uint32) *lease.Table {
	d := lease.NewTable(shard, n.pushReady)
	d.Now, d.Why, d.Offset, d.Class = n.NowMillis, n.Ranker.Choose, n.Cfg.Clock.Ahead.Load, n.eligibility.ClassFor
	d.Scoped = n.eligibility.ScopedCapability
	return d
}

// StartTable enables leasing after this node becomes a shard's leader. Tasks from earlier terms wait
// until existing leases are recovered.
func (n *Agents) StartTable(shard uint32, term uint64) {
	if d := n.LeaseTable(shard); d != nil {
		d.Begin(term)
	}
	n.awaitReturns()
	n.recoverLeases(shard, term)
}

// pushReady queues ready tasks in the scheduler.
func (n *Agents) pushReady(list []lease.Ready) {
	var preferring []lease.Ready
	for i := range list {
		r := &list[i]
		if r.Prefer != nil {
			preferring = append(preferring, *r)
			continue
		}
		class, err := n.classOf(r)
		if err != nil {
			n.overflow(*r, err)
			continue
		}
		n.Sched.Push(r.Handle, class, r.Band, r.Millis)
	}
	n.queuePreferring(preferring)
}

// classOf returns a task's scheduler class. As a fallback, it returns the class that all fleets share for the
// task's capability.
func (n *Agents) classOf(r *lease.Ready) (sched.Class, error) {
	class, err := n.Sched.ClassOf(r.Fleet, r.Capability)
	if err != nil {
		class, err = n.Sched.ClassOf("", r.Capability)
	}
	return class, err
}

// overflow defers a task for which the scheduler cannot allocate a class.
func (n *Agents) overflow(r lease.Ready, err error) {
	n.Cfg.Logger.Error("cannot queue task: too many distinct capabilities on this node; restart the node", "layer", "L5",
		"fleet", r.Fleet, "capability", r.Capability, "error", err)
	if d := n.LeaseTable(lease.HandleShard(r.Handle)); d != nil {
		d.Defer(r.Handle, n.NowMillis()+overflowMillis)
	}
}

// overflowMillis is the delay before a task without a scheduler class is requeued.
const overflowMillis = 30_000
