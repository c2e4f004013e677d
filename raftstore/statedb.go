package raftstore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Keys of the state database:
//
//	's' shard u32 BE 0x00      checkpoint, see encodeCheckpoint
//	's' shard u32 BE 0x01 key  state written by the Machine
//
// A state checkpoint is one atomic Ingest of sorted tables, so the applied index always matches the state. The checkpoint
// key gets its own table, because it would otherwise make all data tables overlap. All writes use ingestion: a Set costs
// each replica 2 µs in memtable, flush and compaction, while a row in a sorted table costs a fraction of that.
const (
	stateTableBytes     = 64 << 20
	stateKeyPrefixBytes = 6
	checkpointVersion   = 1
	checkpointFloor     = 2 // version used if the journal was trimmed or installed
	floorSize           = baseSize + 1
)

func shardPrefix(shard uint32) []byte { return binary.BigEndian.AppendUint32([]byte{'s'}, shard) }
func checkpointKey(shard uint32) []byte {
	return append(shardPrefix(shard), 0)
}
func stateKey(shard uint32, key []byte) []byte {
	b := make([]byte, 0, stateKeyPrefixBytes+len(key))
	b = binary.BigEndian.AppendUint32(append(b, 's'), shard)
	return append(append(b, 1), key...)
}

// checkpoint describes a shard's durable state and journal.
type checkpoint struct {
	index, term  uint64
	conf         *pb.ConfState
	journalBytes int64
	journalSum   uint32       // CRC32C of the first journalBytes bytes
	floor        journalFloor // first retained journal offset
	whole        bool         // the journal was installed as one file; ignore other files left by a crash
	machine      []byte       // the Machine's meta, nil if it never wrote one
}

func (c checkpoint) snapshotMetadata() *pb.SnapshotMetadata {
	return &pb.SnapshotMetadata{Index: new(c.index), Term: new(c.term), ConfState: c.conf}
}

// encodeCheckpoint serializes c in little-endian order:
//
//   - version u8; index, term and journal bytes u64; journal sum u32
//   - version 2 only: floor offset u64, floor sum u32, whole u8
//   - conf state, machine meta and (version 2 only) floor note, each prefixed by its length + 1 as
//     u32, or 0 for nil
//   - CRC32C of all preceding bytes
func encodeCheckpoint(c checkpoint) ([]byte, error) {
	conf, err := proto.Marshal(c.conf)
	if err != nil {
		return nil, err
	}
	b := append([]byte{checkpointVersion}, u64s(c.index, c.term, uint64(c.journalBytes))...)
	b = binary.LittleEndian.AppendUint32(b, c.journalSum)
	parts := [][]byte{conf, c.machine}
	if c.floor.bytes > 0 || c.whole {
		b[0] = checkpointFloor
		b = binary.LittleEndian.AppendUint32(append(b, u64s(uint64(c.floor.bytes))...), c.floor.sum)
		b = append(b, 0)
		if c.whole {
			b[len(b)-1] = 1
		}
		parts = append(parts, c.floor.note)
	}
	for _, part := range parts {
		if part == nil {
			b = binary.LittleEndian.AppendUint32(b, 0)
			continue
		}
		b = binary.LittleEndian.AppendUint32(b, uint32(len(part))+1)
		b = append(b, part...)
	}
	return binary.LittleEndian.AppendUint32(b, crcOf(b)), nil
}

func decodeCheckpoint(b []byte) (checkpoint, error) {
	const head = 1 + 3*8 + 4
	if len(b) < head+4+4+4 || crc32.Checksum(b[:len(b)-4], castagnoli) != binary.LittleEndian.Uint32(b[len(b)-4:]) {
		return checkpoint{}, fmt.Errorf("checkpoint: %w", ErrCorrupt)
	}
	if b[0] != checkpointVersion && (b[0] != checkpointFloor || len(b) < head+floorSize+4+4+4+4) {
		return checkpoint{}, fmt.Errorf("unknown checkpoint version %d", b[0])
	}
	c := checkpoint{
		index: binary.LittleEndian.Uint64(b[1:]), term: binary.LittleEndian.Uint64(b[9:]),
		journalBytes: int64(binary.LittleEndian.Uint64(b[17:])), journalSum: binary.LittleEndian.Uint32(b[25:]),
		conf: new(pb.ConfState),
	}
	rest := b[head : len(b)-4]
	if b[0] == checkpointFloor {
		c.floor.journalBase = journalBase{int64(binary.LittleEndian.Uint64(rest)), binary.LittleEndian.Uint32(rest[8:])}
		c.whole = rest[baseSize] == 1
		if c.floor.bytes < 0 || rest[baseSize] > 1 || c.floor.bytes == 0 && !c.whole {
			return checkpoint{}, fmt.Errorf("checkpoint: %w", ErrCorrupt)
		}
		rest = rest[floorSize:]
	}
	for i := range int(b[0]) + 1 { // version 2 has one more part

		if len(rest) < 4 {
			return checkpoint{}, fmt.Errorf("checkpoint: %w", ErrCorrupt)
		}
		n := uint64(binary.LittleEndian.Uint32(rest))
		if rest = rest[4:]; n == 0 {
			continue
		}
		if n-1 > uint64(len(rest)) {
			return checkpoint{}, fmt.Errorf("checkpoint: %w", ErrCorrupt)
		}
		part := rest[:n-1]
		rest = rest[n-1:]
		if i == 2 {
			c.floor.note = append([]byte{}, part...)
		} else if i == 1 {
			c.machine = append([]byte{}, part...)
		} else if err := proto.Unmarshal(part, c.conf); err != nil {
			return checkpoint{}, fmt.Errorf("checkpoint: %v: %w", err, ErrCorrupt)
		}
	}
	if len(rest) != 0 || c.index == 0 || c.term == 0 || c.journalBytes < c.floor.bytes {
		return checkpoint{}, fmt.Errorf("checkpoint: %w", ErrCorrupt)
	}
	return c, nil
}

// stateDB is the state database of all shards.
type stateDB struct {
	db         *pebble.DB
	opts       *pebble.Options
	fs         vfs.FS
	staging    string
	tops       tops          // only write uses it
	narrow     bool          // never let a table span a shard's checkpoint key and its rows; see tableSet.checkpoints
	garbage    atomic.Int64  // sum of Changes.FreedBytes since the last compactGarbage
	tolerantID uint64        // the local raft ID if Config.OnDamage is set; see isOnlyCopy
	incomplete atomic.Uint64 // see Store.IncompleteSnapshots
	blocked    blockedRanges
	onDamage   func(error) // Config.OnDamage
	spares     *spares     // nil without Config.KeepSpares
	beginClose func()      // ends the pauses of background work; may be nil
	life       struct {
		sync.RWMutex // read-locked by readers, write-locked by close
		closed       bool
	}

	derivedChecked sync.Map // the set of shards for which dropDamagedDerivedRows has run
}

func (d *stateDB) close() error {
	d.updateSpares()
	if d.beginClose != nil {
		d.beginClose()
	}
	d.life.Lock()
	defer d.life.Unlock()
	if d.life.closed {
		return nil
	}
	d.life.closed = true
	return d.db.Close()
}

// checkpoint returns a shard's latest checkpoint.
func (d *stateDB) checkpoint(shard uint32) (checkpoint, bool, error) {
	v, closer, err := d.db.Get(checkpointKey(shard))
	if errors.Is(err, pebble.ErrNotFound) {
		return checkpoint{}, false, nil
	}
	if err != nil {
		return checkpoint{}, false, readError(err)
	}
	defer closer.Close()
	c, err := decodeCheckpoint(v)
	return c, err == nil, err
}

// write atomically ingests the changes and checkpoints of several shards, which must be in
// ascending order. name must be unique among writers. pace may be nil.
func (d *stateDB) write(name string, writes []*stateWrite, pace *pacer) error {
	defer func() {
		for _, w := range writes {
			w.release()
		}
	}()
	t := tableSet{d: d, name: name, pace: pace}
	if err := t.checkpoints(writes); err != nil {
		return errors.Join(err, t.abort())
	}
	return readError(d.db.Ingest(context.Background(), t.paths))
}

// soloBytes is the size at which a table ends at a shard boundary. A table that spans many shards
// is compacted with all of them.
const soloBytes = 1 << 20

// checkpoints writes keys in ascending order, so that the tables of one ingest never overlap. Each
// shard's checkpoint key directly precedes its changes.
func (t *tableSet) checkpoints(writes []*stateWrite) error {
	for _, w := range writes {
		meta, err := encodeCheckpoint(w.c)
		if err == nil && t.d.spares != nil && w.shard > 1 {
			err = t.cut() // the previous shard's rows need no spare copy
		}
		if err == nil {
			err = t.set(checkpointKey(w.shard), meta)
		}
		if err == nil && (len(writes) == 1 || t.d.narrow || w.frees) {
			err = t.cut() // in its own table, the key overlaps no data
		}
		if err == nil {
			t.frees = w.frees
			err = t.changes(w.shard, w.gathered(nil))
		}
		if err == nil && t.bytes >= soloBytes {
			err = t.cut()
		}
		if err != nil {
			return err
		}
	}
	return t.cut()
}

func shardRange(shard uint32) pebble.KeyRange {
	return pebble.KeyRange{Start: shardPrefix(shard), End: shardPrefix(shard + 1)}
}

// remove deletes all of a shard's data.
func (d *stateDB) remove(shard uint32) error {
	return d.db.Excise(context.Background(), shardRange(shard))
}

// stage returns an empty set of tables. name must be unique among writers.
func (d *stateDB) stage(name string) stagedState { return &tableSet{d: d, name: name} }

// journalPath returns the path at which to stage the journal that belongs to the tables.
func (t *tableSet) journalPath() string { return t.d.fs.PathJoin(t.d.staging, t.name+".qj") }

// install atomically replaces all of a shard's data with the tables.
func (t *tableSet) install(shard uint32) error {
	_, err := t.d.db.IngestAndExcise(context.Background(), t.paths, nil, nil, shardRange(shard))
	return readError(err)
}

// tableSet writes sorted tables to the staging directory.
type tableSet struct {
	d     *stateDB
	name  string
	paths []string
	w     *sstable.Writer
	bytes int
	timed bool   // the next table holds only keys above all existing ones, so it needs no Bloom filter
	frees bool   // the changes delete old rows; see oldDeletions
	pace  *pacer // may be nil

	payloads bool // the last key was a payload's; see isPayloadKey
	derived  bool // likewise; see isDerivedKey
}

func (t *tableSet) open() error {
	if t.w != nil && t.bytes < stateTableBytes {
		return nil
	}
	if err := t.cut(); err != nil {
		return err
	}
	path := t.d.fs.PathJoin(t.d.staging, fmt.Sprintf("%s-%d.sst", t.name, len(t.paths)))
	f, err := t.d.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	t.paths = append(t.paths, path)
	opts := t.d.opts.MakeWriterOptions(0, t.d.db.TableFormat())
	if t.timed {
		opts.FilterPolicy = pebble.NoFilterPolicy
	}
	t.w = sstable.NewWriter(objstorageprovider.NewFileWritable(newBufferedFile(withPeriodicSync(f))), opts)
	t.bytes = 0
	return nil
}

// steadySyncBytes limits the unsynced data of a large file. Without a limit, a log fsync would wait
// for all of it.
const steadySyncBytes = 512 << 10

func withPeriodicSync(f vfs.File) vfs.File {
	return vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: steadySyncBytes})
}

func (t *tableSet) set(key, value []byte) error { return t.row(key, value, false) }

// row adds a row or a deletion. Keys must be ascending.
func (t *tableSet) row(key, value []byte, deleted bool) error {
	if isPayloadKey(key) != t.payloads || isDerivedKey(key) != t.derived {
		t.payloads = isPayloadKey(key)
		t.derived = isDerivedKey(key)
		if err := t.cut(); err != nil {
			return err
		}
	}
	if err := t.open(); err != nil {
		return err
	}
	t.bytes += len(key) + len(value)
	if deleted {
		return t.w.Delete(key)
	}
	return t.w.Set(key, value)
}

// changes writes the rows of a shard.
func (t *tableSet) changes(shard uint32, rows *rowSet) error {
	for kind := range rows.kinds {
		sorted, err := t.oldDeletions(shard, rows, kind)
		if err != nil {
			return err
		}
		if len(sorted) == 0 {
			continue
		}
		starts := t.d.tops.starts(topOf{shard, byte(kind)}, len(sorted), rows.kinds[kind].bytes, func(i int) []byte {
			key, _ := rows.row(sorted[i].rowAt)
			return key
		})
		own := len(starts) > 0
		if !own && t.bytes >= ownTableBytes {
			starts = []int{0}
		}
		if at := trailingDeletions(sorted); kind == DescendingKind && at < len(sorted) {
			starts, own = append(starts[:min(len(starts), 1)], t.splitDeletions(shard, rows, sorted, at)...), true
		}
		from := 0
		for i, start := range starts {
			if err := errors.Join(t.rows(shard, rows, sorted, from, start), t.cut()); err != nil {
				return err
			}
			from, t.timed = start, i > 0 && kind != DescendingKind
		}
		err = t.rows(shard, rows, sorted, from, len(sorted))
		if t.timed = false; own {
			err = errors.Join(err, t.cut())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// trailingDeletions returns the index from which all rows are deletions. If keys descend with time,
// those are deletions of old rows. A table with both them and other rows would overlap all newer
// rows, and compacting it would rewrite those.
func trailingDeletions(sorted []rowRef) int {
	at := len(sorted)
	for at > 0 && sorted[at-1].deleted {
		at--
	}
	return at
}

// rows writes sorted[from:to].
func (t *tableSet) rows(shard uint32, rows *rowSet, sorted []rowRef, from, to int) error {
	key := stateKey(shard, nil)
	prefix := len(key)
	for i := from; i < to; i++ {
		if i%paceRows == 0 {
			t.pace.throttle()
		}
		if (i-from)%fetchRows == 0 {
			rows.fetch(sorted[i:min(i+fetchRows, to)])
		}
		k, value := rows.row(sorted[i].rowAt)
		if i > 0 && sorted[i].head == sorted[i-1].head {
			if before, _ := rows.row(sorted[i-1].rowAt); bytes.Equal(k, before) {
				return fmt.Errorf("duplicate key %x", k)
			}
		}
		key = append(key[:prefix], k...)
		if err := t.row(key, value, sorted[i].deleted); err != nil {
			return err
		}
	}
	return nil
}

// cut finishes and fsyncs the current table.
func (t *tableSet) cut() error {
	if t.w == nil {
		return nil
	}
	err := t.w.Close()
	t.w = nil
	return err
}

func (t *tableSet) abort() error {
	err := t.cut()
	for _, p := range t.paths {
		err = errors.Join(err, t.d.fs.Remove(p))
	}
	t.paths = nil
	return err
}

// stateReader implements Reader.
type stateReader struct {
	d     *stateDB
	shard uint32
}

func (d *stateDB) reader(shard uint32) Reader { return stateReader{d, shard} }

func (r stateReader) Get(key []byte) ([]byte, bool, error) {
	r.d.life.RLock()
	defer r.d.life.RUnlock()
	if r.d.life.closed {
		return nil, false, ErrStopped
	}
	v, closer, err := r.d.db.Get(stateKey(r.shard, key))
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, false, nil
	}
	if err != nil {
		err = r.failed(err, key)
		if errors.Is(err, ErrCorrupt) && r.d.isOnlyCopy(r.shard) {
			err = irreparableError{err}
		}
		return nil, false, err
	}
	out := append([]byte{}, v...)
	return out, true, r.failed(closer.Close(), key)
}

func (r stateReader) Scan(from, to []byte, fn func(key, value []byte) bool) error {
	return r.scan(from, to, (*pebble.Iterator).First, (*pebble.Iterator).Next, fn)
}

// ScanBack is Scan in descending order.
func (r stateReader) ScanBack(from, to []byte, fn func(key, value []byte) bool) error {
	return r.scan(from, to, (*pebble.Iterator).Last, (*pebble.Iterator).Prev, fn)
}

func (r stateReader) scan(from, to []byte, first, next func(*pebble.Iterator) bool, fn func(key, value []byte) bool) error {
	r.d.life.RLock()
	defer r.d.life.RUnlock()
	if r.d.life.closed {
		return ErrStopped
	}
	upper := append(shardPrefix(r.shard), 2)
	if to != nil {
		upper = stateKey(r.shard, to)
	}
	it, err := r.d.db.NewIter(&pebble.IterOptions{LowerBound: stateKey(r.shard, from), UpperBound: upper})
	if err != nil {
		return r.failed(err, from)
	}
	defer it.Close()
	prefix := len(shardPrefix(0)) + 1
	rows, aheadAfter := 0, cmp.Or(r.Threshold("scanAheadAfter"), scanAheadAfter)
	for ok := first(it); ok; ok = next(it) {
		v, err := it.ValueAndErr()
		if err != nil {
			return r.failed(err, from)
		}
		if !fn(it.Key()[prefix:], v) {
			return nil
		}
		rows++
		if rows == aheadAfter {
			return r.failed(scanAhead(it, next, func(key, value []byte) bool { return fn(key[prefix:], value) }), from)
		}
	}
	return r.failed(it.Error(), from)
}

// failed classifies the error of a read that began at key. It also reports the damage that Pebble does not recognize,
// such as a truncated table.
func (r stateReader) failed(err error, key []byte) error {
	if err == nil {
		return nil
	}
	err = fmt.Errorf("raftstore: shard %d: state: %w", r.shard, asDamage(readError(err)))
	key = stateKey(r.shard, key)
	if r.d.onDamage != nil && errors.Is(err, ErrCorrupt) && !r.d.willDrop(key, key) {
		r.d.onDamage(markPayloads(err, isPayloadKey(key)))
	}
	return err
}
