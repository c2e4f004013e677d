package lease

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/sched"
)

// MoveRequest asks a shard leader to move leases to another agent.
type MoveRequest struct {
	From     string      `json:"from"`
	FromNode uint64      `json:"from_node"`
	FromLoad float64     `json:"from_load"`
	To       string      `json:"to"`
	Node     uint64      `json:"node"`
	ToLoad   float64     `json:"to_load"`
	Caps     []string    `json:"caps"`
	Tasks    []WireGrant `json:"tasks"`
}

// StealInfo records the agent that a lease was stolen from, and both agents' loads.
type StealInfo struct {
	From     string  `json:"from"`
	FromLoad float64 `json:"from_load"`
	ToLoad   float64 `json:"to_load"`
}

// Move transfers leases between agents and returns the commands that record the transfer. A lease
// in the log moves only when its command is applied.
func (d *Table) Move(q *MoveRequest, node string, nowMillis int64) (moved []WireGrant, cmds []ledger.Command, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.term == 0 || !d.mu.opened {
		return nil, nil, false
	}
	for _, x := range q.Tasks {
		i, known := d.find(x.ID)
		if !known {
			continue
		}
		s := d.slot(i)
		b := &s.brief
		if s.lease.Agent != q.From || s.lease.Epoch != x.Epoch || s.ending || s.leasing || b.Self || !b.Logged && s.lease.Started != 0 ||
			!sched.Matches(q.Caps, d.Class(b)) {
			continue
		}
		if d.pastDeadline(s, nowMillis) {
			continue
		}
		c := &task.Steal{ID: x.ID, From: q.From, FromEpoch: x.Epoch, Agent: q.To, Node: node, FromLoad: thousandths(q.FromLoad), ToLoad: thousandths(q.ToLoad)}
		g := WireGrant{ID: x.ID, LeaseMillis: b.LeaseMillis, Attempt: b.Attempts + 1, Logged: b.Logged, HasSteps: b.HasSteps, Isolation: b.Isolation}
		if !b.Logged {
			s.epoch, s.last = max(s.epoch+1, d.mu.term<<EpochTermShift|1), q.To
			s.lease = lease{Agent: q.To, node: q.Node, Epoch: s.epoch, Assigned: nowMillis, Expires: nowMillis + b.LeaseMillis,
				confirmBy: nowMillis + confirmMillis, pinAt: nowMillis + pinAfterMillis}
			s.lease.stealInfo = &StealInfo{q.From, q.FromLoad, q.ToLoad}
			if s.wait != nil {
				s.wait.dropPin() // as the command does
			}
			d.linkHolder(i, q.To)
			s.why = d.Why(d.Scoped(b), q.To)
			d.rearm(i)
			c.Epoch, g.Epoch = s.epoch, s.epoch
		}
		moved, cmds = append(moved, g), append(cmds, c)
	}
	return moved, cmds, true
}

// MarkStolen records which agent a lease was stolen from, after the move was committed to the log. It also
// marks the lease as in transit.
func (d *Table) MarkStolen(id ledger.TaskID, epoch uint64, q *MoveRequest, nowMillis int64) {
	d.Unconfirm(id, epoch, q.Node, nowMillis)
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(id); ok && d.slot(i).lease.Epoch == epoch {
		d.slot(i).lease.stealInfo = &StealInfo{q.From, q.FromLoad, q.ToLoad}
		d.slot(i).why = d.Why(d.Scoped(&d.slot(i).brief), q.To)
	}
}

// ExplainSteal describes how the lease was stolen, or returns "" if it was not.
func (l *lease) ExplainSteal() string {
	if l.stealInfo == nil {
		return ""
	}
	return fmt.Sprintf("stolen by %s (load %s) from %s (load %s) at %s", l.Agent, share(l.stealInfo.ToLoad), l.stealInfo.From, share(l.stealInfo.FromLoad),
		spec.TimeOf(l.Assigned).Format(time.RFC3339))
}

// From returns the agent that the lease was stolen from, or "".
func (l *lease) From() string {
	if l.stealInfo == nil {
		return ""
	}
	return l.stealInfo.From
}

func thousandths(load float64) uint32 { return uint32(min(max(load, 0), 1)*task.MaxLoad + 0.5) }
