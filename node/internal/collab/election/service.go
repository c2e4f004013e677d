package election

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/cutoff"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	defaultLease = 2 * time.Minute
	maxLease     = 24 * time.Hour
	renewParts   = 4                      // a lease is renewed after 1/renewParts of it has elapsed
	dueEvery     = 200 * time.Millisecond // how often the control leader checks for expired leases and due elections
)

// Leaders runs the leader elections of fleets.
type Leaders struct {
	*route.Router
	fleets  *fleet.Service
	trust   func(agent string) float64 // returns an agent's trust score, from 0 to 1
	changed route.Notifier             // signalled when leaders or candidates change
}

// New returns a Leaders and registers its RPC handler. The trust function ranks the candidates.
func New(r *route.Router, fleets *fleet.Service, trust func(agent string) float64) *Leaders {
	n := &Leaders{Router: r, fleets: fleets, trust: trust}
	route.Handle(r, route.MethodLeaders, n.listHere)
	r.Control.Watch(control.TableLeaderships, n.changed.Ring)
	return n
}

// Run starts the loop that expires leases and holds elections.
func (n *Leaders) Run() {
	n.Loop(func() {
		n.Every(dueEvery, func() {
			if leader, _ := n.Leaders.Of(spec.ControlShard); leader != n.ID.RaftID {
				return
			}
			next := int64(0)
			n.Control.View(func(c *control.Control) { next = c.LeadersEnd() })
			if next != 0 && next <= n.LedgerMillis() {
				n.Propose(spec.ControlShard, []ledger.Command{&control.LeadersDue{}})
			}
		})
	})
}

type listRequest struct {
	Fleet string `json:"fleet,omitempty"`
}

func (n *Leaders) listHere(ctx context.Context, q listRequest) (list []api.FleetLeader, err error) {
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return nil, err
	}
	n.Control.View(func(c *control.Control) {
		for _, l := range c.Leaderships() {
			if q.Fleet == "" || q.Fleet == l.Fleet {
				list = append(list, render(&l, n.LedgerMillis()))
			}
		}
	})
	return list, nil
}

// render converts a leadership to its API form. An expired lease is shown as no leader.
func render(l *control.Leadership, now int64) api.FleetLeader {
	out := api.FleetLeader{FleetID: l.Fleet, Term: l.Term}
	if l.Leader != "" && l.EndMillis > now {
		out.LeaderID, out.Since, out.EndsAt = l.Leader, spec.TimePtr(l.SinceMillis), spec.TimePtr(l.EndMillis)
	}
	for i := range l.Candidates {
		out.Candidates = append(out.Candidates, l.Candidates[i].Agent)
	}
	return out
}

// List returns the leader of one fleet, or of all fleets if fleet is empty.
func (n *Leaders) List(ctx context.Context, fleet string) (api.FleetLeaders, error) {
	list, err := route.Read(ctx, n.Router, spec.ControlShard, route.MethodLeaders, listRequest{fleet}, n.listHere)
	if err != nil {
		return api.FleetLeaders{}, problem.From(err)
	}
	return api.FleetLeaders{Leaders: append([]api.FleetLeader{}, list...)}, nil
}

// of returns a fleet's leader and the agent's role in that fleet.
func (n *Leaders) of(ctx context.Context, fleet, agent string) (api.FleetLeader, error) {
	list, err := n.List(ctx, fleet)
	if err != nil || len(list.Leaders) == 0 {
		return api.FleetLeader{FleetID: fleet, Role: api.FleetRoleFollower}, err
	}
	l := list.Leaders[0]
	l.Role = api.FleetRoleFollower
	for _, c := range l.Candidates {
		if c == agent {
			l.Role = api.FleetRoleCandidate
		}
	}
	if l.LeaderID == agent {
		l.Role = api.FleetRoleLeader
	}
	return l, nil
}

func check(fleet, agent *string) *api.Error {
	if *fleet == "" {
		*fleet = "default"
	}
	if *agent == "" {
		return problem.InvalidCandidacy.Errorf("agent_id is required")
	}
	if e := spec.CheckName(problem.InvalidCandidacy.Errorf, "fleet_id", *fleet); e != nil {
		return e
	}
	return spec.CheckName(problem.InvalidCandidacy.Errorf, "agent_id", *agent)
}

func (n *Leaders) trustMillis(agent string) uint32 { return uint32(math.Round(n.trust(agent) * 1000)) }

func (n *Leaders) do(ctx context.Context, c ledger.Command) error {
	if err := n.Upgraded(ctx, "fleet leader election"); err != nil {
		return err
	}
	return n.CommitControl(ctx, c, problem.RefusedCandidacy)
}

// Stand registers an agent as a candidate, or renews its lease if it is the leader. It then waits, for at
// most the given duration, until the fleet has a leader.
func (n *Leaders) Stand(ctx context.Context, in api.Candidacy, wait time.Duration) (api.FleetLeader, error) {
	none := api.FleetLeader{}
	if e := check(&in.FleetID, &in.AgentID); e != nil {
		return none, e
	}
	if in.LeaseSeconds == 0 {
		in.LeaseSeconds = defaultLease.Seconds()
	}
	if !spec.Between(in.LeaseSeconds, time.Second, maxLease) {
		return none, problem.InvalidCandidacy.Errorf("lease_seconds %g must be between 1 and %g", in.LeaseSeconds, maxLease.Seconds())
	}
	if e := n.fleets.Admit(ctx, in.FleetID); e != nil {
		return none, e
	}
	c := &control.LeaderStand{Fleet: in.FleetID, Agent: in.AgentID, Trust: n.trustMillis(in.AgentID), Millis: int64(in.LeaseSeconds * 1000)}
	if err := n.do(ctx, c); err != nil {
		return none, err
	}
	over := time.NewTimer(wait)
	defer over.Stop()
	for {
		news := n.changed.Next()
		l, err := n.of(ctx, in.FleetID, in.AgentID)
		if err != nil || wait <= 0 || l.LeaderID != "" {
			return l, err
		}
		select {
		case <-news:
		case <-over.C:
			wait = 0
		case <-ctx.Done():
			return l, nil
		case <-n.Leaving:
			return l, nil
		}
	}
}

// Beat handles a heartbeat. It renews the agent's lease if the agent leads the fleet, and returns
// the current leader.
func (n *Leaders) Beat(ctx context.Context, fleet, agent string) (api.FleetLeader, error) {
	if e := check(&fleet, &agent); e != nil {
		return api.FleetLeader{}, e
	}
	var mine control.Leadership
	n.Control.View(func(c *control.Control) {
		for _, l := range c.Leaderships() {
			if l.Fleet == fleet && l.Leader == agent {
				mine = l
			}
		}
	})
	if now := n.LedgerMillis(); mine.EndMillis > now && mine.EndMillis-now < mine.Millis-mine.Millis/renewParts {
		var renew ledger.Command = &control.LeaderRenew{Fleet: fleet, Term: mine.Term}
		if n.FormatOf(spec.ControlShard) < ledger.Format3 {
			renew = &control.LeaderStand{Fleet: fleet, Agent: agent, Trust: n.trustMillis(agent), Millis: mine.Millis}
		}
		if err := n.do(ctx, renew); err != nil {
			return api.FleetLeader{}, err
		}
	}
	return n.of(ctx, fleet, agent)
}

// Resign ends an agent's leadership or candidacy, unless the agent became a candidate again after the
// request's cutoff (see package cutoff).
func (n *Leaders) Resign(ctx context.Context, fleet, agent string) (api.FleetLeader, error) {
	if e := check(&fleet, &agent); e != nil {
		return api.FleetLeader{}, e
	}
	asOf, err := n.Cutoff(ctx, "resign "+agent+" "+fleet, spec.ControlShard)
	if err != nil {
		return api.FleetLeader{}, err
	}
	if term := cutoff.Of(ctx).Epoch; term != 0 {
		if l, err := n.of(ctx, fleet, agent); err != nil || l.Term != term || l.LeaderID != agent {
			return l, err
		}
	}
	var resign ledger.Command = &control.LeaderResign{Fleet: fleet, Agent: agent}
	if asOf != nil {
		resign = &control.LeaderResignAsOf{Fleet: fleet, Agent: agent, AsOf: asOf[spec.ControlShard]}
	}
	if err := n.do(ctx, resign); err != nil {
		return api.FleetLeader{}, err
	}
	return n.of(ctx, fleet, agent)
}

// CheckDistribution returns an error unless d's term is that of the fleet's current leader, and its tasks belong to
// that fleet. If d names an agent, it must be the leader. CheckDistribution sets the fleet of the tasks that have none.
func (n *Leaders) CheckDistribution(ctx context.Context, d api.Distribution) error {
	fleet := cmp.Or(d.FleetID, api.DefaultFleet)
	for i := range d.Tasks {
		task := &d.Tasks[i]
		task.FleetID = cmp.Or(task.FleetID, fleet)
		if task.FleetID != fleet {
			return problem.InvalidCandidacy.Errorf("task %d belongs to fleet %.64q, not to %s", i+1, task.FleetID, fleet)
		}
	}
	if d.AgentID != "" {
		return n.Leads(ctx, fleet, d.AgentID, d.Term)
	}
	l, err := n.of(ctx, fleet, "")
	if err == nil && (l.LeaderID == "" || l.Term != d.Term) {
		return problem.NotTheLeader("(unnamed)", &l, d.Term)
	}
	return err
}

// Leads returns an error unless the agent leads the fleet in the given term.
func (n *Leaders) Leads(ctx context.Context, fleet, agent string, term uint64) error {
	if e := check(&fleet, &agent); e != nil {
		return e
	}
	l, err := n.of(ctx, fleet, agent)
	if err == nil && (l.Role != api.FleetRoleLeader || l.Term != term) {
		return problem.NotTheLeader(agent, &l, term)
	}
	return err
}
