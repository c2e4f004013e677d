package raftstore

// Under load a follower always lacks some entries, and their number reflects the write rate rather
// than its health. Lag is therefore measured in time.

// lagWindow records the leader's recent last indexes. A follower keeps up if it has all entries that
// existed half an election timeout ago. If another voter fails, such a follower delays commits by
// less than an election would.
type lagWindow struct {
	term  uint64   // term of this leadership
	lasts []uint64 // last index at each recent tick, oldest first
	ticks int      // since the first tick of this leadership
}

func (r *Replica) tickTrail() {
	t := &r.trail
	switch {
	case !r.leads():
		*t = lagWindow{}
	case t.term != r.term:
		*t = lagWindow{term: r.term, lasts: make([]uint64, max(1, r.cfg.ElectionTicks/2))}
		for i := range t.lasts { // treat entries of earlier terms as old
			t.lasts[i] = r.lastIndex()
		}
	default:
		t.ticks++
		copy(t.lasts, t.lasts[1:])
		t.lasts[len(t.lasts)-1] = r.lastIndex()
	}
}

// keepsUp reports whether a follower at index match lags by less than half an election timeout.
func (r *Replica) keepsUp(match uint64) bool {
	if r.trail.term != r.term || len(r.trail.lasts) == 0 {
		return match >= r.lastIndex()
	}
	return match >= r.trail.lasts[0]
}

// justElected reports whether this replica has been the leader for less than half an election timeout.
func (r *Replica) justElected() bool {
	return r.trail.term != r.term || r.trail.ticks < len(r.trail.lasts)
}

// catchUp tracks a follower that received a snapshot and still needs the entries after it.
type catchUp struct {
	from uint64 // index of the snapshot
	most uint64 // maximum lag in entries before the log is no longer retained for it
}

// retained lowers a truncation target to keep the entries needed by followers that just received a
// snapshot. Otherwise, under sustained load, each slow snapshot would require another. A follower
// whose lag exceeds catchUp.most loses this protection.
func (s *shard) retained(target uint64) uint64 {
	if len(s.catching) == 0 {
		return target
	}
	following := map[uint64]FollowerStatus{}
	if s.replica.leads() {
		for _, f := range s.replica.followers() {
			following[f.RaftID] = f
		}
	}
	for id, c := range s.catching {
		f, ok := following[id]
		has := max(f.Match, c.from)
		if !ok || f.Snapshot || f.KeepsUp || s.log.last-min(s.log.last, has) > c.most {
			delete(s.catching, id)
			continue
		}
		target = min(target, has)
	}
	return target
}

// delivered records that a follower received a snapshot. See retained.
func (s *shard) delivered(to, from uint64) {
	lag := s.log.last - min(s.log.last, from)
	s.catching[to] = catchUp{from: from, most: 2*lag + s.env.cfg.LogRetainMax}
}
