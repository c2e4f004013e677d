package proxy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/egress/credential"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// Limits of the authorization cache.
const (
	entitledMillis  = 1000    // lifetime of a confirmed lease; an agent can keep access this long after its task is taken away
	idleAgentMillis = 100     // how often other nodes are asked whether an agent without a task has got one
	maxEntitled     = 1 << 14 // cache entries
)

// worker identifies the agent and task that a call is attributed to.
type worker struct {
	Agent    string `json:"agent"`
	Task     string `json:"task,omitempty"`
	Fleet    string `json:"fleet,omitempty"`
	Priority string `json:"priority,omitempty"`

	// A node of an earlier release omits these.
	Ancestors []ledger.TaskID `json:"ancestors,omitempty"` // from the parent to the root; shared, read-only
	Trace     string          `json:"trace,omitempty"`     // traceparent of the attempt, if spans are exported
	State     string          `json:"state,omitempty"`     // its tracestate
	Classes   []string        `json:"classes,omitempty"`   // see classesOf
	Epoch     uint64          `json:"epoch,omitempty"`

	Customer string `json:"customer,omitempty"` // since format 9

	Listens bool `json:"listens,omitempty"` // the response to heldTasksRequest.Listening

	declared bool // the task is an action that its agent has declared

	// Set only in the response to a request for all tasks.
	Started      bool          `json:"started,omitempty"`
	StartKnownIn time.Duration `json:"start_known_in,omitempty"`
	Requeued     bool          `json:"requeued,omitempty"` // see errRequeued
	Revoked      bool          `json:"revoked,omitempty"`  // the agent has lost the task, but its handler may still run
}

// attribute sets the fields of a call that say whose it is.
func (w *worker) attribute(x *control.Call) {
	x.Agent, x.Fleet = w.Agent, w.Fleet
	x.Customer = w.Customer
	if w.Task != "" {
		x.Task, _ = ledger.ParseTaskID(w.Task) // it comes from a lease
	}
	var ids []byte
	for _, id := range w.Ancestors {
		ids, x.Root = append(ids, id[:]...), id
	}
	x.Ancestors = string(ids)
}

// authKey is the authorization cache key within one credential.
type authKey struct {
	token, agent string
	direct       bool // see identifyDirect
}

type authEntry struct {
	of    *control.Credential // version of the credential that the check used
	who   worker
	node  uint64 // raft ID of the node through which the agent held its task
	until int64
}

// authCache remembers the last successful authorization checks. An entry with a task says only where to look first,
// because the agent may have moved on to its next task.
type authCache struct {
	mu   sync.Mutex
	list map[string]map[authKey]authEntry // keyed by credential name
	size int
}

func (e *authCache) find(x *credential.Parsed, q authKey) (authEntry, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	a, ok := e.list[x.Name][q]
	return a, ok && a.of == x.Credential
}

func (e *authCache) note(x *credential.Parsed, q authKey, who worker, node uint64, now int64) {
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
	e.list[x.Name][q] = authEntry{x.Credential, who, node, now + long}
}

// authorize checks that an unnamed call may use credential x, and returns an agent and task that entitle it.
func (n *Proxy) authorize(ctx context.Context, x *credential.Parsed, held heldTasksRequest) (worker, error) {
	c, agent := api.CallerOf(ctx), held.Agent
	q, now := authKey{token: c.Token, agent: agent}, n.NowMillis()
	if last, ok := n.authorized.find(x, q); ok && now < last.until {
		same := held
		same.Agent = last.who.Agent
		if who, ok := n.heldAt(ctx, cmp.Or(last.node, n.ID.RaftID), same); ok {
			return who, nil
		}
		if last.who.Task == "" {
			return last.who, nil
		}
	}
	mine := held.matchesAgent
	who, node, ok := n.findHeldTask(ctx, held)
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
	n.authorized.note(x, q, who, node, now)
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

// registered finds the registered agent to attribute a call to. It picks the agent whose ID equals the
// token's name, or else the only matching agent. If several match, it uses the token's name.
func (n *Proxy) registered(mine func(string) bool, caller *api.Caller, fleet string) (who worker, ok bool) {
	name, t := caller.Name, tenancyOf(caller)
	n.Control.View(func(c *control.Control) {
		fits := func(a *control.Agent) bool {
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

// checkFleet rejects a token that can never use a credential because of its fleet. It runs before
// any check whose error describes the credential.
func (n *Proxy) checkFleet(c *api.Caller, x *credential.Parsed) error {
	switch {
	case x.Fleet == "" || c.Sees(x.Fleet) || c.Fleet != "" && n.fleets.Serves(c.Fleet, x.Fleet):
		return nil
	case c.Fleet != "":
		return problem.FleetNotYours(c.Fleet, "another fleet's credential")
	}
	return problem.CredentialNotYours.Errorf("%s may not use credential %s", c.Name, x.Name).WithHint("it belongs to a closed fleet; use an agent token of that fleet")
}

// tenancy is the part of a caller's identity that limits the agents and tasks that its calls may be
// attributed to.
type tenancy struct {
	Own    string   `json:"own,omitempty"`    // the token's fleet
	Hidden []string `json:"hidden,omitempty"` // fleets that are closed to the token
}

func tenancyOf(c *api.Caller) tenancy { return tenancy{c.Fleet, c.Hidden()} }

// runs reports whether the caller may make calls as an agent with the given home.
func (t tenancy) runs(home ops.Home) bool {
	if t.Own != "" {
		return home.Fleet == t.Own
	}
	return !home.Dedicated || !slices.Contains(t.Hidden, home.Fleet)
}

// mayCharge reports whether the caller may make calls for a task that an agent holds.
func (n *Proxy) mayCharge(t tenancy, agent, taskFleet string) bool {
	home := n.fleets.LocalHome(agent)
	if t.Own == "" {
		return t.runs(home) && !slices.Contains(t.Hidden, taskFleet)
	}
	return t.runs(home) && (taskFleet == t.Own || home.Dedicated && n.fleets.Serves(t.Own, taskFleet))
}
