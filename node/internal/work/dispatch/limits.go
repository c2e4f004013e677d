package dispatch

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/spec"
)

// LimitsOf returns the concurrency limits in an agent's manifest.
func LimitsOf(a *control.Agent) (x lease.Limits) {
	x.All = int(a.MaxTasks)
	for _, c := range a.Capabilities {
		if c.MaxConcurrent > 0 {
			x.Caps = append(x.Caps, lease.CapLimit{Pattern: c.Action + ":" + c.Target, Most: int(c.MaxConcurrent)})
		}
	}
	return x
}

const (
	// usageRetryBase is the base interval of the backoff between usage queries.
	usageRetryBase      = 50 * time.Millisecond
	usageRetryDoublings = 6           // maximum doublings; caps the backoff at about 400 ms
	UsageTimeout        = time.Second // timeout of one query
)

// QueryUsage asks the peers and lease tables how many tasks an agent holds. It skips the query while every
// peer's promise is valid (see [lease.Limits]). Reserve capacity before calling it. The result is true if the
// agent has no leases or reserved capacity on other nodes.
func (d *Dispatcher) QueryUsage(ctx context.Context, agent string, u *lease.Usage) (alone bool) {
	h, peers := d.holds, d.router.Others()
	all := append(slices.Clone(peers), lease.NodeRef{RaftID: d.router.ID.RaftID}) // includes the local lease tables
	q := h.StartQuery(u, all)
	if !q.Trusted {
		q.Answers, q.Silent = d.askPeers(ctx, lease.UsageRequest{Agent: agent, Node: d.router.ID.RaftID}, peers)
		var own lease.UsageReport
		d.addTableUsage(&own, agent)
		q.Answers = append(q.Answers, own)
		led := map[uint32]bool{}
		for i := range q.Answers {
			for _, shard := range q.Answers[i].Led {
				led[shard] = true
			}
		}
		q.AllLed = d.allLed(led, q.WasAlone || d.knowsLeasesOf(agent))
	}
	return h.FinishQuery(agent, u, &q)
}

var errNotReached = errors.New("node: not connected")

// reserveCapacity reserves capacity for at most want tasks. It returns the number reserved and the
// capabilities that they may be used for. The result alone is true if the agent uses only this node; if it is
// false, the caller must not block while it holds the reservation.
func (d *Dispatcher) reserveCapacity(ctx context.Context, s *agentSlot, want int) (room int, caps []string, alone bool) {
	if !s.limits.Limited() {
		return want, s.caps, true
	}
	limit := s.limits.All
	if limit == 0 {
		limit = lease.OverLimit
	}
	u := d.holds.UsageOf(s.agent)
	if u == nil {
		return 0, nil, true // the agent is registering again
	}
	u.Asking <- struct{}{} // serializes queries, because each result replaces the last
	defer func() { <-u.Asking }()
	if open, _ := d.holds.Open(s.agent, s.caps, want); len(open) == 0 && u.Others == 0 {
		return 0, nil, true // releasing a reservation would wake the waiting calls, including this one
	}
	if room = d.holds.SetAside(s.agent, want, limit); room == 0 {
		return 0, nil, u.Others == 0
	}
	alone = d.QueryUsage(ctx, s.agent, u)
	left := d.holds.Within(s.agent, room, limit)
	caps, left = d.holds.Open(s.agent, s.caps, left)
	if len(caps) == 0 {
		left = 0
	}
	if room > left {
		d.holds.Release(s.agent, room-left)
	}
	return left, caps, alone
}

// awaitCapacity waits until an agent at its limit may have capacity again. It returns false if ctx ends
// first. If the agent uses only this node, the wait ends when the channel freed is closed. Otherwise it is an
// exponential backoff with jitter, because competing nodes have released their reservations too.
func (d *Dispatcher) awaitCapacity(ctx context.Context, alone bool, freed <-chan struct{}, turn int) bool {
	again := make(<-chan time.Time)
	if !alone {
		freed = nil
		t := time.NewTimer(usageRetryBase/16 + rand.N(usageRetryBase<<min(turn, usageRetryDoublings)/8))
		defer t.Stop()
		again = t.C
	}
	select {
	case <-freed:
	case <-again:
	case <-ctx.Done():
		return false
	case <-d.router.Leaving:
		return false
	case <-d.router.Ctx.Done():
		return false
	}
	return true
}

// addTableUsage adds the agent's leases from the local lease tables to the report x.
func (d *Dispatcher) addTableUsage(x *lease.UsageReport, agent string) {
	for shard, r := range *d.router.Replicas.Of.Load() {
		if r.LeaseTable == nil {
			continue
		}
		list, more, knows := r.LeaseTable.HeldBy(agent)
		if !knows {
			continue
		}
		x.Led = append(x.Led, shard)
		x.Held = append(x.Held, list...)
		x.More += more
	}
}

// knowsLeasesOf reports whether an agent can hold no lease in a stalled shard without this node's knowledge.
func (d *Dispatcher) knowsLeasesOf(agent string) bool {
	if d.sessions.Reconciled(agent) {
		return true
	}
	a, ok := d.directory.Local(agent)
	return ok && a.RegisteredMillis > d.router.StalledAt()
}

// allLed reports whether the set led contains every task shard, except the stalled ones if skipStalled is true.
func (d *Dispatcher) allLed(led map[uint32]bool, skipStalled bool) bool {
	for shard := range d.router.Shards() {
		if shard != spec.ControlShard && !led[shard] && !(skipStalled && d.router.Stalled(shard)) {
			return false
		}
	}
	return true
}

// UsageHere serves a peer's query for an agent's usage. From then on, this node queries that peer before it
// leases tasks to the agent. A query that is addressed to another node is forwarded once.
func (d *Dispatcher) UsageHere(ctx context.Context, q lease.UsageRequest) (lease.UsageReport, error) {
	if at := q.At; at != 0 && at != d.router.ID.RaftID {
		q.At = 0
		if !d.router.Peers.Up(at) {
			return lease.UsageReport{}, errNotReached
		}
		ctx, cancel := d.router.WithPeerTimeout(ctx, UsageTimeout)
		defer cancel()
		return route.CallPeer[lease.UsageRequest, lease.UsageReport](ctx, d.router, at, route.MethodAgentUsage, q)
	}
	x := d.holds.ReportUsage(&q)
	d.addTableUsage(&x, q.Agent) // must come after the promise, so that no earlier lease is missed
	return x, nil
}

// askPeers queries the peers for an agent's usage. It retries each failed query through the peers that did
// respond. The result silent lists the peers that remain unreachable.
func (d *Dispatcher) askPeers(ctx context.Context, q lease.UsageRequest, peers []lease.NodeRef) (answers []lease.UsageReport, silent []uint64) {
	ctx = context.WithoutCancel(ctx)
	got, errs := make([]lease.UsageReport, len(peers)), make([]error, len(peers))
	ask := func(i int, through uint64, q lease.UsageRequest) {
		ctx, cancel := d.router.WithPeerTimeout(ctx, UsageTimeout)
		defer cancel()
		errs[i] = errNotReached
		if d.router.Peers.Up(through) {
			got[i], errs[i] = route.CallPeer[lease.UsageRequest, lease.UsageReport](ctx, d.router, through, route.MethodAgentUsage, q)
		}
	}
	var wait contain.Group
	for i, v := range peers {
		wait.Go(func() { ask(i, v.RaftID, q) })
	}
	wait.Wait()
	var answered, lost []int
	for i := range peers {
		if errs[i] == nil {
			answered = append(answered, i)
		} else {
			lost = append(lost, i)
		}
	}
	for _, i := range lost {
		wait.Go(func() {
			for _, k := range answered {
				q := q
				q.At = peers[i].RaftID
				if errs[i] != nil {
					ask(i, peers[k].RaftID, q)
				}
			}
		})
	}
	wait.Wait()
	for i := range peers {
		if errs[i] != nil {
			silent = append(silent, peers[i].RaftID)
		} else {
			answers = append(answers, got[i])
		}
	}
	return answers, silent
}
