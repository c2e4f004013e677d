package task

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// benchLog returns a log with a submit and a complete command for each lifecycle.
func benchLog(lifecycles int, keyed bool) [][]byte {
	cmds := make([][]byte, 0, 2*lifecycles)
	window := 512 // tasks open at a time
	var pending []shard.TaskID
	done := func(id shard.TaskID) {
		c := Complete{ID: id, Agent: "agent-" + fmt.Sprint(id[15]%8), Epoch: 1 << 20, Result: []byte(`{"ok":true,"findings":0}`),
			AssignedMillis: 1_790_000_000_000, StartedMillis: 1_790_000_000_001, Node: "node-1"}
		cmds = append(cmds, c.Append(nil))
	}
	for i := range lifecycles {
		id := shard.NewTaskID(1, 1_790_000_000_000+int64(i/100), wire.Mix(uint64(i), 1))
		s := testSpec()
		s.Input = []byte(`{"package":"net/http","flags":["-race"],"commit":"0123456789abcdef0123456789abcdef01234567"}`)
		s.SubmittedBy = "bench"
		if keyed {
			s.Key = fmt.Sprintf("bench-key-%08d", i)
		}
		cmds = append(cmds, submitOf(id, s).Append(nil))
		if pending = append(pending, id); len(pending) == window {
			for _, p := range pending {
				done(p)
			}
			pending = pending[:0]
		}
	}
	for _, p := range pending {
		done(p)
	}
	return cmds
}

// BenchmarkLifecycle applies one submit and one complete, including audit records and hash chain.
// The freeze variant adds a checkpoint every 16384 lifecycles.
func BenchmarkLifecycle(b *testing.B) {
	const lifecycles = 1 << 16
	for _, run := range []struct {
		keyed  bool
		format uint8
	}{{false, wire.RecordVersion1}, {false, wire.RecordVersion2}, {true, wire.RecordVersion2}} {
		keyed := run.keyed
		log := benchLog(lifecycles, keyed)
		for _, every := range []int{0, 1 << 14} {
			b.Run(fmt.Sprintf("keyed=%v/records=%d/freeze=%d", keyed, run.format, every), func(b *testing.B) {
				b.ReportAllocs()
				var journal int64
				var s *Tasks
				events := make([]Event, 0, 16)
				for i := 0; i < b.N; i++ {
					k := i % lifecycles
					if k == 0 {
						b.StopTimer()
						s = NewTasks(1, ledgertest.NewMemCold(), func(r []byte) { journal += int64(len(r)) })
						s.Apply(shard.At{}, (&shard.AuditFormat{Version: run.format}).Append(nil), nil)
						b.StartTimer()
					}
					at := shard.At{Index: uint64(i), Term: 1, TimeMillis: 1_790_000_000_000 + int64(i/100)}
					for _, c := range log[2*k : 2*k+2] {
						var o shard.Outcome
						if o, events = s.Apply(at, c, events[:0]); o.Code != shard.OK {
							b.Fatal(o)
						}
					}
					if every > 0 && (k+1)%every == 0 {
						s.Freeze()
						s.Thaw()
					}
				}
				b.ReportMetric(float64(journal)/float64(b.N), "journal-B/op")
			})
		}
	}
}

// BenchmarkFreeze measures a checkpoint of 32768 lifecycles, and the longest pause when it is taken
// in parts of 512 tasks.
func BenchmarkFreeze(b *testing.B) {
	log := benchLog(1<<15, true)
	for _, what := range []string{"freeze", "thaw", "parts"} {
		b.Run(what, func(b *testing.B) {
			b.ReportAllocs()
			var longest time.Duration
			for range b.N {
				b.StopTimer()
				s := NewTasks(1, ledgertest.NewMemCold(), func([]byte) {})
				for i, c := range log {
					s.Apply(shard.At{Index: uint64(i), TimeMillis: 1_790_000_000_000}, c, nil)
				}
				switch what {
				case "freeze":
					b.StartTimer()
					s.Freeze()
				case "thaw":
					s.Freeze()
					b.StartTimer()
					s.Thaw()
				default:
					b.StartTimer()
					longest = max(longest, inParts(s, 512))
				}
			}
			if longest > 0 {
				b.ReportMetric(float64(longest.Microseconds()), "µs-longest")
			}
		})
	}
}

// inParts takes a checkpoint in parts of n tasks and returns the duration of the slowest part.
func inParts(s *Tasks, n int) (longest time.Duration) {
	start := time.Now()
	lap := func(more bool) bool {
		now := time.Now()
		longest, start = max(longest, now.Sub(start)), now
		return more
	}
	s.BeginFreeze()
	lap(true)
	for more := true; more; {
		_, _, more = s.FreezeSome(n)
		lap(more)
	}
	for lap(s.ThawSome(n)) {
	}
	return longest
}

// BenchmarkSubmitBeside measures a submit with a million tasks already open.
func BenchmarkSubmitBeside(b *testing.B) {
	s := NewTasks(1, ledgertest.NewMemCold(), func([]byte) {})
	spec := testSpec()
	var cmd []byte
	id := func(i int) shard.TaskID {
		return shard.NewTaskID(1, 1_790_000_000_000+int64(i/50), wire.Mix(uint64(i), 2))
	}
	for i := range 1 << 20 {
		cmd = submitOf(id(i), spec).Append(cmd[:0])
		s.Apply(shard.At{Index: uint64(i)}, cmd, nil)
	}
	cmd = submitOf(id(1), spec).Append(cmd[:0])
	b.ReportAllocs()
	events := make([]Event, 0, 1)
	b.ResetTimer()
	for i := range b.N {
		n := id(1<<20 + i)
		copy(cmd[2:], n[:])
		binary.LittleEndian.PutUint64(cmd[18:], uint64(i))
		s.Apply(shard.At{Index: uint64(i)}, cmd, events[:0])
	}
}

// BenchmarkReservation acquires and releases a reservation in a repository that has 100 others.
func BenchmarkReservation(b *testing.B) {
	s, _ := newTestTasks(b, 1, ledgertest.NewMemCold())
	s.journal.Sink = func([]byte) {}
	s.Apply(shard.At{TimeMillis: 1000}, (&shard.AuditFormat{Version: shard.AuditFormatNow}).Append(nil), nil)
	s.Apply(shard.At{TimeMillis: 1000}, (&shard.Format{Version: shard.FormatNow}).Append(nil), nil)
	ask := func(n int) []byte {
		path := fmt.Sprintf("src/package%d/file%d.go", n%17, n)
		return (&Reserve{Reservation: Reservation{ID: shard.NewTaskID(1, 1000, uint64(n)), Fleet: "default", Repository: "github.com/acme/shop", Things: []Thing{{path, path}},
			Tree: "host1:/srv/shop", Agent: fmt.Sprint("agent-", n%40), Reason: "the cart", Millis: 600_000}}).Append(nil)
	}
	for n := range 100 {
		s.Apply(shard.At{TimeMillis: 1000}, ask(n), nil)
	}
	var events []Event
	b.ReportAllocs()
	n := 100
	for b.Loop() {
		s.Apply(shard.At{TimeMillis: 1000}, ask(n), events)
		s.Apply(shard.At{TimeMillis: 1000}, (&Unreserve{IDs: []shard.TaskID{shard.NewTaskID(1, 1000, uint64(n))}}).Append(nil), events)
		if n++; n%10_000 == 0 {
			s.Freeze()
			s.Thaw()
		}
	}
}

// steady simulates a few shards in steady state. Log entries submit and complete tasks, and
// finished tasks stay in memory until their checkpoint.
type steady struct {
	shards    []*Tasks
	submits   [][]byte // one entry's commands, separately allocated
	completes [][]byte
	keyAt     int // offset of the number in a submit's key
	waiting   int // lifecycles per shard between checkpoints
	entry     [][]byte
	entries   int
	events    []Event
}

const (
	steadyShards = 4
	steadyBatch  = 16   // lifecycles per entry
	steadyOpen   = 1024 // open tasks per shard
	steadyMillis = 1_790_000_000_000
)

func newSteady(waiting int) *steady {
	w := &steady{waiting: waiting}
	eraRecordsBits = 21
	s := testSpec()
	s.Input = []byte(`{"package":"net/http","flags":["-race"],"commit":"0123456789abcdef0123456789abcdef01234567"}`)
	s.SubmittedBy, s.Key = "bench", "bench-key-1000000000"
	submit := submitOf(shard.TaskID{}, s).Append(nil)
	w.keyAt = bytes.Index(submit, []byte("1000000000"))
	complete := (&Complete{Agent: "agent-1", Epoch: 1 << 32, Result: []byte(`{"ok":true,"findings":0}`),
		AssignedMillis: steadyMillis, StartedMillis: steadyMillis + 1, Node: "node-1"}).Append(nil)
	for range steadyBatch {
		w.submits, w.completes = append(w.submits, bytes.Clone(submit)), append(w.completes, bytes.Clone(complete))
	}
	for shardID := range steadyShards {
		t := NewTasks(uint32(shardID+1), ledgertest.NewMemCold(), func([]byte) {})
		t.Apply(shard.At{}, (&shard.AuditFormat{Version: wire.RecordVersion2}).Append(nil), nil)
		w.shards = append(w.shards, t)
	}
	for w.entries*steadyBatch < 3*waiting*steadyShards {
		w.step()
	}
	return w
}

// step applies one entry to one shard and takes a checkpoint if one is due. That releases the
// previous checkpoint, so memory holds one to two checkpoints' worth of tasks.
func (w *steady) step() {
	shardID, first := w.entries%steadyShards, w.entries/steadyShards*steadyBatch
	s := w.shards[shardID]
	at := shard.At{Index: uint64(w.entries), Term: 1, TimeMillis: steadyMillis + int64(first/8)}
	w.entries++
	w.entry = w.entry[:0]
	add := func(cmd []byte, i int) {
		id := shard.NewTaskID(uint32(shardID+1), steadyMillis+int64(i/8), wire.Mix(uint64(i), 1))
		copy(cmd[2:], id[:])
		w.entry = append(w.entry, cmd)
	}
	for k, cmd := range w.submits {
		strconv.AppendInt(cmd[:w.keyAt], int64(1e9+first+k), 10)
		add(cmd, first+k)
		if first >= steadyOpen {
			add(w.completes[k], first+k-steadyOpen)
		}
	}
	w.events = w.events[:0]
	for _, cmd := range w.entry {
		var o shard.Outcome
		if o, w.events = s.Apply(at, cmd, w.events); o.Code != shard.OK {
			panic(o)
		}
	}
	if first < steadyOpen {
		return
	}
	if (first/steadyBatch+shardID*w.waiting/steadyBatch/steadyShards)%(w.waiting/steadyBatch) == 0 {
		for s.ThawSome(64) {
		}
		s.BeginFreeze()
		for more := true; more; {
			_, _, more = s.FreezeSome(64)
		}
	}
}

// BenchmarkSteady measures a lifecycle, including amortized checkpoint cost, while 150,000 tasks
// await a checkpoint and overflow the CPU caches. On a shared machine the fastest interval is the
// most reliable figure.
func BenchmarkSteady(b *testing.B) {
	const waiting = 24_576
	defer func(bits int) { eraRecordsBits = bits }(eraRecordsBits)
	w := newSteady(waiting)
	b.ReportAllocs()
	b.ResetTimer()
	best, began := time.Hour, time.Now()
	for i := 1; i <= b.N/steadyBatch; i++ {
		w.step()
		if i%(waiting/steadyBatch) == 0 { // each interval includes one shard's checkpoint
			now := time.Now()
			best, began = min(best, now.Sub(began)), now
		}
	}
	b.ReportMetric(float64(best.Nanoseconds())/waiting, "ns/op-best")
}

// TestApplyAllocations limits the allocations of a submit plus its completion: the stored spec and
// result, and the amortized growth of slabs and tables. Records share one buffer and must not
// allocate.
func TestApplyAllocations(t *testing.T) {
	const lifecycleBudget = 3
	const lifecycles = 1 << 13
	log := benchLog(lifecycles, false)
	s := NewTasks(1, ledgertest.NewMemCold(), func([]byte) {})
	s.Apply(shard.At{}, (&shard.AuditFormat{Version: wire.RecordVersion2}).Append(nil), nil)
	events := make([]Event, 0, 16)
	next := 0
	got := testing.AllocsPerRun(lifecycles-1, func() { // plus one warm-up run
		for range 2 {
			var o shard.Outcome
			if o, events = s.Apply(shard.At{Index: uint64(next), Term: 1, TimeMillis: 1_790_000_000_000}, log[next], events[:0]); o.Code != shard.OK {
				t.Fatal(o)
			}
			next++
		}
	})
	t.Logf("%.0f allocations a lifecycle", got)
	if got > lifecycleBudget {
		t.Errorf("applying a lifecycle allocates %.0f times, want at most %d", got, lifecycleBudget)
	}
}
