package reserve

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// A workflow that reads under a lock saves the value as a step. If the lock ended with the lease, the replay would
// act on a stale value. The reservation of a block therefore belongs to the task:
//
//   - It outlasts suspensions, crashes and retries once the task has saved a step, even one that failed and runs again.
//   - It ends when the task finishes, continues with a new input or starts to roll back. An undo task may need it.
//   - Each block has its own, so a replay that leaves an earlier block does not release a later one.

// blockTTL is the default duration of a block's reservation. Each replay renews it.
const blockTTL = 366 * 24 * time.Hour

func (n *Reserve) parseBlock(in *api.NewReservation, x *task.Reservation) *api.Error {
	switch {
	case in.Block == "" && in.Replay:
		return problem.InvalidReservation.Errorf("replay requires block")
	case in.Block == "":
		return nil
	case in.TaskID == "":
		return problem.InvalidReservation.Errorf("block requires task_id")
	case n.FormatOf(spec.ControlShard) < ledger.Format5:
		return problem.UpgradeNotFinished("a reservation for a block")
	case in.TTLSeconds == 0:
		x.Millis = blockTTL.Milliseconds()
	}
	x.Block = in.Block
	return nil
}

// progressOf returns the fields of a holder that decide about the task's blocks.
func progressOf(t *task.Task) holder {
	return holder{HasSteps: t.Steps.Seq > 0, StepSeq: t.Steps.Seq, Continuation: uint64(t.Steps.Continuations),
		Stopped: t.State == ledger.StateRollingBack || t.State == ledger.StateUnknown}
}

// enterBlock tells a child's shard about a block before its lock is requested, so that no step in it comes earlier.
func (n *Reserve) enterBlock(ctx context.Context, x *task.Reservation, h *holder) error {
	if !h.MarksBlocks || slices.Contains(h.OpenBlocks, x.Block) {
		return nil
	}
	return n.Do(ctx, x.Task.Shard(), []ledger.Command{&task.MarkBlock{ID: x.Task, Block: x.Block}})[0].Err
}

// leaveBlock reverses enterBlock. If that fails, the child merely waits out its outages itself.
func (n *Reserve) leaveBlock(ctx context.Context, x *task.Reservation) {
	h := n.holdersOf(ctx, []ledger.TaskID{x.Task}, nil)[x.Task]
	if slices.Contains(h.OpenBlocks, x.Block) {
		n.Do(ctx, x.Task.Shard(), []ledger.Command{&task.MarkBlock{ID: x.Task, Block: x.Block, Left: true}})
	}
}

// blockToRelease returns a reservation if it belongs to a block, and rejects its release while it is lent. A replay
// that gives up waiting for the return would otherwise lose the lock and keep its steps.
func (n *Reserve) blockToRelease(ctx context.Context, id ledger.TaskID) (*task.Reservation, error) {
	isPlain := false
	if m := n.TaskShard(id.Shard()); m != nil {
		m.View(func(t *task.Tasks) {
			x, found := t.Reservation(id)
			isPlain = found && x.Block == ""
		})
	}
	if isPlain || n.FormatOf(spec.ControlShard) < ledger.Format6 {
		return nil, nil
	}
	a, err := n.inspect(ctx, id)
	switch {
	case err != nil:
		return nil, problem.From(err)
	case !a.Found || a.Stored.Block == "":
		return nil, nil
	case a.Stored.Lent:
		return nil, problem.ReservationLent(a.Is.ReservationID, a.Is.TaskID)
	}
	return a.Stored, nil
}

// endBlocks releases the reservations of blocks that their tasks have left. If a block has steps, its task records
// the loss first, so that a retry does not trust them. After an error, the next round tries again.
func (n *Reserve) endBlocks(left []ownedReservation, holders map[ledger.TaskID]holder) {
	var lost, unused []ownedReservation
	var cmds []ledger.Command
	for _, x := range left {
		if h := holders[x.Task]; h.Continuation == x.Continuation && h.StepSeq > x.StepSeq {
			lost = append(lost, x)
			cmds = append(cmds, &task.LoseLock{ID: x.Task, Since: x.StepSeq})
		} else {
			unused = append(unused, x)
		}
	}
	n.endOwned(unused)
	if len(cmds) == 0 {
		return
	}
	n.Decide(n.Ctx, cmds, func(i int) uint32 { return lost[i].Task.Shard() }, func(i int, a route.CommandResult) {
		if a.Err == nil && a.Outcome.Code != ledger.BadState {
			n.endOwned(lost[i : i+1])
		}
	})
}

// hasLeft reports whether no replay will return to the block of x.
func (h *holder) hasLeft(x *task.Reservation) bool {
	return h.Ended || h.Stopped || h.Continuation != x.Continuation
}
