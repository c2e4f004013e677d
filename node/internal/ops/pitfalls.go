package ops

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

type pitfallQuery struct {
	FleetID    string `query:"fleet_id"`
	Tool       string `query:"tool"`
	Keyword    string `query:"keyword"`
	Capability string `query:"capability"`
	Limit      int    `query:"limit"`
}

type pitfallID struct {
	ID     string `path:"id"`
	Reason string `query:"reason"`
}

// pitfallTable returns the pitfall operations.
func pitfallTable(b Backend) []Operation {
	return []Operation{
		row("POST", "/v1/pitfalls", "report_pitfall", "Report a problem with a tool and its fix. Similar reports are merged and counted. Each lease includes up to three relevant pitfalls.",
			Work, func(ctx context.Context, in struct{ Body api.NewPitfall }) (api.Pitfall, error) {
				return b.ReportPitfall(ctx, in.Body)
			}).fleetScoped(),
		row("GET", "/v1/pitfalls", "find_pitfalls", "Search pitfalls. Results are ranked by keyword matches, or newest first if there is no keyword.", Look,
			func(ctx context.Context, q pitfallQuery) (api.PitfallList, error) {
				return b.Pitfalls(ctx, api.PitfallFilter(q))
			}).fleetScoped().read(),
		row("DELETE", "/v1/pitfalls/{id}", "remove_pitfall", "Delete a pitfall.", Operate, func(ctx context.Context, in pitfallID) (none, error) {
			return none{}, b.RemovePitfall(ctx, in.ID, "", actorName(ctx, ""), in.Reason)
		}).fleetScoped(),
	}
}

func (g *guard) ReportPitfall(ctx context.Context, in api.NewPitfall) (api.Pitfall, error) {
	if err := scopeFleet(ctx, &in.FleetID); err != nil {
		return api.Pitfall{}, err
	}
	return asAgent(ctx, in.AgentID, func() (api.Pitfall, error) { return g.Backend.ReportPitfall(ctx, in) })
}

func (g *guard) Pitfalls(ctx context.Context, f api.PitfallFilter) (api.PitfallList, error) {
	if err := scopeFleet(ctx, &f.FleetID); err != nil {
		return api.PitfallList{}, err
	}
	return g.Backend.Pitfalls(ctx, f)
}

func (g *guard) RemovePitfall(ctx context.Context, id, fleet, by, reason string) error {
	if err := scopeFleet(ctx, &fleet); err != nil {
		return err
	}
	return g.Backend.RemovePitfall(ctx, id, fleet, by, reason)
}
