package mcp

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/workspace"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// A task's controls apply to everything that its holder creates. The server keeps no session, and a model may omit
// any optional argument, so this file finds the caller's task from the cluster's state.

// claimantDescription marks the agents that claim_task has registered.
const claimantDescription = "by MCP"

// withCreator returns a context whose tasks descend from the task that the caller is working on, if any.
func (s *server) withCreator(ctx context.Context, in *taskFields) (context.Context, error) {
	ids, err := s.possibleCreators(ctx, in)
	if err != nil || len(ids) == 0 {
		return ctx, err
	}
	return tasks.WithOtherCreators(api.WithCreator(ctx, ids[0]), ids[1:]), nil
}

// possibleCreators returns the tasks that the caller may be working on. The most likely one is first.
func (s *server) possibleCreators(ctx context.Context, in *taskFields) ([]string, error) {
	if in.Lease != "" {
		l, err := readLease(in.Lease)
		return []string{l.task}, err
	}
	if task := cmp.Or(relayOf(ctx).Task, api.CreatorOf(ctx)); task != "" {
		return []string{task}, nil
	}
	if in.Me != "" {
		return s.heldBy(ctx, []string{in.Me})
	}
	agents, err := s.claimants(ctx)
	if err != nil {
		return nil, err
	}
	return s.heldBy(ctx, agents)
}

// claimants returns the agents that claim_task has registered with the caller's token.
func (s *server) claimants(ctx context.Context) (agents []string, _ error) {
	caller := api.CallerOf(ctx)
	if !caller.Proven() || !slices.Contains(caller.Roles, api.RoleAgent) {
		return nil, nil
	}
	service, err := ops.Service[*directory.Directory](s.table)
	if err == nil {
		err = service.AwaitControl(ctx) // another node may have served the claim
	}
	if err != nil {
		return nil, err
	}
	service.Control.View(func(c *ledger.Control) {
		c.EachAgent(func(_ int, a *ledger.Agent) {
			if a.RegisteredBy != caller.Name || !caller.SpeaksFor(a.ID) {
				return
			}
			var m struct{ Description string }
			if json.Unmarshal(a.Manifest, &m) == nil && m.Description == claimantDescription {
				agents = append(agents, a.ID)
			}
		})
	})
	return agents, nil
}

// heldBy returns the tasks that the agents have claimed, with the newest first. An agent's own effects and the
// record of a coding session are nobody's request, so they do not count.
func (s *server) heldBy(ctx context.Context, agents []string) (ids []string, _ error) {
	var newest time.Time
	for _, agent := range agents {
		page, err := tasks.ListOp.Call(ctx, s.table, api.TaskFilter{AgentID: agent, States: []string{"assigned", "running"}, Last: api.MaxPage, Brief: true})
		if err != nil {
			return nil, err
		}
		for i := range page.Tasks {
			switch t := &page.Tasks[i]; {
			case t.SelfLeased || t.Action == workspace.Action:
			case t.CreatedAt.After(newest):
				newest = t.CreatedAt
				ids = slices.Insert(ids, 0, t.TaskID)
			default:
				ids = append(ids, t.TaskID)
			}
		}
	}
	return ids, nil
}
