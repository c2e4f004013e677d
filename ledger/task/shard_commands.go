package task

import (
	"fmt"

	"github.com/quorate/quorate/ledger/shard"
)

// decideShared applies a command of package shard.
func (t *Tasks) decideShared(b []byte) shard.Outcome {
	c, inner, err := shard.DecodeCommand(b)
	t.mustDecode(err)
	switch c := c.(type) {
	case *shard.Attributed:
		return t.attributed(c.By, inner)
	case *shard.AuditFormat:
		return t.journal.SetRecordVersion(c, t.index, t.now)
	case *shard.Format:
		return t.raiseFormat(c)
	case *shard.ClockStep:
		return t.clockStep(&ClockStepSince{ToMillis: c.ToMillis})
	case *shard.ClusterRestored:
		return t.restored(c)
	}
	panic(fmt.Sprintf("ledger: invariant: a task shard has no case for %T", c))
}

func (t *Tasks) raiseFormat(c *shard.Format) shard.Outcome {
	was := t.journal.Rules
	o := t.journal.RaiseFormat(c, t.index, t.now)
	if was < shard.Format3 && t.journal.Rules >= shard.Format3 {
		t.storeOpenTasks()
	}
	if was < shard.Format4 && t.journal.Rules >= shard.Format4 && t.restoredAt != 0 {
		t.adoptEarlierLoss()
	}
	if was < shard.Format7 && t.journal.Rules >= shard.Format7 {
		t.adoptPromises()
	}
	return o
}
