package task

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A task that ends inside a block loses the block's reservation, so the values that it has read there may be stale.
// The reservation is in another shard, whose leader records the loss with the task before it releases the reservation.

// LoseLock records that the steps of a task after change Since were saved under a lock that is about to be released.
// The outcome is [shard.BadState] if the task has been retried, and so still needs the lock.
type LoseLock struct {
	ID    shard.TaskID
	Since uint32
}

func (t *Tasks) loseLock(c *LoseLock) shard.Outcome {
	i, e := t.find(c.ID)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	known := e.recovery().unlockedFrom
	switch {
	case !e.state.Terminal() && e.state != shard.StateRollingBack && e.state != shard.StateUnknown:
		return e.outcome(shard.BadState, false)
	case c.Since >= e.steps.summary().Seq, known != 0 && known <= c.Since+1:
		return e.outcome(shard.OK, true)
	case i == 0:
		i, e = t.keep(e)
	}
	e.recoveryForUpdate().unlockedFrom = c.Since + 1
	t.touch(i, e)
	return e.outcome(shard.OK, false)
}

// maxOpenBlocks limits the blocks that a task remembers. The latest stay.
const maxOpenBlocks = 16

// MarkBlock tells a child's shard that the child is about to enter a block, or has left it. Inside a block, a child
// does not pass an outage on to its parent, because it would lose the lock. If a mark is lost, [LoseLock] still
// keeps the parent from resuming the child.
//
//codec:text Block
type MarkBlock struct {
	ID    shard.TaskID
	Block string
	Left  bool
}

// OpenBlocks returns the blocks that the task is in, according to [MarkBlock].
func (r *Recovery) OpenBlocks() []string {
	if r.openBlocks == "" {
		return nil
	}
	return strings.Split(r.openBlocks, "\x00")
}

func (t *Tasks) markBlock(c *MarkBlock) shard.Outcome {
	if c.Block == "" || len(c.Block) > wire.MaxNameBytes || strings.Contains(c.Block, "\x00") {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the block is missing, is too long or contains NUL"}
	}
	i, e := t.find(c.ID)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	r := e.recovery()
	blocks := r.OpenBlocks()
	k := slices.Index(blocks, c.Block)
	switch {
	case e.state.Terminal():
		return e.outcome(shard.BadState, false)
	case c.Left == (k < 0):
		return e.outcome(shard.OK, true)
	case c.Left:
		blocks = slices.Delete(blocks, k, k+1)
	default:
		blocks = append(blocks[max(0, len(blocks)+1-maxOpenBlocks):], c.Block)
	}
	e.recoveryForUpdate().openBlocks = strings.Clone(strings.Join(blocks, "\x00"))
	t.touch(i, e)
	return e.outcome(shard.OK, false)
}

// leaveBlocks forgets the blocks of a task that continues with a new input.
func (x *stepSet) leaveBlocks() {
	if x.recovery != nil {
		x.recovery.openBlocks = ""
	}
}

// firstUnlocked returns the first call under a lost lock whose outcome the rewind would keep, or "".
func (w *rewind) firstUnlocked(e *entry) string {
	from := e.recovery().unlockedFrom
	var first *Step
	for _, s := range w.steps {
		kept := s.isWork() && !w.dropped[s]
		unlocked := from != 0 && s.order() >= from
		if kept && unlocked && (first == nil || s.order() < first.order()) {
			first = s
		}
	}
	if first == nil {
		return ""
	}
	return callName(first)
}
