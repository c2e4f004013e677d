package eligibility

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/sched"
)

// scopes keeps each fleet's tasks with the agents that serve it. The scheduler class of a task has
// its fleet as a scope if the fleet is closed, has pools or has had a dedicated agent. A dedicated
// agent offers its capabilities only with the scopes of the fleets that it serves. Lease calls,
// steals and remote assignments all match classes against capabilities, so they need no other check.
//
// A fleet without a scope costs one atomic load per task. A node whose replica lags may lack a
// scope, which only delays the task: a scoped capability never matches an unscoped class.
type scopes struct {
	of atomic.Pointer[map[string]bool] // by fleet: whether the scope is exclusive; nil if there are none
	mu struct {
		sync.Mutex
		dedicated map[string]bool // fleets that have had a dedicated agent since the node started
	}
}

// Scoped returns a capability, or its target, with the scope of a fleet's tasks.
func (n *Service) Scoped(fleet, capability string) string {
	of := n.scopes.of.Load()
	if of == nil {
		return capability
	}
	fleet = cmp.Or(fleet, api.DefaultFleet)
	switch exclusive, ok := (*of)[fleet]; {
	case !ok:
		return capability
	case exclusive:
		return sched.Exclusive(capability, fleet)
	}
	return sched.Scoped(capability, fleet)
}

// ScopedCapability returns a task's capability with the scope of its fleet.
func (n *Service) ScopedCapability(b *task.Brief) string { return n.Scoped(b.Fleet, b.Capability) }

// HasScopes reports whether any fleet has a scope.
func (n *Service) HasScopes() bool { return n.scopes.of.Load() != nil }

// within returns the capabilities that an agent offers to the scheduler, given the fleet that it is dedicated to.
func (n *Service) within(pool, agent string, caps []string) []string {
	if pool == "" {
		return caps
	}
	served := n.fleets.ServedBy(pool)
	out := make([]string, 0, len(caps)*(1+len(served))+1)
	for _, c := range caps {
		out = append(out, sched.Scoped(c, pool))
		for _, fleet := range served {
			out = append(out, sched.Scoped(c, fleet))
		}
	}
	if n.autonomy.of.Load() != nil && slices.Contains(caps, onlyClass(agent)) { // the agent is being tested
		out = append(out, onlyClass(agent))
	}
	return out
}

// Serves reports whether the agents dedicated to pool may hold a fleet's tasks. The empty pool
// stands for shared agents. An open fleet that is restricted to one agent, as for a test, is served
// by that agent's pool too.
func (n *Service) Serves(pool, fleet string) bool {
	if n.fleets.Serves(pool, fleet) {
		return true
	}
	only := n.autonomy.of.Load().onlyOf(fleet)
	return only != "" && !n.fleets.IsClosed(fleet) && n.fleets.PoolOf(only) == pool
}

// MayServe reports whether the scope of a class admits the agents dedicated to pool.
func (n *Service) MayServe(pool, class string) bool { return Admits(class, pool, n.fleets.Serves) }

// Admits is [Service.MayServe] with a given test of whether a pool serves a fleet.
func Admits(class, pool string, serves func(pool, fleet string) bool) bool {
	_, scope, exclusive := sched.CutScope(class)
	if pool == "" {
		return !exclusive
	}
	return scope != "" && serves(pool, scope)
}

// Serving returns the registered agents that may receive a fleet's tasks, whatever their capabilities.
func (n *Service) Serving(fleet string) (list []control.Agent) {
	n.Control.View(func(c *control.Control) { list = c.Agents() })
	return slices.DeleteFunc(list, func(a control.Agent) bool { return !n.Serves(n.fleets.HomeOf(&a).Pool(), fleet) })
}

// NoteDedicated gives a scope to the fleets of dedicated agents.
func (n *Service) NoteDedicated(pools ...string) {
	s := &n.scopes
	s.mu.Lock()
	known := len(s.mu.dedicated)
	for _, pool := range pools {
		if pool != "" {
			s.mu.dedicated[pool] = true
		}
	}
	added := len(s.mu.dedicated) > known
	s.mu.Unlock()
	if added {
		n.updateScopes()
	}
}

// scanDedicated calls NoteDedicated for all agents, after the control replica was loaded.
func (n *Service) scanDedicated() {
	var pools []string
	n.Control.View(func(c *control.Control) {
		c.EachAgent(func(_ int, a *control.Agent) { pools = append(pools, n.fleets.HomeOf(a).Pool()) })
	})
	n.NoteDedicated(pools...)
}

// updateScopes recomputes the scopes of the fleets, and notifies the watchers.
func (n *Service) updateScopes() {
	s := &n.scopes
	s.mu.Lock()
	defer s.mu.Unlock()
	next := map[string]bool{}
	for fleet := range s.mu.dedicated {
		next[fleet] = false
	}
	for _, f := range n.fleets.All() {
		if len(f.Pools) > 0 {
			next[f.FleetID] = false
		}
	}
	for _, fleet := range n.fleets.Closed() {
		next[fleet] = true
	}
	was := s.of.Load()
	if was == nil && len(next) == 0 {
		return
	}
	s.of.Store(&next)
	n.notify(was == nil || !maps.Equal(*was, next)) // otherwise only pools or other settings changed
}
