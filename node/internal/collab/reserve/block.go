package reserve

import (
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// A workflow that reads under a lock saves the value as a step. If the lock ended with the lease, the replay would
// act on a stale value. The reservation of a block therefore belongs to the task:
//
//   - It outlasts suspensions, crashes and retries while the task has steps. Without steps, nothing can be stale.
//   - It ends when the task finishes, continues with a new input or starts to roll back. An undo task may need it.
//   - Each block has its own, so a replay that leaves an earlier block does not release a later one.

// blockTTL is the default duration of a block's reservation. Each replay renews it.
const blockTTL = 366 * 24 * time.Hour

func (n *Reserve) parseBlock(in *api.NewReservation, x *ledger.Reservation) *api.Error {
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
func progressOf(t *ledger.Task) holder {
	return holder{HasSteps: t.Steps.Count > 0, StepSeq: t.Steps.Seq, Continuation: uint64(t.Steps.Continuations),
		Stopped: t.State == ledger.StateRollingBack || t.State == ledger.StateUnknown}
}

// endBlocks releases the reservations of blocks that their tasks have left. If a block has steps, its task records
// the loss first, so that a retry does not trust them. After an error, the next round tries again.
func (n *Reserve) endBlocks(left []ownedReservation, holders map[ledger.TaskID]holder) {
	var lost, unused []ownedReservation
	var cmds []ledger.Command
	for _, x := range left {
		if h := holders[x.Task]; h.Continuation == x.Continuation && h.StepSeq > x.StepSeq {
			lost = append(lost, x)
			cmds = append(cmds, &ledger.LoseLock{ID: x.Task, Since: x.StepSeq})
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
func (h *holder) hasLeft(x *ledger.Reservation) bool {
	return h.Ended || h.Stopped || h.Continuation != x.Continuation
}
