package wal

import (
	"syscall"
	"testing"
	"time"
)

// BenchmarkSaturated simulates a busy store: 60 KiB entries, of which the last thousand are
// retained, plus one rarely written shard. An operation is one entry; four entries share an fsync.
func BenchmarkSaturated(b *testing.B) {
	l, err := Open(Config{Dir: b.TempDir()})
	if err != nil {
		b.Fatal(err)
	}
	defer l.Close()
	entry := make([]byte, 60<<10)
	cpu := func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			b.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	longest, before, n := time.Duration(0), cpu(), 0
	for next := uint64(1); b.Loop(); next++ {
		var batch Batch
		if next%5000 == 1 {
			batch.Put(0, next/5000+1, nil, []byte("seldom"))
		}
		batch.Put(1, next, nil, entry)
		if next%500 == 0 && next > 1000 {
			batch.Trim(1, next-1000)
		}
		upTo, err := l.Append(&batch)
		if err != nil {
			b.Fatal(err)
		}
		if next%4 == 0 {
			start := time.Now()
			if err := l.Wait(upTo); err != nil {
				b.Fatal(err)
			}
			longest = max(longest, time.Since(start))
		}
		n++
	}
	b.SetBytes(int64(len(entry)))
	b.ReportMetric(float64((cpu()-before).Microseconds())/float64(n), "cpu-µs/op")
	b.ReportMetric(float64(longest.Milliseconds()), "longest-wait-ms")
}
