package agents

import (
	"cmp"
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cache"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

// rejectionMillis is how long a node remembers a rejected call for the leases that it does not track.
const rejectionMillis = 10 * 60_000

// Rejection describes a proxied call that a budget or rate limit rejected, whose provider was unavailable, or
// that was interrupted.
type Rejection struct {
	Caller   string            // identifies Agents, so that a newer rejection replaces an older one
	Agents   func(string) bool // selects the agents that may have made the call
	TaskID   string            // empty: any task of those agents
	Throttle lease.Throttle

	// Unavailable is the host of an unavailable provider. Throttle then says how long the call explains a failure.
	Unavailable string
	// Interrupted means that the call ended early, and was charged or may have run a tool. Throttle is as for Unavailable.
	Interrupted bool

	millis int64
}

type attemptKey struct {
	id    ledger.TaskID
	epoch uint64
}

// rejections holds the latest rejected calls of the whole cluster, because an agent may report its failure to any node.
type rejections struct {
	mu       sync.Mutex
	byTask   map[string]map[string]*Rejection // by TaskID, then by Caller
	older    map[string]map[string]*Rejection // byTask when it was last full
	attempts map[attemptKey]*lease.Throttle
}

// NoteRejection marks the attempts that may have made a rejected call. If one of them then fails, it is deferred.
func (n *Agents) NoteRejection(x Rejection) {
	x.millis = n.LedgerMillis()
	if x.Unavailable != "" {
		n.outages.calls.add(&x)
		return
	}
	if x.Interrupted {
		n.outages.interrupted.add(&x)
		return
	}
	for _, held := range n.Holds.HeldBy(x.Agents, maxThrottled) {
		if x.TaskID == "" || x.TaskID == held.ID.String() {
			n.Holds.SetThrottle(held.ID, &x.Throttle)
		}
	}
	n.rejections.add(&x)
}

// ThrottleOf returns the budget or rate limit that has rejected a call of an attempt, or nil. Any node may have granted
// the lease.
func (a Attempts) ThrottleOf(agent string, id ledger.TaskID, epoch uint64) *lease.Throttle {
	if limit := cmp.Or(a.Holds.ThrottleOf(id, epoch), a.throttleOf(id, epoch)); limit != nil {
		return limit
	}
	suspects := a.rejections.of(agent, id.String(), a.LedgerMillis())
	if len(suspects) == 0 {
		return nil
	}
	t, err := a.tasks.Task(a.Ctx, id.String(), 0)
	if err != nil {
		return nil
	}
	return a.rejections.blame(id, epoch, &t, suspects)
}

func (r *rejections) add(x *Rejection) {
	r.mu.Lock()
	defer r.mu.Unlock()
	callers := cache.Put(r.callersOf(x.TaskID), x.Caller, x)
	if len(r.byTask) >= cache.MaxEntries { // put would also forget the attempts that are about to fail
		r.older = r.byTask
		r.byTask = nil
	}
	r.byTask = cache.Put(r.byTask, x.TaskID, callers)
}

// callersOf returns the rejections with the given TaskID. Call with the lock held.
func (r *rejections) callersOf(task string) map[string]*Rejection {
	if callers, ok := r.byTask[task]; ok {
		return callers
	}
	return r.older[task]
}

// maxThrottled limits the held tasks that a node examines for one rejected call.
const maxThrottled = 1024

// of returns the current rejections that may concern an agent's task, and deletes the expired ones that it examines.
func (r *rejections) of(agent, task string, now int64) (list []*Rejection) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, callers := range []map[string]*Rejection{r.callersOf(task), r.callersOf("")} {
		for caller, x := range callers {
			if now > min(x.millis+rejectionMillis, x.Throttle.UntilMillis+lease.ThrottleSlackMillis) {
				delete(callers, caller)
			} else if x.Agents(agent) {
				list = append(list, x)
			}
		}
	}
	return list
}

// blame returns the longest limit among the suspects that rejected a call during the given attempt, or nil.
func (r *rejections) blame(id ledger.TaskID, epoch uint64, t *api.Task, suspects []*Rejection) (longest *lease.Throttle) {
	if t.AssignedAt == nil || t.Epoch != epoch {
		return nil
	}
	for _, x := range suspects {
		limit := &x.Throttle
		coversTask := coversFleet(limit, t.FleetID) && limit.CoversCustomer(t.Customer)
		if x.millis >= t.AssignedAt.UnixMilli() && coversTask && (longest == nil || limit.UntilMillis > longest.UntilMillis) {
			longest = limit
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.attempts = cache.Put(r.attempts, attemptKey{id, epoch}, longest)
	return longest
}

// coversFleet reports whether a rejected call may have been made for a task of a fleet. The calls of an agent test are
// made for the agent's own fleet.
func coversFleet(limit *lease.Throttle, name string) bool {
	return limit.Fleet == "" || limit.Fleet == name || fleet.ForAgentTest(name)
}

// blamed returns the result of an earlier blame.
func (r *rejections) blamed(id ledger.TaskID, epoch uint64) *lease.Throttle {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.attempts[attemptKey{id, epoch}]
}
