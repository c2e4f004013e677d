package ledger

import (
	"bytes"
	"strconv"
	"testing"
	"time"
)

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
	submit := submitOf(TaskID{}, s).Append(nil)
	w.keyAt = bytes.Index(submit, []byte("1000000000"))
	complete := (&Complete{Agent: "agent-1", Epoch: 1 << 32, Result: []byte(`{"ok":true,"findings":0}`),
		AssignedMillis: steadyMillis, StartedMillis: steadyMillis + 1, Node: "node-1"}).Append(nil)
	for range steadyBatch {
		w.submits, w.completes = append(w.submits, bytes.Clone(submit)), append(w.completes, bytes.Clone(complete))
	}
	for shard := range steadyShards {
		t := NewTasks(uint32(shard+1), newMemCold(), func([]byte) {})
		t.Apply(At{}, (&AuditFormat{Version: recordVersion2}).Append(nil), nil)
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
	shard, first := w.entries%steadyShards, w.entries/steadyShards*steadyBatch
	s := w.shards[shard]
	at := At{Index: uint64(w.entries), Term: 1, TimeMillis: steadyMillis + int64(first/8)}
	w.entries++
	w.entry = w.entry[:0]
	add := func(cmd []byte, i int) {
		id := NewTaskID(uint32(shard+1), steadyMillis+int64(i/8), mix(uint64(i), 1))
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
		var o Outcome
		if o, w.events = s.Apply(at, cmd, w.events); o.Code != OK {
			panic(o)
		}
	}
	if first < steadyOpen {
		return
	}
	if (first/steadyBatch+shard*w.waiting/steadyBatch/steadyShards)%(w.waiting/steadyBatch) == 0 {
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
