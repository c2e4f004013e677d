package proxy

// A call is charged to its task's customer. Only a caller who could submit a task for a customer may name one in
// customerHeader, so a worker cannot open an account with a fresh budget.
//
// Invariants:
//   - The header never replaces a task's customer.
//   - A direct call, which names a customer and no task, belongs to no task for costs, limits and deferral, although its
//     process may be running one. The data classes of the caller's tasks still apply.
//   - Under a budget for each customer, a call that names neither is never charged to a guessed customer.

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// readCustomer validates and notes the customer that a call names, if any.
func (n *Proxy) readCustomer(ctx context.Context, c *call) error {
	names := c.in.Header[customerHeader]
	if len(names) == 0 {
		return nil
	}
	if len(names) > 1 {
		return problem.BadParameter.Errorf("the call has several %s headers", customerHeader).WithHint("send one")
	}
	if e := spec.CheckCustomer(customerHeader, names[0]); e != nil {
		return problem.BadParameter.Errorf("%s", e.Detail).WithHint("send a customer's ID of 1 to %d bytes, or omit the header", api.MaxCustomerBytes)
	}
	c.namedCustomer = names[0]
	if n.FormatOf(spec.ControlShard) >= ledger.Format9 {
		return nil
	}
	return n.RequireFormat(ctx, ledger.Format9, "a customer")
}

func (c *call) checkMayNameCustomer() error {
	caller := api.CallerOf(c.in.Context())
	if ops.Unrestricted(&caller) || slices.Contains(caller.Roles, api.RoleSubmitter) || slices.Contains(caller.Roles, api.RoleAdmin) {
		return nil
	}
	return problem.RoleMissing.Errorf("%s may not name customer %q", caller.Name, c.namedCustomer).
		WithHint("use a token with the roles agent and submitter; a task's calls have its customer without the %s header", customerHeader)
}

// applyCustomer charges an identified call to the customer that it names, or refuses the call.
func (c *call) applyCustomer() error {
	switch {
	case c.namedCustomer == "" || c.namedCustomer == c.who.Customer:
		return nil
	case c.who.Customer != "":
		return problem.CustomerDiffers.Errorf("the call names customer %q, but task %s has another customer", c.namedCustomer, c.who.Task).
			WithHint("omit the %s header, or call with the token instead of the task key", customerHeader)
	}
	if err := c.checkMayNameCustomer(); err != nil {
		return err
	}
	c.who.Customer = c.namedCustomer
	c.addsCustomer = true
	return nil
}

// isDirect reports whether an identified call names a customer and belongs to no task.
func (c *call) isDirect() bool { return c.namedCustomer != "" && c.who.Task == "" }

// identifyDirect is identify for a call that names a customer and no task.
func (n *Proxy) identifyDirect(ctx context.Context, c *call) error {
	if err := c.checkMayNameCustomer(); err != nil {
		return err
	}
	if !c.of.Registered {
		return problem.CredentialNotYours.Errorf("credential %s serves only the calls of tasks, and this call names a customer instead", c.name).
			WithHint("use a credential with --while registered; in a task, omit the %s header, or %s", customerHeader, taskKeyHint)
	}
	caller, q := api.CallerOf(ctx), c.agentQuery()
	key, now := authKey{token: caller.Token, agent: q.Agent, direct: true}, n.NowMillis()
	if last, ok := n.authorized.find(c.of, key); ok && now < last.until && caller.Token != "" {
		c.attributeTo(last.who)
		return nil
	}
	who, ok := n.directCaller(c, &caller, q)
	if !ok {
		return problem.CredentialNotYours.Errorf("%s may not use credential %s now", cmp.Or(q.Agent, caller.Name), c.name).
			WithHint("%s", missing(true, cmp.Or(c.of.Fleet, caller.Fleet)))
	}
	n.authorized.note(c.of, key, who, 0, now)
	c.attributeTo(who)
	return nil
}

// directCaller returns the agent and fleet of a direct call. A web server runs no agent, so it is enough that its token
// could register one under the token's name. That name comes first, so that the number of workers changes no attribution.
func (n *Proxy) directCaller(c *call, caller *api.Caller, q heldTasksRequest) (worker, bool) {
	if c.of.Fleet != "" && !caller.Sees(c.of.Fleet) { // a pool agent must hold one of the fleet's tasks
		return worker{}, false
	}
	fleet := cmp.Or(c.of.Fleet, caller.Fleet)
	who := worker{Agent: caller.Name, Fleet: fleet}
	ok := q.matchesAgent(caller.Name) && n.fleets.LocalHome(caller.Name).Fleet == ""
	if !ok {
		who, ok = n.registered(q.matchesAgent, caller, fleet)
	}
	return who, ok && caller.Sees(cmp.Or(who.Fleet, api.DefaultFleet))
}

// checkOneCustomer refuses a call that names no task if the choice of its task decides which customer's budget pays.
// Workers that share a token may run through any node, so it asks all nodes.
func (n *Proxy) checkOneCustomer(ctx context.Context, c *call) error {
	isUnnamed := c.tasks.Task == "" && c.who.Task != ""
	if !isUnnamed || c.usesNoBudget() || !n.budgets.LimitsCustomers() {
		return nil
	}
	for waited := time.Duration(0); ctx.Err() == nil; waited += ambiguityPoll {
		held, _, err := n.listHeld(ctx, c, false)
		if err != nil {
			return errUndetermined(err)
		}
		running := c.mayBeRunning(held, waited)
		isCurrent := slices.ContainsFunc(running, func(w worker) bool { return w.Task == c.who.Task })
		if !isCurrent && len(running) > 0 && c.tool == nil { // the first guess has ended, or has not started
			c.attributeTo(running[0])
		}
		own := n.customerAccounts(c, c.who)
		i := slices.IndexFunc(running, func(w worker) bool { return !slices.Equal(n.customerAccounts(c, w), own) })
		if i < 0 {
			c.customerIsCertain = c.customerIsCertain || len(own) > 0
			return nil
		}
		if waited >= reportDelay {
			return problem.CallNotAllowed.Errorf("a budget has limits for each customer, and this call could belong to task %s or %s, whose customers differ", c.who.Task, running[i].Task).
				WithHint("%s", taskKeyHint)
		}
		route.Sleep(ctx, ambiguityPoll)
	}
	return ctx.Err()
}

// mayBeRunning returns the held tasks that can have made a call, once it has waited for reports of their starts. A task
// is omitted only if its agent reports starts, and has not started it.
func (c *call) mayBeRunning(held []worker, waited time.Duration) (running []worker) {
	for _, w := range held {
		hasStartedAnother := slices.ContainsFunc(held, func(other worker) bool { return other.Agent == w.Agent && other.Started })
		prefetches := w.StartKnownIn == streamReportDelay && w.Task != c.who.Task
		isQueued := !w.Started && waited >= w.StartKnownIn && (hasStartedAnother || prefetches)
		isServed := c.agentQuery().matchesAgent(w.Agent) && (c.of.Fleet == "" || c.of.Fleet == w.Fleet)
		if isServed && !isQueued && !w.Requeued {
			running = append(running, w)
		}
	}
	return running
}

// customerAccounts returns the customer's accounts that could refuse a call if it belonged to w's task.
func (n *Proxy) customerAccounts(c *call, w worker) []control.AccountID {
	x := control.Call{Credential: c.name}
	w.attribute(&x)
	return n.budgets.CustomerAccounts(&x, c.quote.Free)
}

// noteHeldClasses passes the data classes of the caller's tasks to the action of a direct tool call, which has no creator.
func (t *toolCall) noteHeldClasses(ctx context.Context, held []worker) error {
	for i := range held {
		classes, err := t.call.n.currentClasses(ctx, &held[i])
		if err != nil {
			return errUndetermined(err)
		}
		t.heldClasses = append(t.heldClasses, classes...)
	}
	return nil
}
