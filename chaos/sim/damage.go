package sim

import (
	"math/rand/v2"
	"slices"

	"github.com/quorate/quorate/raftstore"
)

// This file simulates log corruption. The tail of a log is damaged, which may or may not lose
// durable records. The store detects the damage and notifies the replica, which is then "in doubt":
// it cannot trust its own log.

// pastRecords is the maximum number of a shard's log records that one corruption can destroy.
const pastRecords = 6

// termRaise is the amount by which a replica in doubt increases its Raft term.
const termRaise = 1 << 20

// loss is the persistent state of a replica in doubt.
type loss struct {
	noticed bool   // the replica has been notified
	term    uint64 // the term that was recorded when the replica was notified
}

// remember saves a copy of a shard's log before a write, so that simulated damage can revert to that copy.
func (d *disk) remember(shard uint32) {
	if d.past[shard] = append(d.past[shard], d.durable[shard].clone()); len(d.past[shard]) > pastRecords {
		d.past[shard] = slices.Delete(d.past[shard], 0, 1)
	}
}

// damage marks all logs of a stopped node as damaged. If lose is true, it also reverts them to older copies.
func (d *disk) damage(lose bool, rng *rand.Rand) {
	for _, shard := range sorted(d.durable) {
		l := &loss{term: d.durable[shard].term / termRaise * termRaise} // the store's markers keep only this precision
		if old := d.doubts[shard]; old != nil {
			l.term = max(l.term, old.term)
		}
		d.doubts[shard] = l
		if past := d.past[shard]; lose && len(past) > 0 {
			d.shorten(shard, past[rng.IntN(len(past))].clone())
		}
	}
	clear(d.past)
}

// shorten replaces a log with an older version. As in the store, the log is reset to the state
// checkpoint if it ends before the checkpoint or conflicts with it.
func (d *disk) shorten(shard uint32, old *logImage) {
	st := d.states[shard]
	if old.last() < st.index || st.index > old.truncated && old.at(st.index).GetTerm() != st.term {
		old.truncated, old.truncatedTerm, old.entries = st.index, st.term, nil
		old.commit, old.installing = st.index, 0
		if st.term > old.term {
			old.term, old.vote = st.term, 0
		}
	}
	d.durable[shard] = old
}

// doubt persists that a replica is in doubt about its log. A term of 0 clears that state.
func (d *disk) doubt(shard uint32, term uint64) error {
	if term == 0 {
		delete(d.doubts, shard)
	} else {
		d.doubts[shard] = &loss{noticed: true, term: term}
	}
	return nil
}

// loadDoubt sets a starting replica's doubt state from the disk.
func (n *node) loadDoubt(shard uint32, cfg *raftstore.ReplicaConfig) {
	if l := n.disk.doubts[shard]; l != nil && n.disk.plant != PlantDamageIgnored {
		cfg.Doubtful, cfg.DoubtTerm = !l.noticed, l.term
	}
	cfg.Doubt = func(term uint64) error { return n.disk.doubt(shard, term) }
}

// recordLogEnds records the last position of each of n's logs. Call it before the logs lose records.
func (n *node) recordLogEnds() {
	for _, shard := range sorted(n.disk.durable) {
		if end := n.disk.durable[shard].end(); n.lostUpTo[shard].before(end) {
			n.lostUpTo[shard] = end
		}
	}
}

// lost reports whether a replica is missing entries that it had made durable.
func (n *node) lost(shard uint32) bool { return n.lostUpTo[shard] != (logPosition{}) }

// checkCaughtUp stops counting the replica as missing entries once its log has reached its former end.
func (r *replica) checkCaughtUp() {
	if at := r.Standing(); r.n.lost(r.shard) && !(logPosition{at.AppliedTerm, at.Applied}).before(r.n.lostUpTo[r.shard]) {
		delete(r.n.lostUpTo, r.shard)
	}
}

// chooseDiskFaults chooses the disk fault rates. With a planted bug, it enables only the fault that exposes the
// bug, because others could mask it.
func (s *sim) chooseDiskFaults(plant Plant) {
	if plant == PlantNone || plant == PlantDamageIgnored {
		s.rates.damage = s.diskRNG.IntN(3000)
	}
	if plant == PlantNone || plant == PlantReachForgotten {
		s.rates.copies = s.diskRNG.IntN(400)
	}
	if plant == PlantNone || plant == PlantTailTrusted {
		s.rates.failedSync = s.diskRNG.IntN(60)
	}
}

// injectDiskFault may damage or roll back the disk of a stopped node.
func (s *sim) injectDiskFault(n *node) {
	if s.diskRNG.IntN(10_000) < s.rates.damage {
		s.damageLog(n)
	}
	if s.rates.copies > 0 {
		s.restoreOldDisk(n)
	}
}

// damageLog damages the log of a stopped node. Only one replica per shard may lose data at a time,
// because two could be the majority that stored an entry.
func (s *sim) damageLog(n *node) {
	lose := s.diskRNG.IntN(2) == 0
	for _, shard := range sorted(n.disk.durable) {
		if !s.stableMembers(shard) {
			return
		}
		lose = lose && len(n.disk.states[shard].conf.GetVoters()) > 1 && !slices.ContainsFunc(s.nodes, func(o *node) bool { return o != n && o.lost(shard) })
	}
	s.tracef("the tail of node %d's log is damaged; data lost: %v", n.id, lose)
	if lose {
		n.recordLogEnds()
	}
	n.disk.damage(lose, s.diskRNG)
	s.stats.Damages++
}

// stableMembers reports whether all replicas agree on a shard's members. Otherwise a replica in doubt
// could wait for a removed member, which only an operator can resolve.
func (s *sim) stableMembers(shard uint32) bool {
	var voters []uint64
	for _, n := range s.nodes {
		st, l := n.disk.states[shard], n.disk.durable[shard]
		if st == nil {
			continue
		}
		if voters == nil {
			voters = st.conf.GetVoters()
		}
		if !slices.Equal(voters, st.conf.GetVoters()) || !slices.Contains(voters, n.id) || slices.ContainsFunc(l.entries, isConfChange) {
			return false
		}
		if r := n.replicas[shard]; r != nil && slices.ContainsFunc(r.log.now.entries, isConfChange) { // not yet durable
			return false
		}
	}
	return !slices.ContainsFunc(voters, func(id uint64) bool { return s.nodes[id-1].disk.states[shard] == nil })
}

// recovering reports whether any replica of a shard is in doubt or missing entries.
func (s *sim) recovering(shard uint32) bool {
	return slices.ContainsFunc(s.nodes, func(n *node) bool { return n.disk.doubts[shard] != nil || n.lost(shard) })
}
