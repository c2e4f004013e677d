package prune

import (
	"errors"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/raftstore"
)

// trim restores the headroom of admitted tasks once they have used half of it, by deleting the inputs and step values of
// completed tasks. It frees no space for new tasks.
func (s *Service) trim() (freed int64, err error) {
	needed := func() bool { return s.r.Store.Space().Level >= raftstore.SpaceScarce && s.unfinishedTasks() > 0 }
	if needed() {
		_, err = s.r.Store.Reclaim(s.r.Ctx)
	}
	space := s.r.Store.Space()
	if err != nil || space.Pinned || !needed() {
		s.trimShort.Store(0)
		s.r.CannotTrim.Store(space.Level >= raftstore.SpaceScarce)
		return 0, err
	}
	s.trimShort.Store(-space.RoomBytes)
	data, _, err := s.sizes()
	if err != nil {
		return 0, err
	}
	shards, need := s.agreedShards(shortage{-space.RoomBytes, data}, func(d demands) demand { return d.Trim })
	for i, shard := range shards {
		bytes, failure := s.trimmer.Trim(shard, (need-freed)/int64(len(shards)-i))
		freed, err = freed+bytes, errors.Join(err, failure)
	}
	s.r.CannotTrim.Store(freed == 0)
	if freed > 0 {
		s.r.Cfg.Logger.Warn("deleted inputs and step values of completed tasks, so that unfinished tasks can continue", "layer", "L5", "bytes", freed)
	}
	return freed, err
}

// unfinishedTasks counts the unfinished tasks in this node's replicas.
func (s *Service) unfinishedTasks() (sum uint64) {
	s.eachShard(func(t *task.Tasks) {
		for state, count := range t.Counts() {
			if !ledger.State(state).Terminal() {
				sum += count
			}
		}
	})
	return sum
}

func (s *Service) eachShard(view func(*task.Tasks)) {
	for _, shard := range s.r.Store.Shards() {
		if m := s.r.TaskShard(shard); m != nil {
			m.View(view)
		}
	}
}
