package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"
)

// converge waits until all running replicas have the same applied state and journal.
func (w *network) converge(shards uint32) {
	w.tb.Helper()
	for shard := range shards {
		// Status may not show the last acknowledged command as committed yet.
		var target uint64
		eventually(w.tb, "an index to read at", func() (ok bool) {
			ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
			defer cancel()
			index, err := w.leader(shard).store.Load().ReadIndex(ctx, shard)
			target = index
			return err == nil
		})
		var first *testNode
		for _, n := range w.nodes {
			s := n.store.Load()
			if s == nil || s.shard(shard) == nil {
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
			err := s.WaitApplied(ctx, shard, target)
			cancel()
			if err != nil {
				w.tb.Fatalf("node %d shard %d: wait for %d: %v (%+v)", n.id, shard, target, err, s.Status())
			}
			if first == nil {
				first = n
				continue
			}
			// Abandoned proposals may still be applied, at different times on different replicas.
			var differ string
			deadline := time.Now().Add(testTimeout)
			for differ = first.differs(n, shard); differ != "" && time.Now().Before(deadline); differ = first.differs(n, shard) {
				time.Sleep(2 * time.Millisecond) // poll: applying emits no event
			}
			if differ != "" {
				w.tb.Fatalf("shard %d, nodes %d and %d after %v: %s", shard, first.id, n.id, testTimeout, differ)
			}
		}
	}
}

// differs describes any difference between two nodes' state or the shared range of their journals.
func (n *testNode) differs(o *testNode, shard uint32) string {
	if a, b := n.toy(shard).Digest(), o.toy(shard).Digest(); a != b {
		return fmt.Sprintf("digests %x and %x", a, b)
	}
	here, _ := n.store.Load().JournalFloor(shard)
	there, _ := o.store.Load().JournalFloor(shard)
	from := max(here, there)
	a, errA := journalFrom(n.toy(shard).journal, from)
	b, errB := journalFrom(o.toy(shard).journal, from)
	if err := errors.Join(errA, errB); err != nil {
		return err.Error() // it may have been trimmed meanwhile
	}
	if !slices.Equal(a, b) {
		return fmt.Sprintf("journals from %d of %d and %d records, at the end %.200q and %.200q", from, len(a), len(b), a[max(0, len(a)-3):], b[max(0, len(b)-3):])
	}
	return ""
}

func journalRecords(tb testing.TB, j Journal) []string {
	tb.Helper()
	out, err := journalFrom(j, 0)
	if err != nil {
		tb.Fatal(err)
	}
	return out
}

func journalFrom(j Journal, offset int64) (out []string, err error) {
	err = j.Read(offset, func(_, _ int64, record []byte) bool {
		out = append(out, string(record))
		return true
	})
	return out, err
}
