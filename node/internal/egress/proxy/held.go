package proxy

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Limits of the search for the task that a call belongs to.
const (
	maxHeld    = 1 << 12 // leases listed
	maxWorking = 64      // leases confirmed with their shards' leaders
)

// heldTasksRequest asks a node which tasks the matching agents have leased through that node.
type heldTasksRequest struct {
	Agent string   `json:"agent,omitempty"`
	Mine  []string `json:"mine,omitempty"` // agent patterns; an agent must match both Mine and And
	And   []string `json:"and,omitempty"`
	Fleet string   `json:"fleet,omitempty"`
	Task  string   `json:"task,omitempty"`
	All   bool     `json:"all,omitempty"` // also list the less likely tasks

	// Strict also reports the leases that cannot be confirmed: as an error, or as a requeued or revoked task. Since format 6.
	Strict bool `json:"strict,omitempty"`

	// Running limits All to two tasks, and omits those that are known not to have started. Since format 7.
	Running bool `json:"running,omitempty"`

	// Listening asks instead whether Task or Agent has an open MCP stream. Since format 8; see worker.Listens.
	Listening bool `json:"listening,omitempty"`

	Caller tenancy `json:"caller,omitzero"`
}

// heldAt asks one node for the task that a matching agent is working on.
func (n *Proxy) heldAt(ctx context.Context, node uint64, q heldTasksRequest) (worker, bool) {
	if list := n.allHeldAt(ctx, node, q); len(list) > 0 {
		return list[0], true
	}
	return worker{}, false
}

func (n *Proxy) allHeldAt(ctx context.Context, node uint64, q heldTasksRequest) []worker {
	var list []worker // stays empty if the node does not respond
	if node == n.ID.RaftID {
		list, _ = n.workingHere(ctx, q)
	} else {
		list, _ = route.CallPeer[heldTasksRequest, []worker](ctx, n.Router, node, route.MethodHeldTasks, q)
	}
	if len(list) == 0 || node != n.ID.RaftID && !n.mayCharge(q.Caller, list[0].Agent, list[0].Fleet) { // an older node ignores q.Caller
		return nil
	}
	return list
}

// findHeldTask finds a task held by a matching agent, checking this node first and then all others. It also returns
// the node through which the task is held.
func (n *Proxy) findHeldTask(ctx context.Context, q heldTasksRequest) (who worker, node uint64, ok bool) {
	if who, ok = n.heldAt(ctx, n.ID.RaftID, q); ok {
		return who, n.ID.RaftID, true
	}
	others := n.Others()
	found := make(chan authEntry, len(others))
	var calls contain.Group
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, x := range others {
		calls.Go(func() {
			e := authEntry{node: x.RaftID}
			defer func() { found <- e }()
			e.who, _ = n.heldAt(ctx, x.RaftID, q)
		})
	}
	for range others {
		select {
		case e := <-found:
			if e.who.Task != "" {
				return e.who, e.node, true
			}
		case <-ctx.Done():
			return worker{}, 0, false
		}
	}
	return worker{}, 0, false
}

// workingHere returns the task, if any, that a matching agent has leased through this node and is most likely working on.
func (n *Proxy) workingHere(ctx context.Context, q heldTasksRequest) ([]worker, error) {
	if q.Listening {
		return n.listeningHere(q), nil
	}
	var held []lease.ActiveTask
	mine := n.agentsOf(q)
	if q.Agent == "" {
		held = n.agents.Holds.HeldBy(mine, maxHeld)
	} else if held = n.agents.Holds.HeldByAgent(q.Agent, maxHeld); len(held) > 0 && !mine(q.Agent) {
		held = nil
	}
	if q.Task != "" {
		id, _ := ledger.ParseTaskID(q.Task) // an invalid ID matches nothing
		held = slices.DeleteFunc(held, func(h lease.ActiveTask) bool { return h.ID != id })
	}
	if len(held) > 1 {
		sortByActivity(held, n.agents.Prefetches(held[0].Agent))
	}
	list := []worker{}
	for _, h := range held[:min(len(held), maxWorking)] {
		if q.Running && len(list) > 0 && (len(list) > 1 || n.isQueuedBehind(h, &list[0])) {
			continue
		}
		who, err := n.confirm(ctx, h)
		switch {
		case !q.Strict || err == nil:
		case errors.Is(err, errNotHeld):
			if who.Revoked { // this node has yet to learn that
				list = append(list, who)
			}
		case errors.Is(err, errRequeued):
			err = nil
		default:
			return nil, err
		}
		if err == nil && (q.Fleet == "" || who.Fleet == q.Fleet) && n.mayCharge(q.Caller, h.Agent, who.Fleet) {
			if !q.All {
				return []worker{who}, nil
			}
			who.Started, who.StartKnownIn = h.Begun, n.startKnownIn(h.Agent, h.Since)
			list = append(list, who)
		}
	}
	if !q.Strict {
		return list, nil
	}
	revoked, err := n.revokedHere(ctx, mine)
	return append(list, revoked...), err
}

// sortByActivity puts the task first that the agent is most likely working on: the newest one that it has started. If it has
// reported no start, that is the oldest task of an agent that prefetches, and the newest of one that asks for each task.
// The list must be in the order of [lease.Holdings.HeldByAgent].
func sortByActivity(held []lease.ActiveTask, prefetches bool) {
	slices.Reverse(held) // a batch is worked on in the order in which it was granted
	slices.SortStableFunc(held, func(a, b lease.ActiveTask) int {
		switch {
		case a.Begun && !b.Begun:
			return -1
		case b.Begun && !a.Begun:
			return 1
		case prefetches && !a.Begun:
			return cmp.Compare(a.Since, b.Since)
		}
		return cmp.Compare(b.Since, a.Since)
	})
}

// confirmedLeases caches the leases that their shards' leaders have confirmed.
type confirmedLeases struct {
	mu sync.Mutex
	of map[ledger.TaskID]confirmedLease
}

type confirmedLease struct {
	who   worker
	epoch uint64
	until int64
}

func (c *confirmedLeases) get(id ledger.TaskID) (confirmedLease, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	x, ok := c.of[id]
	return x, ok
}

func (c *confirmedLeases) put(id ledger.TaskID, x confirmedLease) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.of == nil || len(c.of) >= maxEntitled {
		c.of = map[ledger.TaskID]confirmedLease{}
	}
	c.of[id] = x
}

// The errors of confirm for a lease that its shard's leader does not have.
var (
	errNotHeld  = errors.New("the agent does not hold the task")
	errRequeued = errors.New("the task is queued again") // after a failover, its handler may not know that yet
)

// confirm describes a held task, unless the agent has lost it.
func (n *Proxy) confirm(ctx context.Context, h lease.ActiveTask) (worker, error) {
	old, known := n.confirmed.get(h.ID)
	if known && old.epoch == h.Epoch && old.who.Agent == h.Agent && n.NowMillis() < old.until {
		return old.who, nil
	}
	t, err := n.tasks.Task(ctx, h.ID.String(), 0)
	switch {
	case isGone(err):
		return worker{}, errNotHeld
	case err != nil:
		return worker{}, err
	case tasks.IsToolCall(&t):
		return worker{}, errNotHeld
	case t.State == "ready":
		return worker{Agent: h.Agent, Task: t.TaskID, Fleet: t.FleetID, Requeued: true}, errRequeued
	case t.AgentID != h.Agent || t.State != "running" && t.State != "assigned":
		return worker{Task: t.TaskID, Epoch: h.Epoch, Classes: classesOf(&t), Revoked: t.State != "completed" && !t.Suspended}, errNotHeld
	}
	return n.describeHolder(ctx, &t)
}

// describeHolder describes and caches the lease of a task that was just read. It returns errNotHeld if there is none.
func (n *Proxy) describeHolder(ctx context.Context, t *api.Task) (who worker, err error) {
	if t.State != "running" && t.State != "assigned" || tasks.IsToolCall(t) {
		return worker{}, errNotHeld
	}
	id, _ := ledger.ParseTaskID(t.TaskID) // a node has rendered it
	old, known := n.confirmed.get(id)
	who = worker{Agent: t.AgentID, Task: t.TaskID, Epoch: t.Epoch, Fleet: t.FleetID, Priority: t.Priority, Customer: t.Customer,
		Ancestors: old.who.Ancestors, Classes: classesOf(t), declared: t.SelfLeased}
	if owner, tested := n.fleets.Owner(t.FleetID); tested == t.AgentID {
		who.Fleet = owner
	}
	if n.Cfg.Sampler != nil {
		who.Trace, who.State = n.Cfg.Sampler.Span(id, t.Epoch, t.Traceparent), t.Tracestate
	}
	if !known {
		if who.Ancestors, err = n.tasks.AncestorsInFleet(ctx, t); err != nil {
			return worker{}, err // without its root, the call would escape that task's budget
		}
	}
	n.confirmed.put(id, confirmedLease{who, t.Epoch, n.NowMillis() + entitledMillis})
	return who, nil
}

// isGone reports whether the read of a task has failed because there is no such task.
func isGone(err error) bool {
	e := problem.FromOrNil(err)
	return e != nil && slices.Contains([]int{http.StatusBadRequest, http.StatusNotFound, http.StatusGone}, e.Status)
}
