package task

import (
	"fmt"

	"github.com/quorate/quorate/ledger/shard"
)

// MarkSessionGap sets [Task].SessionGap. A node proposes it for surviving members of a session before it evicts
// others. The mark is part of the task's row, so it ends with the session's last task. Since format 8.
type MarkSessionGap struct {
	IDs []shard.TaskID // at most 1,024
}

// endingSessionGap is set in the ending byte of the row of a task that has flagSessionGap.
const endingSessionGap = 0x20

func (t *Tasks) markSessionGap(c *MarkSessionGap) shard.Outcome {
	if len(c.IDs) > maxEvict {
		return shard.Outcome{Code: shard.Invalid, Detail: fmt.Sprintf("%d tasks exceed the limit of %d", len(c.IDs), maxEvict)}
	}
	n := 0
	for _, id := range c.IDs {
		if t.setStoredFlag(id, flagSessionGap) {
			n++
		}
	}
	if n == 0 {
		return shard.Outcome{Replayed: true}
	}
	t.journal.Write(&shard.Record{Verb: shard.VerbEvict, Index: t.index, TimeMillis: t.now, Detail: fmt.Sprintf("a part of each of %d sessions", n)})
	return shard.Outcome{}
}
