package lease

import (
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// Limits is the set of concurrency limits in an agent's manifest: max_concurrent_tasks overall,
// and max_concurrent per capability. A task counts against every limit that covers it.
//
// The node that serves the agent enforces the limits. A lease call reserves capacity first
// ([Holdings.SetAside]), and a lease over the limit is returned before the agent sees it
// ([Holdings.Admit]). If an agent uses several nodes, each node reserves capacity and then queries
// the others for their leases and reservations. Of two concurrent queries, at least one therefore
// sees the other. A node with no reserved capacity promises not to lease to the agent without
// querying first. An agent that uses one node thus costs one query per promiseTTL, not one per call.
//
// Only the lease tables know the leases granted through a node that has crashed or restarted, so
// every response includes their entries. If a shard's table does not respond, as during a failover,
// the agent has no capacity, unless that lasts and this node knows all its leases.
// A lease counts until it is reported, returned, moved or expired. A
// dead node therefore blocks its agents only while they may still hold leases.
//
// An unreachable node is queried through the other nodes. If they cannot reach it either, it may
// still rely on a promise, and the agent has no capacity until the promise expires. After that, the
// node cannot lease unnoticed: it must query every shard leader, and the leaders, which this node
// also queries, forward its request.
type Limits struct {
	All  int // limit across all capabilities; 0 means no limit
	Caps []CapLimit
}

// CapLimit limits an agent's concurrent tasks for the capabilities that match Pattern.
type CapLimit struct {
	Pattern string
	Most    int
}

// Limited reports whether any limit is set.
func (a *Limits) Limited() bool { return a.All > 0 || len(a.Caps) > 0 }

// Covers reports whether a task with the given capability counts against the limit. An unknown
// capability counts against every limit.
func (c *CapLimit) Covers(capability string) bool {
	return capability == "" || sched.Matches([]string{c.Pattern}, capability)
}

const (
	// promiseTTL is how long a peer's promise to query before leasing stays valid; see [Limits].
	promiseTTL = 5 * time.Second
	// promiseSlack extends a promise on the node that made it, to cover requests in flight.
	promiseSlack = time.Second
)

// Usage tracks an agent's usage of its concurrency limits. The Holdings lock guards it.
type Usage struct {
	Limits
	Asking   chan struct{} // a lock of capacity 1 that is held during queries; acquired before the Holdings lock
	wake     func()        // wakes waiting lease calls when a capability has capacity again
	queries  uint64        // number of queries from peers
	alone    bool          // the result of the last complete query, unless a peer has queried since
	promises map[uint64]time.Time
	// Others is the number of tasks held or reserved on peers, as of the last query.
	Others     int
	othersCaps []int
}

// Limit sets an agent's concurrency limits. The wake callback is called with the lock held.
func (h *Holdings) Limit(agent string, a Limits, wake func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !a.Limited() {
		delete(h.mu.uses, agent)
		delete(h.mu.byCap, agent)
		return
	}
	u := &Usage{Limits: a, Asking: make(chan struct{}, 1), wake: wake, promises: map[uint64]time.Time{}, othersCaps: make([]int, len(a.Caps))}
	if old := h.mu.uses[agent]; old != nil {
		u.queries = old.queries + 1 // makes the responses to queries in flight stale
	}
	h.mu.uses[agent] = u
	delete(h.mu.byCap, agent)
	if len(a.Caps) == 0 {
		return
	}
	of := map[string]int{}
	for _, x := range h.leasesOf(agent) {
		if !x.settling {
			of[x.capability]++
		}
	}
	h.mu.byCap[agent] = of
}

// CapacityFreed returns a channel that is closed when the agent next frees capacity, or nil if it has no
// limits. Call it before checking for capacity.
func (h *Holdings) CapacityFreed(agent string, limits *Limits) <-chan struct{} {
	if !limits.Limited() {
		return nil
	}
	return h.freedChan(agent)
}

// PerCapability reports whether an agent has per-capability limits.
func (h *Holdings) PerCapability(agent string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	u := h.mu.uses[agent]
	return u != nil && len(u.Caps) > 0
}

// taken counts the agent's tasks on this node that count against the limit c. Call with the lock held.
func (h *Holdings) taken(agent string, c *CapLimit) (n int) {
	for capability, k := range h.mu.byCap[agent] {
		if c.Covers(capability) {
			n += k
		}
	}
	return n
}

// fits reports whether one more task stays within the capability's limits. Call with the lock held.
func (h *Holdings) fits(agent, capability string) bool {
	u := h.mu.uses[agent]
	if u == nil {
		return true
	}
	for i := range u.Caps {
		if c := &u.Caps[i]; c.Covers(capability) && h.taken(agent, c)+u.othersCaps[i] >= c.Most {
			return false
		}
	}
	return true
}

// Open returns the capabilities in caps for which the agent has capacity. It also returns the largest number
// of tasks that can be leased without exceeding any of their limits.
func (h *Holdings) Open(agent string, caps []string, room int) ([]string, int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	u := h.mu.uses[agent]
	if u == nil || len(u.Caps) == 0 {
		return caps, room
	}
	out := make([]string, 0, len(caps))
	for _, pattern := range caps {
		left := room
		for i := range u.Caps {
			if c := &u.Caps[i]; c.Pattern == pattern {
				left = min(left, c.Most-h.taken(agent, c)-u.othersCaps[i])
			}
		}
		if left > 0 {
			out = append(out, pattern)
			room = min(room, left)
		}
	}
	return out, room
}

// promise records that a peer may temporarily lease to an agent without querying this node. Call
// with the lock held.
func (h *Holdings) promise(agent string, peer uint64) {
	now := h.clock()
	if len(h.mu.promised) >= MaxAgents {
		for k, t := range h.mu.promised {
			if now.After(t) {
				delete(h.mu.promised, k)
			}
		}
	}
	h.mu.promised[promiseTo{agent, peer}] = now.Add(promiseTTL + promiseSlack)
}

type promiseTo struct {
	agent string
	peer  uint64
}

// usageQuery is one round of queries to peers about an agent's usage.
type usageQuery struct {
	of       []NodeRef
	Trusted  bool   // all promises are valid, so no query was sent
	WasAlone bool   // the agent has used no other node since the last complete query
	asked    uint64 // value of Usage.queries at the start
	at       time.Time

	Answers []UsageReport
	Silent  []uint64 // peers that did not respond
	AllLed  bool     // the responses cover every shard's lease table
}

// FinishQuery records the responses to the query q and reports whether the agent has no leases or reserved
// capacity on other nodes.
func (h *Holdings) FinishQuery(agent string, u *Usage, q *usageQuery) (alone bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.uses[agent] != u {
		return false // the agent registered again; the next call repeats the query
	}
	alone, u.Others = true, 0
	clear(u.othersCaps)
	if q.Trusted {
		return true
	}
	seen := map[ledger.TaskID]bool{}
	for i := range q.Answers {
		if h.countOthers(u, agent, &q.Answers[i], seen) {
			alone = false
		}
	}
	if !q.AllLed || h.mayRely(agent, q.Silent, q.at) {
		u.Others = OverLimit
		return false
	}
	for _, v := range q.of {
		if alone = alone && u.queries == q.asked; alone {
			u.promises[v.RaftID] = q.at.Add(promiseTTL)
		}
	}
	u.alone = alone
	return alone
}

// mayRely reports whether an unreachable peer may hold a valid promise from this node, including one that
// this node made before it restarted. Call with the lock held.
func (h *Holdings) mayRely(agent string, silent []uint64, now time.Time) bool {
	for _, id := range silent {
		if now.Before(h.mu.promised[promiseTo{agent, id}]) || now.Before(h.began.Add(promiseTTL+promiseSlack)) {
			return true
		}
	}
	return false
}

// UsageOf returns an agent's usage, or nil if it has no limits.
func (h *Holdings) UsageOf(agent string) *Usage {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.uses[agent]
}

// ForgetPromises expires all promises to and from peers.
func (h *Holdings) ForgetPromises() {
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.mu.promised)
	h.began = h.began.Add(-promiseTTL - promiseSlack)
	for _, u := range h.mu.uses {
		clear(u.promises)
	}
}

// StartQuery starts a round of queries. The caller must query all peers unless every peer's promise is
// still valid.
func (h *Holdings) StartQuery(u *Usage, peers []NodeRef) usageQuery {
	h.mu.Lock()
	defer h.mu.Unlock()
	q := usageQuery{of: peers, Trusted: true, WasAlone: u.alone, at: h.clock(), asked: u.queries}
	for _, v := range peers {
		q.Trusted = q.Trusted && !q.at.After(u.promises[v.RaftID])
	}
	return q
}

// OverLimit is a task count that exceeds every limit.
const OverLimit = 1 << 30

// countOthers adds the tasks in the report x to the usage u, and reports whether it added any. It skips the
// tasks that are held locally or are in the set seen. Call with the lock held.
func (h *Holdings) countOthers(u *Usage, agent string, x *UsageReport, seen map[ledger.TaskID]bool) (any bool) {
	more, known := x.More, 0
	for _, t := range x.Held {
		if x := h.of(t.ID); x != nil && x.agent == agent {
			known++
			continue
		}
		if seen[t.ID] {
			continue
		}
		any, seen[t.ID] = true, true
		u.Others++
		for i := range u.Caps {
			if u.Caps[i].Covers(t.Capability) {
				u.othersCaps[i]++
			}
		}
	}
	if more > 0 { // subtract the unlisted tasks that are held locally
		more = max(0, more-h.heldIn(agent, x.Led)+known)
	}
	more += x.Aside
	u.Others += more
	for i := range u.Caps {
		u.othersCaps[i] += more
	}
	return any || more > 0
}

// heldIn counts an agent's local leases in the given shards. Call with the lock held.
func (h *Holdings) heldIn(agent string, shards []uint32) (n int) {
	for id := range h.leasesOf(agent) {
		if slices.Contains(shards, id.Shard()) {
			n++
		}
	}
	return n
}

// Within returns how much of the reserved capacity the agent may use, given its overall limit and its usage
// on peers.
func (h *Holdings) Within(agent string, room, limit int) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if u := h.mu.uses[agent]; u != nil {
		room = max(0, min(room, limit-h.occupied(agent)-h.mu.aside[agent]+room-u.Others))
	}
	return room
}
