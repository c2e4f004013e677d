package sim

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/quorate/quorate/raftstore"
)

// change proposes a random membership change, which the leader may reject.
func (s *sim) change() {
	shard := s.rng.IntN(s.shards)
	r := s.pick(shard)
	if r == nil || s.recovering(r.shard) {
		return
	}
	n := s.nodes[s.rng.IntN(len(s.nodes))]
	conf := r.Standing().Conf
	c := raftstore.Change{RaftID: n.id}
	switch {
	case slices.Contains(conf.GetLearners(), n.id) && !s.chance(4):
		c.Kind = raftstore.Promote
	case slices.Contains(membersOf(conf), n.id):
		c.Kind = raftstore.Remove
	default:
		c.Kind = raftstore.AddLearner
		if slices.ContainsFunc(s.removed, func(gone *replica) bool { return gone.n == n && gone.shard == r.shard }) {
			return // the old replica must be deleted first
		}
		if !n.up || n.paused > s.now {
			return
		}
		if n.replicas[r.shard] == nil {
			n.disk.format(r.shard, s.initialConf)
			n.do(func() { n.open(r.shard) })
		}
	}
	r.n.do(func() {
		r.ProposeChange(c, func(index uint64, err error) {
			s.tracef("shard %d: %v %d: index %d, %v", shard, c.Kind, c.RaftID, index, err)
			if err != nil {
				return
			}
			s.stats.Changes++
			if gone := n.replicas[r.shard]; c.Kind == raftstore.Remove && gone != nil {
				s.removed = append(s.removed, gone)
			}
		})
		r.process()
	})
}

// member reports whether a node belongs to a shard, according to the most up-to-date replica.
func (s *sim) member(shard uint32, id uint64) bool {
	var newest raftstore.Standing
	for _, n := range s.nodes {
		if r := n.replicas[shard]; r != nil && r.Standing().Applied > newest.Applied {
			newest = r.Standing()
		}
	}
	return slices.Contains(membersOf(newest.Conf), id)
}

func membersOf(conf *pb.ConfState) []uint64 {
	return slices.Concat(conf.GetVoters(), conf.GetLearners())
}

// deleteRemoved deletes removed replicas after a random delay.
func (s *sim) deleteRemoved() {
	s.removed = slices.DeleteFunc(s.removed, func(r *replica) bool {
		if r.ended() {
			return true // the node crashed; its replica restarts unaware of the removal
		}
		if !s.chance(20) || r.n.paused > s.now || r.frozen != nil {
			return false
		}
		if s.member(r.shard, r.n.id) {
			return true // re-added in the meantime
		}
		s.tracef("node %d deletes its replica of shard %d", r.n.id, r.shard)
		r.n.do(func() {
			r.Stop()
			r.gone = true
			r.n.syncs = slices.DeleteFunc(r.n.syncs, func(p pendingSync) bool { return p.r == r })
			delete(r.n.replicas, r.shard)
			r.n.disk.deleteShard(r.shard)
		})
		return true
	})
}
