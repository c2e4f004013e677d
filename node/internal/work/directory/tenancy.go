package directory

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Stamp sets a manifest's fleet and deployment from the caller's token, keys its command digest, and checks that the caller may register it.
func (n *Directory) Stamp(ctx context.Context, m *api.Manifest) error {
	c := api.CallerOf(ctx)
	if err := ops.ScopeFleet(ctx, &m.FleetID); err != nil {
		return err
	}
	m.Dedicated = m.Dedicated || c.Fleet != ""
	n.stampDeployment(ctx, &c, m)
	if err := n.keyVersion(ctx, m); err != nil {
		return err
	}
	if m.Dedicated {
		m.FleetID = cmp.Or(m.FleetID, api.DefaultFleet)
		if e := fleet.CheckName("fleet_id", m.FleetID); e != nil {
			return e
		}
		if err := n.RequireFormat(ctx, ledger.Format3, "agents that are dedicated to a fleet"); err != nil {
			return err
		}
		if e := n.fleets.Admit(ctx, m.FleetID); e != nil {
			return e
		}
		if err := n.MayRun(&c, m.AgentID, ops.Home{Fleet: m.FleetID, Dedicated: true}); err != nil {
			return err
		}
	}
	if !c.Confined() {
		return nil
	}
	home, err := n.fleets.CurrentHome(ctx, m.AgentID)
	switch {
	case err != nil || home.Fleet == "":
		return err
	case c.Fleet == "" || home.Dedicated:
		return n.MayRun(&c, m.AgentID, home)
	case home.Fleet == api.DefaultFleet && n.isLost(m.AgentID), home.Fleet != api.DefaultFleet && home.Fleet == c.Fleet:
		return nil // a shared agent moves to a fleet's token
	}
	return problem.AgentOfOtherFleet(m.AgentID)
}

// stampDeployment puts a named agent into the deployment FLEET/NAME, or *FLEET/NAME if it is shared. Earlier releases
// only displayed the name, so an agent keeps a standing of its own if its token does not cover the name, or if its ID
// already has a record.
func (n *Directory) stampDeployment(ctx context.Context, c *api.Caller, m *api.Manifest) {
	m.Deployment, m.RegisteredBy = "", ""
	if n.formats.Bootstrapping() && m.Name != "" {
		_ = n.RequireFormat(ctx, ledger.Format4, "deployments") // checked below
	}
	if n.FormatOf(spec.ControlShard) < ledger.Format4 {
		return
	}
	if c.Proven() && !slices.Contains(c.Roles, api.RoleAdmin) {
		m.RegisteredBy = c.Name
	}
	valid := m.Name != "" && len(m.Name) <= spec.MaxNameBytes && !strings.ContainsAny(m.Name, "/ *") && text.Name(m.Name) == nil
	if !valid || !c.SpeaksFor(m.Name) && !c.SpeaksFor(m.Name+"-*") {
		return
	}
	own := false
	n.Control.View(func(x *control.Control) {
		certificate, certified := x.Certificate(m.AgentID)
		t, _ := x.Tally(m.AgentID, 0)
		a, _ := x.Agent(m.AgentID)
		own = a.Deployment == "" && (len(t.Evidence) > 0 || certified && !control.IsDeployment(certificate.Subject))
	})
	if own {
		return
	}
	m.Deployment = cmp.Or(m.FleetID, api.DefaultFleet) + "/" + m.Name
	if !m.Dedicated {
		m.Deployment = "*" + m.Deployment
	}
}

// HomeOf returns the home of an agent in its API form.
func HomeOf(a *api.Agent) ops.Home {
	return ops.Home{Fleet: cmp.Or(a.FleetID, api.DefaultFleet), Dedicated: a.Dedicated}
}

func (n *Directory) isLost(agent string) (lost bool) {
	n.Control.View(func(c *control.Control) {
		a, _ := c.Agent(agent)
		lost = a.State == control.AgentUnresponsive || a.State == control.AgentOffline
	})
	return lost
}

// MayRun returns an error unless a caller may receive all the work of an agent with the given home.
func (n *Directory) MayRun(c *api.Caller, agent string, home ops.Home) error {
	switch {
	case c.Fleet != "" && home.Fleet != c.Fleet:
		return problem.AgentOfOtherFleet(agent)
	case c.Fleet != "" && !home.Dedicated:
		return problem.AgentNotDedicated(agent, c.Fleet)
	case c.Fleet != "" || !home.Dedicated:
		return nil
	case !c.Sees(home.Fleet):
		return problem.FleetClosed(home.Fleet)
	}
	for _, served := range n.fleets.ServedBy(home.Fleet) {
		if !c.Sees(served) {
			return problem.AgentOfOtherFleet(agent)
		}
	}
	return nil
}

// CheckRuns returns an error unless the caller may run a registered agent: send its heartbeats, open
// its session, lease its tasks and deregister it.
func (n *Directory) CheckRuns(ctx context.Context, agent string) error {
	c := api.CallerOf(ctx)
	if !c.Confined() || agent == "" {
		return nil
	}
	return n.CheckControl(ctx, func() error {
		home := n.fleets.LocalHome(agent)
		if home.Fleet == "" {
			return problem.NoAgent(agent)
		}
		return n.MayRun(&c, agent, home)
	})
}

// Runs returns the rule that the caller may run the agent in the field.
func Runs(field string) ops.Rule {
	return ops.ByHandler.As(field).And(ops.Of(field, func(ctx context.Context, t *ops.Table, agent string) error {
		n, err := ops.Service[*Directory](t)
		if err != nil {
			return err
		}
		return n.CheckRuns(ctx, agent)
	}))
}
