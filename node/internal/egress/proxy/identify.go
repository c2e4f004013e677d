package proxy

import (
	"context"
	"net/http"
	"slices"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// identify sets the agent, task and customer of a call, or refuses the call.
func (n *Proxy) identify(ctx context.Context, c *call) error {
	caller := api.CallerOf(ctx)
	if agent := c.in.Header.Get(agentHeader); agent != "" && !caller.SpeaksFor(agent) {
		return problem.AgentNotYours(caller.Name, agent, caller.Agents)
	}
	err := n.readCustomer(ctx, c)
	if err != nil {
		return err
	}
	if name := c.leaseName(); name.Task != "" {
		err = n.identifyNamed(ctx, c, name)
	} else {
		err = n.identifyUnnamed(ctx, c)
	}
	if err != nil {
		return err
	}
	return c.applyCustomer()
}

func (n *Proxy) identifyUnnamed(ctx context.Context, c *call) error {
	if c.of.NeedsLease && c.isSessionMessage() {
		return c.authorizeSession(new(api.CallerOf(ctx)))
	}
	if c.of.NeedsLease {
		return problem.CredentialNotYours.Errorf("credential %s serves only calls that name their lease", c.name).WithHint("%s", taskKeyHint)
	}
	if c.namedCustomer != "" {
		return n.identifyDirect(ctx, c)
	}
	who, err := n.findWorker(ctx, c)
	c.attributeTo(who)
	return err
}

// sessionMethods are the MCP requests that do no task's work.
var sessionMethods = []string{"initialize", "server/discover", "ping", "logging/setLevel", "tools/list", "prompts/list", "resources/list", "resources/templates/list"}

// isSessionMessage reports whether a call only maintains an MCP session, which many tasks may share.
func (c *call) isSessionMessage() bool {
	if c.message == nil {
		return false
	}
	return c.exempt() || c.in.Method == http.MethodDelete || slices.Contains(sessionMethods, c.message.Method)
}

// authorizeSession accepts a token that can act as one of the credential's agents. A shared MCP client connects before its
// worker has registered.
func (c *call) authorizeSession(caller *api.Caller) error {
	if !c.listsAgentOf(caller) {
		return problem.CredentialNotYours.Errorf("%s may not use credential %s", caller.Name, c.name).WithHint("use the token of an agent that the credential lists")
	}
	c.attributeTo(worker{Agent: caller.Name, Fleet: caller.Fleet})
	return nil
}

func (c *call) listsAgentOf(caller *api.Caller) bool {
	allowed := api.Caller{Agents: c.of.Agents}
	return len(allowed.Agents) == 0 || slices.ContainsFunc(allowed.Agents, caller.SpeaksFor) || slices.ContainsFunc(caller.Agents, allowed.SpeaksFor)
}

// agentQuery selects the leases of the caller's agents that may use the credential.
func (c *call) agentQuery() heldTasksRequest {
	caller := api.CallerOf(c.in.Context())
	return heldTasksRequest{Agent: c.in.Header.Get(agentHeader), Mine: caller.Agents, And: c.of.Agents, Fleet: c.of.Fleet, Caller: tenancyOf(&caller)}
}

// attributeTo sets the worker of a call, and the query for all tasks that it may belong to.
func (c *call) attributeTo(who worker) {
	c.who = who
	c.tasks = c.agentQuery()
	if c.tasks.Caller.Own != "" {
		c.tasks.Fleet = who.Fleet
	}
	if len(c.tasks.Mine) == 0 {
		c.tasks.Agent = who.Agent
	}
}

// namedAgent returns the agent that a call names, or "" if it is not registered. Such a name must not hide the tasks of
// the token's agents.
func (c *call) namedAgent() string {
	if c.tasks.Task != "" { // the named lease determines the agent
		return c.who.Agent
	}
	id, known := c.in.Header.Get(agentHeader), false
	c.n.Control.View(func(control *control.Control) { _, known = control.Agent(id) })
	if !known {
		return ""
	}
	return id
}

// findWorker authorizes an unnamed call. If an agent's node is down or has restarted, no node lists its leases until it
// renews them. The shards' leaders are therefore asked before a call is refused for having no task.
func (n *Proxy) findWorker(ctx context.Context, c *call) (worker, error) {
	c.tasks = c.agentQuery()
	agent := c.tasks.Agent
	who, refusal := n.authorize(ctx, c.of, c.tasks)
	needsTask := refusal == nil && who.Task == "" && (len(c.of.DataClasses) > 0 || c.leaseName().Epoch != 0)
	if e := problem.FromOrNil(refusal); e != nil && e.Code == "credential_not_yours" {
		needsTask = true
		if n.hasNodeDown() {
			refusal = e.WithHint("%s; if the agent's node has just failed, renew the lease and call again", e.Hint)
		}
	}
	if !needsTask {
		return who, refusal
	}
	held, err := n.askShardsUnlessIdle(ctx, c)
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
				WithHint("call again shortly, or %s", taskKeyHint)
		}
	}
	return held[0], nil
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
