package raftstore

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"
)

// ledgerRows generates typical task shard checkpoint changes. Each task has one row keyed by an ID
// with a per-batch time prefix and one keyed by a digest. One task in ten also deletes a row. Tasks
// arrive 64 at a time in completion order, which is random among a few hundred open tasks.
type ledgerRows struct {
	rng   *rand.Rand
	clock uint64
	tasks int
	open  [256][16]byte
}

func (l *ledgerRows) next() (id [16]byte) {
	if l.tasks%97 == 0 {
		l.clock++
	}
	binary.BigEndian.PutUint64(id[:], 1<<48|l.clock)
	binary.BigEndian.PutUint64(id[8:], l.rng.Uint64())
	at := &l.open[l.rng.IntN(len(l.open))]
	if l.tasks < len(l.open) {
		at = &l.open[l.tasks]
	}
	id, *at = *at, id
	l.tasks++
	return id
}

func (l *ledgerRows) more(tasks int) func() ([]KV, [][]byte, bool) {
	const part, value = 64, 280
	for l.tasks < len(l.open) {
		l.next()
	}
	return func() ([]KV, [][]byte, bool) {
		arena := make([]byte, 0, part*(17+value+21+16+17))
		cut := func(n int) []byte { return arena[len(arena)-n : len(arena) : len(arena)] }
		puts, deletes := make([]KV, 0, 2*part), [][]byte(nil)
		for range part {
			tasks--
			id := l.next()
			arena = append(append(arena, 'e'), id[:]...)
			key := cut(17)
			arena = arena[:len(arena)+value]
			binary.LittleEndian.PutUint64(arena[len(arena)-value:], l.rng.Uint64())
			puts = append(puts, KV{key, cut(value)})
			arena = binary.BigEndian.AppendUint32(append(arena, 'n'), uint32(l.tasks>>20))
			arena = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(arena, l.rng.Uint64()), 1)
			key = cut(21)
			arena = append(arena, id[:]...)
			puts = append(puts, KV{key, cut(16)})
			if tasks%10 == 0 {
				arena = append(append(arena, 'o'), id[:]...)
				deletes = append(deletes, cut(17))
			}
		}
		return puts, deletes, tasks > 0
	}
}

func processorTime() (ns int64) {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		panic(err)
	}
	return u.Utime.Nano() + u.Stime.Nano()
}

// BenchmarkCheckpoint writes and compacts checkpoints of 60,000 tasks each, as on a busy shard. The
// "rows" case measures the CPU cost of generating the rows.
func BenchmarkCheckpoint(b *testing.B) {
	const tasks, shards = 60_000, 1
	rows := func(shard int) *ledgerRows {
		return &ledgerRows{rng: rand.New(rand.NewPCG(uint64(shard), 2)), clock: 1_700_000_000_000}
	}
	b.Run("rows", func(b *testing.B) {
		l, began := rows(0), processorTime()
		for b.Loop() {
			for more, next := true, l.more(tasks); more; {
				_, _, more = next()
			}
		}
		b.ReportMetric(float64(processorTime()-began)/float64(b.N*tasks), "cpu-ns/task")
	})
	b.Run("written", func(b *testing.B) {
		cache := pebble.NewCache(16 << 20)
		defer cache.Unref()
		dir := b.TempDir()
		d := &stateDB{fs: vfs.Default, staging: b.TempDir(), tops: tops{}}
		var err error
		d.db, d.opts, err = openPebble("state", dir, nil, cache, stateOptions, testDiscard, func(err error) { b.Error(err) })
		if err != nil {
			b.Fatal(err)
		}
		defer d.close()
		g := newStateGroup(nil, d.write)
		var from [shards]*ledgerRows
		for i := range from {
			from[i] = rows(i)
		}
		n, began := 0, processorTime()
		for b.Loop() {
			w := &stateWrite{name: fmt.Sprint("x", n), shard: uint32(n % shards), c: checkpoint{index: uint64(n + 1), term: 1, conf: &pb.ConfState{}}}
			w.changes.More = from[n%shards].more(tasks)
			w.prepare = func(w *stateWrite) error { w.gathered(nil); return nil }
			if err := g.put(w); err != nil {
				b.Fatal(err)
			}
			n++
		}
		b.ReportMetric(float64(processorTime()-began)/float64(n*tasks), "cpu-ns/task")
	})
}
