package tasks

import (
	"cmp"
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/keyowner"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// builder holds the values that the commands of one request share.
type builder struct {
	by                      string
	now                     int64
	owners                  keyowner.Owners // the shards of tasks with an idempotency key
	keyless                 uint32          // the shard of tasks without an idempotency key
	pinned                  bool            // keyless also overrides a task's affinity
	serial                  uint64          // of the first task's ID
	traceparent, tracestate string          // for tasks that have none
	child                   bool            // digests omit the parent and session, so that several parents can find a task by its key
	salted                  bool            // digests are salted whatever the rules say
	message                 bool            // the tasks are those of messages to keys, which inherit no customer
	format, customerFormat  formatCheck
	toolCall                toolCall

	inherited inheritance // by the tasks with the creator, parent and customer of the following task
	like      *api.TaskSpec
}

// newBuilder validates the size and the caller of a request. items names its tasks in the error.
func (n *Tasks) newBuilder(ctx context.Context, size int, items string) (builder, error) {
	b := builder{by: api.CallerOf(ctx).Name, now: n.LedgerMillis(), serial: n.Random() >> 1}
	if size > MaxSubmit {
		return b, problem.BatchTooLarge.Errorf("the request has %d %s; the limit is %d", size, items, MaxSubmit)
	}
	if e := spec.CheckBy(b.by); e != nil {
		return b, e
	}
	if trace := api.TraceparentOf(ctx); spec.IsTraceparent(trace) {
		b.traceparent, b.tracestate = trace, api.TracestateOf(ctx)
	}
	return b, nil
}

// taskID returns the ID of the i-th task. Ascending IDs keep a batch adjacent in storage.
func (b *builder) taskID(shard uint32, i int) ledger.TaskID {
	return ledger.NewTaskID(shard, b.now, b.serial+uint64(i))
}

// ownersOf routes the idempotency keys of a request.
func (n *Tasks) ownersOf(ctx context.Context, specs []api.TaskSpec) keyowner.Owners {
	return keyowner.Find(ctx, n.Router, len(specs), func(i int) (string, string) { return specs[i].FleetID, specs[i].IdempotencyKey })
}

func (n *Tasks) shardOf(b *builder, task *task.Spec) uint32 {
	if task.Key != "" {
		return b.owners.Of(task.Fleet, task.Key)
	}
	if b.pinned {
		return b.keyless
	}
	return n.KeylessShard(task, b.keyless)
}

// checkedCommand is taskCommand with the checks that need cluster state.
func (n *Tasks) checkedCommand(ctx context.Context, b *builder, plain *task.Submit, s *api.TaskSpec, i int, action *api.ActionRequest) (ledger.Command, *task.Ruled, *api.Error) {
	if err := n.requireAffinityFormat(ctx, &b.format, s); err != nil {
		return nil, nil, err
	}
	if err := n.requireCustomerFormat(ctx, &b.customerFormat, s.Customer); err != nil {
		return nil, nil, err
	}
	if b.like == nil || !inheritsAlike(b.like, s) {
		inherited, err := n.inheritanceFor(ctx, b, s, action != nil)
		if err != nil {
			return nil, nil, err
		}
		b.inherited = inherited
		b.like = s
	}
	c, ruled, err := n.taskCommand(b, plain, s, i, action)
	if err == nil {
		err = b.inherited.rejection
	}
	if err == nil && (b.child || action != nil) {
		err = n.checkGrant(ctx, c, s)
	}
	if err == nil && action != nil {
		err = n.rules.Fleets.CheckPaused(spec.DeclaredID(c), spec.DeclaredSpec(c))
	}
	if err == nil {
		err = n.admissible(ctx, c)
	}
	return c, ruled, err
}

// inheritsAlike reports whether two tasks of one request get the same [inheritance].
func inheritsAlike(a, b *api.TaskSpec) bool {
	sameOrigin := a.ParentTaskID == b.ParentTaskID && a.CreatorTaskID == b.CreatorTaskID
	return sameOrigin && a.FleetID == b.FleetID && a.Customer == b.Customer
}

// parseTask fills in task and returns its terms. has is false if the request sets none of them.
func (n *Tasks) parseTask(task *task.Spec, s *api.TaskSpec, by string, now int64) (terms task.Terms, has bool, err *api.Error) {
	if err = n.ParseSpecInto(task, s, now); err != nil {
		return terms, false, err
	}
	task.SubmittedBy = by
	if terms, has, err = n.ParseTerms(s, task); err != nil {
		return terms, false, err
	}
	terms.Gate, err = n.quality.ParseTaskGate(s.Gate, s.Target)
	return terms, has, err
}

// markExplicitRetries notes a retry option that has its default value, because any option also applies in an outage.
func (n *Tasks) markExplicitRetries(task *task.Spec, asked *api.RetryPolicy) {
	if asked != nil && *asked != (api.RetryPolicy{}) && task.Retry.IsDefault() {
		task.Retry.Explicit = n.FormatOf(spec.ControlShard) >= ledger.Format6
	}
}

// taskCommand validates the i-th task of a request, evaluates the rules and returns its command, which is plain
// if the task has no terms. action is nil for a queued task. The command is returned even if name validation or a
// rule rejects the task, because the idempotency key may match a stored task.
func (n *Tasks) taskCommand(b *builder, plain *task.Submit, s *api.TaskSpec, i int, action *api.ActionRequest) (ledger.Command, *task.Ruled, *api.Error) {
	var agent, instance, node string
	if action != nil {
		agent, instance, node = action.AgentID, action.InstanceID, n.ID.NodeID
	}
	submitted := &plain.Spec
	terms, has, err := n.parseTask(submitted, s, cmp.Or(b.by, agent), b.now)
	if err != nil {
		return nil, nil, err
	}
	terms.Self, submitted.Provenance = action != nil, b.inherited.provenance
	if !terms.Self { // no handler performs an action
		n.declareResultClass(submitted)
	}
	n.markExplicitRetries(submitted, s.RetryPolicy)
	hashed := submitted
	if b.child && submitted.Key != "" {
		hashed = new(*submitted)
		hashed.Parent, hashed.Session = ledger.TaskID{}, ""
	}
	id := b.taskID(n.shardOf(b, submitted), i)
	hash := task.DeclareHash(hashed, &terms) // hash the request before inheritance and rules modify it
	if s.Priority == "" && b.inherited.priority != "" {
		submitted.Priority, _ = task.ParsePriority(b.inherited.priority) // a node has rendered it
	}
	if b.toolCall.kind != task.NoToolCall {
		terms.ToolCall = b.toolCall.kind
		submitted.Context = b.toolCall.context
	}
	if err = n.addClusterGates(&terms, submitted); err != nil {
		return nil, nil, err
	}
	if b.salted {
		terms.Salt = rules.NewSalt()
	}
	err = spec.CheckNew(submitted, &terms, b.now)
	if err == nil && terms.Self {
		err = spec.CheckText("agent_id or instance_id", agent, instance)
	}
	var ruled *task.Ruled
	if err == nil {
		ruled, err = n.rules.Rule(id, hash, submitted, &terms, agent)
	}
	trace, state := s.Traceparent, s.Tracestate
	if trace == "" {
		trace, state = b.traceparent, b.tracestate
	}
	submitted.Context = spec.Traced(submitted.Context, trace, state) // added after hashing, so that the trace does not affect the digest
	if has || terms.Self || b.salted || len(terms.Gate) > 0 || terms.Classification != "" || terms.Approvers > 0 || submitted.Guarantee == ledger.ExactlyOnce {
		return &task.Declare{ID: id, RequestHash: hash, Spec: *submitted, Terms: terms, Agent: agent, Node: node, Instance: instance}, ruled, err
	}
	plain.ID, plain.RequestHash = id, hash
	return plain, ruled, err
}
