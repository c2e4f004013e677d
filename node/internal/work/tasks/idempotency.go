package tasks

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/keyowner"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// A request that repeats an idempotency key is normally matched by its digest. If the digests
// differ, the shard's leader compares the requests semantically, ignoring the order of JSON object
// members and allowing for relative delays and deadlines. An equivalent request is then replayed
// with the stored digest.

// compareRequest asks the leader whether a command is equivalent to a stored task.
type compareRequest struct {
	ID      ledger.TaskID `json:"id"`
	Command []byte        `json:"command"`         // a Submit or Declare
	Child   bool          `json:"child,omitempty"` // ignore the parent and the session

	AnyDeadline bool `json:"any_deadline,omitempty"` // a node before 0.5.0 compares it nevertheless
}

type compareResponse struct {
	Same    bool   `json:"same,omitempty"`
	Digest  []byte `json:"digest,omitempty"`  // digest of the stored task
	Differs string `json:"differs,omitempty"` // name of the first field that differs
	More    bool   `json:"more,omitempty"`    // the request adds a command line that the stored task lacks

	LostHistory bool `json:"lost_history,omitempty"` // the same parent created the stored child before a loss of history
}

// durationSlack is the tolerance for comparing delays and deadlines relative to their requests'
// arrival. A client computes them before its first attempt, and retries for 10 s by default.
const durationSlack = 30 * time.Second

func (n *Tasks) compareLocal(ctx context.Context, q compareRequest) (compareResponse, error) {
	m, err := n.CurrentShard(ctx, q.ID.Shard())
	if err != nil {
		return compareResponse{}, err
	}
	c, err := ledger.DecodeCommand(q.Command)
	if err != nil {
		return compareResponse{}, problem.Internal(err)
	}
	t, evicted, err := taskOrTombstone(m, q.ID)
	if err != nil {
		return compareResponse{}, err
	}
	if asked := spec.DeclaredSpec(c); n.Cfg.Clock.Gap() > 0 { // both were converted to ledger time, with different gaps
		t.Spec.DeadlineMillis, t.Spec.NotBeforeMillis = ifBothSet(t.Spec.DeadlineMillis, asked.DeadlineMillis), ifBothSet(t.Spec.NotBeforeMillis, asked.NotBeforeMillis)
	}
	if q.AnyDeadline {
		t.Spec.DeadlineMillis = spec.DeclaredSpec(c).DeadlineMillis
	}
	lost := false
	if asked := spec.DeclaredSpec(c); q.Child {
		m.View(func(x *task.Tasks) { lost = t.Spec.Parent == asked.Parent && t.CreatedMillis <= x.LostUntilMillis() })
		t.Spec.Parent, t.Spec.Session = asked.Parent, asked.Session
	}
	ignoreOptions(&t.Task, c, n.Declarations.Covers(t.Spec.Fleet, t.Spec.Action, t.Spec.Target))
	if t.Trimmed != nil && !evicted { // compare it like a tombstone
		t.Fingerprint, evicted = *t.Trimmed, true
	}
	if evicted {
		terms := termsOf(&t.Task)
		task.StripPayloads(&t.Spec, &terms)
		t.Txn = &task.Txn{Terms: terms}
		differs := differingFromTombstone(&t, c)
		return compareResponse{Same: differs == "", Digest: t.RequestHash[:], Differs: differs, LostHistory: lost}, nil
	}
	differs := differing(&t.Task, c)
	_, said := api.PerformanceIn(t.Spec.Context)
	return compareResponse{Same: differs == "", Digest: t.RequestHash[:], Differs: differs, More: differs == commandField && !said, LostHistory: lost}, nil
}

// RepeatsChild reports whether a child's request repeats a stored task or its tombstone, apart from the deadline.
// It changes nothing. A request that is not valid repeats no task.
func RepeatsChild(ctx context.Context, n *Tasks, s api.TaskSpec, stored *api.Task) (bool, error) {
	id, err := ledger.ParseTaskID(stored.TaskID)
	if err != nil {
		return false, err
	}
	b, err := n.newBuilder(ctx, 1, "children")
	if err != nil {
		return false, err
	}
	b.owners = keyowner.Find(ctx, n.Router, 1, func(int) (string, string) { return s.FleetID, s.IdempotencyKey })
	b.child = true
	s.Deadline = nil
	c, _, _ := n.checkedCommand(ctx, &b, new(task.Submit), &s, 0, nil) // rules apply only to new tasks
	if c == nil {
		return false, nil
	}
	q := compareRequest{ID: id, Command: c.Append(nil), Child: true, AnyDeadline: true}
	r, err := route.OnLeader(ctx, n.Router, id.Shard(), route.MethodMatchesKey, q, n.compareLocal)
	return r.Same, err
}

// ignoreOptions gives t, a copy of a stored task, the options of c that a deploy may have changed. Those that only tune
// the attempts never make a different request. The others do, unless the capability has a declaration.
func ignoreOptions(t *task.Task, c ledger.Command, declared bool) {
	asked := spec.DeclaredSpec(c)
	var terms task.Terms
	if d, ok := c.(*task.Declare); ok {
		terms = d.Terms
	}
	if terms.Self { // an action has no handler
		return
	}
	was := termsOf(t)
	t.Spec.Retry = asked.Retry
	t.Spec.LeaseMillis = asked.LeaseMillis
	t.Spec.Priority = asked.Priority
	was.AttemptMillis = terms.AttemptMillis
	if declared {
		t.Spec.DeadlineMillis = asked.DeadlineMillis
		t.Spec.Guarantee = asked.Guarantee
		t.Spec.Verify = asked.Verify
		t.Spec.Approval = asked.Approval
		t.Spec.Compliance = asked.Compliance
		was.Limit = terms.Limit
	}
	if t.Txn != nil || was.AttemptMillis != 0 || was.Limit != nil {
		t.Txn = &task.Txn{Terms: was}
	}
}

const commandField = "the command"

// differing returns the name of the first field in which c differs from t, or "" if they are
// equivalent.
func differing(t *task.Task, c ledger.Command) string {
	asked, had := spec.DeclaredSpec(c), &t.Spec
	var terms, was task.Terms
	if d, ok := c.(*task.Declare); ok {
		terms = d.Terms
	}
	if t.Txn != nil {
		was = t.Txn.Terms
	}
	now := spec.DeclaredID(c).Millis()
	for _, f := range []struct {
		name string
		same bool
	}{
		{"fleet_id", had.Fleet == asked.Fleet},
		{"action", had.Action == asked.Action},
		{"target", had.Target == asked.Target},
		{"the task type (queued task or declared action)", was.Self == terms.Self},
		{"input", text.Same(had.Input, asked.Input) || t.Steps.Continuations > 0}, // the first input is gone
		{"context", text.Same(contextWithoutCommand(had.Context), contextWithoutCommand(asked.Context))},
		{"description", had.Description == asked.Description},
		{"session_id", had.Session == asked.Session},
		{"parent_task_id", had.Parent == asked.Parent},
		{"affinity", had.Affinity == asked.Affinity},
		{"affinity_wait_seconds", had.AffinityWaitMillis == asked.AffinityWaitMillis},
		{"priority", had.Priority == asked.Priority},
		{"guarantee", sameLevel(had, &was, asked, &terms)},
		{"retry_policy", had.Retry == asked.Retry},
		{"lease_seconds", had.LeaseMillis == asked.LeaseMillis},
		{"attempt_timeout_seconds", was.AttemptMillis == terms.AttemptMillis},
		{"limit", was.Limit == terms.Limit || was.Limit != nil && terms.Limit != nil && *was.Limit == *terms.Limit},
		{"deadline", sameTime(had.DeadlineMillis, t.CreatedMillis, asked.DeadlineMillis, now)},
		{"not_before", sameTime(had.NotBeforeMillis, t.CreatedMillis, asked.NotBeforeMillis, now)},
		{"after", sameTasks(had.After, asked.After)},
		{"on_dependency_failure", was.SkipDependents == terms.SkipDependents},
		{"reversible", had.Reversible == asked.Reversible},
		{"rollback", text.Same(had.Rollback, asked.Rollback)},
		{"verify", text.Same(had.Verify, asked.Verify)},
		{"approval", text.Same(had.Approval, asked.Approval)},
		{"compliance", text.Same(had.Compliance, asked.Compliance)},
		{"snapshot", text.Same(was.Snapshot, terms.Snapshot)},
		{commandField, sameCommand(t, had.Context, asked.Context)}, // must be last: callers assume that all other fields match
	} {
		if !f.same {
			return f.name
		}
	}
	return ""
}

// sameLevel reports whether two guarantee levels match, ignoring any difference that arose because a rule
// raised the level.
func sameLevel(had *task.Spec, was *task.Terms, asked *task.Spec, terms *task.Terms) bool {
	return had.Guarantee == asked.Guarantee || had.Guarantee > asked.Guarantee && was.Rule != "" || had.Guarantee < asked.Guarantee && terms.Rule != ""
}

// sameTime reports whether the times a and b are equal, or whether the durations (a - from) and (b - now) are
// within durationSlack of each other.
func sameTime(a, from, b, now int64) bool {
	if a == b || a == 0 || b == 0 {
		return a == b
	}
	apart := (a - from) - (b - now)
	return max(apart, -apart) <= durationSlack.Milliseconds()
}

// ifBothSet returns asked if neither time is zero, and had otherwise.
func ifBothSet(had, asked int64) int64 {
	if had == 0 || asked == 0 {
		return had
	}
	return asked
}

// sameTasks reports whether a and b contain the same IDs, in any order.
func sameTasks(a, b []ledger.TaskID) bool {
	sorted := func(list []ledger.TaskID) []ledger.TaskID {
		list = slices.Clone(list)
		slices.SortFunc(list, ledger.TaskID.Compare)
		return slices.Compact(list)
	}
	return len(a) == 0 && len(b) == 0 || slices.Equal(sorted(a), sorted(b))
}

// sameCommand reports whether two requests run the same command line. A request that omits the command
// matches any task that has started or finished. It matches a task that has not started only if the stored
// task has no command and needs no approval.
func sameCommand(t *task.Task, had, asked json.RawMessage) bool {
	was, said := api.PerformanceIn(had)
	is, says := api.PerformanceIn(asked)
	switch {
	case !said && !says:
		return true
	case said && says:
		return was.StdinDigest == is.StdinDigest && was.CommandDigest == is.CommandDigest && (was.CommandDigest != "" || slices.Equal(was.Command, is.Command))
	}
	return !said && t.Txn != nil && t.Txn.Terms.Approvers == 0 || t.State != ledger.StateSubmitted && t.State != ledger.StateAwaitingApproval && t.State != ledger.StateReady
}

// contextWithoutCommand returns a task context without its traceparent and command description.
func contextWithoutCommand(context json.RawMessage) json.RawMessage {
	_, context = spec.Untraced(context)
	if _, ok := api.PerformanceIn(context); !ok {
		return context
	}
	return api.WithoutPerformance(context)
}

// recheckReusedKeys rechecks the requests whose digest does not match the task stored under their key. It replays
// each equivalent request, and adds the name of the mismatched field to the error of each other one.
func (n *Tasks) recheckReusedKeys(ctx context.Context, b *admission) {
	var list []rules.Reused
	for i := range b.verdicts {
		list = b.rulings.ReusedKey(list, i, b.cmds[i], b.verdicts[i].Error)
	}
	var same rules.Rulings
	var dissents []*task.Refused
	for _, x := range list {
		if s, ok := x.Cmd.(*task.Sealed); ok {
			x.Cmd = s.Open()
		}
		a, err := route.OnLeader(ctx, n.Router, x.ID.Shard(), route.MethodMatchesKey, compareRequest{ID: x.ID, Command: x.Cmd.Append(nil)}, n.compareLocal)
		switch {
		case err != nil && n.FormatOf(spec.ControlShard) >= ledger.Format3: // the request may be equivalent
			b.replay(x.I, x.Cmd, route.CommandResult{Err: err})
			continue
		case err != nil || len(a.Digest) != 32: // the leader may run a release that cannot compare
			continue
		case a.More:
			if err := n.restate(ctx, x, [32]byte(a.Digest)); err != nil {
				b.replay(x.I, x.Cmd, route.CommandResult{Err: err})
				continue
			}
			h := spec.DeclaredHash(x.Cmd)
			a.Digest = h[:]
		case !a.Same:
			b.verdicts[x.I].Error.Detail += ": " + a.Differs + " differs"
			dissents = append(dissents, n.dissentOf(ctx, x, a.Differs))
			continue
		}
		switch c := x.Cmd.(type) {
		case *task.Declare:
			c.RequestHash = [32]byte(a.Digest)
		case *task.Submit:
			c.RequestHash = [32]byte(a.Digest)
		}
		same.Asked = append(same.Asked, rules.Asked{I: x.I, Cmd: x.Cmd})
	}
	n.rules.ReplayStored(ctx, &same, b.replay)
	if b.operation == "submit" { // servers declare actions to find a free key
		n.recordDissents(ctx, dissents)
	}
}

// restate adds the command line to an action that was declared without one and has not started, so
// that approvers see what will run.
func (n *Tasks) restate(ctx context.Context, x rules.Reused, was [32]byte) error {
	if err := n.Upgraded(ctx, "adding a command to an action that is already declared"); err != nil {
		return err
	}
	c := &task.Restate{ID: x.ID, Was: was, RequestHash: spec.DeclaredHash(x.Cmd), Context: spec.DeclaredSpec(x.Cmd).Context}
	a := n.Do(ctx, x.ID.Shard(), []ledger.Command{c})[0]
	if a.Err != nil {
		return a.Err
	}
	if a.Outcome.Code != ledger.OK {
		return problem.Refused(a.Outcome, x.ID)
	}
	return nil
}

// listByKey returns the task that has the filter's idempotency key, if it also matches the other conditions.
// It reads one row of one shard.
func (n *Tasks) listByKey(ctx context.Context, f api.TaskFilter, hidden []string) (api.TaskPage, error) {
	page := api.TaskPage{Tasks: []api.Task{}}
	if err := n.RequireFormat(ctx, ledger.Format3, "finding a task by its idempotency key"); err != nil { // an older leader would ignore the key
		return page, err
	}
	f.FleetID = cmp.Or(f.FleetID, api.DefaultFleet)
	f.Partial = false // no other shard can answer
	key := f.IdempotencyKey
	for _, scope := range append([]string{""}, n.keyScopes(f.FleetID)[f.FleetID]...) { // the fleet's own task, or else a link's copy
		f.IdempotencyKey = scope + key
		err := keyowner.At(ctx, n.Router, f.FleetID, f.IdempotencyKey, func(shard uint32) error {
			a, err := n.listShard(ctx, route.MethodTasks, listRequest{Shard: shard, Filter: f, Hidden: hidden})
			page.Tasks = append(page.Tasks, a.Tasks...)
			return err
		})
		if err != nil || len(page.Tasks) > 0 {
			return page, err
		}
	}
	return page, nil
}

// checkKeyOwner fails if a shard has no task with an idempotency key, and has passed the key on to a newer shard.
func checkKeyOwner(m *route.TaskMachine, fleet, key string) (err error) {
	hash, movable := ledger.MovableKey(fleet, key)
	m.View(func(t *task.Tasks) {
		if !movable || !t.PassesOn(&hash) {
			return
		}
		if _, found, bad := t.PeekKey(fleet, key); bad != nil {
			err = problem.Internal(bad)
		} else if !found {
			err = problem.KeyMoved()
		}
	})
	return err
}
