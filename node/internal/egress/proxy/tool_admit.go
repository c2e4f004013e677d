package proxy

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

const (
	toolLease      = time.Minute          // renewed while the call lasts
	admitTimeout   = 30 * time.Second     // for all declarations of one call
	instancePrefix = tasks.ToolCallPrefix // marks the leases that the proxy holds for an agent
)

// toolCall is a call of an MCP tool, and the action that stands for it.
type toolCall struct {
	call     *call
	creators []string // the tasks that it may be part of, sorted
	revoked  []worker // other tasks whose handlers may still run

	heldClasses    []string // of the caller's tasks, if the call is direct
	commonCustomer string   // that of all creators, if there are several

	lease api.Claim // set by admit, like the next two fields
	task  string
	keyed bool // the action belongs to a series; see tool_approval.go

	masked maskedValues // set by admit

	resumable bool // the caller has an event ID with which it can resume the response

	endOnce sync.Once
	ending  chan toolEnding // capacity 1
	settled chan struct{}   // closed once the ending is stored
}

// admit declares the call's action. If it returns nil, the action has a lease, and the caller must call forward.
func (t *toolCall) admit(ctx context.Context) error {
	// A caller who leaves must not interrupt a declaration, or nobody would settle its lease.
	ctx, cancel := context.WithTimeout(t.withCreators(context.WithoutCancel(ctx)), admitTimeout)
	defer cancel()
	err := t.declareAction(ctx)
	if e := problem.FromOrNil(err); e != nil && e.Code == "creator_ambiguous" {
		if len(t.creators) <= 1 {
			return e.WithHint("configure the MCP client to name its task in the %s header, or wait until the lost task's handler has returned or its lease is forgotten, usually after 10 minutes", taskHeader)
		}
		return e.WithHint("%s", nameTaskHint)
	}
	return err
}

func (t *toolCall) withCreators(ctx context.Context) context.Context {
	classes, _ := t.revokedClasses()
	for _, class := range t.heldClasses {
		if task.Sensitive(class) && !slices.Contains(classes, class) {
			classes = append(classes, class)
		}
	}
	ctx = tasks.WithParentClasses(ctx, classes)
	if t.commonCustomer != "" { // the action gets no ancestor from which it could inherit it
		ctx = tasks.WithStatedCustomers(ctx)
	}
	if len(t.creators) == 1 {
		return api.WithCreator(ctx, t.creators[0])
	}
	return tasks.WithPossibleCreators(api.WithCreator(ctx, ""), t.creators)
}

// declareAction declares an action without an idempotency key, so that identical calls all run. Only an action that
// needs approval or exactly_once gets a key.
func (t *toolCall) declareAction(ctx context.Context) error {
	n, action := t.call.n, t.action(ctx)
	ctx, err := t.markAction(ctx, &action)
	if err != nil {
		return err
	}
	approvals, refusal := n.tasks.ApprovalsFor(ctx, &action)
	if needsKey(refusal) && len(t.creators) > 1 { // a retry beside other tasks would start another series
		return problem.CreatorAmbiguous.Errorf("the call must happen exactly once, and may be part of task %s or %s", t.creators[0], t.creators[1])
	}
	if needsKey(refusal) && len(t.revoked) > 0 {
		return problem.CreatorAmbiguous.Errorf("the call must happen exactly once, and may be part of task %s, which the agent has lost", t.revoked[0].Task)
	}
	if approvals > 0 || needsKey(refusal) {
		return t.declareInSeries(ctx, action)
	}
	v := t.declare(ctx, action) // also if it will be refused, because that records the rule's decision
	switch {
	case v.Decision == api.DecisionGo:
		return nil
	case v.Decision == api.DecisionWait: // the rules have just changed, and no later call could find this action
		if _, err := n.tasks.Cancel(ctx, v.TaskID, "replaced by a request that a later call can use"); err != nil {
			return err
		}
	case !needsKey(v.Error):
		return refusalOf(v)
	}
	return t.declareInSeries(ctx, action)
}

// markAction masks the action's input, and returns the context in which it is declared as a tool call.
func (t *toolCall) markAction(ctx context.Context, action *api.ActionRequest) (context.Context, error) {
	c, kind := t.call, task.ToolCallOfTask
	if len(t.creators) == 0 {
		kind = task.ToolCallWithoutTask
	}
	masked, err := maskArguments(c.message.Arguments, c.of.MaskedArguments, t.masked.add)
	if err != nil {
		return nil, problem.Invalid("the arguments cannot be masked: " + err.Error())
	}
	if masked == nil {
		return c.n.tasks.WithToolCall(ctx, kind, nil)
	}
	action.Input = masked
	return c.n.tasks.WithToolCall(ctx, kind, c.message.Arguments)
}

func needsKey(refusal *api.Error) bool {
	return refusal != nil && refusal.Code == "idempotency_key_missing"
}

// action returns the call's action. It has no retries, because only the caller can repeat a call.
func (t *toolCall) action(ctx context.Context) api.ActionRequest {
	c := t.call
	return api.ActionRequest{AgentID: c.who.Agent, InstanceID: instancePrefix + rand.Text(), TaskSpec: api.TaskSpec{
		FleetID:      cmp.Or(c.who.Fleet, api.CallerOf(ctx).Fleet, api.DefaultFleet),
		Customer:     cmp.Or(c.namedCustomer, t.commonCustomer),
		Action:       c.name,
		Target:       c.message.Name,
		Input:        c.message.Arguments,
		Description:  "MCP tool call through " + Prefix + c.name + c.place.escaped,
		Guarantee:    "best_effort",
		RetryPolicy:  &api.RetryPolicy{MaxRetries: new(0)},
		LeaseSeconds: toolLease.Seconds(),
	}}
}

// declare declares one action, and notes its lease if it gets one.
func (t *toolCall) declare(ctx context.Context, action api.ActionRequest) api.ActionVerdict {
	verdicts, err := t.call.n.tasks.Declare(ctx, []api.ActionRequest{action})
	if err != nil {
		return api.ActionVerdict{Decision: api.DecisionRefused, Error: problem.From(err)}
	}
	v := verdicts[0]
	if v.Decision == api.DecisionGo {
		t.task = v.TaskID
		t.lease = api.Claim{AgentID: action.AgentID, Epoch: v.Epoch}
	}
	return v
}

func refusalOf(v api.ActionVerdict) error {
	if v.Error == nil {
		return problem.ActionEnded.TaskErrorf(v.TaskID, "task %s is %s", v.TaskID, v.State).WithHint("call again")
	}
	return v.Error
}
