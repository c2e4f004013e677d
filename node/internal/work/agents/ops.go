package agents

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/dispatch"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Agents"}

// settleOne is the body of a request to complete, fail or release one task.
type settleOne struct {
	AgentID string          `json:"agent_id"`
	Epoch   uint64          `json:"epoch"`
	Result  json.RawMessage `json:"result,omitempty"`
	Error   string          `json:"error,omitempty"`
	NoRetry bool            `json:"no_retry,omitempty"`
	InDoubt bool            `json:"in_doubt,omitempty" doc:"With fail: the agent cannot tell whether the effect happened"`
	NotDone bool            `json:"not_done,omitempty" doc:"With fail or release: the effect certainly did not happen, so an exactly_once task needs no verification"`

	RetryAfterSeconds float64 `json:"retry_after_seconds,omitempty" doc:"With fail or release: minimum delay before the next attempt; at most one year"`
	Unreadable        bool    `json:"unreadable,omitempty" doc:"With fail: this worker's code cannot read the task's input or steps. Other capable workers try first, and no attempt is used. Step protocol 2"`
	Outage            bool    `json:"outage,omitempty" doc:"With fail or unknown: a service that the task calls is unavailable. A task without a retry policy is then retried for 30 minutes, an exactly_once task only if its effect did not happen. Ledger format 6"`
	Limited           bool    `json:"limited,omitempty" doc:"With release: the delay is that of a limit that has refused a proxied call. A node that does not know that limit shortens the delay to 30 s. Ledger format 9"`

	Next *api.NextRequest `json:"next,omitempty" doc:"Lease the agent's next tasks once this one is settled, as POST /v1/leases does"`
}

// Waits implements ops.Waiter.
func (b *settleOne) Waits() bool { return b.Next != nil && b.Next.WaitSeconds > 0 }

// SettleBody is a batch of settlements.
type SettleBody struct {
	AgentID  string           `json:"agent_id,omitempty"`
	Outcomes []api.Settlement `json:"outcomes"`
}

// SettleAnswer has one verdict per settlement.
type SettleAnswer struct {
	Outcomes []api.SettleVerdict `json:"outcomes"`
}

// SessionBody lists the leases that a connecting agent still holds.
type SessionBody struct {
	Held []api.Held `json:"held,omitempty"`
}

// SessionInput opens an agent's session. Send receives its events.
type SessionInput struct {
	AgentID string
	Held    []api.Held
	Send    func(api.SessionEvent) error

	Keepalives bool   // see api.KeepalivesHeader
	Process    string // see api.ProcessHeader
}

// Operations on leases.
var (
	LeaseOp = ops.Declare(Ops, "lease", "POST /v1/leases", "Lease tasks for an agent, waiting up to wait_seconds for the first one.",
		ops.Work, directory.Runs("AgentID"), (*Agents).LeaseWithoutSession, ops.LongPoll, ops.Decoder(decodeLease))
	SettleOp = ops.Declare(Ops, "settle", "POST /v1/leases/settle", "Report the outcomes of a batch of held tasks. Returns one verdict per task.",
		ops.Work, ops.Checked(actAsSettlers), func(n *Agents, ctx context.Context, in SettleBody) (SettleAnswer, error) {
			v, err := n.settleOwn(ctx, in.AgentID, in.Outcomes)
			return SettleAnswer{v}, err
		}, ops.Limit(ops.Many), ops.Decoder(decodeSettlements))
	StartOp = ops.Declare(Ops, "start", "POST /v1/tasks/{id}/start", "Mark a held task as running.",
		ops.Work, ops.OfLeasedTask("ID").As("Body.AgentID"), ops.WithID((*Agents).Start), ops.Decoder(decodeBody[api.Claim]))
	RenewOp = ops.Declare(Ops, "renew", "POST /v1/tasks/{id}/renew", "Renew a lease.",
		ops.Work, ops.OfLeasedTask("ID").As("Body.AgentID"), ops.WithID((*Agents).Renew), ops.Decoder(decodeBody[api.Claim]))
	ProgressOp = ops.Declare(Ops, "progress", "POST /v1/tasks/{id}/progress", "Report progress and renew the lease.",
		ops.Work, ops.OfLeasedTask("ID").As("Body.AgentID"), ops.WithID((*Agents).Progress))
	_ = ops.Declare(Ops, "complete", "POST /v1/tasks/{id}/complete", "Complete a held task.",
		ops.Work, ops.ByHandler.As("Body.AgentID"), settleHandler(api.VerdictComplete), ops.Decoder(decodeBody[settleOne]))
	_ = ops.Declare(Ops, "fail", "POST /v1/tasks/{id}/fail", "Fail an attempt. The retry policy determines whether the task runs again. An exactly_once task is verified or rolled back instead, unless not_done is set.",
		ops.Work, ops.ByHandler.As("Body.AgentID"), settleHandler(api.VerdictFail), ops.Decoder(decodeBody[settleOne]))
	_ = ops.Declare(Ops, "release_task", "POST /v1/tasks/{id}/release", "Return or defer a held task without using an attempt. An exactly_once task is verified first, unless not_done is set.",
		ops.Work, ops.ByHandler.As("Body.AgentID"), settleHandler(api.VerdictRelease), ops.Decoder(decodeBody[settleOne]))
)

// Operations on sessions.
var (
	SessionOp = ops.Declare(Ops, "session", "POST /v1/agents/{id}/session", "Open a session that streams NDJSON events. The agent is considered lost when the connection closes.",
		ops.Work, directory.Runs("AgentID"), ops.NoOutput((*Agents).Session),
		ops.Custom[ops.ByID[SessionBody], api.SessionEvent])
	_ = ops.Declare(Ops, "disconnect_agent", "POST /v1/agents/{id}/disconnect", "Close an agent's connection to simulate a node failure. The agent keeps its leases if it reconnects.",
		ops.Operate, directory.Runs(""), ops.NoOutput((*Agents).Disconnect))
)

// decodeBody is a faster [ops.DecodeStrict] for the requests that every task needs.
func decodeBody[B any](b []byte, into *B) error {
	if len(bytes.TrimSpace(b)) == 0 {
		return nil
	}
	return fastjson.Decode(b, into)
}

func decodeLease(b []byte, into *api.LeaseRequest) error {
	err := decodeBody(b, into)
	into.WaitSeconds = min(into.WaitSeconds, ops.MaxWait.Seconds())
	return err
}

func decodeSettlements(b []byte, into *SettleBody) error {
	if err := decodeBody(b, into); err != nil {
		return err
	}
	if n := len(into.Outcomes); n > api.MaxBatch {
		return problem.BatchTooLarge.Errorf("the request has %d outcomes; the limit is %d", n, api.MaxBatch)
	}
	return nil
}

func actAsSettlers(ctx context.Context, t *ops.Table, in *SettleBody) error {
	checked := ""
	for i := range in.Outcomes {
		agent := cmp.Or(in.Outcomes[i].AgentID, in.AgentID)
		if i > 0 && agent == checked {
			continue
		}
		if err := ops.CheckActAs(ctx, t, agent); err != nil {
			return err
		}
		checked = agent
	}
	return nil
}

// settleHandler returns a handler that settles one task with the given verdict.
func settleHandler(verdict string) func(*ops.Table, context.Context, ops.ByID[settleOne]) (api.SettleVerdict, error) {
	return func(t *ops.Table, ctx context.Context, in ops.ByID[settleOne]) (api.SettleVerdict, error) {
		b, as := &in.Body, verdict
		if b.InDoubt && (verdict != api.VerdictRelease || b.NotDone) { // Settle rejects in_doubt combined with not_done
			as = api.VerdictUnknown
		}
		s := api.Settlement{TaskID: in.ID, AgentID: b.AgentID, Epoch: b.Epoch,
			Verdict: as, Result: b.Result, Error: b.Error, NoRetry: b.NoRetry, NotDone: b.NotDone, RetryAfterSeconds: b.RetryAfterSeconds, Unreadable: b.Unreadable, Outage: b.Outage, Limited: b.Limited}
		if b.Next == nil {
			return SettleTask(ctx, t, s)
		}
		return settleAndLease(ctx, t, s, api.LeaseRequest{AgentID: b.AgentID, Max: b.Next.Max, WaitSeconds: min(b.Next.WaitSeconds, ops.MaxWait.Seconds())})
	}
}

// settleAndLease settles a task and then calls [LeaseOp]. It validates the lease request first, so that an invalid one
// changes nothing. Any later error of that request is part of the verdict, because the settlement has been committed.
func settleAndLease(ctx context.Context, t *ops.Table, s api.Settlement, next api.LeaseRequest) (api.SettleVerdict, error) {
	if err := dispatch.CheckLeaseRequest(&next); err != nil {
		return api.SettleVerdict{}, err
	}
	v, err := SettleTask(ctx, t, s)
	if err != nil {
		return v, err
	}
	got, err := LeaseOp.Call(ctx, t, next)
	if v.Next = (&api.NextLeases{Tasks: got.Tasks}); err != nil {
		v.Next.Tasks, v.Next.Error = []api.Lease{}, problem.From(ops.Denied(ctx, LeaseOp.Name, err))
	}
	return v, nil
}

// SettleTask calls [SettleOp] with one settlement, and returns an error if the settlement is rejected.
func SettleTask(ctx context.Context, t *ops.Table, s api.Settlement) (api.SettleVerdict, error) {
	a, err := SettleOp.Call(ctx, t, SettleBody{s.AgentID, []api.Settlement{s}})
	if err != nil {
		return api.SettleVerdict{}, err
	}
	if v := a.Outcomes[0]; v.Error != nil {
		return v, v.Error
	}
	return a.Outcomes[0], nil
}
