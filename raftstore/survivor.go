package raftstore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/quorate/quorate/raftstore/internal/wal"
)

// Survivor reads the directory of a stopped store for disaster recovery. It never modifies the
// directory.
type Survivor struct {
	d *disk

	stateDamage, logDamage error // only a SurvivorSet keeps a damaged directory open
	gap                    error // the part of logDamage that precedes readable records
}

// SurvivorShard describes one shard of a survivor. Entries up to Commit are known to be committed.
// Entries from there to Last may have been acknowledged, and are kept. An unknown number of entries
// after Last may have been committed without this replica, and are lost.
type SurvivorShard struct {
	Shard         uint32
	Checkpoint    uint64 // index of the state checkpoint
	Commit, Last  uint64
	Term, Vote    uint64
	Voters        []uint64
	LastLed       bool // it voted for itself in its last term, so it may have led
	UncertainSize int64
}

// OpenSurvivor opens cfg.Dir read-only. It uses only Dir, RaftID and FS from cfg. It fails if the
// directory is corrupt or in use, or the log lost its tail.
func OpenSurvivor(cfg Config) (*Survivor, error) {
	s := openSurvivor(cfg)
	if err := errors.Join(s.stateDamage, s.logDamage); err != nil {
		return nil, fmt.Errorf("raftstore: survivor: %w", errors.Join(err, s.Close()))
	}
	return s, nil
}

func openSurvivor(cfg Config) *Survivor {
	s := newSurvivor(cfg)
	s.stateDamage = containPanic(s.openState)
	s.logDamage = containPanic(s.openLog)
	return s
}

func newSurvivor(cfg Config) *Survivor {
	// A read-only database has no background work, so containPanic catches every fatal error.
	d := &disk{cfg: cfg.withDefaults(), fs: cfg.FS, fatal: func(err error) { panic(err) }}
	if d.fs == nil {
		d.fs = vfs.Default
	}
	return &Survivor{d: d}
}

func (s *Survivor) openState() error {
	d := s.d
	dir := d.path("state")
	missing, err := missingTables(d.fs, dir)
	if err != nil {
		return err
	}
	d.missing = missing
	db, opts, err := openReadOnly(withEmptyTables{d.fs, missing}, dir)
	if err != nil {
		return err
	}
	d.state = &stateDB{db: db, opts: opts, fs: d.fs}
	return nil
}

// openReadOnly opens a state database that may be damaged. The database panics on a fatal error; see containPanic.
func openReadOnly(fs vfs.FS, dir string) (*pebble.DB, *pebble.Options, error) {
	opts := &pebble.Options{FS: withoutOptions{fs}, ReadOnly: true, ErrorIfNotExists: true, DisableTableStats: true,
		DisableConsistencyCheck: true, // a missing table affects only its own rows
		Logger:                  &pebbleLogger{name: "state", log: slog.New(slog.DiscardHandler), fatal: func(err error) { panic(err) }},
		EventListener:           new(pebble.EventListener),
	}
	stateOptions(opts)
	watchTableReads(opts, func(error) {}, nil) // the reader gets the error
	opts.EnsureDefaults()
	db, err := pebble.Open(dir, opts)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", dir, readError(err))
	}
	return db, opts, nil
}

// withoutOptions hides Pebble's record of its options, which holds no data but would block a read if damaged.
type withoutOptions struct{ vfs.FS }

func (fs withoutOptions) List(dir string) ([]string, error) {
	names, err := fs.FS.List(dir)
	return slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(name, "OPTIONS-") }), err
}

func (s *Survivor) openLog() (err error) {
	d := s.d
	if names, err := d.fs.List(d.path("log")); err == nil && isOldLog(names) {
		return errors.New("the log was written by an earlier version; start the node once, in isolation, to convert it")
	}
	if d.logDB, err = wal.Open(wal.Config{FS: d.fs, Dir: d.path("log"), ReadOnly: true, Salvage: true, SkipGaps: true}); err != nil {
		return err
	}
	s.gap = d.logGap()
	if _, found := d.logDB.Get(identityKey); !found {
		return fmt.Errorf("the log has no raft ID: %w", ErrCorrupt)
	}
	return errors.Join(s.gap, d.logDB.Lost(), d.identify())
}

// Close closes the directory.
func (s *Survivor) Close() error { return s.d.close() }

// Shards returns the survivor's shards in ascending order.
func (s *Survivor) Shards() []uint32 { return slices.Clone(s.d.present) }

// Lost returns the seed for a shard of which the survivor has no replica. The shard starts empty,
// in a term above those of all the survivor's shards.
func (s *Survivor) Lost(commands func(SeedInfo) [][]byte) (SeedShard, error) {
	sh := SeedShard{Commands: commands}
	for _, id := range s.d.present {
		l, err := s.log(id)
		if err != nil {
			return SeedShard{}, fmt.Errorf("raftstore: survivor: shard %d: %w", id, err)
		}
		sh.term = max(sh.term, l.hard.GetTerm())
	}
	return sh, nil
}

// Shard validates and describes one shard.
func (s *Survivor) Shard(id uint32) (SurvivorShard, error) {
	l, err := s.log(id)
	if err != nil {
		return SurvivorShard{}, fmt.Errorf("raftstore: survivor: shard %d: %w", id, err)
	}
	out := SurvivorShard{Shard: id, Checkpoint: l.checkpoint.index, Commit: l.hard.GetCommit(), Last: l.last,
		Term: l.hard.GetTerm(), Vote: l.hard.GetVote(), Voters: l.checkpoint.conf.GetVoters(), LastLed: l.hard.GetVote() == s.d.cfg.RaftID}
	err = l.scan(out.Commit+1, l.last+1, func(e *pb.Entry) bool {
		out.UncertainSize += int64(len(e.GetData()))
		return true
	})
	return out, err
}

func (s *Survivor) log(id uint32) (*shardLog, error) {
	l, c, err := s.d.readShard(id)
	if err != nil {
		return nil, err
	}
	if l.installing != 0 {
		return nil, fmt.Errorf("the node stopped while installing a snapshot at index %d; start it once, in isolation, to complete or roll back the installation", l.installing)
	}
	l.checkpoint = c
	return l, s.d.checkShard(l)
}

// Seed returns a shard, including the log after its checkpoint, as the source for a new cluster.
// Cancelling ctx aborts the stream.
func (s *Survivor) Seed(ctx context.Context, id uint32, commands func(SeedInfo) [][]byte) (SeedShard, error) {
	l, err := s.log(id)
	if err != nil {
		return SeedShard{}, fmt.Errorf("raftstore: survivor: shard %d: %w", id, err)
	}
	c := ShardCopy{Term: l.hard.GetTerm(), shard: id, state: survivorState{s, l.checkpoint}, log: &survivorLog{store: s, shardLog: l}}
	return c.Seed(ctx, commands), nil
}
