package proxy

// A tool can outlast the request that called it: the server returns a task handle (tool_job.go), or the caller leaves a
// stream that it can resume (tool_resume.go). The action is then detached. It stays running, with a longer lease and a
// checkpoint, and whichever node relays the outcome settles it.
//
// Invariants:
//   - No node's memory is needed to settle a detached action.
//   - A settlement names the epoch of the call, so a late one cannot end a later call.
//   - The sweep reports an abandoned action as unknown before its lease expires, which would blame the agent and leave a
//     dead letter. An exactly_once action still accepts its outcome afterwards.

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

const (
	resumeLease = 2 * time.Minute
	jobLease    = time.Hour // the longest that a renewal grants

	abandonedSweepEvery = 20 * time.Second
	abandonedMargin     = 2 * abandonedSweepEvery // the rest of its lease at which an action is abandoned
)

// awaitedOutcome is the checkpoint of a detached action.
type awaitedOutcome struct {
	Job string `json:"job,omitempty"` // a MAC, because a job's ID gives access to its result; empty for a stream
}

var statesWithoutOutcome = []string{ledger.StateRunning.String(), ledger.StateUnknown.String()}

func lacksOutcome(action *api.Task) bool { return slices.Contains(statesWithoutOutcome, action.State) }

// detach keeps the action open for a job's outcome, or for a resumed stream if job is empty.
func (t *toolCall) detach(ctx context.Context, job string) (err error) {
	if job == "" && t == t.call.resumed { // must not replace the checkpoint of a job whose handle the caller has missed
		action, err := t.call.n.tasks.Task(ctx, t.task, 0)
		if err != nil || isDetached(&action) {
			return err
		}
	}
	var awaited awaitedOutcome
	t.lease.LeaseSeconds = resumeLease.Seconds()
	if job != "" {
		t.lease.LeaseSeconds = jobLease.Seconds()
		if awaited.Job, err = t.call.nameAtEndpoint(ctx, "job", job); err != nil {
			return err
		}
	}
	if err := t.renew(ctx); err != nil {
		return err
	}
	state, _ := json.Marshal(awaited) // cannot fail
	_, err = t.call.n.tasks.Save(ctx, t.task, api.SaveRequest{AgentID: t.lease.AgentID, Epoch: t.lease.Epoch, State: state}, false)
	return err
}

func isDetached(action *api.Task) bool {
	return tasks.IsToolCall(action) && action.Checkpoint != nil && action.Checkpoint.Epoch == action.Epoch
}

// adopt returns the tool call of an action that another request has admitted.
func (c *call) adopt(action *api.Task, lease time.Duration) *toolCall {
	return &toolCall{call: c, task: action.TaskID, keyed: action.IdempotencyKey != "",
		lease: api.Claim{AgentID: action.AgentID, Epoch: action.Epoch, LeaseSeconds: lease.Seconds()}}
}

// eachDetached visits a credential's detached actions in the given states.
func (n *Proxy) eachDetached(ctx context.Context, credential string, states []string, visit func(*api.Task)) error {
	filter := api.TaskFilter{Action: credential, States: states, Limit: api.MaxPage}
	for {
		page, err := n.tasks.Tasks(ctx, filter)
		for i := range page.Tasks {
			if isDetached(&page.Tasks[i]) {
				visit(&page.Tasks[i])
			}
		}
		filter.Cursor = page.NextCursor
		if err != nil || filter.Cursor == "" {
			return err
		}
	}
}

// sweepAbandoned ends the detached actions whose callers have stopped asking. After an error, the next sweep tries again.
func (n *Proxy) sweepAbandoned() {
	n.Every(abandonedSweepEvery, func() {
		if leader, _ := n.Leaders.Of(spec.ControlShard); leader != n.ID.RaftID {
			return
		}
		ctx, cancel := context.WithTimeout(n.Ctx, abandonedSweepEvery)
		defer cancel()
		sweep := &call{n: n}
		for _, credential := range n.secrets.MCPNames() {
			_ = n.eachDetached(ctx, credential, []string{ledger.StateRunning.String()}, func(action *api.Task) {
				if action.LeaseExpires != nil && millis(action.LeaseExpires.UnixMilli()-n.LedgerMillis()) < abandonedMargin {
					_ = sweep.adopt(action, 0).settle(ctx, unknownEnding("the caller has stopped asking for it"))
				}
			})
		}
	})
}
