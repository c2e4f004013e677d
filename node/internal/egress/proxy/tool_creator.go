package proxy

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

const nameTaskHint = taskKeyHint + ", or run one task at a time with this token"

// withOwnAgents restricts a tool call whose token may act as any agent. The agents that other tokens have registered
// do not count, unless the call names an agent or a task.
func (c *call) withOwnAgents(r *http.Request) (*http.Request, error) {
	caller := api.CallerOf(r.Context())
	named := c.namedAgent() != "" || r.Header.Get(taskHeader) != "" || !c.leaseName().Reusable
	if c.tool == nil || named || len(caller.Agents) > 0 || slices.Contains(caller.Roles, api.RoleAdmin) {
		return r, nil
	}
	if err := c.n.AwaitControl(r.Context()); err != nil { // another node may have registered the agent
		return r, err
	}
	hasOwn := false
	c.n.Control.View(func(state *control.Control) {
		state.EachAgent(func(_ int, a *control.Agent) {
			own := a.RegisteredBy == caller.Name
			if own || a.RegisteredBy == "" { // an administrator may have registered it for this token
				caller.Agents = append(caller.Agents, a.ID)
			}
			hasOwn = hasOwn || own
		})
	})
	if hasOwn && len(caller.Agents) <= maxWorking {
		c.in = r.WithContext(api.WithCaller(r.Context(), caller))
	}
	return c.in, nil
}

// findCreator sets the tasks that a tool call may be part of, or refuses the call.
func (n *Proxy) findCreator(ctx context.Context, c *call) error {
	if c.tasks.Task != "" {
		c.tool.creators = []string{c.who.Task}
		return nil
	}
	held, err := n.everyHeldTask(ctx, c)
	if err != nil {
		return err
	}
	if c.isDirect() {
		return c.tool.noteHeldClasses(ctx, held)
	}
	confirmed := slices.IndexFunc(held, func(w worker) bool { return !w.Requeued })
	switch {
	case len(held) == 0:
	case confirmed < 0:
		return errUnconfirmed(held[0].Task)
	case c.who.Task == "" && (c.of.Fleet == "" || c.of.Fleet == held[confirmed].Fleet):
		c.attributeTo(held[confirmed])
	}
	for _, w := range held {
		if w.Fleet != c.who.Fleet {
			return problem.CreatorAmbiguous.Errorf("the call may be part of task %s, whose fleet has other controls", w.Task).
				WithHint("%s; the credential must serve the task's fleet", nameTaskHint)
		}
		c.tool.creators = append(c.tool.creators, w.Task)
	}
	if len(held) > 1 && !slices.ContainsFunc(held, func(w worker) bool { return w.Customer != c.who.Customer }) {
		c.tool.commonCustomer = c.who.Customer
		c.customerIsCertain = true
	}
	c.tool.revoked = without(c.tool.revoked, held)
	if len(held) > 1 && slices.ContainsFunc(held, func(w worker) bool { return n.mayBePaused(ctx, &w) }) {
		return problem.CreatorAmbiguous.Errorf("the call may be part of task %s or %s, and one of them may be paused", held[0].Task, held[1].Task).WithHint("%s", nameTaskHint)
	}
	return nil
}

// mayBePaused reports whether a pause may cover a held task or its tool calls.
func (n *Proxy) mayBePaused(ctx context.Context, w *worker) bool {
	if n.fleets.HasFleetPauses(w.Fleet) {
		return true
	}
	if !n.fleets.HasTaskPauses() {
		return false
	}
	t, err := n.tasks.Task(ctx, w.Task, 0) // its paused ancestor may be in another fleet
	if err != nil {
		return !isGone(err)
	}
	lineage := []string{t.TaskID, t.ParentTaskID}
	if t.Provenance != nil {
		lineage = append(lineage, t.Provenance.Ancestors...)
	}
	return slices.ContainsFunc(lineage, n.fleets.PausesTree)
}

// everyHeldTask returns the tasks that the caller may hold, sorted by ID, and sets the call's revoked tasks.
func (n *Proxy) everyHeldTask(ctx context.Context, c *call) ([]worker, error) {
	held, revoked, err := n.listHeld(ctx, c, true)
	if err != nil {
		return nil, errUndetermined(err)
	}
	c.tool.revoked = revoked
	if len(held) >= maxWorking {
		return nil, problem.CreatorAmbiguous.Errorf("the call may be part of any of %d or more tasks", maxWorking).WithHint("%s", nameTaskHint)
	}
	held = slices.Clone(held)
	if c.who.Task != "" {
		held = append(held, c.who)
	}
	slices.SortFunc(held, func(a, b worker) int { return strings.Compare(a.Task, b.Task) })
	return slices.CompactFunc(held, func(a, b worker) bool { return a.Task == b.Task }), nil
}
