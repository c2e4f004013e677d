package registry

import (
	"context"
	"encoding/json"
	"math"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Rate records an agent's rating of another agent that it has worked with.
func (n *Registry) Rate(ctx context.Context, in api.Rating) (api.Trust, error) {
	switch {
	case in.From == "" || in.To == "":
		return api.Trust{}, problem.AgentIDMissing("a rating requires from_agent and to_agent")
	case in.From == in.To:
		return api.Trust{}, problem.BadRating.Errorf("an agent cannot rate itself")
	case !(in.Rating >= 1 && in.Rating <= 5):
		return api.Trust{}, problem.BadRating.Errorf("rating %g must be between 1 and 5", in.Rating)
	}
	for _, id := range []string{in.From, in.To} {
		if _, err := n.directory.Agent(ctx, id); err != nil {
			return api.Trust{}, err
		}
	}
	if err := n.checkSharedWork(ctx, in.From, in.To); err != nil {
		return api.Trust{}, err
	}
	return n.proposeRating(ctx, &control.AgentOpinion{About: in.To, From: in.From, Rating: uint32(math.Round(100 * in.Rating))})
}

// Claim records an agent's claims about itself.
func (n *Registry) Claim(ctx context.Context, in api.TrustClaims) (api.Trust, error) {
	if in.AgentID == "" {
		return api.Trust{}, problem.AgentIDMissing("claims require agent_id")
	}
	if e := spec.CheckValue("claims", in.Claims, control.MaxClaimsBytes); e != nil {
		return api.Trust{}, e
	}
	if len(in.Claims) == 0 || !json.Valid(in.Claims) {
		return api.Trust{}, problem.BadRating.Errorf("claims are required")
	}
	return n.proposeRating(ctx, &control.AgentOpinion{About: in.AgentID, From: in.AgentID, Claims: in.Claims})
}

func (n *Registry) proposeRating(ctx context.Context, c *control.AgentOpinion) (api.Trust, error) {
	if err := n.Upgraded(ctx, "agent ratings and claims"); err != nil {
		return api.Trust{}, err
	}
	c.By = api.CallerOf(ctx).Name
	a := n.Do(ctx, spec.ControlShard, []ledger.Command{c})[0]
	switch {
	case a.Err != nil:
		return api.Trust{}, problem.From(a.Err)
	case a.Outcome.Code == ledger.NotFound:
		return api.Trust{}, problem.NoAgent(c.About)
	case a.Outcome.Code != ledger.OK:
		return api.Trust{}, problem.RefusedAgent(c.About, a.Outcome)
	}
	return n.Trust(ctx, c.About)
}

// Trust returns an agent's measured performance, ratings and claims.
func (n *Registry) Trust(ctx context.Context, id string) (api.Trust, error) {
	a, err := n.directory.Agent(ctx, id)
	if err != nil {
		return api.Trust{}, err
	}
	if err := n.AwaitControl(ctx); err != nil {
		return api.Trust{}, err
	}
	return n.scores.Judge([]api.Agent{a})[0], nil
}

// sharedTasks is the number of an agent's newest tasks that are searched for shared work.
const sharedTasks = 200

// checkSharedWork returns an error unless the two agents have worked together recently: one ran a task that
// the other submitted, they handed off a task, or they shared a session.
func (n *Registry) checkSharedWork(ctx context.Context, a, b string) error {
	sessions := map[string]bool{}
	for _, who := range [][2]string{{a, b}, {b, a}} {
		page, err := n.tasks.Tasks(ctx, api.TaskFilter{AgentID: who[0], Last: sharedTasks})
		if err != nil {
			return err
		}
		for i := range page.Tasks {
			t := &page.Tasks[i]
			if t.SubmittedBy == who[1] || t.SessionID != "" && sessions[t.SessionID] {
				return nil
			}
			for _, h := range t.Handoffs {
				if h.State == api.HandoffAccepted && (h.From == a && h.To == b || h.From == b && h.To == a) {
					return nil
				}
			}
		}
		for i := range page.Tasks {
			if s := page.Tasks[i].SessionID; s != "" {
				sessions[s] = true
			}
		}
	}
	return problem.NoSharedWork.Errorf("agents %s and %s have no recent task in common", a, b)
}
