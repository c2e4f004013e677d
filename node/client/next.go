package client

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/quorate/quorate/node/api"
)

// settleAndLease is the body of a request that settles one task and leases the next.
type settleAndLease struct {
	AgentID           string          `json:"agent_id"`
	Epoch             uint64          `json:"epoch"`
	Result            json.RawMessage `json:"result,omitempty"`
	Error             string          `json:"error,omitempty"`
	NoRetry           bool            `json:"no_retry,omitempty"`
	InDoubt           bool            `json:"in_doubt,omitempty"`
	NotDone           bool            `json:"not_done,omitempty"`
	Unreadable        bool            `json:"unreadable,omitempty"`
	Outage            bool            `json:"outage,omitempty"`
	Limited           bool            `json:"limited,omitempty"`
	RetryAfterSeconds float64         `json:"retry_after_seconds,omitempty"`
	Next              api.NextRequest `json:"next"`
}

// SettleAndLease reports the outcome of one task and leases the agent's next tasks in the same
// request. If the settlement is rejected, it returns that error and leases nothing. Otherwise the
// verdict's Next field holds the new leases, or the error of the lease request.
//
// With a node of an older release, it sends two requests.
func (c *Client) SettleAndLease(ctx context.Context, agentID string, s api.Settlement, next api.NextRequest) (api.SettleVerdict, error) {
	if s.OutputPatch != "" { // only a batch has that field
		return c.settleThenLease(ctx, agentID, s, next)
	}
	verb := s.Verdict
	switch verb {
	case api.VerdictComplete, api.VerdictFail, api.VerdictRelease:
	case api.VerdictUnknown:
		verb = api.VerdictFail
	default:
		return c.settleThenLease(ctx, agentID, s, next) // the node explains the invalid verdict
	}
	body := settleAndLease{AgentID: agentID, Epoch: s.Epoch, Result: s.Result, Error: s.Error, NoRetry: s.NoRetry,
		InDoubt: s.Verdict == api.VerdictUnknown, NotDone: s.NotDone, Unreadable: s.Unreadable, Outage: s.Outage, Limited: s.Limited, RetryAfterSeconds: s.RetryAfterSeconds, Next: next}
	v, err := post[api.SettleVerdict](ctx, c, requestTimeout+seconds(max(next.WaitSeconds, 0)), "/v1/tasks/"+segment(s.TaskID)+"/"+verb, body)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "unknown_field" {
		return c.settleThenLease(ctx, agentID, s, next)
	}
	return v, err
}

// settleThenLease is SettleAndLease in two requests.
func (c *Client) settleThenLease(ctx context.Context, agentID string, s api.Settlement, next api.NextRequest) (api.SettleVerdict, error) {
	s.AgentID = agentID
	verdicts, err := c.Settle(ctx, agentID, []api.Settlement{s})
	if err != nil {
		return api.SettleVerdict{}, err
	}
	v := verdicts[0]
	if v.Error != nil {
		return api.SettleVerdict{}, v.Error
	}
	got, err := c.Lease(ctx, api.LeaseRequest{AgentID: agentID, Max: next.Max, WaitSeconds: next.WaitSeconds})
	v.Next = &api.NextLeases{Tasks: got.Tasks}
	if err != nil && !errors.As(err, &v.Next.Error) {
		v.Next.Error = api.Errorf(503, 2, "no_answer", api.RetrySameKey, "the lease request failed: %v", err)
	}
	return v, nil
}
