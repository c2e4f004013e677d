package ops

import (
	"context"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// handing is a backend that accepts every request that passes the guard.
type handing struct{ Backend }

func (handing) Offer(context.Context, api.Offer) (api.Handoff, error) { return api.Handoff{}, nil }
func (handing) AcceptHandoff(context.Context, string, api.HandoffReply) (api.HandoffTaken, error) {
	return api.HandoffTaken{}, nil
}
func (handing) WithdrawHandoff(context.Context, string, api.HandoffReply) (api.Handoff, error) {
	return api.Handoff{}, nil
}
func (handing) Inbox(context.Context, string, string, time.Duration) (api.Inbox, error) {
	return api.Inbox{}, nil
}
func (handing) Handoff(context.Context, string, time.Duration) (api.Handoff, error) {
	return api.Handoff{FleetID: "theirs"}, nil
}

// An authenticated caller acts only for itself and its agents, and sees only its fleet.
func TestHandoffsOfOthers(t *testing.T) {
	g := Guard(handing{})
	ann := api.WithCaller(t.Context(), api.Caller{Name: "ann", Known: api.KnownToken, Agents: []string{"a-*"}, Fleet: "mine"})
	anybody := api.WithCaller(t.Context(), api.Caller{Name: "127.0.0.1", Known: api.KnownAddress})
	offer := func(agent string) func(context.Context) error {
		return func(ctx context.Context) error { _, err := g.Offer(ctx, api.Offer{AgentID: agent}); return err }
	}
	accept := func(r api.HandoffReply) func(context.Context) error {
		return func(ctx context.Context) error { _, err := g.AcceptHandoff(ctx, "h", r); return err }
	}
	inbox := func(who string) func(context.Context) error {
		return func(ctx context.Context) error { _, err := g.Inbox(ctx, who, "", 0); return err }
	}
	for name, c := range map[string]struct {
		ask  func(context.Context) error
		code string // error code for ann; other callers are unrestricted
	}{
		"offers her agent's task":        {offer("a-1"), ""},
		"offers another's task":          {offer("b-1"), "agent_not_yours"},
		"accepts as her agent":           {accept(api.HandoffReply{AgentID: "a-1"}), ""},
		"accepts as another agent":       {accept(api.HandoffReply{AgentID: "b-1"}), "agent_not_yours"},
		"accepts as herself":             {accept(api.HandoffReply{Person: "ann"}), ""},
		"accepts as another person":      {accept(api.HandoffReply{Person: "joe"}), "agent_not_yours"},
		"reads her inbox":                {inbox("ann"), ""},
		"reads her agent's inbox":        {inbox("a-1"), ""},
		"reads another's inbox":          {inbox("joe"), "agent_not_yours"},
		"reads a handoff of other fleet": {func(ctx context.Context) error { _, err := g.Handoff(ctx, "h", 0); return err }, "handoff_not_found"},
	} {
		got := ""
		if e := problem.FromOrNil(c.ask(ann)); e != nil {
			got = e.Code
		}
		if got != c.code {
			t.Errorf("ann %s: %q, want %q", name, got, c.code)
		}
		if err := c.ask(anybody); err != nil {
			t.Errorf("somebody %s: %v", name, err)
		}
	}
}
