package mcp

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/workspace"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// A task's controls apply to everything that its holder creates. The server keeps no session, and a model may omit
// any optional argument, so this file finds the caller's task from the cluster's state. MCP sessions would not
// identify a caller: the current revision has none, and some clients open one per call.

// claimantDescription marks the agents that claim_task has registered.
const claimantDescription = "by MCP"

// adminMark returns the metadata that links an agent to the admin who claims as it, because the directory records
// only other callers. It does not show the admin's name.
func adminMark(c api.Caller) json.RawMessage {
	if !c.Proven() || !slices.Contains(c.Roles, api.RoleAdmin) {
		return nil
	}
	return fmt.Appendf(nil, `{"mcp_caller":"%.8x"}`, sha256.Sum256([]byte(c.Fleet+"/"+c.Name)))
}

// withCreator returns a context whose tasks descend from the task that the caller is working on, if any.
func (s *server) withCreator(ctx context.Context, in *taskFields) (context.Context, error) {
	if in.Lease != "" {
		l, err := readLease(in.Lease)
		return api.WithCreator(ctx, l.task), err
	}
	if task := cmp.Or(relayOf(ctx).Task, api.CreatorOf(ctx)); task != "" {
		return api.WithCreator(ctx, task), nil
	}
	agents, err := s.possibleAgents(ctx, in.Me)
	if err != nil {
		return ctx, err
	}
	held, err := s.heldBy(ctx, agents)
	if held.Certain && len(held.IDs) == 1 {
		return api.WithCreator(ctx, held.IDs[0]), nil
	}
	return tasks.WithPossibleCreators(ctx, held), err
}

// possibleAgents returns me if the caller may act as that agent, or else the agents that claim_task has registered
// with the caller's token.
func (s *server) possibleAgents(ctx context.Context, me string) (agents []string, _ error) {
	caller := api.CallerOf(ctx)
	mark := string(adminMark(caller))
	switch {
	case caller.Proven() && mark == "" && !slices.Contains(caller.Roles, api.RoleAgent):
		return nil, nil
	case me != "" && caller.SpeaksFor(me):
		return []string{me}, nil
	case !caller.Proven():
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
			if mark == "" && a.RegisteredBy != caller.Name || !caller.SpeaksFor(a.ID) {
				return
			}
			var m struct {
				Description string
				Metadata    json.RawMessage
			}
			if json.Unmarshal(a.Manifest, &m) == nil && m.Description == claimantDescription && string(m.Metadata) == mark {
				agents = append(agents, a.ID)
			}
		})
	})
	return agents, nil
}

// heldBy returns the tasks that the agents have claimed. An agent's own effects and the
// record of a coding session are nobody's request, so they do not count.
func (s *server) heldBy(ctx context.Context, agents []string) (tasks.PossibleCreators, error) {
	held := tasks.PossibleCreators{Certain: len(agents) > 0}
	for _, agent := range agents {
		page, err := tasks.ListOp.Call(ctx, s.table, api.TaskFilter{AgentID: agent, States: []string{"assigned", "running"}, Last: api.MaxPage, Brief: true})
		if err != nil {
			return tasks.PossibleCreators{}, err
		}
		before := len(held.IDs)
		for i := range page.Tasks {
			if t := &page.Tasks[i]; !t.SelfLeased && t.Action != workspace.Action {
				held.IDs = append(held.IDs, t.TaskID)
			}
		}
		held.Certain = held.Certain && len(held.IDs) > before
	}
	return held, nil
}
