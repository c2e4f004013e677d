package agents

// Dispatch by credit, on the agent's node. Tasks are queued on their shard's leader, and agents connect to any node.
// A node therefore lends an agent's free slots to a leader as a credit, and the leader responds with grants
// (grants.go). Credits, starts and forwarded settlements travel in the same writes of the peer connection.
//
// While one node leads all task shards, a waiting agent's credit stands there until a task arrives. Otherwise the
// agent waits on its own node, which lends its slots to the best of the announced queues (fronts.go).
//
// Invariants:
//
//   - A slot is lent to one leader at a time. A lease call recalls its credit before it looks elsewhere.
//   - A credit ends once: with the leader's response, or because this node abandons it after a lost connection, a
//     change of leader or a timeout.
//   - Grants for an abandoned credit are returned, and never reach an agent. Credits thus play no part in fencing,
//     which rests on epochs (handback.go).

import (
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/peer"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	leaderSilence   = 500 * time.Millisecond // without traffic for this long, a response is no longer awaited
	minStandingWait = 10 * time.Millisecond  // a shorter lease call does not leave a standing credit
	// lostCreditMillis is the age at which a standing credit is renewed if its leader announces matching tasks.
	lostCreditMillis = 1_000
)

// credit is a loan of slots to a leader.
type credit struct {
	creditTerms
	leader uint64
	front  lease.Depth // for creditFront
	lentAt int64
	wake   chan struct{} // capacity 1; signalled when the credit ends or should be recalled
	grants []lease.Grant // set before done is signalled
	done   chan struct{} // capacity 1
	buf    []byte
}

var creditPool = sync.Pool{New: func() any { return &credit{wake: make(chan struct{}, 1), done: make(chan struct{}, 1)} }}

// lender holds this node's open credits.
type lender struct {
	timeouts peer.Timeouts
	moved    chan struct{} // capacity 1; standingLeader may have changed
	mu       struct {
		sync.Mutex
		last uint64 // starts at random, so that a response to an earlier process matches nothing
		open map[uint64]*credit
	}
}

// end ends an open credit. Call with the lock held.
func (l *lender) end(c *credit, grants []lease.Grant) {
	delete(l.mu.open, c.id)
	route.Wake(c.wake)
	c.grants = grants
	c.done <- struct{}{}
}

// abandon ends a credit, if it is still open.
func (l *lender) abandon(c *credit) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.open[c.id] == c {
		l.end(c, nil)
	}
}

// lendsCredit reports whether every node understands credits.
func (n *Agents) lendsCredit() bool { return n.FormatOf(spec.ControlShard) >= ledger.Format4 }

// soleLeader returns the node at which all credits stand, or 0 if there is none.
func (n *Agents) soleLeader() uint64 {
	if id := n.Leaders.Sole(n.Shards()); id != 0 && n.lendsCredit() {
		return id
	}
	return 0
}

// standingLeader is like soleLeader, but returns only a connected peer.
func (n *Agents) standingLeader() uint64 {
	if id := n.soleLeader(); id != n.ID.RaftID && n.Peers.Up(id) {
		return id
	}
	return 0
}

func (n *Agents) newCredit(leader uint64, kind creditKind, slots int) *credit {
	c := creditPool.Get().(*credit)
	*c = credit{creditTerms: creditTerms{kind: kind, max: slots}, leader: leader, lentAt: n.NowMillis(), wake: c.wake, done: c.done, buf: c.buf}
	if len(c.wake) > 0 {
		<-c.wake
	}
	return c
}

// lend sends a credit to its leader. Pass it to awaitGrants or recallCredit afterwards.
func (n *Agents) lend(c *credit, agent string, names []string) {
	l := &n.lender
	l.mu.Lock()
	l.mu.last++
	c.id = l.mu.last
	l.mu.open[c.id] = c
	l.mu.Unlock()
	c.buf = c.append(c.buf[:0], agent, names)
	if n.Peers.Notify(c.leader, route.NotifyCredit, c.buf) != nil {
		l.abandon(c)
		n.Depths.Set(c.leader, nil)
		route.Sleep(n.Ctx, minStandingWait) // the caller will try again
	}
}

func (l *lender) isOpen(c *credit) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.open[c.id] == c
}

// recallCredit ends a standing credit, and returns the grants that the leader has made for it.
func (n *Agents) recallCredit(c *credit) []lease.Grant {
	if n.lender.isOpen(c) && n.sendRecall(c) != nil {
		n.lender.abandon(c)
	}
	return n.awaitGrants(c)
}

func (n *Agents) sendRecall(c *credit) error {
	recall := creditTerms{id: c.id, kind: creditRecall}
	return n.Peers.Notify(c.leader, route.NotifyCredit, recall.append(nil, "", nil))
}

// awaitGrants waits until a credit ends, and frees it. It ignores the lease call's context, because the leader may
// already have granted tasks.
func (n *Agents) awaitGrants(c *credit) []lease.Grant {
	defer creditPool.Put(c)
	for began := time.Now(); len(c.done) == 0; {
		received := n.Peers.Received(c.leader)
		select {
		case <-c.done:
			return c.grants
		case <-n.Ctx.Done():
		case <-n.lender.timeouts.After(n.PeerTimeout(leaderSilence)):
		}
		late := time.Since(began) > max(n.PeerTimeout(route.AttemptTimeout), n.LongestOperation())
		if late || n.Ctx.Err() != nil || n.Peers.Received(c.leader) == received {
			n.lender.abandon(c)
			n.Depths.Set(c.leader, nil)
		}
	}
	<-c.done
	return c.grants
}

// grantsHeard handles a leader's responses to credits.
func (n *Agents) grantsHeard(from uint64, body []byte) {
	r := route.NewReader(body)
	delay := n.LedgerMillis() - int64(r.Uvarint())
	for len(r.Rest()) > 0 {
		id := r.Uvarint()
		left := lease.Depth{Queued: int(r.Uvarint()), Oldest: int64(r.Uvarint())}
		var few [4]lease.WireGrant
		list, err := lease.ReadGrantsInto(few[:0], r.Bytes())
		if err != nil || r.Bad() {
			return
		}
		if id == probeID {
			_ = n.sendRecall(&credit{creditTerms: creditTerms{id: probeID}, leader: from}) // a lost reply only ends credits
			continue
		}
		grants := grantsOf(list)
		if !n.redeem(from, id, grants, left, delay) && len(grants) > 0 {
			n.returnGrants(grants)
		}
	}
}

// redeem ends a credit with its leader's response, and reports whether the lease call gets the grants.
func (n *Agents) redeem(from, id uint64, grants []lease.Grant, left lease.Depth, delayMillis int64) bool {
	l := &n.lender
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.mu.open[id]
	if c == nil || c.leader != from {
		return false
	}
	if c.kind == creditFront {
		n.Depths.update(from, &c.front, func(d *lease.Depth) { d.Queued, d.Oldest = left.Queued, left.Oldest })
	}
	delayMillis = min(delayMillis, n.NowMillis()-c.lentAt) // whatever the difference between the clocks
	for i := range grants {
		if i >= c.max || grants[i].LeaseMillis <= delayMillis { // it has expired in transit
			l.end(c, nil)
			return false
		}
	}
	l.end(c, grants)
	return true
}

func (n *Agents) relendLoop() {
	for {
		_, failover := n.Leaders.Of(spec.ControlShard) // closed when any shard changes its leader
		n.relend()
		select {
		case <-n.Ctx.Done():
			return
		case <-failover:
		case <-n.lender.moved:
		}
	}
}

// relend moves the waiting agents' credits to the node at which they should stand now.
func (n *Agents) relend() {
	leader, l := n.standingLeader(), &n.lender
	l.mu.Lock()
	for _, c := range l.mu.open {
		if c.kind == creditStanding && c.leader != leader {
			_ = n.sendRecall(c) // a former leader may never respond
			l.end(c, nil)
		}
	}
	l.mu.Unlock()
	for _, s := range n.parked.oldest(lease.MaxAgents) {
		s.wakeIf(lease.MaxAgents, func(call parkedCall) bool { return call.lentTo != leader })
	}
}

// PeerDown forgets a peer's announcements, and the credits in both directions.
func (n *Agents) PeerDown(id uint64) {
	n.Depths.Set(id, nil)
	n.RemoteIdle.Set(id, nil)
	n.granter.post(grantEvent{from: id, down: true})
	l := &n.lender
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.mu.open {
		if c.leader == id {
			l.end(c, nil)
		}
	}
}
