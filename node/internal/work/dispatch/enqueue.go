package dispatch

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/sched"
)

// NewTable returns the lease table for a shard replica.
func (d *Dispatcher) NewTable(shard uint32) *lease.Table {
	table := lease.NewTable(shard, d.pushReady)
	table.Now, table.Why, table.Offset, table.Class = d.router.NowMillis, d.Ranker.Choose, d.router.Cfg.Clock.Ahead.Load, d.eligibility.ClassFor
	table.Scoped = d.eligibility.ScopedCapability
	table.Takeovers = &d.Takeovers
	table.Lower(d.router.Cfg.Thresholds)
	return table
}

// pushReady queues ready tasks in the scheduler. A waiting agent gets the first task that it can run, so the higher
// priorities are queued first.
func (d *Dispatcher) pushReady(list []lease.Ready) {
	if len(list) > 0 && list[0].Requeued {
		d.clearPartitions(list)
	}
	var bands uint
	for i := range list {
		bands |= 1 << list[i].Band
	}
	for band := sched.Band(task.PriorityCritical); bands != 0; band-- {
		if bands&(1<<band) != 0 {
			d.pushBand(list, band, true)
			d.pushBand(list, band, false)
		}
		bands &^= 1 << band
	}
}

// clearPartitions empties the partitions that a shard's backlog is about to enter. The rest of an earlier backlog would
// hide the age of this one.
func (d *Dispatcher) clearPartitions(backlog []lease.Ready) {
	shard := lease.HandleShard(backlog[0].Handle)
	table := d.router.LeaseTable(shard)
	buf := make([]sched.Handle, lease.MaxLeases)
	for i := range backlog {
		if !backlog[i].First {
			continue
		}
		class, err := d.classOf(&backlog[i])
		if err != nil || table == nil {
			continue
		}
		part := d.router.Sched.Partition(class, shard)
		for count := len(buf); part != class && count == len(buf); {
			count = d.router.Sched.TakeFront(part, backlog[i].Band, buf)
			for _, h := range buf[:count] {
				table.Requeue(h) // ignores a stale handle
			}
		}
	}
}

// pushBand queues the started or the new tasks of one band.
func (d *Dispatcher) pushBand(list []lease.Ready, band sched.Band, started bool) {
	var preferring []lease.Ready
	for i := range list {
		switch r := &list[i]; {
		case r.Band != band || r.Started != started:
		case r.Prefer != nil:
			preferring = append(preferring, *r)
		default:
			d.queueFor(*r, "")
		}
	}
	d.queuePreferring(preferring)
}

// Stale reports whether a handle no longer refers to a waiting task.
func (d *Dispatcher) Stale(h sched.Handle) bool {
	table := d.router.LeaseTable(lease.HandleShard(h))
	return table == nil || table.Stale(h)
}

// classOf returns a task's scheduler class. As a fallback, it returns the class that all fleets share for the
// task's capability.
func (d *Dispatcher) classOf(r *lease.Ready) (sched.Class, error) {
	class, err := d.router.Sched.ClassOf(r.Fleet, r.Capability)
	if err != nil {
		class, err = d.router.Sched.ClassOf("", r.Capability)
	}
	if err == nil && r.Started && d.router.FormatOf(spec.ControlShard) >= ledger.Format5 { // older releases cannot ask for such a queue
		class = d.router.Sched.StartedClass(class)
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
