package raftstore

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/quorate/quorate/raftstore/internal/wal"
)

// Every replica starts as if it had applied an entry with this index and term. The initial voters
// are known as of that entry, and an initialized replica is distinguishable from an empty one.
const (
	bootIndex = 1
	bootTerm  = 1
)

// disk holds the open contents of a store's directory.
type disk struct {
	cfg      Config
	fs       vfs.FS
	logDB    *wal.Log
	state    stateStore
	marks    *marks
	purges   *purgeQueue
	present  []uint32 // shards with a local replica, ascending
	known    bool     // the directory holds or once held shards
	accept   bool     // see acceptFile
	salvaged error    // see Store.Salvaged
	restored []string // see Store.RestoredFiles
	missing  []string // the tables that a survivor's state lacks
	fatal    func(error)
}

func openDisk(cfg Config, fatal func(error)) (d *disk, err error) {
	d = &disk{cfg: cfg, fs: cfg.FS, fatal: fatal}
	if d.fs == nil {
		d.fs = vfs.Default
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, d.close())
		}
	}()
	if err := rejectDiverged(d.fs, d.cfg.Dir); err != nil {
		return d, err
	}
	staging := d.path("staging")
	if err := d.fs.RemoveAll(staging); err != nil && !errors.Is(err, os.ErrNotExist) {
		return d, err
	}
	if err := makeDir(d.fs, d.cfg.Dir); err != nil {
		return d, err
	}
	for _, dir := range []string{staging, d.path("journal")} {
		if err := d.fs.MkdirAll(dir, 0o755); err != nil {
			return d, err
		}
	}
	if err := syncDir(d.fs, d.cfg.Dir); err != nil {
		return d, err
	}
	if err := upgradeLog(d.fs, d.path("log"), cfg.LogSegmentBytes); err != nil {
		return d, err
	}
	if err := d.openLog(true); err != nil {
		return d, err
	}
	if err := d.openState(); err != nil {
		return d, asDamage(err)
	}
	if err := d.closeGaps(); err != nil {
		return d, err
	}
	if d.purges, err = openPurgeQueue(d.logDB); err != nil {
		return d, err
	}
	if err := d.identify(); err != nil {
		return d, err
	}
	return d, d.salvage()
}

func (d *disk) openState() (err error) {
	cfg := &d.cfg
	state := &stateDB{fs: d.fs, staging: d.path("staging"), tops: tops{}, narrow: cfg.DiskBudgetBytes > 0 || cfg.KeepSpares, onDamage: cfg.OnDamage}
	if cfg.KeepSpares {
		state.spares = &spares{fs: d.fs, dir: d.path("state")}
		d.restored, err = state.spares.restore()
	} else if _, missing := d.fs.Stat(d.fs.PathJoin(d.path("state"), spareDir)); missing == nil {
		err = d.fs.RemoveAll(d.fs.PathJoin(d.path("state"), spareDir)) // erasures would not reach it
	}
	if err != nil {
		return err
	}
	closing, stop := context.WithCancel(context.Background())
	state.beginClose = stop
	tune := func(o *pebble.Options) {
		stateOptions(o)
		o.MaxOpenFiles = int(min(max(cfg.CacheBytes/cacheBytesPerFile, minOpenFiles), maxOpenFiles))
		o.EventListener.BackgroundError = (&backgroundErrors{log: o.EventListener.BackgroundError, closing: closing.Done()}).handle
		if cfg.OnDamage != nil {
			state.tolerantID = cfg.RaftID
			watchTableReads(o, cfg.OnDamage, state.willDrop)
		}
		if cfg.KeepSpares {
			state.spares.watch(o)
		}
	}
	cache := pebble.NewCache(cfg.CacheBytes)
	defer cache.Unref()
	state.db, state.opts, err = openPebble("state", d.path("state"), cfg.FS, cache, tune, cfg.Logger, d.fatal)
	if err == nil {
		d.state = state
	}
	return err
}

// makeDir creates a directory durably. If it already exists, the parent, which may belong to
// another user, is not accessed.
func makeDir(fs vfs.FS, dir string) error {
	if _, err := fs.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return errors.Join(fs.MkdirAll(dir, 0o755), syncDir(fs, fs.PathDir(dir)))
}

func (d *disk) path(name string) string { return d.fs.PathJoin(d.cfg.Dir, name) }

func (d *disk) close() error {
	var err error
	if d.state != nil {
		err = d.state.close()
	}
	if d.logDB != nil {
		err = errors.Join(err, d.logDB.Close())
		d.logDB = nil
	}
	return err
}

// identify verifies that the directory belongs to this raft ID, or initializes a fresh one.
func (d *disk) identify() error {
	v, found := d.logDB.Get(identityKey)
	if !found {
		return d.initialize()
	}
	version, id := v[0], uint64(0)
	if len(v) == 9 {
		id = binary.LittleEndian.Uint64(v[1:])
	}
	if version != logVersion || id == 0 {
		return fmt.Errorf("log: unknown identity version %d", version)
	}
	if id != d.cfg.RaftID {
		return fmt.Errorf("the data belongs to raft ID %x, but this node is %x", id, d.cfg.RaftID)
	}
	var err error
	if d.marks, err = readMarks(d.fs, d.cfg.Dir, d.cfg.RaftID); err != nil {
		if errors.Is(err, os.ErrNotExist) {
			err = asDamage(err)
		}
		return fmt.Errorf("high-water marks: %w", err)
	}
	if d.present, d.known, err = d.readPresent(); err != nil {
		return err
	}
	if !d.known && len(d.marks.mu.now) > 0 {
		return fmt.Errorf("the log's shard list is missing: %w", ErrCorrupt)
	}
	return nil
}

// initialize writes the identity.
func (d *disk) initialize() error {
	old, err := readMarks(d.fs, d.cfg.Dir, d.cfg.RaftID)
	switch {
	case err == nil && len(old.mu.now) > 0:
		return fmt.Errorf("the log is empty but has high-water marks: %w", ErrCorrupt)
	case err != nil && !errors.Is(err, os.ErrNotExist):
		return err
	}
	d.marks = newMarks(d.fs, d.cfg.Dir, d.cfg.RaftID)
	if err := d.marks.write(); err != nil {
		return err
	}
	var b wal.Batch
	b.Set(identityKey, append([]byte{logVersion}, u64s(d.cfg.RaftID)...))
	return d.logDB.Apply(&b)
}

// bootstrap writes the state checkpoints first, then all logs and the shard count in one batch.
// That batch is the commit point; until it is durable the directory counts as fresh.
func (d *disk) bootstrap(shards uint32, voters []uint64) error {
	var b wal.Batch
	for id := range shards {
		c := checkpoint{index: bootIndex, term: bootTerm, conf: &pb.ConfState{Voters: voters}}
		if err := d.state.write(fmt.Sprintf("boot-%d", id), []*stateWrite{{shard: id, c: c}}, nil); err != nil {
			return err
		}
		b.Set(logKey(id, 'h'), u64s(bootTerm, 0, bootIndex))
		b.Set(logKey(id, 't'), u64s(bootIndex, bootTerm))
	}
	all := make([]mark, shards)
	for id := range all {
		all[id] = mark{bootTerm, 0, bootIndex}
	}
	return d.adopt(&b, all)
}

// adopt durably writes the logs and the shard count. The shards' state and journals must already
// exist.
func (d *disk) adopt(logs *wal.Batch, all []mark) error {
	shards := uint32(len(all))
	logs.Set(shardCountKey, binary.LittleEndian.AppendUint32(nil, shards))
	if err := d.logDB.Apply(logs); err != nil {
		return err
	}
	d.present, d.known = firstShards(shards), true
	for id, m := range all {
		if err := d.marks.raise(uint32(id), m); err != nil {
			return err
		}
	}
	return d.marks.flush()
}

// openShard opens a shard's log and journal and validates them against the checkpoint and the
// high-water marks.
func (d *disk) openShard(id uint32) (*shardLog, *journal, error) {
	l, c, err := d.readShard(id)
	if err != nil {
		return nil, nil, err
	}
	l.checkpoint = c
	if err := l.finishInstall(); err != nil {
		return nil, nil, err
	}
	if l.doubtTerm != 0 && d.accept {
		if err := l.acceptLoss(); err != nil {
			return nil, nil, err
		}
	}
	if err := d.checkShard(l); err != nil {
		return nil, nil, err
	}
	j, err := openJournal(d.fs, d.path("journal"), id, c, d.cfg.JournalSegmentBytes, d.fatal)
	if err != nil {
		return nil, nil, fmt.Errorf("journal: %w", err)
	}
	return l, j, nil
}

// readShard reads a shard's log and state checkpoint.
func (d *disk) readShard(id uint32) (*shardLog, checkpoint, error) {
	c, found, err := d.state.checkpoint(id)
	if err != nil {
		return nil, c, fmt.Errorf("state: %w", err)
	}
	if !found {
		return nil, c, fmt.Errorf("state has no checkpoint: %w", ErrCorrupt)
	}
	l, err := openShardLog(d.logDB, id, d.marks)
	if err != nil {
		return nil, c, fmt.Errorf("log: %w", err)
	}
	return l, c, d.marks.check(id, mark{l.hard.GetTerm(), l.hard.GetVote(), l.last})
}

// checkShard verifies that the log and the state checkpoint are consistent.
func (d *disk) checkShard(l *shardLog) error {
	c := l.checkpoint
	l.setHard(l.hard.GetTerm(), l.hard.GetVote(), max(l.hard.GetCommit(), c.index))
	switch {
	case c.index > l.last:
		return fmt.Errorf("the state is at index %d but the log ends at %d: it lost entries: %w", c.index, l.last, ErrCorrupt)
	case c.index < l.truncated:
		return fmt.Errorf("the state is at index %d but the log begins after %d: %w", c.index, l.truncated, ErrCorrupt)
	case l.hard.GetCommit() > l.last:
		return fmt.Errorf("committed up to %d but the log ends at %d: it lost entries: %w", l.hard.GetCommit(), l.last, ErrCorrupt)
	}
	return nil
}

// finishInstall completes or rolls back a snapshot installation that was interrupted by a crash.
func (l *shardLog) finishInstall() error {
	if l.installing == 0 {
		return nil
	}
	c := l.checkpoint
	if c.index != l.installing { // the state was not replaced, so roll back
		l.installing = 0
		var b wal.Batch
		b.Delete(logKey(l.shard, 's'))
		return l.db.Apply(&b)
	}
	hs := &pb.HardState{Term: new(l.hard.GetTerm()), Vote: new(l.hard.GetVote()), Commit: new(c.index)}
	if c.term > l.hard.GetTerm() {
		hs.Term, hs.Vote = new(c.term), new(uint64(0))
	}
	return l.reset(c.index, c.term, hs)
}
