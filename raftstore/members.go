package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// This file implements the administrative operations on a shard's replicas. Each is safe to retry.

// all lists the shards of this process in ascending order.
func (s *Store) all() []*shard {
	table := s.shards.Load()
	if table == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(*table), func(sh *shard) bool { return sh == nil })
}

// place adds shards to the table.
func (s *Store) place(shards ...*shard) {
	var next []*shard
	if old := s.shards.Load(); old != nil {
		next = slices.Clone(*old)
	}
	for _, sh := range shards {
		for len(next) <= int(sh.id) {
			next = append(next, nil)
		}
		next[sh.id] = sh
	}
	s.shards.Store(&next)
}

// Change applies one membership change on the shard's leader and waits until it is applied there. A
// *ChangeError, ErrChangePending or *NotLeaderError means that nothing was changed.
func (s *Store) Change(ctx context.Context, shard uint32, c Change) (index uint64, err error) {
	sh, err := s.running(shard)
	if err != nil {
		return 0, err
	}
	return callOnShard(ctx, sh, func(answer func(uint64, error)) { sh.replica.ProposeChange(c, answer) })
}

// Create durably creates an empty local replica of an existing shard. founders are the shard's
// initial voters. The replica is inactive until the group adds it as a learner, and then catches up
// from the log or a snapshot. Create does nothing if the replica exists.
func (s *Store) Create(shard uint32, founders []uint64) error {
	return s.create(shard, founders, false)
}

// CreateAdded is like Create, for a shard that was added after Bootstrap. This node may then be one of the founders
// without having had a replica. The founders elect a leader once most of them have one.
func (s *Store) CreateAdded(shard uint32, founders []uint64) error {
	return s.create(shard, founders, true)
}

func (s *Store) create(shard uint32, founders []uint64, added bool) error {
	s.admin.Lock()
	defer s.admin.Unlock()
	switch {
	case !s.started.Load() || s.isClosed():
		return fmt.Errorf("raftstore: create shard %d: %w", shard, ErrStopped)
	case s.shard(shard) != nil:
		return nil
	case shard >= MaxShards || len(founders) == 0 || slices.Contains(founders, 0):
		return fmt.Errorf("raftstore: create shard %d with founders %x: invalid shard number or founders", shard, founders)
	}
	var sh *shardHandle
	err := s.guard(func() error {
		if err := s.disk.create(shard, slices.Sorted(slices.Values(founders)), added); err != nil {
			return err
		}
		opened, err := s.openShard(shard)
		sh = &shardHandle{opened}
		return err
	})
	if err != nil {
		return fmt.Errorf("raftstore: create shard %d: %w", shard, err)
	}
	s.place(sh.shard)
	e := s.env.engine(shard)
	e.post(func() {
		e.shards = append(e.shards, sh.shard)
		sh.active = true
	})
	return nil
}

// shardHandle carries a shard out of a guarded call.
type shardHandle struct{ *shard }

// Drop stops the local replica of a shard and deletes its log and state. The journal is moved to
// removed/. The term, vote and last index are retained in case the replica is created again. Drop
// fails if the replica still considers itself a member, unless removed is true.
func (s *Store) Drop(shard uint32, removed bool) error {
	s.admin.Lock()
	defer s.admin.Unlock()
	sh := s.shard(shard)
	if sh == nil {
		return nil
	}
	if !s.started.Load() || s.isClosed() {
		return fmt.Errorf("raftstore: drop shard %d: %w", shard, ErrStopped)
	}
	if st := sh.status.Load(); !removed && (slices.Contains(st.Voters, s.cfg.RaftID) || slices.Contains(st.Learners, s.cfg.RaftID)) {
		return fmt.Errorf("raftstore: drop shard %d: this replica is still a member", shard)
	}
	s.env.engine(shard).post(func() { sh.leaving = true })
	sh.mail.finish(false)
	select {
	case <-sh.done:
	case <-s.quit:
		return fmt.Errorf("raftstore: drop shard %d: %w", shard, ErrStopped)
	case <-s.failed:
		return fmt.Errorf("raftstore: drop shard %d: %w", shard, ErrStopped)
	}
	sh.jobs.Wait()
	next := slices.Clone(*s.shards.Load())
	next[shard] = nil
	s.shards.Store(&next)
	sh.machine.Follow(0)
	err := s.guard(func() error { return errors.Join(sh.journal.close(), s.disk.dropReplica(sh.log)) })
	if err != nil {
		err = fmt.Errorf("drop shard %d: %w", shard, err)
		s.fatal(err)
		return fmt.Errorf("raftstore: %w", err)
	}
	return nil
}

func (s *Store) isClosed() bool {
	s.life.Lock()
	defer s.life.Unlock()
	return s.life.closed || s.life.err != nil
}

// Fresh reports whether the directory has never held a replica.
func (s *Store) Fresh() bool {
	s.admin.Lock()
	defer s.admin.Unlock()
	return !s.disk.known
}
