package raftstore

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"
)

// ErrHasPeers means that a store is not the only replica of its shards.
var ErrHasPeers = errors.New("the cluster has other members")

// Rescue rebuilds a damaged store that is the only replica of its shards. Unlike a [Seed], the result keeps the raft
// ID, which is safe because no other replica has seen the lost entries. It also continues the old journal files,
// which are usually most of the data.
type Rescue struct {
	Copies []*ShardCopy // by shard; the caller patches those that have lost data

	cfg   Config
	set   SurvivorSet
	reads *rescueReads
}

// OpenRescue reads the closed store that cfg describes. It fails if a whole shard is unreadable.
func OpenRescue(ctx context.Context, cfg Config) (*Rescue, error) {
	fs := &rescueReads{FS: cmp.Or(cfg.FS, vfs.Default), ctx: ctx}
	if _, err := (&spares{fs: fs, dir: fs.PathJoin(cfg.Dir, "state")}).restore(); err != nil {
		return nil, err
	}
	r := &Rescue{cfg: cfg.withDefaults(), reads: fs}
	cfg.FS = fs
	r.set.stores = []*Survivor{openSurvivor(cfg)}
	if err := errors.Join(containPanic(func() error { return r.read(ctx) }), fs.err()); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// Close closes the damaged store.
func (r *Rescue) Close() error { return r.set.Close() }

func (r *Rescue) read(ctx context.Context) error {
	old := r.set.stores[0]
	if err := old.d.checkFormat(); err != nil {
		return err
	}
	replayable := old.logDamage == nil && len(old.d.present) > 0 && errors.Is(asDamage(old.stateDamage), ErrCorrupt)
	if old.stateDamage != nil && !replayable {
		return old.stateDamage
	}
	if old.d.marks == nil {
		old.d.marks, _ = readMarks(old.d.fs, old.d.cfg.Dir, old.d.cfg.RaftID) // nil if they are damaged
	}
	for shard := uint32(0); shard < MaxShards && old.mayHave(shard); shard++ {
		c, err := r.set.Best(ctx, shard)
		if err == nil && c.LostJournal && old.correctJournal(shard) {
			c, err = r.set.Best(ctx, shard)
		}
		if err != nil {
			return fmt.Errorf("shard %d: %w", shard, err)
		}
		for _, err := range append([]error{old.logDamage}, c.Damage...) {
			if err != nil && !errors.Is(asDamage(err), ErrCorrupt) { // such as a missing permission: the data may be intact
				return err
			}
		}
		members := slices.Concat(c.state.conf.GetVoters(), c.state.conf.GetLearners())
		if slices.ContainsFunc(members, func(id uint64) bool { return id != old.d.cfg.RaftID }) {
			return ErrHasPeers
		}
		if old.d.marks != nil {
			c.Term = max(c.Term, old.d.marks.term(shard))
		} else if c.log != nil && cmp.Or(old.gap, old.d.logDB.Lost()) == nil {
			c.LostEntries = false // the marks are damaged, not the log
		}
		r.Copies = append(r.Copies, c)
	}
	return nil
}

// mayHave reports whether the log or the state mentions a shard, or the shard's checkpoint is unreadable.
func (s *Survivor) mayHave(shard uint32) bool {
	if listed := slices.Contains(s.d.present, shard); listed || s.d.state == nil {
		return listed
	}
	_, found, err := s.d.state.checkpoint(shard)
	return found || err != nil
}

// rescueNeedsLog implements Config.MayNeedRescue.
func (s *shard) rescueNeedsLog() bool {
	alone := len(s.replica.confState.GetVoters())+len(s.replica.confState.GetLearners()) == 1
	if !alone || s.log.truncated != bootIndex {
		return false
	}
	return s.env.cfg.MayNeedRescue != nil && s.env.cfg.MayNeedRescue()
}

// UnusedJournalFiles returns the names of the files in journal/ that the rescued store does not continue.
func (r *Rescue) UnusedJournalFiles() (names []string, err error) {
	d := r.set.stores[0].d
	for _, c := range r.Copies {
		if c.state.floor.bytes < c.state.journalBytes {
			continue
		}
		segments, err := listSegments(d.fs, d.path("journal"), c.shard)
		if err != nil {
			return nil, err
		}
		for _, s := range segments {
			names = append(names, d.fs.PathBase(s.path))
		}
	}
	return names, nil
}

// Write creates log/, state/ and marks in the empty directory dir. For each shard, amend returns rows to add, and
// whether the shard must begin with the commands of Config.HistoryLost.
func (r *Rescue) Write(dir string, amend func(shard uint32) (rows []KV, historyLost bool)) error {
	cfg := r.cfg
	seed, err := NewSeed(SeedConfig{Dir: dir, RaftID: cfg.RaftID, Voters: []uint64{cfg.RaftID}, Config: cfg})
	if err != nil {
		return err
	}
	defer seed.Abort()
	for _, c := range r.Copies {
		rows, lost := amend(c.shard)
		if err := errors.Join(seed.copyState(c, rows), seed.copyLog(c, lost), r.reads.err()); err != nil {
			return fmt.Errorf("shard %d: %w", c.shard, err)
		}
	}
	return seed.Finish()
}

func (s *Seed) copyState(c *ShardCopy, extra []KV) error {
	name := fmt.Sprint("rescue-", c.shard)
	tables, empty := s.d.state.stage(name), true
	var err error
	if c.state.store != nil {
		err = c.eachRow(func(key, value []byte) error {
			empty = false
			return tables.set(stateKey(c.shard, key), value)
		})
	}
	err = errors.Join(err, tables.cut())
	if err == nil && !empty {
		err = tables.install(c.shard)
	}
	if err != nil {
		return err
	}
	w := &stateWrite{shard: c.shard, c: c.state.checkpoint, changes: Changes{Puts: extra}}
	w.c.conf = &pb.ConfState{Voters: s.voters}
	return s.d.state.write(name+"-checkpoint", []*stateWrite{w}, nil)
}

func (s *Seed) copyLog(c *ShardCopy, historyLost bool) error {
	term := c.Term + termRaise
	if c.log != nil {
		historyLost = historyLost || c.log.lossTerm != 0 || c.log.doubtTerm != 0 // an earlier loss is not reported yet
		err := c.eachEntry(func(e *pb.Entry) error {
			s.logs.Put(c.shard, e.GetIndex(), binary.AppendUvarint([]byte{byte(e.GetType())}, e.GetTerm()), e.GetData())
			return nil
		})
		if err != nil {
			return err
		}
	}
	if historyLost {
		s.logs.Set(logKey(c.shard, 'a'), u64s(term))
	}
	s.logs.Set(logKey(c.shard, 'h'), u64s(term, 0, c.Last))
	s.logs.Set(logKey(c.shard, 't'), u64s(c.state.index, c.state.term))
	s.marks = append(s.marks, mark{term, 0, c.Last})
	return nil
}
