package dispatch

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
//     which rests on epochs (agents/handback.go).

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
func (d *Dispatcher) lendsCredit() bool {
	return d.router.FormatOf(spec.ControlShard) >= ledger.Format4
}

// soleLeader returns the node at which all credits stand, or 0 if there is none.
func (d *Dispatcher) soleLeader() uint64 {
	if id := d.router.Leaders.Sole(d.router.Shards()); id != 0 && d.lendsCredit() {
		return id
	}
	return 0
}

// standingLeader is like soleLeader, but returns only a connected peer.
func (d *Dispatcher) standingLeader() uint64 {
	if id := d.soleLeader(); id != d.router.ID.RaftID && d.router.Peers.Up(id) {
		return id
	}
	return 0
}

func (d *Dispatcher) newCredit(leader uint64, kind creditKind, slots int) *credit {
	c := creditPool.Get().(*credit)
	*c = credit{creditTerms: creditTerms{kind: kind, max: slots}, leader: leader, lentAt: d.router.NowMillis(), wake: c.wake, done: c.done, buf: c.buf}
	if len(c.wake) > 0 {
		<-c.wake
	}
	return c
}

// lend sends a credit to its leader. Pass it to awaitGrants or recallCredit afterwards.
func (d *Dispatcher) lend(c *credit, agent string, names []string) {
	l := &d.lender
	l.mu.Lock()
	l.mu.last++
	c.id = l.mu.last
	l.mu.open[c.id] = c
	l.mu.Unlock()
	c.buf = c.append(c.buf[:0], agent, names)
	if d.router.Peers.Notify(c.leader, route.NotifyCredit, c.buf) != nil {
		l.abandon(c)
		d.Depths.Set(c.leader, nil)
		route.Sleep(d.router.Ctx, minStandingWait) // the caller will try again
	}
}

func (l *lender) isOpen(c *credit) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.open[c.id] == c
}

// recallCredit ends a standing credit, and returns the grants that the leader has made for it.
func (d *Dispatcher) recallCredit(c *credit) []lease.Grant {
	if d.lender.isOpen(c) && d.sendRecall(c) != nil {
		d.lender.abandon(c)
	}
	return d.awaitGrants(c)
}

func (d *Dispatcher) sendRecall(c *credit) error {
	recall := creditTerms{id: c.id, kind: creditRecall}
	return d.router.Peers.Notify(c.leader, route.NotifyCredit, recall.append(nil, "", nil))
}

// awaitGrants waits until a credit ends, and frees it. It ignores the lease call's context, because the leader may
// already have granted tasks.
func (d *Dispatcher) awaitGrants(c *credit) []lease.Grant {
	defer creditPool.Put(c)
	for began := time.Now(); len(c.done) == 0; {
		received := d.router.Peers.Received(c.leader)
		select {
		case <-c.done:
			return c.grants
		case <-d.router.Ctx.Done():
		case <-d.lender.timeouts.After(d.router.PeerTimeout(leaderSilence)):
		}
		late := time.Since(began) > max(d.router.PeerTimeout(route.AttemptTimeout), d.router.LongestOperation())
		if late || d.router.Ctx.Err() != nil || d.router.Peers.Received(c.leader) == received {
			d.lender.abandon(c)
			d.Depths.Set(c.leader, nil)
		}
	}
	<-c.done
	return c.grants
}

// grantsHeard handles a leader's responses to credits.
func (d *Dispatcher) grantsHeard(from uint64, body []byte) {
	r := route.NewReader(body)
	delay := d.router.LedgerMillis() - int64(r.Uvarint())
	for len(r.Rest()) > 0 {
		id := r.Uvarint()
		left := lease.Depth{Queued: int(r.Uvarint()), Oldest: int64(r.Uvarint())}
		var few [4]lease.WireGrant
		list, err := lease.ReadGrantsInto(few[:0], r.Bytes())
		if err != nil || r.Bad() {
			return
		}
		if id == probeID {
			_ = d.sendRecall(&credit{creditTerms: creditTerms{id: probeID}, leader: from}) // a lost reply only ends credits
			continue
		}
		grants := grantsOf(list)
		if !d.redeem(from, id, grants, left, delay) && len(grants) > 0 {
			d.ReturnGrants(grants)
		}
	}
}

// redeem ends a credit with its leader's response, and reports whether the lease call gets the grants.
func (d *Dispatcher) redeem(from, id uint64, grants []lease.Grant, left lease.Depth, delayMillis int64) bool {
	l := &d.lender
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.mu.open[id]
	if c == nil || c.leader != from {
		return false
	}
	if c.kind == creditFront && !c.queue.Lane {
		d.Depths.update(from, c.queue.Front, func(queue *lease.Depth) { queue.Queued, queue.Oldest = left.Queued, left.Oldest })
	}
	delayMillis = min(delayMillis, d.router.NowMillis()-c.lentAt) // whatever the difference between the clocks
	for i := range grants {
		if i >= c.max || grants[i].LeaseMillis <= delayMillis { // it has expired in transit
			l.end(c, nil)
			return false
		}
		grants[i].TransitMillis = max(delayMillis, 0)
	}
	l.end(c, grants)
	return true
}

func (d *Dispatcher) relendLoop() {
	for {
		_, failover := d.router.Leaders.Of(spec.ControlShard) // closed when any shard changes its leader
		d.relend()
		select {
		case <-d.router.Ctx.Done():
			return
		case <-failover:
		case <-d.lender.moved:
		}
	}
}

// relend moves the waiting agents' credits to the node at which they should stand now.
func (d *Dispatcher) relend() {
	leader, l := d.standingLeader(), &d.lender
	l.mu.Lock()
	for _, c := range l.mu.open {
		if c.kind == creditStanding && c.leader != leader {
			_ = d.sendRecall(c) // a former leader may never respond
			l.end(c, nil)
		}
	}
	l.mu.Unlock()
	for _, s := range d.parked.oldest(lease.MaxAgents) {
		s.wakeIf(lease.MaxAgents, func(call parkedCall) bool { return call.lentTo != leader })
	}
}

// PeerDown forgets a peer's announcements, and the credits in both directions.
func (d *Dispatcher) PeerDown(id uint64) {
	d.Depths.Set(id, nil)
	d.granter.post(grantEvent{from: id, down: true})
	l := &d.lender
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.mu.open {
		if c.leader == id {
			l.end(c, nil)
		}
	}
}
