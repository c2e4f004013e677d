package ops

import (
	"context"
	"reflect"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/cutoff"
	"github.com/quorate/quorate/node/internal/problem"
)

// loose is a body whose unknown fields are ignored. Works With Agents requests also include a type
// and a timestamp.
type loose[T any] struct{ is T }

func (l *loose[T]) readBody(b []byte) error {
	if e := text.Take(b, &l.is); e != nil {
		return e
	}
	return nil
}

func (*loose[T]) shown() reflect.Type { return reflect.TypeFor[T]() }

type candidacyWait struct {
	Wait time.Duration `query:"wait"`
	Body loose[api.Candidacy]
}

func (w *candidacyWait) lasts() bool { return w.Wait > 0 }

// FleetBeat is a heartbeat that names the agent and its fleet in the body.
type FleetBeat struct {
	AgentID string `json:"agent_id"`
	FleetID string `json:"fleet_id,omitempty" doc:"Defaults to the fleet named default"`
	api.Heartbeat
}

type fleetBeat struct{ FleetBeat }

func (f *fleetBeat) readBody(b []byte) (err error) {
	var who struct {
		AgentID string `json:"agent_id"`
		FleetID string `json:"fleet_id"`
	}
	if e := text.Take(b, &who); e != nil {
		return e
	}
	f.AgentID, f.FleetID = who.AgentID, who.FleetID
	f.Heartbeat, err = PublishedHeartbeat(b)
	return err
}

func (*fleetBeat) shown() reflect.Type { return reflect.TypeFor[FleetBeat]() }

// Theft is an idle agent's request to steal work.
type Theft struct {
	AgentID string `json:"agent_id,omitempty"`
	Target  string `json:"target_agent,omitempty" doc:"Alias of agent_id"`
	Max     int    `json:"max,omitempty" doc:"1 to 1024; default 1"`
}

type leadersQuery struct {
	FleetID string `query:"fleet_id"`
}

// coordinationTable returns the fleet leadership operations, and the Works With Agents equivalents
// of submit and lease.
func coordinationTable(b Backend) []Operation {
	return []Operation{
		row("POST", "/v1/coordination/elect-leader", "stand_for_leader", "Run for leader of a fleet, waiting up to ?wait= for an election. The most trusted candidate gets the leadership lease.", Work,
			func(ctx context.Context, in candidacyWait) (api.FleetLeader, error) {
				c := in.Body.is
				if c.AgentID == "" {
					c.AgentID = c.CandidateID
				}
				return b.StandForLeader(ctx, c, in.Wait)
			}).fleetScoped(),
		row("POST", "/v1/coordination/heartbeat", "fleet_heartbeat", "Send an agent's heartbeat and get its fleet's leader. A heartbeat from the leader renews its lease.", Work,
			func(ctx context.Context, in struct{ Body fleetBeat }) (api.FleetHeartbeat, error) {
				return b.FleetHeartbeat(ctx, in.Body.FleetID, in.Body.AgentID, in.Body.Heartbeat)
			}).fleetScoped(),
		row("POST", "/v1/coordination/resign", "resign", "Resign as a fleet's leader, or withdraw as a candidate.", Work,
			func(ctx context.Context, in struct{ Body api.Resignation }) (api.FleetLeader, error) {
				return b.Resign(cutoff.WithEpoch(ctx, in.Body.Term), in.Body.FleetID, in.Body.AgentID)
			}).fleetScoped().Ending(),
		row("GET", "/v1/coordination/leaders", "list_leaders", "List fleets and their leaders.", Look, func(ctx context.Context, q leadersQuery) (api.FleetLeaders, error) {
			return b.FleetLeaders(ctx, q.FleetID)
		}).fleetScoped().read(),
		row("POST", "/v1/coordination/distribute-work", "distribute_work", "Submit tasks as a fleet's leader. They are assigned to the best-ranked agents.", Work,
			func(ctx context.Context, in struct{ Body api.Distribution }) (api.Distributed, error) {
				if n := len(in.Body.Tasks); n > api.MaxBatch {
					return api.Distributed{}, problem.BatchTooLarge("the request has %d tasks; the limit is %d", n, api.MaxBatch)
				}
				return b.Distribute(ctx, in.Body)
			}).fleetScoped().many(Many),
		row("POST", "/v1/coordination/steal-work", "steal_work", "Steal queued tasks for an idle agent. Equivalent to a lease request that does not wait.", Work,
			func(ctx context.Context, in struct{ Body loose[Theft] }) (api.Leases, error) {
				t := in.Body.is
				if t.AgentID == "" {
					t.AgentID = t.Target
				}
				return b.Lease(ctx, api.LeaseRequest{AgentID: t.AgentID, Max: t.Max})
			}),
	}
}

// asFleetAgent scopes fleet to the caller's, and calls ask if the caller may act as agent.
func asFleetAgent[R any](ctx context.Context, fleet *string, agent string, ask func() (R, error)) (R, error) {
	if err := scopeFleet(ctx, fleet); err != nil {
		var none R
		return none, err
	}
	return asAgent(ctx, agent, ask)
}

func (g *guard) StandForLeader(ctx context.Context, in api.Candidacy, wait time.Duration) (api.FleetLeader, error) {
	return asFleetAgent(ctx, &in.FleetID, in.AgentID, func() (api.FleetLeader, error) { return g.Backend.StandForLeader(ctx, in, wait) })
}

func (g *guard) FleetHeartbeat(ctx context.Context, fleet, agent string, h api.Heartbeat) (api.FleetHeartbeat, error) {
	return asFleetAgent(ctx, &fleet, agent, func() (api.FleetHeartbeat, error) { return g.Backend.FleetHeartbeat(ctx, fleet, agent, h) })
}

func (g *guard) Resign(ctx context.Context, fleet, agent string) (api.FleetLeader, error) {
	return asFleetAgent(ctx, &fleet, agent, func() (api.FleetLeader, error) { return g.Backend.Resign(ctx, fleet, agent) })
}

func (g *guard) FleetLeaders(ctx context.Context, fleet string) (api.FleetLeaders, error) {
	if err := scopeFleet(ctx, &fleet); err != nil {
		return api.FleetLeaders{}, err
	}
	return g.Backend.FleetLeaders(ctx, fleet)
}

func (g *guard) Distribute(ctx context.Context, d api.Distribution) (api.Distributed, error) {
	return asFleetAgent(ctx, &d.FleetID, d.AgentID, func() (api.Distributed, error) { return g.Backend.Distribute(ctx, d) })
}
