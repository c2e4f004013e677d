package raftstore

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/quorate/quorate/raftstore/internal/wal"
)

// All shards share one write-ahead log, so that their fsyncs are combined. An entry is stored as type u8, term uvarint,
// data. The log also holds these small values:
//
//	'i'                identity: version u8, raft ID u64
//	'n'                number of shards u32; written last by Bootstrap
//	'l' shard u32 'h'  hard state: term, vote, commit u64
//	'l' shard u32 's'  index u64 of a snapshot being installed
//	'l' shard u32 't'  last truncated entry: index, term u64
//	'l' shard u32 'q'  term u64 of recovery mode; see doubt.go
//	'l' shard u32 'a'  term u64 since which a report of lost history is owed; see lost_history.go
//	'l' shard u32 'd'  tombstone of a dropped replica: term, vote, last index u64
//	'e'                unfinished purges; see purge_queue.go
//	'p'                list of local shards; see present_shards.go
//	'r'                applied positions of peers; see peer_reach.go
//
// Integers are big-endian in keys and little-endian in values.
const (
	logVersion    = 1
	cacheLogBytes = 4 << 20 // per-shard cache of recent entries; older ones are read from the log
	entryOverhead = 64      // memory overhead of a cached entry
	maxEntryHead  = 1 + binary.MaxVarintLen64
)

var (
	identityKey   = []byte{'i'}
	shardCountKey = []byte{'n'}
)

func logKey(shard uint32, kind byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{'l'}, shard), kind)
}

func u64s(values ...uint64) []byte {
	b := make([]byte, 0, 8*len(values))
	for _, v := range values {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return b
}

// readU64s reads a value encoded by u64s. found is false if the key is absent.
func readU64s(db *wal.Log, key []byte, n int) (values []uint64, found bool, err error) {
	v, found := db.Get(key)
	if !found {
		return nil, false, nil
	}
	if len(v) != 8*n {
		return nil, false, fmt.Errorf("key %q has %d bytes: %w", key, len(v), ErrCorrupt)
	}
	for ; len(v) > 0; v = v[8:] {
		values = append(values, binary.LittleEndian.Uint64(v))
	}
	return values, true, nil
}

// shardLog is the raft storage of one shard. Only the shard's goroutine uses it.
type shardLog struct {
	db    *wal.Log
	shard uint32
	marks *marks

	hard          pb.HardState
	hardDurable   [2]uint64 // term and vote as last written
	truncated     uint64    // index of the last truncated entry
	truncatedTerm uint64
	last          uint64
	silentUntil   uint64 // see Replica.excludedFromElections
	doubtTerm     uint64 // see doubt
	lossTerm      uint64 // see lossReport.owed
	installing    uint64 // index of an unfinished snapshot installation, or 0
	replacedFrom  uint64 // where a leader's entries or snapshot have replaced the log; promiseChecker clears it
	checkpoint    checkpoint
	cache         []*pb.Entry // cacheFirst..last
	cacheBytes    int
	cacheLimit    int      // in a simulation, it replaces cacheLogBytes
	sink          *logSink // batches appends; if nil, each append is written synchronously
	owner         *shard   // used by the sink
	appended      bool     // data was appended since the last Sync
	unsynced      []mark   // log state at each pending Sync, oldest first
	scratch       []byte
}

// openShardLog loads a shard's log and verifies its consistency.
func openShardLog(db *wal.Log, shard uint32, m *marks) (*shardLog, error) {
	l := &shardLog{db: db, shard: shard, marks: m}
	hs, found, err := readU64s(db, logKey(shard, 'h'), 3)
	if err != nil {
		return nil, err
	}
	tr, foundTr, err := readU64s(db, logKey(shard, 't'), 2)
	if err != nil {
		return nil, err
	}
	if !found || !foundTr {
		return nil, fmt.Errorf("the log has no hard state or truncation record: %w", ErrCorrupt)
	}
	if hs[2] < tr[0] {
		hs[2] = tr[0] // the commit index is stored lazily; only committed entries are ever truncated
	}
	if tomb, found, err := readU64s(db, logKey(shard, 'd'), 3); err != nil {
		return nil, err
	} else if found {
		l.silentUntil = tomb[2]
	}
	if in, found, err := readU64s(db, logKey(shard, 's'), 1); err != nil {
		return nil, err
	} else if found {
		l.installing = in[0]
	}
	if term, found, err := readU64s(db, logKey(shard, 'q'), 1); err != nil {
		return nil, err
	} else if found {
		l.doubtTerm = term[0]
	}
	if term, found, err := readU64s(db, logKey(shard, 'a'), 1); err != nil {
		return nil, err
	} else if found {
		l.lossTerm = term[0]
	}
	l.setHard(hs[0], hs[1], hs[2])
	l.truncated, l.truncatedTerm, l.last = tr[0], tr[1], tr[0]
	return l, l.checkEntries()
}

func (l *shardLog) setHard(term, vote, commit uint64) {
	l.hard.Term, l.hard.Vote, l.hard.Commit = &term, &vote, &commit
	l.hardDurable = [2]uint64{term, vote}
}

// checkEntries verifies that indexes are consecutive and that terms neither decrease nor exceed the
// current term.
func (l *shardLog) checkEntries() error {
	term := l.truncatedTerm
	err := l.scan(l.truncated+1, ^uint64(0), func(e *pb.Entry) bool {
		if e.GetIndex() != l.last+1 || e.GetTerm() < term || e.GetTerm() > l.hard.GetTerm() {
			return false
		}
		l.last, term = e.GetIndex(), e.GetTerm()
		return true
	})
	if err != nil {
		return err
	}
	if _, last := l.db.Bounds(l.shard); last > l.last {
		return fmt.Errorf("the log entry after %d is out of sequence: %w", l.last, ErrCorrupt)
	}
	return nil
}

// scan calls fn with the stored entries of [lo, hi) until it returns false.
func (l *shardLog) scan(lo, hi uint64, fn func(*pb.Entry) bool) error {
	var bad error
	err := l.db.Scan(l.shard, lo, hi, func(index uint64, v []byte) bool {
		var e *pb.Entry
		if e, bad = decodeEntry(index, v); bad != nil {
			return false
		}
		return fn(e)
	})
	return errors.Join(err, bad)
}

// decodeEntry decodes a stored entry. The result does not alias v.
func decodeEntry(index uint64, v []byte) (*pb.Entry, error) {
	if len(v) == 0 || v[0] > byte(pb.EntryConfChangeV2) {
		return nil, fmt.Errorf("log entry %d: %w", index, ErrCorrupt)
	}
	term, n := binary.Uvarint(v[1:])
	if n <= 0 {
		return nil, fmt.Errorf("log entry %d: %w", index, ErrCorrupt)
	}
	typ := pb.EntryType(v[0])
	e := &pb.Entry{Index: &index, Term: &term, Type: &typ}
	if data := v[1+n:]; len(data) > 0 {
		e.Data = slices.Clone(data)
	}
	return e, nil
}

// Append implements Log. A change to the commit index alone is not written until the next entries
// are. After a crash it is recovered from the checkpoint and the leader.
func (l *shardLog) Append(hs *pb.HardState, entries []*pb.Entry) error {
	if hs != nil {
		l.hard.Term, l.hard.Vote, l.hard.Commit = new(hs.GetTerm()), new(hs.GetVote()), new(hs.GetCommit())
	}
	hardChanged := l.hardDurable != [2]uint64{l.hard.GetTerm(), l.hard.GetVote()}
	if len(entries) == 0 && !hardChanged {
		return nil
	}
	b := new(wal.Batch)
	if l.sink != nil {
		b = &l.sink.batch
	}
	if len(entries) > 0 {
		if first := entries[0].GetIndex(); first <= l.last {
			if err := l.replaceFrom(b, first); err != nil {
				return err
			}
		} else if first != l.last+1 {
			return fmt.Errorf("entry %d does not follow %d", first, l.last)
		}
	}
	size := 0
	for _, e := range entries {
		size += maxEntryHead + len(e.GetData())
	}
	b.Grow(len(entries), size)
	for _, e := range entries {
		if err := l.put(b, e); err != nil {
			return err
		}
	}
	b.Set(logKey(l.shard, 'h'), u64s(l.hard.GetTerm(), l.hard.GetVote(), l.hard.GetCommit()))
	l.hardDurable = [2]uint64{l.hard.GetTerm(), l.hard.GetVote()}
	l.appended = true
	if l.sink == nil {
		return l.db.Apply(b)
	}
	return nil
}

// replaceFrom drops the entries from first onward, which a new leader is replacing. It lowers the
// high-water mark first, because a log shorter than its mark is treated as damaged.
func (l *shardLog) replaceFrom(b *wal.Batch, first uint64) error {
	if first <= l.truncated {
		return fmt.Errorf("entry %d is at or before %d, which is truncated", first, l.truncated)
	}
	for i := range l.unsynced { // keep in-flight writes from raising the mark again
		l.unsynced[i].last = min(l.unsynced[i].last, first-1)
	}
	if err := l.marks.lower(l.shard, first-1); err != nil {
		return err
	}
	b.Cut(l.shard, first)
	if keep := int(first) - int(l.cacheFirst()); keep <= 0 {
		l.cache, l.cacheBytes = nil, 0
	} else {
		for _, e := range l.cache[keep:] {
			l.cacheBytes -= len(e.GetData()) + entryOverhead
		}
		clear(l.cache[keep:])
		l.cache = l.cache[:keep]
	}
	l.last, l.replacedFrom = first-1, first
	return nil
}

func (l *shardLog) put(b *wal.Batch, e *pb.Entry) error {
	if e.GetIndex() != l.last+1 {
		return fmt.Errorf("entry %d does not follow %d", e.GetIndex(), l.last)
	}
	l.scratch = binary.AppendUvarint(append(l.scratch[:0], byte(e.GetType())), e.GetTerm())
	b.Put(l.shard, e.GetIndex(), l.scratch, e.GetData())
	l.last = e.GetIndex()
	l.cache = append(l.cache, e)
	l.cacheBytes += len(e.GetData()) + entryOverhead
	drop := 0
	for l.cacheBytes > cmp.Or(l.cacheLimit, cacheLogBytes) && drop < len(l.cache)-1 {
		l.cacheBytes -= len(l.cache[drop].GetData()) + entryOverhead
		drop++
	}
	if drop > 0 {
		l.cache = slices.Delete(l.cache, 0, drop)
	}
	return nil
}

// Sync implements Log.
func (l *shardLog) Sync(then func()) error {
	if !l.appended && len(l.unsynced) == 0 {
		then()
		return nil
	}
	l.appended = false
	l.unsynced = append(l.unsynced, mark{l.hard.GetTerm(), l.hard.GetVote(), l.last})
	if l.sink == nil { // Append already synced
		if err := l.persisted(); err != nil {
			return err
		}
		then()
		return nil
	}
	l.sink.durable = append(l.sink.durable, durable{l, then})
	return nil
}

// persisted records that the oldest pending Sync has completed.
func (l *shardLog) persisted() error {
	durable := l.unsynced[0]
	l.unsynced = slices.Delete(l.unsynced, 0, 1)
	return l.marks.raise(l.shard, durable)
}

func (l *shardLog) cacheFirst() uint64 { return l.last + 1 - uint64(len(l.cache)) }

// truncate drops the entries up to index. It does not sync, because entries that reappear after a
// crash are harmless.
func (l *shardLog) truncate(index uint64) error {
	term, err := l.Term(index)
	if errors.Is(err, ErrCorrupt) { // the checkpoint covers the entry
		index, term = l.checkpoint.index, l.checkpoint.term
	} else if err != nil {
		return err
	}
	var b wal.Batch
	b.Trim(l.shard, index)
	b.Set(logKey(l.shard, 't'), u64s(index, term))
	if _, err := l.db.Append(&b); err != nil {
		return err
	}
	if drop := int(index) + 1 - int(l.cacheFirst()); drop > 0 {
		for _, e := range l.cache[:drop] {
			l.cacheBytes -= len(e.GetData()) + entryOverhead
		}
		l.cache = slices.Delete(l.cache, 0, drop)
	}
	l.truncated, l.truncatedTerm = index, term
	return nil
}

// noteDoubt implements ReplicaConfig.Doubt.
func (l *shardLog) noteDoubt(term uint64) error {
	l.doubtTerm = term
	var b wal.Batch
	if term == 0 {
		b.Delete(logKey(l.shard, 'q'))
		_, err := l.db.Append(&b)
		return err
	}
	b.Set(logKey(l.shard, 'q'), u64s(term))
	return l.db.Apply(&b)
}

// beginInstall durably records that a snapshot at index is about to replace the log. Without this
// record, a state that is ahead of the log indicates lost entries.
func (l *shardLog) beginInstall(index uint64) error {
	var b wal.Batch
	b.Set(logKey(l.shard, 's'), u64s(index))
	if err := l.db.Apply(&b); err != nil {
		return err
	}
	l.installing = index
	return nil
}

// reset replaces the log with an empty one that starts after a snapshot.
func (l *shardLog) reset(index, term uint64, hs *pb.HardState) error {
	if index < l.last {
		if err := l.marks.lower(l.shard, index); err != nil {
			return err
		}
	}
	l.setHard(hs.GetTerm(), hs.GetVote(), max(hs.GetCommit(), index))
	var b wal.Batch
	b.Cut(l.shard, 0)
	b.Delete(logKey(l.shard, 's'))
	b.Set(logKey(l.shard, 't'), u64s(index, term))
	b.Set(logKey(l.shard, 'h'), u64s(l.hard.GetTerm(), l.hard.GetVote(), l.hard.GetCommit()))
	if err := l.db.Apply(&b); err != nil {
		return err
	}
	l.truncated, l.truncatedTerm, l.last, l.installing = index, term, index, 0
	l.replacedFrom = index
	l.cache, l.cacheBytes = nil, 0
	return l.marks.raise(l.shard, mark{l.hard.GetTerm(), l.hard.GetVote(), l.last})
}
