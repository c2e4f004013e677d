package sim

import (
	"encoding/binary"
	"fmt"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/raftstore"
)

// checkedMachine wraps a shard's state machine and reports its activity to the checker.
type checkedMachine struct {
	n     *node
	shard uint32
	raftstore.Machine
	applied     uint64
	knownLeader uint64  // leader last reported to the state machine; 0 if none
	reloaded    bool    // restored or checkpointed since the last content check
	digest      *uint64 // cached until the next apply, restore or checkpoint; nil: not computed
}

// Restore implements raftstore.Machine.
func (w *checkedMachine) Restore(r raftstore.Reader, meta []byte) error {
	w.applied, w.reloaded, w.digest = w.n.disk.states[w.shard].index, true, nil
	return w.Machine.Restore(r, meta)
}

// Thaw implements raftstore.Machine.
func (w *checkedMachine) Thaw() {
	w.reloaded, w.digest = true, nil
	w.Machine.Thaw()
}

// cachedDigest is like Digest, but avoids hashing large payloads again after every message.
func (w *checkedMachine) cachedDigest() uint64 {
	if w.digest == nil {
		w.digest = new(w.Digest())
	}
	return *w.digest
}

// Apply implements raftstore.Machine.
func (w *checkedMachine) Apply(e raftstore.Entry) [][]byte {
	w.n.step("before apply")
	if e.Index <= w.applied {
		w.n.sim.failf("node %d shard %d applies index %d after %d", w.n.id, w.shard, e.Index, w.applied)
	}
	w.applied, w.digest = e.Index, nil
	outcomes := w.Machine.Apply(e)
	w.n.sim.check.applied(w, e, outcomes)
	w.n.step("after apply")
	return outcomes
}

// Lead implements raftstore.Machine.
func (w *checkedMachine) Lead(term uint64) {
	w.knownLeader = w.n.id
	w.n.sim.check.leading(w.n.replicas[w.shard], term)
}

// Follow implements raftstore.Machine.
func (w *checkedMachine) Follow(leader uint64) {
	if w.n.disk.plant == PlantLeaderUntold && leader != 0 && leader%2 == w.n.id%2 {
		leader = 0
	}
	w.knownLeader = leader
}

// write adds a record to the journal.
func (w *checkedMachine) write(record []byte) {
	b := w.n.disk.journals[w.shard]
	b.records = append(b.records, append([]byte(nil), record...))
}

// ignoresLeader provides Lead and Follow for state machines that act the same in both roles.
type ignoresLeader struct{}

func (ignoresLeader) Lead(uint64)   {}
func (ignoresLeader) Follow(uint64) {}

// registerMachine is a register state machine that also keeps a hash chain of every applied command.
type registerMachine struct {
	ignoresLeader
	write   func([]byte)
	rows    map[string]uint64
	dirty   map[string]bool
	frozen  bool
	chain   uint64
	count   uint64
	differs bool // enables PlantApplyDiffers
}

// Restore implements raftstore.Machine.
func (l *registerMachine) Restore(r raftstore.Reader, meta []byte) error {
	l.rows, l.dirty, l.frozen, l.chain, l.count = map[string]uint64{}, map[string]bool{}, false, 0, 0
	if meta != nil {
		l.chain, l.count = binary.BigEndian.Uint64(meta), binary.BigEndian.Uint64(meta[8:])
	}
	return r.Scan(nil, nil, func(k, v []byte) bool {
		l.rows[string(k)] = binary.BigEndian.Uint64(v)
		return true
	})
}

// Apply implements raftstore.Machine. A command is a one-byte key followed by "=" to set it or "-"
// to delete it.
func (l *registerMachine) Apply(e raftstore.Entry) [][]byte {
	out := make([][]byte, len(e.Commands))
	for i, c := range e.Commands {
		l.chain = hashOf(binary.BigEndian.AppendUint64(nil, l.chain), c)
		l.count++
		key := string(c[:1])
		out[i] = binary.BigEndian.AppendUint64(nil, l.rows[key])
		if c[1] == '-' {
			delete(l.rows, key)
		} else {
			l.rows[key] = l.chain
		}
		l.dirty[key] = true
		if l.differs && l.count%16 == 0 {
			l.rows[key] = l.count
		}
		l.write(binary.BigEndian.AppendUint64(nil, l.chain))
	}
	return out
}

// Freeze implements raftstore.Machine.
func (l *registerMachine) Freeze() raftstore.Changes {
	if l.frozen {
		panic("frozen twice")
	}
	l.frozen = true
	c := raftstore.Changes{Meta: binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, l.chain), l.count)}
	for _, k := range sorted(l.dirty) {
		if v, ok := l.rows[k]; ok {
			c.Puts = append(c.Puts, raftstore.KV{Key: []byte(k), Value: binary.BigEndian.AppendUint64(nil, v)})
		} else {
			c.Deletes = append(c.Deletes, []byte(k))
		}
	}
	clear(l.dirty)
	return c
}

// Thaw implements raftstore.Machine.
func (l *registerMachine) Thaw() { l.frozen = false }

// Digest implements raftstore.Machine.
func (l *registerMachine) Digest() uint64 {
	sum := l.chain + l.count
	for k, v := range l.rows {
		sum += v * uint64(k[0]+1) // addition is independent of map order
	}
	return sum
}

// tasks is the ledger's task shard. It does not embed task.Tasks, because the compiler would generate
// hundreds of wrapper methods for it and for each type that embeds it.
type tasks struct {
	ignoresLeader
	shard *task.Tasks
}

// taskMachine is implemented by tasks and by the types that embed it.
type taskMachine interface{ taskShard() *task.Tasks }

func (t tasks) taskShard() *task.Tasks { return t.shard }

// taskShard returns the task shard that w wraps, or nil if the run simulates another state machine.
func (w *checkedMachine) taskShard() *task.Tasks {
	if m, ok := w.Machine.(taskMachine); ok {
		return m.taskShard()
	}
	return nil
}

// Restore implements raftstore.Machine.
func (t tasks) Restore(_ raftstore.Reader, meta []byte) error { return t.shard.Restore(meta) }

// Apply implements raftstore.Machine.
func (t tasks) Apply(e raftstore.Entry) [][]byte {
	out := make([][]byte, len(e.Commands))
	at := ledger.At{Index: e.Index, Term: e.Term, TimeMillis: e.TimeMillis}
	if t.shard.Format() < ledger.FormatNow { // every replica initializes on the first entry
		t.shard.Apply(at, (&ledger.Format{Version: ledger.FormatNow}).Append(nil), nil)
	}
	for i, c := range e.Commands {
		o, _ := t.shard.Apply(at, c, nil)
		out[i] = o.Append(nil)
	}
	return out
}

// Freeze implements raftstore.Machine.
func (t tasks) Freeze() raftstore.Changes {
	return raftstore.Changes{Meta: t.shard.BeginFreeze(), More: t.more, Durable: func() bool { return t.shard.ThawSome(2) }}
}

func (t tasks) more() ([]raftstore.KV, [][]byte, bool) { return t.shard.FreezeSome(2) }

// Thaw implements raftstore.Machine.
func (tasks) Thaw() {} // already done by Changes.Durable

// Digest implements raftstore.Machine.
func (t tasks) Digest() uint64 { return t.shard.Digest() }

// command generates the n-th command of a run. Every command is unique.
func (s *sim) command(n int) []byte {
	if !s.ledger {
		sign := byte('=')
		if s.rng.IntN(5) == 0 {
			sign = '-'
		}
		return fmt.Appendf([]byte{byte('a' + s.rng.IntN(12)), sign}, "%d", n)
	}
	if s.control {
		return s.electionCommand(n)
	}
	shard := uint32(s.shard)
	switch s.rng.IntN(12) {
	case 0, 1, 2:
		return s.reservation(n)
	case 3:
		return s.messageCommand(n)
	case 4, 5, 6:
		return s.stepCommand(n)
	}
	if len(s.ids) == 0 || s.rng.IntN(2) == 0 {
		spec := task.Spec{Fleet: "f", Action: "sim", Target: "t", Description: fmt.Sprint(n), SubmittedBy: "sim", LeaseMillis: 1000,
			Guarantee: ledger.AtLeastOnce, Key: fmt.Sprint("key", s.rng.IntN(40)), Retry: task.RetryPolicy{MaxRetries: 1}, Input: payloadOf(n)}
		s.addAffinity(&spec, n)
		id := ledger.NewTaskID(shard, s.millis(), uint64(n))
		s.ids = append(s.ids, id)
		return encode(&task.Submit{ID: id, RequestHash: task.RequestHash(&spec), Spec: spec}, n)
	}
	id, node := s.ids[s.rng.IntN(len(s.ids))], fmt.Sprint("op", n)
	switch s.rng.IntN(8) {
	case 0:
		return (&task.Cancel{ID: id, By: node}).Append(nil)
	case 1:
		return (&task.Fail{ID: id, Agent: "a", Epoch: 1 + s.rng.Uint64N(4), Error: "no", Retryable: true, Node: node}).Append(nil)
	case 2:
		return (&task.Retry{ID: id, By: node}).Append(nil)
	case 3, 4, 5, 6:
		return s.handoffCommand(id, n)
	}
	return encode(&task.Complete{ID: id, Agent: "a", Epoch: 1 + s.rng.Uint64N(4), Result: payloadOf(n), Node: node}, n)
}
