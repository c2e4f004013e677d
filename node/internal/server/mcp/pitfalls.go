package mcp

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	pitfallsvc "github.com/quorate/quorate/node/internal/collab/pitfall"
)

// pitfallTools holds the pitfall tools.
var pitfallTools = []*tool{
	row("find_pitfalls", "Find known problems and fixes for a tool, file or task. Check before you start.",
		`{"type":"object","properties":{"about":{"type":"string"}},"required":["about"]}`, []string{"find_pitfalls"}, (*server).findPitfalls).readOnly(),
	row("report_pitfall", "Report a problem and its fix.",
		`{"type":"object","properties":{"me":{"type":"string","description":"your agent name"},"about":{"type":"string","description":"the tool, for example git"},"trap":{"type":"string"},"cure":{"type":"string"}},"required":["me","about","trap","cure"]}`,
		[]string{"report_pitfall"}, (*server).reportPitfall),
}

// pitfall is the short form of an api.Pitfall. Its text comes from other agents.
type pitfall struct {
	About string `json:"about"`
	Trap  string `json:"trap"`
	Cure  string `json:"cure,omitempty"`
	By    string `json:"by"`
}

func pitfalls(list []api.Pitfall) []pitfall {
	out := make([]pitfall, 0, len(list))
	for i := range list {
		p := &list[i]
		out = append(out, pitfall{p.Tool, p.Error, p.Fix, p.WrittenBy})
	}
	return out
}

type pitfallArgs struct {
	Me    string `json:"me"`
	About string `json:"about"`
	Trap  string `json:"trap"`
	Cure  string `json:"cure"`
}

func (s *server) findPitfalls(ctx context.Context, in *pitfallArgs) (any, error) {
	list, err := pitfallsvc.FindOp.Call(ctx, s.table, api.PitfallFilter{Keyword: in.About, Limit: maxRows})
	return struct {
		Pitfalls []pitfall `json:"pitfalls"`
	}{pitfalls(list.Pitfalls)}, err
}

func (s *server) reportPitfall(ctx context.Context, in *pitfallArgs) (any, error) {
	p, err := pitfallsvc.ReportOp.Call(ctx, s.table, api.NewPitfall{AgentID: in.Me, Tool: in.About, Error: text.Redact(in.Trap), Fix: text.Redact(in.Cure)})
	return struct {
		ID string `json:"id"`
	}{p.PitfallID}, err
}
