package proxy

// Nodes list the leases that they have granted or renewed. If an agent's node is down or has restarted, no node lists its
// leases until it renews them. The shards' leaders are therefore asked before a call is refused for having no task.

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// identify returns the agent and task that a call is attributed to, or refuses the call.
func (n *Proxy) identify(r *http.Request, c *call) (worker, error) {
	agent, task := r.Header.Get(agentHeader), r.Header.Get(taskHeader)
	who, refusal := n.authorize(r.Context(), c.of, agent, task)
	needsTask := refusal == nil && who.Task == "" && len(c.of.DataClasses) > 0
	if e := problem.FromOrNil(refusal); e != nil && e.Code == "credential_not_yours" {
		needsTask = true
		if n.hasNodeDown() {
			refusal = e.WithHint("%s; if the agent's node has just failed, renew the lease and call again", e.Hint)
		}
	}
	if !needsTask {
		return who, refusal
	}
	c.tasks = callerTasks(r, c)
	held, err := n.heldAtShards(r.Context(), c)
	if errors.Is(err, errRequeued) && task != "" {
		return worker{}, errUnconfirmed(task)
	}
	if err != nil {
		return worker{}, errUndetermined(err)
	}
	held = slices.DeleteFunc(held, func(w worker) bool {
		return agent != "" && agent != w.Agent || c.of.Fleet != "" && c.of.Fleet != w.Fleet
	})
	if len(held) == 0 {
		return who, refusal
	}
	for _, other := range held[1:] { // only the agent's node knows which task it has started
		if c.tool == nil && !slices.Equal(n.taskAccounts(c, other), n.taskAccounts(c, held[0])) {
			return worker{}, problem.NotThereYet.Errorf("a budget has a limit per task, and this call could belong to task %s or %s", held[0].Task, other.Task).
				WithHint("name the task in the %s header, or call again shortly", taskHeader)
		}
	}
	return held[0], nil
}

// heldAtShards returns the task that a call names if the caller holds it. If the call names none, it returns all of the
// caller's tasks.
func (n *Proxy) heldAtShards(ctx context.Context, c *call) ([]worker, error) {
	if c.tasks.Task == "" {
		return n.askShardsUnlessIdle(ctx, c)
	}
	t, err := n.tasks.Task(ctx, c.tasks.Task, 0)
	switch {
	case isGone(err):
		return nil, nil
	case err != nil:
		return nil, err
	case t.State == "ready" && n.isVisible(ctx, &t): // a renewal may restore an unreplicated lease
		return nil, errRequeued
	case t.SelfLeased, t.State != "assigned" && t.State != "running":
		return nil, nil
	}
	who, err := n.confirmOwn(ctx, c, &t)
	if errors.Is(err, errNotHeld) {
		return nil, nil
	}
	return []worker{who}, err
}

// askShardsUnlessIdle limits the refused calls of an idle caller to one search a second while all nodes are up.
func (n *Proxy) askShardsUnlessIdle(ctx context.Context, c *call) ([]worker, error) {
	caller, now := listingKey{c.name, api.CallerOf(ctx).Token, c.namedAgent()}, n.NowMillis()
	if now < n.idle.get(caller).at+entitledMillis && !n.hasNodeDown() {
		return nil, nil
	}
	held, err := n.askEveryShard(ctx, c)
	if err == nil && len(held) == 0 {
		n.idle.put(caller, listing{at: now})
	}
	return held, err
}

// isVisible reports whether the caller may learn a task's state.
func (n *Proxy) isVisible(ctx context.Context, t *api.Task) bool {
	caller := api.CallerOf(ctx)
	return caller.Sees(t.FleetID) || caller.Fleet != "" && n.fleets.Serves(caller.Fleet, t.FleetID)
}

func (n *Proxy) hasNodeDown() bool {
	for _, peer := range n.Others() {
		if !n.Peers.Up(peer.RaftID) {
			return true
		}
	}
	return false
}

func errUndetermined(cause error) error {
	return problem.NotThereYet.Errorf("the caller's tasks cannot be determined: %s", problem.From(cause).Detail).WithHint("call again shortly")
}
