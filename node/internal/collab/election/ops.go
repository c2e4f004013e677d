package election

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/cutoff"
	"github.com/quorate/quorate/node/internal/ops"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Fleet leaders"}

// coordinator has the operations that also involve other services. The node implements it.
type coordinator interface {
	FleetHeartbeat(ctx context.Context, fleet, agent string, h api.Heartbeat) (api.FleetHeartbeat, error)
}

// StandInput holds an agent's candidacy and how long to wait for the election.
type StandInput struct {
	Wait time.Duration `query:"wait"`
	Body api.Candidacy
}

// FleetBeat is a heartbeat that names the agent and its fleet in the body.
type FleetBeat struct {
	AgentID string `json:"agent_id"`
	FleetID string `json:"fleet_id,omitempty" doc:"Defaults to the token's fleet, then to the fleet named default"`
	api.Heartbeat
}

type leadersQuery struct {
	FleetID string `query:"fleet_id"`
}

// Operations on fleet leadership.
var (
	StandOp = ops.Declare(Ops, "stand_for_leader", "POST /v1/coordination/elect-leader", "Run for leader of a fleet, waiting up to ?wait= for an election. The most trusted candidate gets the leadership lease.",
		ops.Work, ops.IntoFleet("Body.FleetID").As("Body.AgentID"), func(n *Leaders, ctx context.Context, in StandInput) (api.FleetLeader, error) {
			return n.Stand(ctx, in.Body, in.Wait)
		},
		ops.DecoderWithYAML(decodeCandidacy))
	HeartbeatOp = ops.Declare(Ops, "fleet_heartbeat", "POST /v1/coordination/heartbeat", "Send an agent's heartbeat and get its fleet's leader. A heartbeat from the leader renews its lease.",
		ops.Work, ops.IntoFleet("FleetID").And(ops.Of("AgentID", ops.AgentVisible)).As("AgentID"), func(n coordinator, ctx context.Context, in FleetBeat) (api.FleetHeartbeat, error) {
			return n.FleetHeartbeat(ctx, in.FleetID, in.AgentID, in.Heartbeat)
		}, ops.DecoderWithYAML(decodeFleetBeat))
	_ = ops.Declare(Ops, "resign", "POST /v1/coordination/resign", "Resign as a fleet's leader, or withdraw as a candidate.",
		ops.Work, ops.IntoFleet("FleetID").As("AgentID"), func(n *Leaders, ctx context.Context, in api.Resignation) (api.FleetLeader, error) {
			return n.Resign(cutoff.WithEpoch(ctx, in.Term), in.FleetID, in.AgentID)
		}, ops.Ending)
	_ = ops.Declare(Ops, "list_leaders", "GET /v1/coordination/leaders", "List fleets and their leaders.",
		ops.View, ops.InFleet("FleetID"), func(n *Leaders, ctx context.Context, q leadersQuery) (api.FleetLeaders, error) {
			list, err := n.List(ctx, q.FleetID)
			c := api.CallerOf(ctx)
			list.Leaders = slices.DeleteFunc(list.Leaders, func(l api.FleetLeader) bool { return !c.Sees(l.FleetID) })
			return list, err
		}, ops.StaleReads)
)

func decodeCandidacy(b []byte, c *api.Candidacy) error {
	err := ops.DecodeLenient(b, c)
	c.AgentID = cmp.Or(c.AgentID, c.CandidateID)
	return err
}

// decodeFleetBeat decodes a Works With Agents heartbeat.
func decodeFleetBeat(b []byte, f *FleetBeat) (err error) {
	var who struct {
		AgentID string `json:"agent_id"`
		FleetID string `json:"fleet_id"`
	}
	if err := ops.DecodeLenient(b, &who); err != nil {
		return err
	}
	f.AgentID, f.FleetID = who.AgentID, who.FleetID
	f.Heartbeat, err = ops.PublishedHeartbeat(b)
	return err
}
