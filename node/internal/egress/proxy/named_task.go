package proxy

// A call names its lease with a task API key, or its task with a header. The shard's leader decides whether the caller holds
// that lease, so it does not matter through which node the lease was granted or renewed.
//
// Invariants:
//   - A call that names a current lease of its caller belongs to that lease, and no other task affects it,
//     except for the data classes of a key that may be cached; see mayBeCached.
//   - A revoked lease, such as that of a cancelled task, is refused until its handler reports an outcome or its task
//     completes. A node remembers it for at least lease.MinRevokedFor.
//   - Any other ended lease is refused too, unless the name may come from a cached client; see ignoreName.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/taskkey"
)

const taskKeyHint = "use the task key as the API key (see quorate help model-calls/task-api-keys), or name the task in the " + taskHeader + " header"

// leaseName returns the lease that a call names. Its epoch is 0 if the name comes from the header.
func (c *call) leaseName() taskkey.Key {
	key, header := taskkey.Parse(apiKeyOf(c.in)), c.in.Header.Get(taskHeader)
	overridden := key.Reusable && header != "" && header != key.Task
	if key.Task == "" || overridden {
		return taskkey.Key{Task: header, Reusable: true}
	}
	return key
}

// identifyNamed is identify for a call that names a lease.
func (n *Proxy) identifyNamed(ctx context.Context, c *call, name taskkey.Key) error {
	id, _ := ledger.ParseTaskID(name.Task) // an invalid ID matches nothing
	cached, _ := n.confirmed.get(id)
	if n.NowMillis() < cached.until && c.holds(cached.who, name) && n.isCurrent(ctx, id, cached.epoch) {
		c.bind(cached.who)
		return nil
	}
	t, err := n.readNamed(ctx, name)
	if err != nil {
		return errUndetermined(err)
	}
	holder, err := n.describeHolder(ctx, &t)
	switch {
	case err != nil && !errors.Is(err, errNotHeld):
		return errUndetermined(err)
	case c.holds(holder, name):
		c.bind(holder)
		return nil
	case c.isSessionMessage():
		return n.identifyUnnamed(ctx, c)
	case !n.isVisible(ctx, &t):
		t = api.Task{}
	}
	switch {
	case awaitsRenewal(&t, name):
		return errUnconfirmed(name.Task)
	case !name.Reusable:
		return c.errNotHolder(name)
	}
	return n.ignoreName(ctx, c, name, &t, holder)
}

// holds reports whether a lease is the named one, and lets the caller use the credential.
func (c *call) holds(w worker, name taskkey.Key) bool {
	q := c.agentQuery()
	isNamed := w.Task != "" && (name.Epoch == 0 || name.Epoch == w.Epoch)
	if name.Epoch != 0 { // it determines the agent
		q.Agent = ""
	} else {
		q.Agent = c.namedAgent()
	}
	isAssigned := !w.declared || c.of.Registered // an agent can declare an action at any time
	isServed := isAssigned && (q.Fleet == "" || q.Fleet == w.Fleet)
	isCallers := q.matchesAgent(w.Agent) && c.n.mayCharge(q.Caller, w.Agent, w.Fleet)
	return isNamed && isServed && isCallers
}

// bind attributes a call to the lease that it names.
func (c *call) bind(who worker) {
	c.attributeTo(who)
	c.tasks.Agent = who.Agent
	c.tasks.Task = who.Task
}

// mayBeCached reports whether a call that is bound to a lease may carry the data of its agent's other tasks. A program
// can cache a reusable key for all its tasks. The SDKs' transports add the header, and --while lease rules out caching.
func (c *call) mayBeCached() bool {
	return !c.of.NeedsLease && c.in.Header.Get(taskHeader) == "" && taskkey.Parse(apiKeyOf(c.in)).Reusable
}

// isCurrent reports whether the shard's leader still has a lease. It needs no quorum and reads no payload, so every call
// can ask. A deposed leader's mistake lasts only until the cached confirmation expires.
func (n *Proxy) isCurrent(ctx context.Context, id ledger.TaskID, epoch uint64) bool {
	if n.FormatOf(spec.ControlShard) < ledger.Format7 {
		return false
	}
	current, err := route.QueryLeader(ctx, n.Router, id.Shard(), route.MethodLeaseEpoch, id, n.leaseEpochHere)
	return err == nil && current == epoch
}

// leaseEpochHere runs on a shard's leader. It returns the epoch of a task's lease, or 0 if there is none.
func (n *Proxy) leaseEpochHere(_ context.Context, id ledger.TaskID) (_ uint64, err error) {
	replica, table := n.TaskShard(id.Shard()), n.LeaseTable(id.Shard())
	if replica == nil || table == nil {
		return 0, nil
	}
	var stored task.Task
	replica.View(func(s *task.Tasks) { stored, _, err = s.Peek(id) })
	_, epoch, leased := table.Overlay(id)
	if err != nil || !leased || stored.State.Terminal() {
		return 0, err
	}
	return epoch, nil
}

// readNamed returns the named task or its tombstone, or a zero task. It waits briefly for a renewal after a failover.
func (n *Proxy) readNamed(ctx context.Context, name taskkey.Key) (api.Task, error) {
	for waited := time.Duration(0); ; waited += streamReportDelay {
		t, err := n.tasks.Task(spec.WithTombstones(ctx), name.Task, 0)
		if isGone(err) {
			return api.Task{}, nil
		}
		waits := waited < reportDelay && awaitsRenewal(&t, name) && n.isVisible(ctx, &t)
		if err != nil || !waits {
			return t, err
		}
		route.Sleep(ctx, streamReportDelay)
	}
}

// awaitsRenewal reports whether the named lease may have vanished with a leader. Its next renewal restores it.
func awaitsRenewal(t *api.Task, name taskkey.Key) bool {
	return t.State == "ready" && t.Epoch < name.Epoch
}

// ignoreName treats a call as unnamed if its name may be left over from an earlier attempt, in a client that the program
// has cached. Otherwise it refuses the call. t is zero if the caller cannot see it.
func (n *Proxy) ignoreName(ctx context.Context, c *call, name taskkey.Key, t *api.Task, holder worker) error {
	if err := n.checkNotRevoked(ctx, c, name, t); err != nil {
		return err
	}
	isKey := name.Epoch != 0
	needsTask := !c.of.Registered || len(c.of.DataClasses) > 0
	wasCancelled := t.State == "cancelled" && t.AgentID != ""
	switch {
	case !isKey && wasCancelled && c.tool != nil:
		return c.errNotHolder(name)
	case !isKey && needsTask && t.State == "ready", !isKey && c.tool != nil && c.of.Registered:
		return errUnconfirmed(name.Task)
	case c.of.NeedsLease, !isKey && needsTask && t.State != "completed":
		return c.errNotHolder(name)
	case c.in.Header.Get(taskHeader) != "" && c.holds(holder, taskkey.Key{}): // the task's next attempt
		c.bind(holder)
		return nil
	}
	if err := n.identifyUnnamed(ctx, c); err != nil {
		return err
	}
	state, _ := ledger.ParseState(t.State) // an unknown state is not terminal
	switch {
	case (isKey || wasCancelled) && c.who.Task == "":
		return c.errNotHolder(name)
	case isKey, t.TaskID == "", state.Terminal():
		return nil
	case n.mayEscapeBudget(c, t):
		return errUnconfirmed(name.Task)
	}
	c.who = worker{Agent: c.who.Agent, Fleet: c.who.Fleet} // without an epoch, the call may still be the named task's
	return nil
}

// checkNotRevoked refuses a call whose lease was taken from a handler that has not yet reported an outcome.
func (n *Proxy) checkNotRevoked(ctx context.Context, c *call, name taskkey.Key, t *api.Task) error {
	if t.State == "completed" {
		return nil
	}
	c.tasks = c.agentQuery()
	if t.TaskID == "" {
		return n.checkNotRevokedHere(c, name)
	}
	held, revoked, err := n.listHeld(ctx, c, true)
	if err != nil {
		return errUndetermined(err)
	}
	if t.State == "cancelled" { // the holder's node may have yet to learn that
		revoked = append(revoked, held...)
	}
	if slices.ContainsFunc(revoked, func(w worker) bool { return w.Task == t.TaskID && (name.Epoch == 0 || name.Epoch == w.Epoch) }) {
		return c.errNotHolder(name)
	}
	return nil
}

// checkNotRevokedHere is checkNotRevoked for a deleted task. It asks only this node, which is the worker's own for an
// SDK's client. Every long-lived cached client names a deleted task, and its calls must not wait for other nodes.
func (n *Proxy) checkNotRevokedHere(c *call, name taskkey.Key) error {
	id, _ := ledger.ParseTaskID(name.Task) // an invalid ID matches nothing
	for _, h := range n.agents.Holds.RevokedFrom(n.agentsOf(c.tasks)) {
		if h.ID == id && (name.Epoch == 0 || name.Epoch == h.Epoch) {
			return c.errNotHolder(name)
		}
	}
	return nil
}

// mayEscapeBudget reports whether a budget would count a call only if it belonged to a task.
func (n *Proxy) mayEscapeBudget(c *call, t *api.Task) bool {
	return slices.ContainsFunc(n.secrets.Budgets(), func(b *control.Budget) bool {
		if b.Credential != "" && b.Credential != c.name || b.Fleet != "" && b.Fleet != t.FleetID {
			return false
		}
		perTask := b.Limit(control.MeterTaskTokens) > 0 || b.Limit(control.MeterTaskNano) > 0
		perCustomer := b.Extension.EachCustomer && t.Customer != c.namedCustomer
		return perTask || perCustomer || b.Fleet != "" && b.Fleet != c.who.Fleet
	})
}

func (c *call) errNotHolder(name taskkey.Key) error {
	return problem.CredentialNotYours.Errorf("the caller's lease on task %.64q has ended, or credential %s does not serve that task's agent or fleet", name.Task, c.name).
		WithHint("stop working on that task; a client that outlives a task must send each attempt's own key, see quorate help model-calls/task-api-keys")
}

func errUnconfirmed(task string) *api.Error {
	return problem.NotThereYet.Errorf("the caller's lease on task %.64q cannot be confirmed, and the controls of that task apply to the call", task).
		WithHint("call again shortly; if the agent no longer holds that task, stop working on it, or correct the task API key or the %s header", taskHeader)
}
