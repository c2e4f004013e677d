package proxy

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/egress/credential"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/sorting"
	"github.com/quorate/quorate/node/internal/work/lease"
)

// Limits of the authorization cache.
const (
	entitledMillis  = 1000    // cache lifetime; an agent can keep access this long after its task ends
	idleAgentMillis = 100     // cache lifetime for an agent without a task, which may soon get one
	maxEntitled     = 1 << 14 // cache entries
	maxWorking      = 64      // held tasks examined per check
)

// worker identifies the agent and task that a call is attributed to.
type worker struct {
	Agent    string `json:"agent"`
	Task     string `json:"task,omitempty"`
	Fleet    string `json:"fleet,omitempty"`
	Priority string `json:"priority,omitempty"`
}

// authKey is the authorization cache key within one credential.
type authKey struct{ token, agent, task string }

type authEntry struct {
	of    *ledger.Credential // version of the credential that the check used
	who   worker
	until int64
}

// authCache caches successful authorization checks.
type authCache struct {
	mu   sync.Mutex
	list map[string]map[authKey]authEntry // keyed by credential name
	size int
}

func (e *authCache) find(x *credential.Parsed, q authKey, now int64) (worker, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	a, ok := e.list[x.Name][q]
	return a.who, ok && a.of == x.Credential && now < a.until
}

func (e *authCache) note(x *credential.Parsed, q authKey, who worker, now int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.list == nil || e.size >= maxEntitled {
		e.list, e.size = map[string]map[authKey]authEntry{}, 0
	}
	if e.list[x.Name] == nil {
		e.list[x.Name] = map[authKey]authEntry{}
	}
	e.size++
	long := int64(entitledMillis)
	if who.Task == "" {
		long = idleAgentMillis
	}
	e.list[x.Name][q] = authEntry{x.Credential, who, now + long}
}

// authorize checks that the caller may use credential x and returns the agent that the call is
// attributed to.
func (n *Proxy) authorize(ctx context.Context, x *credential.Parsed, agent, task string) (worker, error) {
	c := api.CallerOf(ctx)
	q, now := authKey{c.Token, agent, task}, n.NowMillis()
	if who, ok := n.authorized.find(x, q, now); ok {
		return who, nil
	}
	if agent != "" && !c.SpeaksFor(agent) {
		return worker{}, problem.AgentNotYours(c.Name, agent, c.Agents)
	}
	mine := func(id string) bool {
		return (agent == "" || agent == id) && c.SpeaksFor(id) && (len(x.Agents) == 0 || api.Caller{Agents: x.Agents}.SpeaksFor(id))
	}
	who, ok := n.findHeldTask(ctx, heldTasksRequest{agent, c.Agents, x.Agents, x.Fleet, task, tenancyOf(&c)})
	fleet := cmp.Or(x.Fleet, c.Fleet)
	registered := x.Registered && (x.Fleet == "" || c.Sees(x.Fleet)) // a pool agent must hold one of the fleet's tasks
	if !ok && registered {
		who, ok = n.registered(mine, &c, fleet)
		// A coding agent calls its model before it registers, and this token would be allowed to register it.
		if !ok && fleet == c.Fleet && len(c.Agents) > 0 && mine(c.Name) && n.fleets.LocalHome(c.Name).Fleet == "" {
			who, ok = worker{Agent: c.Name, Fleet: fleet}, true
		}
	}
	if !ok {
		return who, problem.CredentialNotYours.Errorf("%s may not use credential %s now", cmp.Or(agent, c.Name), x.Name).WithHint("%s", missing(registered, fleet))
	}
	n.authorized.note(x, q, who, now)
	return who, nil
}

func missing(registered bool, fleet string) string {
	what := "the agent must hold a task"
	if registered {
		what = "the caller must be a registered agent"
	}
	if fleet != "" {
		what += " in fleet " + fleet
	}
	return fmt.Sprintf("%s; if the token can act as several agents, name one in the %s header", what, agentHeader)
}

// heldTasksRequest asks a node which tasks the matching agents have leased through that node.
type heldTasksRequest struct {
	Agent string   `json:"agent,omitempty"`
	Mine  []string `json:"mine,omitempty"` // agent patterns; an agent must match both Mine and And
	And   []string `json:"and,omitempty"`
	Fleet string   `json:"fleet,omitempty"`
	Task  string   `json:"task,omitempty"`

	Caller tenancy `json:"caller,omitzero"`
}

// findHeldTask finds a task held by a matching agent, checking this node first and then all others.
func (n *Proxy) findHeldTask(ctx context.Context, q heldTasksRequest) (worker, bool) {
	list, _ := n.workingHere(ctx, q)
	if len(list) > 0 {
		return list[0], true
	}
	others := n.Others()
	found := make(chan []worker, len(others))
	var calls contain.Group
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, x := range others {
		calls.Go(func() {
			var list []worker // stays empty if the node does not respond
			defer func() { found <- list }()
			list, _ = route.CallPeer[heldTasksRequest, []worker](ctx, n.Router, x.RaftID, route.MethodHeldTasks, q)
		})
	}
	for range others {
		select {
		case list := <-found:
			if len(list) > 0 && n.mayCharge(q.Caller, list[0].Agent, list[0].Fleet) { // an older node ignores q.Caller
				return list[0], true
			}
		case <-ctx.Done():
			return worker{}, false
		}
	}
	return worker{}, false
}

// workingHere returns the newest task that a matching agent has leased through this node, if any.
func (n *Proxy) workingHere(ctx context.Context, q heldTasksRequest) ([]worker, error) {
	held := n.agents.Holds.HeldBy(n.agentsOf(q), maxWorking)
	sorting.Func(held, func(a, b lease.ActiveTask) int { return cmp.Compare(b.Since, a.Since) })
	for _, h := range held {
		if q.Task != "" && h.ID.String() != q.Task {
			continue
		}
		t, err := n.tasks.Task(ctx, h.ID.String(), 0)
		if err == nil && t.AgentID == h.Agent && (t.State == "running" || t.State == "assigned") && (q.Fleet == "" || t.FleetID == q.Fleet) && n.mayCharge(q.Caller, h.Agent, t.FleetID) {
			return []worker{{h.Agent, t.TaskID, t.FleetID, t.Priority}}, nil
		}
	}
	return []worker{}, nil
}

// registered finds the registered agent to attribute a call to. It picks the agent whose ID equals the
// token's name, or else the only matching agent. If several match, it uses the token's name.
func (n *Proxy) registered(mine func(string) bool, caller *api.Caller, fleet string) (who worker, ok bool) {
	name, t := caller.Name, tenancyOf(caller)
	n.Control.View(func(c *ledger.Control) {
		fits := func(a *ledger.Agent) bool {
			if !mine(a.ID) {
				return false
			}
			home := n.fleets.HomeOf(a)
			if !t.runs(home) || fleet != "" && home.Fleet != fleet {
				return false
			}
			if who = (worker{Agent: a.ID, Fleet: home.Fleet}); !caller.Sees(home.Fleet) {
				who.Fleet = "" // a shared agent cannot charge a closed fleet by naming it
			}
			return true
		}
		if a, known := c.Agent(name); known && fits(&a) {
			ok = true
			return
		}
		count := 0
		for _, a := range c.Agents() {
			if fits(&a) {
				count++
			}
		}
		if ok = count > 0; count > 1 {
			who = worker{Agent: name, Fleet: fleet}
		}
	})
	return who, ok
}
