package mcp

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/workspace"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// A task's controls apply to everything that its holder creates. The server keeps no session, and a model may omit or
// mistype any optional argument. The caller's token and the leases of its agents therefore decide, and the arguments
// only choose among them. MCP sessions would not identify a caller: the current revision has none, and some clients open
// one per call.

// claimantDescription marks the agents that claim_task has registered.
const claimantDescription = "by MCP"

// maxAgentQueries is the number of agents beyond which one list of all held tasks is cheaper than a list for each.
const maxAgentQueries = 8

// adminMark returns the metadata that links an agent to the admin who claims as it, because the directory records
// only other callers. It does not show the admin's name.
func adminMark(c api.Caller) json.RawMessage {
	if !c.Proven() || !slices.Contains(c.Roles, api.RoleAdmin) {
		return nil
	}
	return fmt.Appendf(nil, `{"mcp_caller":"%.8x"}`, sha256.Sum256([]byte(c.Fleet+"/"+c.Name)))
}

// placeUnderCreator returns the context of withCreator, and keeps a new task in a fleet whose controls apply to it.
func (s *server) placeUnderCreator(ctx context.Context, in *taskFields, spec *api.TaskSpec) (context.Context, error) {
	service, err := ops.Service[*tasks.Tasks](s.table)
	if err == nil {
		ctx, err = s.withCreator(ctx, in)
	}
	if err == nil {
		spec.FleetID, err = service.ControllingFleet(ctx, spec)
	}
	return ctx, err
}

// withCreator returns a context whose tasks descend from the task that the caller is working on, if any.
func (s *server) withCreator(ctx context.Context, in *taskFields) (context.Context, error) {
	runner := cmp.Or(relayOf(ctx).Task, api.CreatorOf(ctx))
	if in.Lease != "" {
		return s.withLeaseAsCreator(ctx, in.Lease, runner)
	}
	if runner != "" {
		return api.WithCreator(ctx, runner), nil
	}
	held, certain, err := s.candidates(ctx, in.Me)
	if certain {
		return api.WithCreator(ctx, held[0]), err
	}
	return tasks.WithPossibleCreators(ctx, held), err
}

// withLeaseAsCreator is withCreator for a call that names a lease. An earlier lease does not hide the current ones.
func (s *server) withLeaseAsCreator(ctx context.Context, text, runner string) (context.Context, error) {
	l, err := readLease(text)
	if err != nil {
		return ctx, err
	}
	held := []string{runner}
	if runner == "" && s.isHeld(ctx, l) {
		held = []string{l.task}
	} else if runner == "" {
		held, _, err = s.candidates(ctx, l.agent)
	}
	if !slices.Contains(held, l.task) {
		ctx = tasks.WithPossibleCreators(ctx, held)
	}
	return api.WithCreator(ctx, l.task), err
}

// isHeld reports whether a lease's agent is working on its task. That usual case needs no search.
func (s *server) isHeld(ctx context.Context, l lease) bool {
	t, err := tasks.GetOp.Call(ctx, s.table, ops.Wait{ID: l.task})
	return err == nil && t.AgentID == l.agent && isClaimed(&t)
}

var heldStates = []string{"assigned", "running"}

// isClaimed reports whether an agent holds a task that was submitted to it. Declared actions and the record of a coding
// session have no separate submitter.
func isClaimed(t *api.Task) bool {
	return slices.Contains(heldStates, t.State) && !t.SelfLeased && t.Action != workspace.Action
}

// candidates returns the tasks that the caller may be working on. certain means that there is one, and that the caller
// can only be its holder.
func (s *server) candidates(ctx context.Context, me string) (held []string, certain bool, _ error) {
	agents, err := s.agentsOfCaller(ctx, me)
	if err != nil {
		return nil, false, err
	}
	holders, err := s.holders(ctx, append(slices.Clone(agents.own), agents.named...))
	for id, holder := range holders {
		held = append(held, id)
		only := []string{holder}
		certain = len(holders) == 1 && (slices.Equal(agents.own, only) || slices.Equal(agents.clients, only) || slices.Equal(agents.named, only))
	}
	slices.Sort(held)
	return held, certain, err
}

// callerAgents lists the agents that a caller may be.
type callerAgents struct {
	own     []string // the agents of its token, or only the one that it names
	clients []string // those of them that are known to use MCP; an idle worker of another kind makes no calls
	named   []string // the agent that it names, if another token has registered it
}

func (s *server) agentsOfCaller(ctx context.Context, me string) (agents callerAgents, _ error) {
	caller := api.CallerOf(ctx)
	mark := string(adminMark(caller))
	switch {
	case !caller.Proven() && me != "": // without tokens, only the name tells callers apart
		return callerAgents{named: []string{me}}, nil
	case !caller.Proven(), mark == "" && !slices.Contains(caller.Roles, api.RoleAgent):
		return agents, nil
	}
	service, err := ops.Service[*directory.Directory](s.table)
	if err == nil {
		err = service.AwaitControl(ctx) // another node may have served the claim
	}
	if err != nil {
		return agents, err
	}
	add := func(_ int, a *control.Agent) {
		byAdmin := a.RegisteredBy == "" && (mark != "" || len(caller.Agents) > 0)
		if !caller.SpeaksFor(a.ID) || !byAdmin && a.RegisteredBy != caller.Name {
			return
		}
		var m struct {
			Description string
			Metadata    json.RawMessage
		}
		if json.Unmarshal(a.Manifest, &m) != nil || mark != "" && string(m.Metadata) != mark {
			return
		}
		agents.own = append(agents.own, a.ID)
		if m.Description == claimantDescription || workspace.Of(m.Metadata).Repository != "" {
			agents.clients = append(agents.clients, a.ID)
		}
	}
	service.Control.View(func(c *control.Control) {
		if a, known := c.Agent(me); known && caller.SpeaksFor(me) {
			add(0, &a)
			if len(agents.own) > 0 {
				return
			}
			agents.named = []string{me}
		}
		c.EachAgent(add)
	})
	return agents, nil
}

// holders returns the agent of each task that these agents have claimed.
func (s *server) holders(ctx context.Context, agents []string) (map[string]string, error) {
	wanted := map[string]bool{}
	for _, agent := range agents {
		wanted[agent] = true
	}
	if len(agents) > maxAgentQueries {
		agents = []string{""}
	}
	holders := map[string]string{}
	for _, agent := range agents {
		filter := api.TaskFilter{AgentID: agent, States: heldStates, Limit: api.MaxPage, Newest: true, Brief: true}
		for {
			page, err := tasks.ListOp.Call(ctx, s.table, filter)
			if err != nil {
				return nil, err
			}
			for i := range page.Tasks {
				if t := &page.Tasks[i]; wanted[t.AgentID] && isClaimed(t) {
					holders[t.TaskID] = t.AgentID
				}
			}
			if page.NextCursor == "" {
				break
			}
			filter.Cursor = page.NextCursor
		}
	}
	return holders, nil
}
