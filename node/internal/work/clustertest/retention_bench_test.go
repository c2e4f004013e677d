//go:build integration

package clustertest_test

import (
	"cmp"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// retentionLedger is a node with one task shard, whose own rounds of retention find nothing expired.
type retentionLedger struct {
	*realtime.Services
	tb    testing.TB
	first ledger.TaskID
	added uint64
}

func newRealLedger(b *testing.B) *retentionLedger {
	n, err := node.Open(node.Config{DataDir: b.TempDir(), BootstrapExpect: 1, Shards: 1, TaskRetention: time.Hour,
		APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { n.Close() })
	if err := n.AwaitReady(b.Context()); err != nil {
		b.Fatal(err)
	}
	return &retentionLedger{Services: realtime.CoreOf(n), tb: b}
}

// add submits tasks, and cancels them if finished is true.
func (l *retentionLedger) add(count int, finished bool, session func(int) string) {
	l.addSpecs(count, finished, func(i int, s *ledger.Spec) { s.Session = session(i) })
}

func (l *retentionLedger) addSpecs(count int, finished bool, change func(int, *ledger.Spec)) {
	var cmds []ledger.Command
	for i := range count {
		l.added++
		id := ledger.NewTaskID(1, l.LedgerMillis(), l.added)
		l.first = cmp.Or(l.first, id)
		spec := ledger.Spec{Fleet: "default", Action: "run", Target: "job", Guarantee: ledger.AtLeastOnce, LeaseMillis: 1000}
		change(i, &spec)
		cmds = append(cmds, &ledger.Submit{ID: id, Spec: spec})
		if finished {
			cmds = append(cmds, &ledger.Cancel{ID: id, By: "bench"})
		}
		if len(cmds) < 1000 && i < count-1 {
			continue
		}
		for _, a := range l.Do(l.tb.Context(), 1, cmds) {
			if a.Err != nil || a.Outcome.Code != ledger.OK {
				l.tb.Fatalf("%+v", a)
			}
		}
		cmds = nil
	}
}

// sweep runs rounds of retention, two hours ahead, until they have covered the shard.
func (l *retentionLedger) sweep() (rounds int) {
	for from := (ledger.TaskID{}); rounds == 0 || !from.IsZero(); rounds++ {
		from = l.Tasks.Evict(1, l.LedgerMillis()+2*time.Hour.Milliseconds(), from)
	}
	return rounds
}

func (l *retentionLedger) expectFinished(want int) {
	var got uint64
	l.TaskShard(1).View(func(t *ledger.Tasks) { got = t.Counts()[ledger.StateCancelled] })
	if got != uint64(want) {
		l.tb.Fatalf("%d finished tasks remain, want %d", got, want)
	}
}

func oneSession(int) string { return "batch" }

// BenchmarkRetentionOfOpenSession measures a round that must keep a whole session, after the first sweep.
func BenchmarkRetentionOfOpenSession(b *testing.B) {
	for _, size := range []int{10, 1000, 100_000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			l := newRealLedger(b)
			l.add(1, false, oneSession)
			l.add(size, true, oneSession)
			began := time.Now()
			l.sweep()
			first, rounds := time.Since(began), 0
			for b.Loop() {
				rounds += l.sweep()
			}
			b.ReportMetric(first.Seconds()*1000, "first-sweep-ms")
			b.ReportMetric(float64(rounds)/float64(b.N), "rounds/op")
			l.expectFinished(size)
		})
	}
}

// BenchmarkEvictionBySessionSize evicts 100,000 tasks whose sessions have ended. Size 0 stands for no session.
func BenchmarkEvictionBySessionSize(b *testing.B) {
	const total = 100_000
	for _, size := range []int{0, 1, 10, total} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			l := newRealLedger(b)
			for b.Loop() {
				b.StopTimer()
				l.add(total, true, func(i int) string {
					if size == 0 {
						return ""
					}
					return fmt.Sprint("batch-", i/size)
				})
				b.StartTimer()
				l.sweep()
			}
			b.ReportMetric(float64(b.N*total)/b.Elapsed().Seconds(), "tasks/s")
			l.expectFinished(0)
		})
	}
}
