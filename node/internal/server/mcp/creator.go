package mcp

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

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

// creatorOf returns the task that the caller is working on, or "".
func (s *server) creatorOf(ctx context.Context, in *taskFields) (string, error) {
	if in.Lease != "" {
		l, err := readLease(in.Lease)
		return l.task, err
	}
	if task := cmp.Or(relayOf(ctx).Task, api.CreatorOf(ctx)); task != "" {
		return task, nil
	}
	if in.Me != "" {
		return s.newestHeld(ctx, []string{in.Me})
	}
	agents, err := s.claimants(ctx)
	if err != nil || len(agents) == 0 {
		return "", err
	}
	return s.newestHeld(ctx, agents)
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

// newestHeld returns the newest task that one of the agents has claimed, or "". An agent's own effects and the
// record of a coding session are nobody's request, so they do not count.
func (s *server) newestHeld(ctx context.Context, agents []string) (string, error) {
	var newest api.Task
	for _, agent := range agents {
		page, err := tasks.ListOp.Call(ctx, s.table, api.TaskFilter{AgentID: agent, States: []string{"assigned", "running"}, Last: api.MaxPage, Brief: true})
		if err != nil {
			return "", err
		}
		for i := range page.Tasks {
			if t := &page.Tasks[i]; !t.SelfLeased && t.Action != workspace.Action && t.CreatedAt.After(newest.CreatedAt) {
				newest = *t
			}
		}
	}
	return newest.TaskID, nil
}
