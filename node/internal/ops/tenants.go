package ops

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// Home is the fleet that an agent is registered in. It is zero for an agent that is not registered.
type Home struct {
	Fleet string
	// Dedicated is true if the agent serves only its fleet and the fleets that name that fleet as a
	// pool. Otherwise the agent is shared: it serves every open fleet, and Fleet is only a label.
	Dedicated bool
}

// Pool returns the fleet that the agent is dedicated to, or "" for a shared agent.
func (h Home) Pool() string {
	if h.Dedicated {
		return h.Fleet
	}
	return ""
}

// VisibleTo reports whether a caller may see a registered agent and act as it. Closing a fleet does
// not hide a shared agent that carries the fleet's label, because that agent serves other fleets too.
func (h Home) VisibleTo(c *api.Caller) bool {
	return c.Sees(h.Fleet) || c.Fleet == "" && !h.Dedicated
}

// Tenants is the service through which access rules find the fleet of an agent or a task.
type Tenants struct {
	Home        func(ctx context.Context, agent string) (Home, error)
	FleetOfTask func(ctx context.Context, id string) (string, error)
	// Serves reports whether the agents dedicated to pool may receive a fleet's tasks.
	Serves func(pool, fleet string) bool
	// HeldByPool returns the fleet of each task that an agent of a pool holds, by task ID.
	// With an error, it may return some of them.
	HeldByPool func(ctx context.Context, pool, agent string) (map[string]string, error)
}

// CheckActAs returns an error if the caller may not act as the given agent: its token names other
// agents, or the ID is registered in a fleet that the caller may not access.
func CheckActAs(ctx context.Context, t *Table, agentID string) error {
	c := api.CallerOf(ctx)
	if err := CheckSpeaksFor(ctx, agentID); err != nil || !c.Confined() || agentID == "" {
		return err
	}
	home, err := HomeOf(ctx, t, agentID)
	if err == nil && home.Fleet != "" && !home.VisibleTo(&c) {
		return problem.AgentOfOtherFleet(agentID)
	}
	return err
}

// CheckSpeaksFor returns an error if the caller's token names other agents. It does not check the fleet.
func CheckSpeaksFor(ctx context.Context, agentID string) error {
	if c := api.CallerOf(ctx); !c.SpeaksFor(agentID) {
		return problem.AgentNotYours(c.Name, agentID, c.Agents)
	}
	return nil
}

// HomeOf returns the home of an agent.
func HomeOf(ctx context.Context, t *Table, agentID string) (Home, error) {
	s, err := Service[*Tenants](t)
	if err != nil {
		return Home{}, err
	}
	return s.Home(ctx, agentID)
}

// AgentVisible returns agent_not_found to a confined caller unless the agent is registered in a
// fleet that the caller may access.
func AgentVisible(ctx context.Context, t *Table, id string) error {
	c := api.CallerOf(ctx)
	if !c.Confined() {
		return nil
	}
	home, err := HomeOf(ctx, t, id)
	if err == nil && (home.Fleet == "" && c.Fleet != "" || !home.VisibleTo(&c)) {
		return problem.NoAgent(id)
	}
	return err
}

// TaskVisible applies [Visible] to a task. It never waits, so its timing reveals nothing.
func TaskVisible(ctx context.Context, t *Table, id string) error {
	return Visible(ctx, t, id, problem.NoTask, func(s *Tenants) (string, error) { return s.FleetOfTask(ctx, id) })
}

// OptionalTaskVisible is like [TaskVisible], but accepts an empty ID.
func OptionalTaskVisible(ctx context.Context, t *Table, id string) error {
	if id == "" {
		return nil
	}
	return TaskVisible(ctx, t, id)
}

// OfLeasedTask is the rule for a call that only a task's holder can make. It is like [OfTask], but
// also admits the tokens of the fleet's pools. Combine it with [Rule.As].
func OfLeasedTask(field string) Rule { return Of(field, LeasedTaskVisible) }

// LeasedTaskVisible is the check of [OfLeasedTask].
func LeasedTaskVisible(ctx context.Context, t *Table, id string) error {
	if c := api.CallerOf(ctx); !c.Confined() {
		return nil
	}
	s, err := Service[*Tenants](t)
	if err != nil {
		return err
	}
	return s.CheckHolder(ctx, id)
}

// CheckHolder returns task_not_found unless the caller's agents may hold the task.
func (s *Tenants) CheckHolder(ctx context.Context, id string) error {
	fleet, err := s.FleetOfTask(ctx, id)
	if c := api.CallerOf(ctx); err == nil && !c.Sees(fleet) && (c.Fleet == "" || !s.Serves(c.Fleet, fleet)) {
		return problem.NoTask(id)
	}
	return err
}

// ScopeWork is like [ScopeObject] for an action or a reservation of an agent. If the agent belongs to a pool,
// the object is in the fleet of the task that the agent holds, so that it meets that fleet's rules,
// idempotency keys and reservations. The task may be empty if all of the agent's tasks are in one fleet.
func ScopeWork(ctx context.Context, t *Table, agent, task string, fleet *string) error {
	c := api.CallerOf(ctx)
	if c.Fleet == "" || *fleet == c.Fleet || !c.SpeaksFor(agent) {
		return ScopeObject(ctx, fleet)
	}
	s, err := Service[*Tenants](t)
	if err != nil {
		return err
	}
	held, err := s.HeldByPool(ctx, c.Fleet, agent)
	fleets := slices.Compact(slices.Sorted(maps.Values(held)))
	if of, ok := held[task]; ok {
		fleets = []string{of}
	} else if err != nil && (task != "" || !slices.Contains(fleets, *fleet)) { // a missing task could change the fleet
		return err
	}
	switch {
	case *fleet != "" && slices.Contains(fleets, *fleet):
	case *fleet != "" || len(fleets) == 0:
		return ScopeObject(ctx, fleet)
	case len(fleets) > 1:
		return problem.InvalidFleet.Errorf("agent %s holds tasks of the fleets %s; set fleet_id to that of the task that it is working on", agent, strings.Join(fleets, ", "))
	default:
		*fleet = fleets[0]
	}
	return nil
}
