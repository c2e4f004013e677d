package route

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// A task can be cancelled or time out while its lease exists only in the leader's memory. The audit
// records must still name the lease holder.

// Interrupting converts a Cancel or Timeout of a task with an in-memory lease to an Interrupt command that
// carries the lease. It returns other commands unchanged.
func (n *Router) Interrupting(shard uint32, c ledger.Command) ledger.Command {
	var x *task.Interrupt
	switch c := c.(type) {
	case *ledger.Attributed:
		return &ledger.Attributed{By: c.By, Command: n.Interrupting(shard, c.Command)}
	case *task.Cancel:
		x = &task.Interrupt{ID: c.ID, By: c.By, Reason: c.Reason}
	case *task.Timeout:
		x = &task.Interrupt{ID: c.ID, TimedOut: true}
	default:
		return c
	}
	d := n.LeaseTable(shard)
	if d == nil || n.FormatOf(shard) < ledger.Format2 {
		return c
	}
	l, _, held := d.Overlay(x.ID)
	if !held {
		return c
	}
	x.Agent, x.Epoch, x.AssignedMillis, x.StartedMillis = l.Agent, l.Epoch, l.Assigned+d.Offset(), l.Started
	if x.StartedMillis != 0 {
		x.StartedMillis += d.Offset()
	}
	return x
}
