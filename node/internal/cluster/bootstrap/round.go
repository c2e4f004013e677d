package bootstrap

import (
	"fmt"
	"slices"
	"strings"
)

// RefusedError indicates that another node permanently refuses to form a cluster with this one.
type RefusedError struct {
	By   string // the other node's address
	Code string // CodeCluster or CodeNodeID
	Text string
}

func (e *RefusedError) Error() string {
	return fmt.Sprintf("form: refused by %s: %s: %s", e.By, e.Code, e.Text)
}

// round advances the protocol by one step and returns the requests to send. It is called repeatedly until the
// node belongs to a cluster. It starts no bootstrap while any seed has not responded (is silent), because
// that seed may already belong to a cluster.
func (c *core) round(all []Candidate, silent ...string) []request {
	c.rounds++
	view := c.view(all)
	switch {
	case c.fatal != nil || c.me.formed():
		c.waiting = ""
		return nil
	case c.me.Promise != nil:
		return c.inquire(view)
	case c.ballot != nil:
		return c.continueBallot(view)
	}
	if asks := c.askFormed(view); len(asks) > 0 {
		c.waiting = "joining the cluster of " + asks[0].addr
		return asks
	}
	c.describe(view)
	if c.backoff > 0 {
		c.backoff--
		return nil
	}
	if set := c.founders(view); set != nil {
		if len(silent) > 0 {
			c.waiting = "a response from " + strings.Join(silent, ", ") + ", before bootstrapping a cluster"
		} else if asks := c.askOthers(view, set); len(asks) > 0 {
			return asks
		} else {
			return c.begin(set)
		}
	}
	if c.rounds%askRounds == 1 {
		return c.askAll(view)
	}
	return nil
}

// askOthers returns requests that ask the other nodes whether they already belong to a cluster. A
// single-node bootstrap needs this check because it collects no promises, and gossip may be stale.
func (c *core) askOthers(view []Candidate, set []Voter) []request {
	others := slices.DeleteFunc(slices.Clone(view), func(v Candidate) bool { return v.RaftID == c.me.RaftID || c.free[v.RaftID] >= freeTimes })
	if c.held++; len(set) > 1 || len(others) == 0 || c.held > othersRounds {
		c.held = 0
		return nil
	}
	return c.askAll(others)
}

func (c *core) describe(view []Candidate) {
	names := make([]string, len(view))
	for i, v := range view {
		names[i] = v.NodeID
	}
	seen := fmt.Sprintf("%d nodes seen (%s)", len(view), strings.Join(names, ", "))
	switch {
	case c.expect == 0:
		c.waiting = "a cluster to join; " + seen
	case len(view) < c.expect:
		c.waiting = fmt.Sprintf("%d expected, %s", c.expect, seen)
	default:
		c.waiting = fmt.Sprintf("%d expected, %s; %s coordinates the bootstrap", c.expect, seen, view[0].NodeID)
	}
}

// begin starts a bootstrap.
func (c *core) begin(set []Voter) []request {
	c.ballot = &ballot{yes: map[uint64]bool{c.me.RaftID: true},
		promise: Promise{ClusterID: c.draw(), Coordinator: c.me.RaftID, Shards: c.shards, Voters: set}}
	if len(set) == 1 {
		return c.commit()
	}
	return c.prepares()
}

// prepares returns prepare requests for the founders that have not promised yet.
func (c *core) prepares() []request {
	var out []request
	p := c.ballot.promise
	for _, v := range p.Voters {
		if !c.ballot.yes[v.RaftID] {
			m := c.message(prepareKind, v.RaftID)
			m.ClusterID, m.Coordinator, m.Shards, m.Voters = p.ClusterID, p.Coordinator, p.Shards, slices.Clone(p.Voters)
			out = append(out, request{v.PeerAddr, m})
		}
	}
	return out
}

// continueBallot continues a bootstrap, or aborts it if it takes too long or the candidates have changed.
func (c *core) continueBallot(view []Candidate) []request {
	b := c.ballot
	b.age++
	c.waiting = fmt.Sprintf("promises: %d of %d nodes agreed to form the cluster", len(b.yes), len(b.promise.Voters))
	if asks := c.askFormed(view); len(asks) > 0 {
		return append(c.abort(), asks...)
	}
	if b.age > ballotRounds || !slices.Equal(c.founders(view), b.promise.Voters) {
		return c.abort()
	}
	return c.prepares()
}

// abort abandons the bootstrap. The release messages are an optimization, because founders also
// poll for the outcome.
func (c *core) abort() []request {
	p := c.ballot.promise
	c.ballot = nil
	c.backoff = 1 + c.jitter(maxBackoffRounds)
	return c.announce(releaseKind, &p)
}

// commit commits the bootstrap. The commit point is the durable write of this node's identity.
func (c *core) commit() []request {
	p := c.ballot.promise
	if !c.become(p.ClusterID, p.Shards, p.Voters, false) {
		return nil
	}
	return c.announce(commitKind, &p)
}

// announce returns requests that announce the decision to the other founders.
func (c *core) announce(kind string, p *Promise) []request {
	var out []request
	for _, v := range p.Voters {
		if v.RaftID != c.me.RaftID {
			m := c.message(kind, v.RaftID)
			m.ClusterID, m.Coordinator = p.ClusterID, p.Coordinator
			out = append(out, request{v.PeerAddr, m})
		}
	}
	return out
}

// inquire returns requests that ask for the outcome of the bootstrap that this node promised to join. The
// requests go to the other founders, at their current addresses.
func (c *core) inquire(view []Candidate) []request {
	p := c.me.Promise
	c.waiting = fmt.Sprintf("the decision of the coordinator, raft ID %x", p.Coordinator)
	var out []request
	for _, v := range p.Voters {
		if v.RaftID == c.me.RaftID {
			continue
		}
		if v.RaftID == p.Coordinator {
			c.waiting = fmt.Sprintf("the decision of %s (%s), the coordinator", v.NodeID, v.PeerAddr)
		}
		for _, now := range view {
			if now.RaftID == v.RaftID {
				v.PeerAddr = now.PeerAddr
			}
		}
		m := c.message(queryKind, v.RaftID)
		m.ClusterID, m.Coordinator = p.ClusterID, p.Coordinator
		out = append(out, request{v.PeerAddr, m})
	}
	return out
}

// maxAsks limits how many members of an existing cluster are queried. One response is enough.
const maxAsks = 3

func (c *core) askFormed(view []Candidate) []request {
	var out []request
	for _, v := range view {
		if !v.ClusterID.IsZero() && len(out) < maxAsks {
			out = append(out, request{v.PeerAddr, c.message(askKind, v.RaftID)})
		}
	}
	return out
}

func (c *core) askAll(view []Candidate) []request {
	var out []request
	for _, v := range view {
		if v.RaftID != c.me.RaftID {
			out = append(out, request{v.PeerAddr, c.message(askKind, v.RaftID)})
		}
	}
	return out
}

// reply processes a response, which may be duplicated or late, and returns any follow-up requests.
func (c *core) reply(req *request, r *message) []request {
	q := &req.msg
	if c.fatal != nil || c.me.formed() || r.From != q.To || r.To != c.me.RaftID || r.Cluster != c.me.Cluster && r.Kind != refusedKind {
		return nil
	}
	if r.Kind == refusedKind {
		if r.Code == CodeCluster || r.Code == CodeNodeID {
			c.fatal = &RefusedError{By: req.addr, Code: r.Code, Text: r.Text}
			if c.ballot != nil {
				return c.abort() // release the other founders
			}
		} else {
			c.waiting = fmt.Sprintf("%s refuses: %s: %s", req.addr, r.Code, r.Text)
		}
		return nil
	}
	switch q.Kind {
	case askKind:
		if r.Kind == freeKind {
			if c.free == nil {
				c.free = map[uint64]int{}
			}
			c.free[r.From]++
		}
		return c.join(r)
	case prepareKind:
		if c.ballot == nil || c.ballot.promise.ClusterID != q.ClusterID {
			return c.join(r) // a response for an earlier ballot
		}
		switch {
		case r.Kind == promisedKind && r.ClusterID == q.ClusterID:
			if c.ballot.yes[r.From] = true; len(c.ballot.yes) == len(c.ballot.promise.Voters) {
				return c.commit()
			}
		case r.Kind == formedKind:
			return append(c.abort(), c.join(r)...)
		}
	case queryKind:
		return c.learn(q, r)
	}
	return nil
}

// learn processes another founder's response to a query.
func (c *core) learn(q, r *message) []request {
	p := c.me.Promise
	if p == nil || p.ClusterID != q.ClusterID {
		return c.join(r)
	}
	switch {
	case r.Kind == formedKind && r.ClusterID == p.ClusterID:
		c.become(p.ClusterID, p.Shards, p.Voters, false)
	case r.Kind == formedKind:
		// The responder is a founder of our bootstrap but belongs to another cluster. It either never
		// promised to join our bootstrap or was released from it, so our bootstrap cannot commit.
		if c.promiseTo(nil) {
			return c.join(r)
		}
	case r.Kind == abortedKind && r.From == p.Coordinator && r.ClusterID == p.ClusterID:
		c.backoff = c.jitter(maxBackoffRounds)
		c.promiseTo(nil)
	}
	return nil
}

// join makes this node a gateway to an existing cluster, unless it has promised to join a bootstrap or is
// coordinating one.
func (c *core) join(r *message) []request {
	if r.Kind != formedKind || c.me.Promise != nil || c.ballot != nil || r.ClusterID.IsZero() || len(r.Voters) == 0 || r.Shards == 0 {
		return nil
	}
	for _, v := range r.Voters {
		if v.RaftID == c.me.RaftID {
			c.fatal = fmt.Errorf("form: this node is a founder of cluster %s but has no record of it: its data directory is an older copy", r.ClusterID)
			return nil
		}
	}
	c.become(r.ClusterID, r.Shards, r.Voters, true)
	return nil
}
