package audit

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/spec"
)

// After a loss of history, a shard's audit log reuses the numbers and offsets of the lost records. A reader's cursor
// may therefore point into a log that no longer exists.

// Losses returns the losses of history that this node's replica of a shard knows.
func (n *Audit) Losses(shard uint32) (list []ledger.Loss) {
	if shard == spec.ControlShard {
		n.Control.View(func(c *control.Control) { list = c.Losses() })
	} else if m := n.TaskShard(shard); m != nil {
		m.View(func(t *task.Tasks) { list = t.Losses() })
	}
	return list
}

// lostAt returns the number of the record that reports the loss of position p, or 0 if p is not known to be lost.
func (n *Audit) lostAt(ctx context.Context, shard uint32, p position) uint64 {
	for _, loss := range slices.Backward(n.Losses(shard)) {
		if loss.Seq > p.head.Seq {
			continue
		}
		if p.offset > n.journalEnd(shard).offset && n.WaitCaughtUp(ctx, shard) != nil {
			return 0
		}
		end := n.journalEnd(shard)
		bad, _ := n.walkShard(ctx, shard, p, func(*ledger.Record, []byte, position) bool { return false }) // the reader gets the same error
		if bad != nil || p.offset >= end.offset && p != end {
			return loss.Seq
		}
		return 0
	}
	return 0
}

// Resume returns p, or the end of the history that was kept if p lies in a lost one.
func (n *Audit) Resume(ctx context.Context, shard uint32, p Position) (Position, error) {
	seq := n.lostAt(ctx, shard, importPosition(p))
	if seq == 0 {
		return p, nil
	}
	start, err := n.FloorHere(shard)
	if err != nil {
		return p, err
	}
	kept := start.position
	_, err = n.walkShard(ctx, shard, kept, func(r *ledger.Record, _ []byte, next position) bool {
		if r.Seq < seq {
			kept = next
		}
		return r.Seq < seq
	})
	return exportPosition(kept), err
}
