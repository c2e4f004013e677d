package task

import (
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

// A retry after a restore raises the epoch of a task that still counts as finished.
func TestRetryAfterRestoreKeepsTheChecksumOfFinishedTasks(t *testing.T) {
	for _, guarantee := range []shard.Guarantee{shard.AtLeastOnce, shard.ExactlyOnce} {
		for _, format := range []uint8{shard.Format8, shard.Format9} {
			p := newPayloadShard(t, format)
			id, spec := shard.NewTaskID(1, 5, 7), testSpec()
			spec.Guarantee, spec.Key = guarantee, "k"
			terms := Terms{Verify: Hook{Action: "check", Target: "x"}}
			p.must(&Declare{ID: id, RequestHash: DeclareHash(&spec, &terms), Spec: spec, Terms: terms})
			p.must(&Cancel{ID: id, By: "me"})
			p.must(new(newerCommands).restore(1000))
			p.must(&Retry{ID: id, By: "me"})
			// No task is finished. Format 8 must keep its remainder, because the replicas of that release have it.
			if isZero := p.s.endedSum == 0; isZero != (format == shard.Format9) {
				t.Errorf("%s in format %d: the checksum is %x", guarantee, format, p.s.endedSum)
			}
		}
	}
}
