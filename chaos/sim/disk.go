package sim

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/quorate/quorate/raftstore"
)

// disk is a node's simulated stable storage. It has one write-ahead log for the raft logs of all
// shards, and for each shard a journal and an atomically replaced state checkpoint. Log writes are
// volatile until synced. A crash keeps the synced part and a random prefix of the rest, like a file
// of checksummed records.
type disk struct {
	rng        *rand.Rand
	plant      Plant
	durable    map[uint32]*logImage
	wal        []walOp // unsynced records, in order
	base       int     // number of records written before wal
	seen       []walOp // for PlantTailTrusted: records dropped by a failed fsync but still readable
	states     map[uint32]*state
	journals   map[uint32]*journal
	tombstones map[uint32]tombstone // tombstones of deleted replicas
	past       map[uint32][]*logImage
	doubts     map[uint32]*loss // replicas that are in doubt, or will be on restart
	reached    map[replicaID]logPosition
}

// tombstone is the state that is kept for a deleted replica. A recreated replica keeps the old vote, and
// does not take part in elections until its log is as long as the deleted replica's was.
type tombstone struct{ term, vote, last uint64 }

// logImage is a raft log with its hard state.
type logImage struct {
	term, vote, commit       uint64
	truncated, truncatedTerm uint64
	entries                  []*pb.Entry // entries from index truncated+1 to the last; never modified
	installing               uint64      // index of a snapshot whose installation began
}

func (l *logImage) last() uint64 { return l.truncated + uint64(len(l.entries)) }

func (l *logImage) clone() *logImage {
	c := *l
	c.entries = slices.Clone(l.entries)
	return &c
}

func (l *logImage) at(index uint64) *pb.Entry { return l.entries[index-l.truncated-1] }

// walOp is one atomic record of the write-ahead log.
type walOp struct {
	shard   uint32
	hard    bool // term, vote and commit are set
	term    uint64
	vote    uint64
	commit  uint64
	entries []*pb.Entry
	cut     uint64 // truncate through this index, whose term is cutTerm; 0 means none
	cutTerm uint64
	reset   bool   // discard all entries and restart the log at cut
	note    uint64 // index of a snapshot whose installation starts
	drop    bool   // clear the installation marker
}

func (op *walOp) apply(l *logImage) {
	if op.note != 0 {
		l.installing = op.note
	}
	if op.drop {
		l.installing = 0
	}
	switch {
	case op.reset:
		l.entries, l.truncated, l.truncatedTerm, l.installing = nil, op.cut, op.cutTerm, 0
	case op.cut > l.truncated:
		l.entries = slices.Clone(l.entries[op.cut-l.truncated:])
		l.truncated, l.truncatedTerm = op.cut, op.cutTerm
	}
	if op.hard {
		l.term, l.vote, l.commit = op.term, op.vote, op.commit
	}
	if len(op.entries) > 0 {
		keep := op.entries[0].GetIndex() - l.truncated - 1
		l.entries = append(l.entries[:keep:keep], op.entries...)
	}
}

// state is a state checkpoint. It is only ever replaced as a whole.
type state struct {
	index, term uint64
	conf        *pb.ConfState
	records     int // journal length
	meta        []byte
	rows        map[string][]byte
}

// with returns the state's rows after applying c. If a key appears in c more than once, which is a state
// machine bug, it also returns that key as duplicateKey.
func (s *state) with(c raftstore.Changes) (rows map[string][]byte, duplicateKey string) {
	rows = maps.Clone(s.rows)
	seen := make(map[string]bool, len(c.Puts)+len(c.Deletes))
	once := func(key []byte) string {
		k := string(key)
		if seen[k] {
			duplicateKey = k
		}
		seen[k] = true
		return k
	}
	for _, d := range c.Deletes {
		delete(rows, once(d))
	}
	for _, kv := range c.Puts {
		rows[once(kv.Key)] = kv.Value
	}
	return rows, duplicateKey
}

// journal holds a shard's audit records. The field durable counts the records that survive a crash.
type journal struct {
	records [][]byte
	durable int
}

func newDisk(rng *rand.Rand, plant Plant) *disk {
	return &disk{rng: rng, plant: plant, durable: map[uint32]*logImage{}, states: map[uint32]*state{}, journals: map[uint32]*journal{}, tombstones: map[uint32]tombstone{},
		past: map[uint32][]*logImage{}, doubts: map[uint32]*loss{}, reached: map[replicaID]logPosition{}}
}

// format initializes a shard, like the store's Bootstrap and Create.
func (d *disk) format(shard uint32, conf *pb.ConfState) {
	t := d.tombstones[shard]
	d.durable[shard] = &logImage{term: max(bootTerm, t.term), vote: t.vote, commit: bootIndex, truncated: bootIndex, truncatedTerm: bootTerm}
	d.states[shard] = &state{index: bootIndex, term: bootTerm, conf: conf, rows: map[string][]byte{}}
	d.journals[shard] = &journal{}
}

// deleteShard deletes a shard and leaves a tombstone.
func (d *disk) deleteShard(shard uint32) {
	d.sync()
	l := d.durable[shard]
	if d.plant != PlantTombForgotten {
		d.tombstones[shard] = tombstone{l.term, l.vote, max(l.last(), d.tombstones[shard].last)}
	}
	delete(d.durable, shard)
	delete(d.past, shard)
	delete(d.doubts, shard)
	delete(d.states, shard)
	delete(d.journals, shard)
}

// Every replica begins as if it had applied this entry.
const (
	bootIndex = 1
	bootTerm  = 1
)

func (d *disk) append(op walOp) { d.wal = append(d.wal, op) }

// sync makes the write-ahead log durable.
func (d *disk) sync() { d.keep(len(d.wal)) }

// syncTo makes the first n records ever written durable.
func (d *disk) syncTo(n int) { d.keep(max(0, n-d.base)) }

func (d *disk) written() int { return d.base + len(d.wal) }

// keep makes the first n volatile records durable.
func (d *disk) keep(n int) {
	for i := range d.wal[:n] {
		d.remember(d.wal[i].shard)
		d.wal[i].apply(d.durable[d.wal[i].shard])
	}
	d.wal = slices.Delete(d.wal, 0, n)
	d.base += n
}

// crash discards volatile data, except for a random prefix that reached the disk anyway.
func (d *disk) crash() {
	d.keep(d.rng.IntN(len(d.wal) + 1))
	d.base += len(d.wal)
	d.wal, d.seen = nil, nil
	for _, shard := range sorted(d.journals) {
		b := d.journals[shard]
		n := b.durable + d.rng.IntN(len(b.records)-b.durable+1)
		b.records, b.durable = b.records[:n:n], n
	}
	if d.plant == PlantVoteForgotten {
		for _, l := range d.durable {
			l.vote = 0
		}
	}
}

// simLog is one replica's raft storage, including writes that are not durable yet.
type simLog struct {
	n     *node
	shard uint32
	now   *logImage
	conf  *pb.ConfState
	hard  [2]uint64 // term and vote as last written
}

var _ raftstore.Log = (*simLog)(nil)

// openLog reads a shard's log after a restart, as the store does.
func openLog(n *node, shard uint32) (*simLog, error) {
	d := n.disk
	img, st := d.durable[shard], d.states[shard]
	if img.installing != 0 {
		if st.index != img.installing {
			d.append(walOp{shard: shard, drop: true})
		} else {
			op := walOp{shard: shard, reset: true, cut: st.index, cutTerm: st.term, hard: true, term: img.term, vote: img.vote, commit: st.index}
			if st.term > img.term {
				op.term, op.vote = st.term, 0
			}
			d.append(op)
		}
		d.sync()
	}
	img.commit = max(img.commit, st.index, img.truncated)
	switch {
	case st.index > img.last():
		return nil, fmt.Errorf("the state is as of %d but the log ends at %d", st.index, img.last())
	case st.index < img.truncated:
		return nil, fmt.Errorf("the state is as of %d but the log begins after %d", st.index, img.truncated)
	case img.commit > img.last():
		return nil, fmt.Errorf("committed up to %d but the log ends at %d", img.commit, img.last())
	case len(d.journals[shard].records) < st.records:
		return nil, fmt.Errorf("the journal has %d records, the state checkpoint needs %d", len(d.journals[shard].records), st.records)
	}
	return &simLog{n: n, shard: shard, now: d.readableLog(shard), conf: st.conf, hard: [2]uint64{img.term, img.vote}}, nil
}

// Append implements raftstore.Log. As in the store, a commit index alone is
// not written.
func (l *simLog) Append(hs *pb.HardState, entries []*pb.Entry) error {
	if hs != nil {
		l.now.term, l.now.vote, l.now.commit = hs.GetTerm(), hs.GetVote(), hs.GetCommit()
	}
	hard := [2]uint64{l.now.term, l.now.vote}
	if len(entries) == 0 && hard == l.hard {
		return nil
	}
	if len(entries) > 0 && (entries[0].GetIndex() <= l.now.truncated || entries[0].GetIndex() > l.now.last()+1) {
		return fmt.Errorf("entry %d does not follow %d", entries[0].GetIndex(), l.now.last())
	}
	l.n.step("before append")
	op := walOp{shard: l.shard, hard: true, term: l.now.term, vote: l.now.vote, commit: l.now.commit, entries: slices.Clone(entries)}
	if l.n.disk.plant == PlantHardStateSkipped && len(entries) == 0 {
		op.hard = false
	}
	op.apply(l.now)
	l.now.term, l.now.vote = hard[0], hard[1]
	l.n.disk.append(op)
	l.hard = hard
	l.n.sim.check.appended(l.n.id, l.shard, entries, l)
	l.n.step("after append")
	return nil
}

// Sync implements raftstore.Log. It runs the callback either immediately or in a later simulation step.
func (l *simLog) Sync(then func()) error {
	n := l.n
	n.step("before sync")
	if n.disk.plant == PlantAckBeforeSync {
		then()
		return nil
	}
	if len(n.syncs) == 0 && n.stalled <= n.sim.now && n.sim.chance(3) {
		n.disk.sync()
		n.step("after sync")
		then()
		return nil
	}
	n.syncs = append(n.syncs, pendingSync{n.replicas[l.shard], n.disk.written(), then})
	return nil
}

// InitialState implements raft.Storage.
func (l *simLog) InitialState() (*pb.HardState, *pb.ConfState, error) {
	return &pb.HardState{Term: new(l.now.term), Vote: new(l.now.vote), Commit: new(l.now.commit)}, l.conf, nil
}

// Entries implements raft.Storage.
func (l *simLog) Entries(lo, hi, maxSize uint64) ([]*pb.Entry, error) {
	if lo <= l.now.truncated {
		return nil, raft.ErrCompacted
	}
	if hi > l.now.last()+1 {
		return nil, raft.ErrUnavailable
	}
	var out []*pb.Entry
	size := uint64(0)
	for i := lo; i < hi; i++ {
		e := l.now.at(i)
		if size += uint64(len(e.GetData()) + 32); len(out) > 0 && size > maxSize {
			break
		}
		out = append(out, e)
	}
	return out, nil
}

// Term implements raft.Storage.
func (l *simLog) Term(index uint64) (uint64, error) {
	switch {
	case index == l.now.truncated:
		return l.now.truncatedTerm, nil
	case index < l.now.truncated:
		return 0, raft.ErrCompacted
	case index > l.now.last():
		return 0, raft.ErrUnavailable
	}
	return l.now.at(index).GetTerm(), nil
}

// LastIndex implements raft.Storage.
func (l *simLog) LastIndex() (uint64, error) { return l.now.last(), nil }

// FirstIndex implements raft.Storage.
func (l *simLog) FirstIndex() (uint64, error) { return l.now.truncated + 1, nil }

// Snapshot implements raft.Storage. It returns only the state checkpoint's metadata.
func (l *simLog) Snapshot() (*pb.Snapshot, error) {
	st := l.n.disk.states[l.shard]
	return &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(st.index), Term: new(st.term), ConfState: st.conf}}, nil
}

// truncate discards the entries up to index, without syncing.
func (l *simLog) truncate(index uint64) {
	if index <= l.now.truncated {
		return
	}
	term, _ := l.Term(index) // callers stay within the log
	op := walOp{shard: l.shard, cut: index, cutTerm: term}
	op.apply(l.now)
	l.n.disk.append(op)
}

// reset discards the log's entries and restarts the log at a snapshot's index and term.
func (l *simLog) reset(index, term uint64, hs *pb.HardState) {
	op := walOp{shard: l.shard, reset: true, cut: index, cutTerm: term, hard: true,
		term: hs.GetTerm(), vote: hs.GetVote(), commit: max(hs.GetCommit(), index)}
	op.apply(l.now)
	l.n.disk.append(op)
	l.hard = [2]uint64{op.term, op.vote}
	l.n.disk.sync()
}

// reader implements raftstore.Reader on the state checkpoint of a shard.
type reader struct {
	d     *disk
	shard uint32
}

// Get implements raftstore.Reader.
func (r reader) Get(key []byte) ([]byte, bool, error) {
	v, ok := r.d.states[r.shard].rows[string(key)]
	return bytes.Clone(v), ok, nil
}

// Scan implements raftstore.Reader.
func (r reader) Scan(from, to []byte, fn func(key, value []byte) bool) error {
	rows := r.d.states[r.shard].rows
	for _, k := range sorted(rows) {
		if k < string(from) || (to != nil && k >= string(to)) {
			continue
		}
		if !fn([]byte(k), rows[k]) {
			return nil
		}
	}
	return nil
}
