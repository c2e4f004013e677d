package sim

import (
	"hash/fnv"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/raftstore"
)

// checker records the history of all replicas and checks the invariants against it.
type checker struct {
	limit  limitHistory
	s      *sim
	shards map[uint32]*shardHistory
}

// shardHistory is the recorded history of one shard.
type shardHistory struct {
	leaders   map[uint64]uint64         // term → leader
	votes     map[[2]uint64]uint64      // (voter, term) → candidate
	entries   map[[2]uint64]entrySum    // (index, term) → entry summary
	committed map[uint64]committedEntry // by index
	last      uint64                    // highest committed index
	digests   map[uint64]digestAt       // by applied index
	outcomes  map[[2]uint64]uint64      // (index, command position) → outcome hash
	floor     uint64                    // an operation that starts now must observe this index
	holders   map[ledger.TaskID]holder
	offers    []*offeredTask // offered tasks, in order of first offer
	stored    []storedTask   // in order of creation
	reserved  reserved
	now       int64            // ledger time: the maximum over all entries
	messages  []pendingMessage // unread messages
	steps     []savedStep      // in log order
	revisions []runRevision    // likewise
	led       led
}

type entrySum struct{ data, prevTerm uint64 }

type committedEntry struct {
	term, data uint64
	seen       uint64 // term of the first replica that applied the entry; the committing leader's term is no higher
}

type digestAt struct {
	digest uint64
	node   uint64
	record uint64 // journal record count plus the hash of the last record
}

func newChecker(s *sim) *checker {
	c := &checker{s: s, shards: map[uint32]*shardHistory{}, limit: limitHistory{delivered: map[letterID]bool{}, starts: map[string][]int64{}}}
	for shard := range s.shards {
		c.shards[uint32(shard)] = &shardHistory{leaders: map[uint64]uint64{}, votes: map[[2]uint64]uint64{}, entries: map[[2]uint64]entrySum{},
			committed: map[uint64]committedEntry{}, last: bootIndex, digests: map[uint64]digestAt{}, outcomes: map[[2]uint64]uint64{}, floor: bootIndex,
			holders:  map[ledger.TaskID]holder{},
			reserved: reserved{epochs: map[string]uint64{}},
			led:      led{now: map[string]control.Leadership{}, ever: map[string]string{}}}
	}
	return c
}

func hashOf(parts ...[]byte) uint64 {
	h := fnv.New64a()
	for _, b := range parts {
		_, _ = h.Write(b) // never fails
	}
	return h.Sum64()
}

// appended checks Raft's log matching property. Entries with the same index and term must be identical, and
// so must the terms of the entries before them; by induction, the logs match up to there. It also checks
// that no replica overwrites a committed entry.
func (c *checker) appended(id uint64, shard uint32, entries []*pb.Entry, l *simLog) {
	t := c.shards[shard]
	for _, e := range entries {
		prev, _ := l.Term(e.GetIndex() - 1) // must exist, or the append would have failed
		key, sum := [2]uint64{e.GetIndex(), e.GetTerm()}, entrySum{hashOf(e.GetData()) + uint64(e.GetType()), prev}
		if _, ok := t.entries[key]; ok {
			c.s.checks.Checked(ruleLogMatching)
		}
		if known, ok := t.entries[key]; ok && known != sum {
			c.s.failf("log matching: shard %d entry %d of term %d differs on node %d", shard, e.GetIndex(), e.GetTerm(), id)
		}
		t.entries[key] = sum
		if done, ok := t.committed[e.GetIndex()]; ok && done.term > e.GetTerm() && e.GetIndex() <= l.now.commit {
			c.s.failf("node %d shard %d replaces committed entry %d of term %d by one of term %d", id, shard, e.GetIndex(), done.term, e.GetTerm())
		}
	}
	if slices.ContainsFunc(entries, isConfChange) {
		c.pendingChanges(id, shard, l)
	}
}

func isConfChange(e *pb.Entry) bool { return e.GetType() != pb.EntryNormal }

// pendingChanges checks that a leader's log has at most one uncommitted configuration change.
// Followers are exempt because their commit index may lag.
func (c *checker) pendingChanges(id uint64, shard uint32, l *simLog) {
	if r := l.n.replicas[shard]; r == nil || r.Replica == nil || r.Standing().Role != raftstore.RoleLeader {
		return
	}
	n := 0
	for i := max(l.now.commit, l.now.truncated) + 1; i <= l.now.last(); i++ {
		if isConfChange(l.now.at(i)) {
			n++
		}
	}
	c.s.checks.Checked(ruleOneChange)
	if n > 1 {
		c.s.failf("node %d shard %d has %d pending configuration changes", id, shard, n)
	}
}

// leading checks Raft's election safety property and, for a new leader, its leader completeness property.
func (c *checker) leading(r *replica, term uint64) {
	t := c.shards[r.shard]
	who, known := t.leaders[term]
	if known && who != r.n.id {
		c.s.failf("election safety: shard %d term %d is led by node %d and node %d", r.shard, term, who, r.n.id)
	}
	t.leaders[term] = r.n.id
	if known {
		return
	}
	c.s.checks.Checked(ruleElectionSafety)
	c.s.stats.Elections++
	// By log matching, it is enough to check the last required entry.
	for i := t.last; i > r.log.now.truncated; i-- {
		e := t.committed[i]
		if e.term == 0 || e.seen >= term {
			continue
		}
		c.s.checks.Checked(ruleLeaderCompleteness)
		if have, err := r.log.Term(i); err != nil || have != e.term {
			c.s.failf("leader completeness: node %d leads shard %d in term %d without entry %d of term %d, committed by term %d",
				r.n.id, r.shard, term, i, e.term, e.seen)
		}
		return
	}
}

// sent checks the leadership claim or vote in an outgoing message.
func (c *checker) sent(r *replica, m *pb.Message) {
	switch m.GetType() {
	case pb.MsgApp, pb.MsgHeartbeat, pb.MsgSnap:
		c.leading(r, m.GetTerm())
	case pb.MsgVoteResp:
		if m.GetReject() {
			return
		}
		t, key := c.shards[r.shard], [2]uint64{r.n.id, m.GetTerm()}
		c.s.checks.Checked(ruleOneVote)
		if who, ok := t.votes[key]; ok && who != m.GetTo() {
			c.s.failf("node %d votes in shard %d term %d for node %d and for node %d", r.n.id, r.shard, m.GetTerm(), who, m.GetTo())
		}
		t.votes[key] = m.GetTo()
		if c.s.rates.crash > 0 && r.n.crashCountdown == 0 && !c.s.faultsOff && c.s.chance(6) {
			r.n.crashCountdown = 1 + c.s.rng.IntN(4) // crash soon, to test that the vote is durable
		}
	}
}

// applied checks that all replicas apply the same entries in the same order, that they apply each command
// once, and that they get the same outcomes.
func (c *checker) applied(w *checkedMachine, e raftstore.Entry, outcomes [][]byte) {
	t := c.shards[w.shard]
	for i := range outcomes {
		key, sum := [2]uint64{e.Index, uint64(i)}, hashOf(outcomes[i])
		if known, ok := t.outcomes[key]; ok && known != sum {
			c.s.failf("node %d shard %d index %d: command %d has a different outcome than before", w.n.id, w.shard, e.Index, i)
		}
		t.outcomes[key] = sum
	}
	sum := hashOf(e.Commands...)
	if known, ok := t.committed[e.Index]; ok {
		c.s.checks.Checked(ruleSameOrder)
		if known.term != e.Term || known.data != sum {
			c.s.failf("node %d shard %d applies an entry at %d (term %d) that differs from the one applied before (term %d)", w.n.id, w.shard, e.Index, e.Term, known.term)
		}
		return
	}
	seen := e.Term
	if r := w.n.replicas[w.shard]; r != nil && r.Replica != nil {
		seen = max(seen, r.Standing().Term)
	} else {
		seen = max(seen, w.n.disk.durable[w.shard].term)
	}
	t.committed[e.Index] = committedEntry{e.Term, sum, seen}
	t.last = max(t.last, e.Index)
	if c.s.ledger && !c.s.control && !c.s.limits {
		if err := c.checkHolders(t, e, outcomes); err != nil {
			c.s.failf("shard %d index %d: %v", w.shard, e.Index, err)
		}
	}
	c.s.stats.Entries++
	for _, cmd := range e.Commands {
		op := c.s.ops[string(cmd)]
		switch {
		case op == nil:
			c.s.failf("node %d shard %d index %d: applied a command that was never proposed", w.n.id, w.shard, e.Index)
		case op.index != 0:
			c.s.failf("shard %d: command %d is in the log at %d and at %d", w.shard, op.n, op.index, e.Index)
		case op.rejected:
			c.s.failf("shard %d: command %d was rejected as not applied, but is in the log at %d", w.shard, op.n, e.Index)
		}
		op.index = e.Index
	}
	t.now = max(t.now, e.TimeMillis)
	switch {
	case c.s.control:
		c.checkFleetLeaders(w, e)
	case c.s.limits:
		c.checkLimit(w, e, outcomes)
	case c.s.ledger:
		c.reserved(w, e)
		c.checkMessages(w, e, outcomes)
		c.recordSteps(w, e, outcomes)
	}
}

// processed checks a replica's role and digest after an event.
func (c *checker) processed(r *replica) {
	t, at := c.shards[r.shard], r.Standing()
	r.checkCaughtUp()
	if r.machine.reloaded {
		c.checkContent(r.machine)
	}
	if at.Role == raftstore.RoleLeader {
		c.leading(r, at.Term)
	}
	if at.Conf != r.confs[1] {
		r.confs = [2]*pb.ConfState{r.confs[1], at.Conf}
	}
	b := r.n.disk.journals[r.shard]
	d := digestAt{r.machine.cachedDigest(), r.n.id, uint64(len(b.records))}
	if len(b.records) > 0 {
		d.record += hashOf(b.records[len(b.records)-1])
	}
	known, ok := t.digests[at.Applied]
	if !ok {
		t.digests[at.Applied] = d
		return
	}
	if known.node != d.node {
		c.s.checks.Checked(ruleDigests)
		c.s.stats.Comparisons++
	}
	if known.digest != d.digest || known.record != d.record {
		c.s.failf("digests differ at applied index %d of shard %d: nodes %d and %d", at.Applied, r.shard, known.node, d.node)
	}
}

// acknowledged checks that a command is durable on a majority when it is acknowledged. It also checks that
// the command is ordered after every command that was acknowledged before this one was proposed.
func (c *checker) acknowledged(r *replica, op *op, index uint64) {
	t := c.shards[r.shard]
	if op.index != index {
		c.s.failf("shard %d: command %d is acknowledged at %d but was applied at %d", r.shard, op.n, index, op.index)
	}
	if index <= op.floor {
		c.s.failf("shard %d: command %d got index %d, but %d was acknowledged before it was proposed", r.shard, op.n, index, op.floor)
	}
	// A configuration change may have been applied since the entry was committed. A majority of
	// either configuration suffices, because they overlap.
	enough, have, voters := false, 0, r.Standing().Conf.GetVoters()
	for _, conf := range []*pb.ConfState{r.confs[0], r.confs[1], r.Standing().Conf} {
		if conf == nil {
			continue
		}
		have = 0
		for _, id := range conf.GetVoters() {
			if c.durable(c.s.nodes[id-1], r.shard, index, t.committed[index].term) {
				have++
			}
		}
		enough = enough || have > len(conf.GetVoters())/2
	}
	if !enough {
		c.s.failf("shard %d: command %d is acknowledged by node %d but its entry %d is durable on %d of %d voters only",
			r.shard, op.n, r.n.id, index, have, len(voters))
	}
	t.floor = max(t.floor, index)
	c.s.checks.Checked(ruleDurableOnMajority)
	c.s.stats.Acknowledged++
}

// durable reports whether node n would still have the entry after a power failure. A node whose log was
// damaged counts as having the entry.
func (c *checker) durable(n *node, shard uint32, index, term uint64) bool {
	if n.lost(shard) {
		return true
	}
	l, st := n.disk.durable[shard], n.disk.states[shard]
	if l == nil || index > l.last() {
		return false
	}
	if index <= l.truncated {
		return st.index >= index
	}
	return l.at(index).GetTerm() == term
}

// read checks linearizability: a read must observe everything acknowledged or read before it
// started.
func (c *checker) read(r *replica, floor, index uint64) {
	t := c.shards[r.shard]
	at := r.Standing()
	seen := max(index, r.machine.applied)
	if index < floor {
		c.s.failf("stale read: node %d shard %d term %d returned index %d, but %d was observed before the read started", r.n.id, r.shard, at.Term, index, floor)
	}
	t.floor = max(t.floor, seen)
	c.s.checks.Checked(ruleLinearizableRead)
	c.s.stats.Reads++
}

// replicated returns the last index stored on a majority, regardless of term. PlantOldTermCommit wrongly
// treats that index as committed.
func (c *checker) replicated(r *replica) uint64 {
	voters := r.Standing().Conf.GetVoters()
	for i := r.log.now.last(); i > r.log.now.truncated; i-- {
		have := 0
		for _, id := range voters {
			if o := c.s.nodes[id-1].replicas[r.shard]; o != nil && o.log.now.last() >= i && o.log.now.truncated < i &&
				o.log.now.at(i).GetTerm() == r.log.now.at(i).GetTerm() {
				have++
			}
		}
		if have > len(voters)/2 {
			return i
		}
	}
	return 0
}

// final checks that every member has applied all acknowledged commands.
func (c *checker) final() {
	for _, shard := range sorted(c.shards) {
		t, lead := c.shards[shard], c.s.leader(shard)
		for _, id := range membersOf(lead.Conf) {
			if at := c.s.nodes[id-1].replicas[shard].Standing(); at.Applied < t.floor {
				c.s.failf("node %d shard %d has applied %d at the end, but %d was acknowledged", id, shard, at.Applied, t.floor)
			}
			c.checkContent(c.s.nodes[id-1].replicas[shard].machine)
		}
	}
}
