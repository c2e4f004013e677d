package dispatch

import (
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/sched"
)

// NewTable returns the lease table for a shard replica.
func (d *Dispatcher) NewTable(shard uint32) *lease.Table {
	table := lease.NewTable(shard, d.pushReady)
	table.Now, table.Why, table.Offset, table.Class = d.router.NowMillis, d.Ranker.Choose, d.router.Cfg.Clock.Ahead.Load, d.eligibility.ClassFor
	table.Scoped = d.eligibility.ScopedCapability
	return table
}

// pushReady queues ready tasks in the scheduler.
func (d *Dispatcher) pushReady(list []lease.Ready) {
	var preferring []lease.Ready
	for i := range list {
		r := &list[i]
		if r.Prefer != nil {
			preferring = append(preferring, *r)
			continue
		}
		class, err := d.classOf(r)
		if err != nil {
			d.overflow(*r, err)
			continue
		}
		d.router.Sched.Push(r.Handle, class, r.Band, r.Millis)
	}
	d.queuePreferring(preferring)
}

// classOf returns a task's scheduler class. As a fallback, it returns the class that all fleets share for the
// task's capability.
func (d *Dispatcher) classOf(r *lease.Ready) (sched.Class, error) {
	class, err := d.router.Sched.ClassOf(r.Fleet, r.Capability)
	if err != nil {
		class, err = d.router.Sched.ClassOf("", r.Capability)
	}
	return class, err
}

// overflow defers a task for which the scheduler cannot allocate a class.
func (d *Dispatcher) overflow(r lease.Ready, err error) {
	d.router.Cfg.Logger.Error("cannot queue task: too many distinct capabilities on this node; restart the node", "layer", "L5",
		"fleet", r.Fleet, "capability", r.Capability, "error", err)
	if table := d.router.LeaseTable(lease.HandleShard(r.Handle)); table != nil {
		table.Defer(r.Handle, d.router.NowMillis()+overflowMillis)
	}
}

// overflowMillis is the delay before a task without a scheduler class is requeued.
const overflowMillis = 30_000
