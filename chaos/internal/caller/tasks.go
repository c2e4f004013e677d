package caller

import (
	"context"
	"net/http"
	"time"

	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/api"
)

// AwaitFormat reports whether every shard has reached a ledger format that keeps the promises before ctx ended.
func (c *Caller) AwaitFormat(ctx context.Context) bool {
	for {
		var status api.Cluster
		err := c.Call(ctx, http.MethodGet, "/v1/cluster", nil, &status)
		if err == nil && status.Format != nil && status.Format.Current >= minFormat {
			return true
		}
		if !Sleep(ctx, 2*RetryPause) {
			return false
		}
	}
}

// Submit submits a task that has an idempotency key, and returns its ID, or "" if ctx has ended.
func (c *Caller) Submit(ctx context.Context, spec api.TaskSpec) string {
	for {
		var verdict api.SubmitVerdict
		if err := c.Call(ctx, http.MethodPost, "/v1/tasks", spec, &verdict); err == nil || !Sleep(ctx, RetryPause) {
			return verdict.TaskID
		}
	}
}

// AwaitEnd returns a task once it has a final state, or nil if ctx has ended.
func (c *Caller) AwaitEnd(ctx context.Context, id string) *api.Task {
	for more := ctx.Err() == nil; more; more = Sleep(ctx, RetryPause) {
		var task api.Task
		err := c.Call(ctx, http.MethodGet, "/v1/tasks/"+id+"?wait=5s", nil, &task)
		if err == nil && task.CompletedAt != nil {
			return &task
		}
	}
	return nil
}

// Poll sends one request for leases to a node, and decodes the response into out. After an error, it pauses, and
// registers the agent if necessary: at first, and after a restore.
func (c *Caller) Poll(ctx context.Context, node wire.Client, agent api.Manifest, limit int, wait time.Duration, out any) error {
	err := CallNode(ctx, node, http.MethodPost, "/v1/leases", api.LeaseRequest{AgentID: agent.AgentID, Max: limit, WaitSeconds: wait.Seconds()}, out)
	if CodeOf(err) == "agent_not_registered" {
		c.Post(ctx, "/v1/agents/register", agent)
	}
	if err != nil {
		Sleep(ctx, RetryPause)
	}
	return err
}

// Settle sends an outcome until the cluster has accepted or rejected it. It returns nil if ctx has ended.
func (c *Caller) Settle(ctx context.Context, agent string, outcome api.Settlement) *api.SettleVerdict {
	for more := true; more; more = Sleep(ctx, RetryPause) {
		if verdict := SettleAt(ctx, c.AnyNode(), agent, outcome); verdict != nil {
			return verdict
		}
	}
	return nil
}

// SettleAt sends an outcome once. It returns nil unless the node has accepted it or rejected it permanently.
func SettleAt(ctx context.Context, node wire.Client, agent string, outcome api.Settlement) *api.SettleVerdict {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	verdicts, err := node.Settle(ctx, agent, []api.Settlement{outcome})
	if err != nil || verdicts[0].Error != nil && verdicts[0].Error.Retry != api.RetryNo {
		return nil
	}
	return &verdicts[0]
}
