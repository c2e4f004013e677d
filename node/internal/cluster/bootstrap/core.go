package bootstrap

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

const (
	// ballotRounds is the number of rounds (2 s at 200 ms) after which an incomplete bootstrap is
	// aborted, which frees its members for another one.
	ballotRounds = 10
	// maxBackoffRounds is the maximum random backoff after an abort, in rounds. It keeps two coordinators
	// that need the same members from colliding forever.
	maxBackoffRounds = 5
	// askRounds is the interval, in rounds, at which an idle node asks the others whether they
	// belong to a cluster. Gossip carries this too, but only as a hint.
	askRounds = 5
	// othersRounds is how many rounds a single-node bootstrap waits for the other visible nodes to confirm
	// that they are free, that is, have no cluster and no promise.
	othersRounds = 10
	// freeTimes is how often each other node must confirm that it is free. A single confirmation could arrive
	// just before that node bootstraps.
	freeTimes = 2
)

// request is a message with its destination.
type request struct {
	addr string
	msg  message
}

// ballot is a bootstrap that this node coordinates. It is kept only in memory. A ballot lost in a
// crash was never committed and never will be, because its ID is not reused.
type ballot struct {
	promise Promise
	yes     map[uint64]bool
	age     int // in rounds
}

// core is the protocol's state machine. It has no goroutines, clock, network or randomness of its own. It
// calls the function save to persist each identity change before acting on the change.
type core struct {
	me     Identity // the persisted state
	addr   string
	expect int
	shards uint32
	save   func(Identity) error
	draw   func() ID
	jitter func(n int) int // returns a random number from 0 to n-1

	ballot  *ballot
	free    map[uint64]int // "free" responses per raft ID since this node started
	held    int            // rounds that a single-node bootstrap has waited
	backoff int            // rounds to wait before the next ballot
	rounds  int
	fatal   error  // bootstrap cannot continue
	waiting string // human-readable status
}

// store persists the given identity and makes it the current one. A failure is fatal: the file may hold
// either version, so the node must make no further promises.
func (c *core) store(next Identity) bool {
	if c.fatal != nil && errors.Is(c.fatal, errDisk) {
		return false
	}
	if err := c.save(next); err != nil {
		c.fatal = fmt.Errorf("%w: %w", errDisk, err)
		return false
	}
	c.me = next
	return true
}

var errDisk = errors.New("cannot write the identity file")

// become makes this node part of a cluster.
func (c *core) become(id ID, shards uint32, voters []Voter, joined bool) bool {
	next := c.me
	next.ClusterID, next.Shards, next.Voters, next.Joined, next.Promise = id, shards, slices.Clone(voters), joined, nil
	c.ballot = nil
	return c.store(next)
}

func (c *core) promiseTo(p *Promise) bool {
	next := c.me
	next.Promise = p
	return c.store(next)
}

// message returns a message with this node as the sender.
func (c *core) message(kind string, to uint64) message {
	return message{Version: messageVersion, Kind: kind, Cluster: c.me.Cluster, From: c.me.RaftID, FromNode: c.me.NodeID, To: to}
}

// answer handles a request. Any promise in the response is already durable.
func (c *core) answer(m *message) message {
	if r := c.refuse(m); r != nil {
		return *r
	}
	switch m.Kind {
	case askKind:
		return c.state(m)
	case prepareKind:
		return c.prepare(m)
	case queryKind:
		return c.query(m)
	case commitKind:
		if p := c.me.Promise; p != nil && p.ClusterID == m.ClusterID {
			if !c.become(p.ClusterID, p.Shards, p.Voters, false) {
				return c.refusal(m, codeFailed, "cannot persist the decision")
			}
		}
		return c.state(m)
	case releaseKind:
		if p := c.me.Promise; p != nil && p.ClusterID == m.ClusterID && p.Coordinator == m.From {
			c.promiseTo(nil)
		}
		return c.message(doneKind, m.From)
	}
	return c.refusal(m, codeInvalid, "unknown request "+m.Kind)
}

func (c *core) refusal(m *message, code, text string) message {
	r := c.message(refusedKind, m.From)
	r.Code, r.Text = code, text
	return r
}

// refuse validates a request's sender and recipient. It returns a refusal, or nil if the request is
// valid.
func (c *core) refuse(m *message) *message {
	no := func(code, format string, args ...any) *message {
		r := c.refusal(m, code, fmt.Sprintf(format, args...))
		return &r
	}
	switch {
	case m.Cluster != c.me.Cluster:
		return no(CodeCluster, "node %q belongs to cluster %q, not %q", c.me.NodeID, c.me.Cluster, m.Cluster)
	case m.From == c.me.RaftID, m.To != 0 && m.To != c.me.RaftID:
		return no(codeNode, "this is node %q, raft ID %x", c.me.NodeID, c.me.RaftID)
	case m.FromNode == c.me.NodeID:
		return no(CodeNodeID, "node ID %q is in use by raft ID %x at %s", m.FromNode, c.me.RaftID, c.addr)
	case errors.Is(c.fatal, errDisk):
		return no(codeFailed, "node %q cannot write its identity", c.me.NodeID)
	}
	for _, v := range c.me.Voters { // whether a founder's node ID is still taken is decided by the control shard
		if v.RaftID == m.From && v.NodeID != m.FromNode {
			return no(CodeNodeID, "raft ID %x belongs to node %q, a founder of cluster %s, not to %q", v.RaftID, v.NodeID, c.me.ClusterID, m.FromNode)
		}
	}
	return nil
}

// state returns a response with this node's state: formed, busy or free.
func (c *core) state(m *message) message {
	switch {
	case c.me.formed():
		r := c.message(formedKind, m.From)
		r.ClusterID, r.Shards, r.Voters = c.me.ClusterID, c.me.Shards, slices.Clone(c.me.Voters)
		return r
	case c.me.Promise != nil:
		r := c.message(busyKind, m.From)
		r.ClusterID, r.Coordinator = c.me.Promise.ClusterID, c.me.Promise.Coordinator
		return r
	case c.ballot != nil:
		r := c.message(busyKind, m.From)
		r.ClusterID, r.Coordinator = c.ballot.promise.ClusterID, c.me.RaftID
		return r
	}
	return c.message(freeKind, m.From)
}

// prepare handles a prepare request with a promise or a rejection.
func (c *core) prepare(m *message) message {
	if c.me.formed() {
		return c.state(m)
	}
	p, err := m.promise(&c.me)
	if err != nil {
		return c.refusal(m, codeInvalid, err.Error())
	}
	if len(p.Voters) != c.expect {
		return c.refusal(m, codeExpect, fmt.Sprintf("the proposed cluster has %d nodes, but node %q expects %d", len(p.Voters), c.me.NodeID, c.expect))
	}
	if held := c.me.Promise; held != nil && held.ClusterID != p.ClusterID {
		return c.state(m)
	} else if held == nil {
		if c.ballot != nil && m.From > c.me.RaftID {
			return c.state(m)
		}
		c.ballot = nil // the lower raft ID wins; our ballot was never committed
		if !c.promiseTo(&p) {
			return c.refusal(m, codeFailed, "cannot persist the promise")
		}
	}
	r := c.message(promisedKind, m.From)
	r.ClusterID = p.ClusterID
	return r
}

// query responds with the outcome of a bootstrap.
func (c *core) query(m *message) message {
	r := c.message(pendingKind, m.From)
	r.ClusterID = m.ClusterID
	switch {
	case c.me.formed():
		return c.state(m)
	case c.ballot != nil && c.ballot.promise.ClusterID == m.ClusterID:
	case m.Coordinator == c.me.RaftID:
		r.Kind = abortedKind // this node coordinated the bootstrap, which is neither committed nor in progress
	}
	return r
}

// view returns the valid candidates, including this node, sorted by raft ID and without duplicates.
func (c *core) view(all []Candidate) []Candidate {
	out := []Candidate{{RaftID: c.me.RaftID, NodeID: c.me.NodeID, PeerAddr: c.addr}}
	for _, v := range all {
		if v.RaftID != 0 && v.RaftID != c.me.RaftID && v.NodeID != "" && v.NodeID != c.me.NodeID && v.PeerAddr != "" && (v.Cluster == "" || v.Cluster == c.me.Cluster) {
			out = append(out, v)
		}
	}
	slices.SortFunc(out, func(a, b Candidate) int { return cmp.Compare(a.RaftID, b.RaftID) })
	seen := map[string]bool{}
	raft := uint64(0)
	return slices.DeleteFunc(out, func(v Candidate) bool {
		dup := v.RaftID == raft || seen[v.NodeID]
		raft, seen[v.NodeID] = v.RaftID, true
		return dup
	})
}

// founders returns the expected number of candidates with the lowest raft IDs. It returns nil if
// there are too few, or if another node must coordinate.
func (c *core) founders(view []Candidate) []Voter {
	if c.expect == 0 || len(view) < c.expect || view[0].RaftID != c.me.RaftID {
		return nil
	}
	set := make([]Voter, c.expect)
	for i := range set {
		set[i] = Voter{RaftID: view[i].RaftID, NodeID: view[i].NodeID, PeerAddr: view[i].PeerAddr}
	}
	return set
}
