package proxy

// A call that names no task needs all leases of its caller if it is a tool call, or if its credential lists data classes.
// Asking the nodes is cheap. But a node may be down, and it forgets its list when it restarts. The shards' leaders are
// therefore asked too, unless they have agreed with the nodes within the last second and no lease has vanished since.
//
// A new leader in turn learns recent leases from the nodes. While a node is down, a task that the caller has recently
// held therefore still counts if it is queued again.

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
)

// recentMillis is how long a listing stands in for a node that is down.
const recentMillis = 60_000

// listing is the last list of a caller's tasks to which every node has contributed.
type listing struct {
	held         []worker // read-only
	at, agreedAt int64    // when it was made, and when the shards last had no further lease
}

type listingKey struct{ credential, token, agent string }

type listings struct {
	mu sync.Mutex
	of map[listingKey]listing
}

func (l *listings) get(caller listingKey) listing {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.of[caller]
}

func (l *listings) put(caller listingKey, x listing) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.of == nil || len(l.of) >= maxEntitled {
		l.of = map[listingKey]listing{}
	}
	l.of[caller] = x
}

// without returns the tasks of list that others lacks.
func without(list, others []worker) []worker {
	return slices.DeleteFunc(slices.Clone(list), func(w worker) bool {
		return slices.ContainsFunc(others, func(other worker) bool { return other.Task == w.Task })
	})
}

// listHeld returns the tasks that the caller may hold, and if withRevoked is set, those that it has lost. held is read-only.
func (n *Proxy) listHeld(ctx context.Context, c *call, withRevoked bool) (held, revoked []worker, _ error) {
	q := c.tasks
	q.All = true
	q.Strict = withRevoked
	q.Fleet = ""
	q.Task = ""
	q.Agent = c.namedAgent()
	caller, now := listingKey{c.name, api.CallerOf(ctx).Token, q.Agent}, n.NowMillis()
	last := n.listings.get(caller)
	held, incomplete := n.askEveryNode(ctx, q)
	held, revoked = splitRevoked(held)
	agreedAt := last.agreedAt
	if incomplete != nil || now >= agreedAt+entitledMillis || len(without(last.held, held)) > 0 {
		leased, err := n.askEveryShard(ctx, c)
		if err != nil {
			return nil, nil, err
		}
		unlisted := without(leased, held)
		held = append(held, unlisted...)
		agreedAt = 0
		if len(unlisted) == 0 {
			agreedAt = now
		}
	}
	if incomplete == nil {
		n.listings.put(caller, listing{held: held, at: now, agreedAt: agreedAt})
		return held, revoked, nil
	}
	if withRevoked {
		logged, err := n.revokedInLog(ctx, c.soleAgent())
		if err != nil {
			return nil, nil, err
		}
		lost, err := n.describeRevoked(ctx, logged, n.agentsOf(q))
		if err != nil {
			return nil, nil, err
		}
		revoked = append(revoked, lost...)
	}
	if now >= last.at+recentMillis {
		return held, revoked, nil
	}
	for _, w := range without(last.held, held) {
		id, _ := ledger.ParseTaskID(w.Task) // it comes from a lease
		switch who, err := n.confirm(ctx, lease.ActiveTask{ID: id, Agent: w.Agent}); {
		case err == nil || errors.Is(err, errRequeued):
			held = append(held, who)
		case who.Revoked:
			revoked = append(revoked, who)
		case !errors.Is(err, errNotHeld):
			return nil, nil, err
		}
	}
	return held, revoked, nil
}

var errNodeDown = errors.New("a node is down")

func (n *Proxy) askEveryNode(ctx context.Context, q heldTasksRequest) ([]worker, error) {
	others := n.Others()
	lists, errs := make([][]worker, len(others)+1), make([]error, len(others)+1)
	var calls contain.Group
	for i, peer := range others {
		if !n.Peers.Up(peer.RaftID) {
			errs[i] = errNodeDown
			continue
		}
		calls.Go(func() {
			lists[i], errs[i] = route.CallPeer[heldTasksRequest, []worker](ctx, n.Router, peer.RaftID, route.MethodHeldTasks, q)
		})
	}
	lists[len(others)], errs[len(others)] = n.workingHere(ctx, q)
	calls.Wait()
	return slices.Concat(lists...), errors.Join(errs...)
}

// soleAgent returns the one agent that the call or its token names, or "".
func (c *call) soleAgent() string {
	named, mine := c.namedAgent(), c.tasks.Mine
	if named == "" && len(mine) == 1 && !strings.Contains(mine[0], "*") {
		return mine[0]
	}
	return named
}

// askEveryShard lists the caller's leases at the shards' leaders, without its declared actions. It reads all running
// tasks, unless the call or its token names one agent.
func (n *Proxy) askEveryShard(ctx context.Context, c *call) (held []worker, _ error) {
	q := c.agentQuery()
	q.Agent = c.namedAgent()
	filter := api.TaskFilter{AgentID: c.soleAgent(), States: []string{"assigned", "running"}, Limit: api.MaxPage, Newest: true, Brief: true}
	for {
		page, err := n.tasks.Tasks(ctx, filter)
		if err != nil {
			return nil, err
		}
		for i := range page.Tasks {
			t := &page.Tasks[i]
			if t.SelfLeased || !q.matchesAgent(t.AgentID) || !n.mayCharge(q.Caller, t.AgentID, t.FleetID) {
				continue
			}
			id, _ := ledger.ParseTaskID(t.TaskID) // a node has rendered it
			who, err := n.confirm(ctx, lease.ActiveTask{ID: id, Agent: t.AgentID, Epoch: t.Epoch})
			switch {
			case err == nil:
				held = append(held, who)
			case !errors.Is(err, errNotHeld):
				return nil, err
			}
		}
		filter.Cursor = page.NextCursor
		isTooMany := len(held) >= maxWorking && c.tasks.Task == "" // an unnamed call is then refused
		if filter.Cursor == "" || isTooMany {
			return held, nil
		}
	}
}
