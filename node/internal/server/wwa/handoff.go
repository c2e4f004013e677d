package wwa

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/agents"
	"github.com/quorate/quorate/node/internal/work/handoff"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// clientLeaseSeconds is the lease duration for WWA clients. It is long because they do not renew leases and
// only report progress occasionally.
const clientLeaseSeconds = 900

type party struct {
	AgentID string `json:"agent_id"`
}

// handoffRequest is the body of a handoff offer.
type handoffRequest struct {
	HandoffID string     `json:"handoff_id"`
	TaskID    string     `json:"task_id"`
	Sender    party      `json:"sender"`
	Context   api.Pack   `json:"context"`
	Checklist []api.Note `json:"quality_checklist"`
}

// handoffReply is the body of a receiver's report or a sender's status query.
type handoffReply struct {
	HandoffID  string     `json:"handoff_id"`
	Status     string     `json:"status"`
	Reason     string     `json:"reason"`
	Receiver   party      `json:"receiver"`
	ReceiverID string     `json:"receiver_agent_id"`
	Completion *time.Time `json:"estimated_completion"`
	Context    struct {
		Tools     []string `json:"available_tools"`
		MaxTokens int      `json:"max_context_tokens"`
	} `json:"receiver_context"`
	Progress json.RawMessage `json:"progress"`
	Results  json.RawMessage `json:"results"`
	Result   json.RawMessage `json:"result"` // the name in the native API

	NotDone    bool    `json:"not_done"`
	RetryAfter float64 `json:"retry_after_seconds"`
}

func (f *adapter) handoffs() []ops.Operation {
	return []ops.Operation{
		path("POST", "/handoff/{id}/request", ops.Work, f.offerHandoff),
		path("POST", "/handoff/{id}/response", ops.Work, f.respondToHandoff),
		path("POST", "/handoff/{id}/status", ops.View, f.handoffStatus),
		path("POST", "/handoff/{id}/progress", ops.Work, f.reportProgress),
		path("POST", "/handoff/{id}/complete", ops.Work, f.completeHandoff),
	}
}

// offerHandoff offers a task, on behalf of its holder, to the agent named in the path. The response has the
// handoff ID that the cluster assigned. The ID that the client chose also works until the task finishes.
func (f *adapter) offerHandoff(ctx context.Context, r *ops.Request, in handoffRequest) (any, error) {
	t, err := tasks.GetOp.Call(ctx, f.table, ops.Wait{ID: in.TaskID})
	if err != nil {
		return nil, err
	}
	in.Context.Checklist = append(in.Context.Checklist, in.Checklist...)
	h, err := handoff.OfferOp.Call(ctx, f.table, api.Offer{TaskID: in.TaskID, AgentID: in.Sender.AgentID, Epoch: t.Epoch, ToAgent: r.Path("id"), Key: in.HandoffID, Context: in.Context})
	if err != nil {
		return nil, err
	}
	return created(object{"handoff_id": h.HandoffID, "status": "delivered", "queued_at": h.OfferedAt, "task_id": h.TaskID}), nil
}

// handoff looks up a handoff by the ID that the cluster assigned or the ID that the client chose.
func (f *adapter) handoff(ctx context.Context, id string) (api.Handoff, error) {
	h, err := handoff.GetOp.Call(ctx, f.table, ops.Wait{ID: id})
	if err == nil || problem.From(err).Status != http.StatusNotFound {
		return h, err
	}
	list, lerr := handoff.ListOp.Call(ctx, f.table, api.HandoffFilter{Key: id, Limit: 1})
	if lerr != nil || len(list.Handoffs) == 0 || id == "" {
		return h, cmp.Or(lerr, err)
	}
	return handoff.GetOp.Call(ctx, f.table, ops.Wait{ID: list.Handoffs[0].HandoffID})
}

func (f *adapter) respondToHandoff(ctx context.Context, _ *ops.Request, in handoffReply) (any, error) {
	h, err := f.handoff(ctx, in.HandoffID)
	if err != nil {
		return nil, err
	}
	reply := api.HandoffReply{AgentID: in.Receiver.AgentID, Reason: in.Reason, Tools: in.Context.Tools, MaxTokens: in.Context.MaxTokens, Completion: in.Completion}
	if in.Status != "accepted" {
		h, err = handoff.RefuseOp.Call(ctx, f.table, ops.ID(h.HandoffID, reply))
		return object{"handoff_id": h.HandoffID, "status": "rejected", "reason": in.Reason}, err
	}
	got, err := handoff.AcceptOp.Call(ctx, f.table, ops.ID(h.HandoffID, reply))
	if err != nil {
		return nil, err
	}
	if got.Task == nil {
		return ops.StatusResponse{Status: http.StatusAccepted, Body: object{"handoff_id": h.HandoffID, "status": "queued", "estimated_wait": int(h.Lease)}}, nil
	}
	if _, err := agents.StartOp.Call(ctx, f.table, ops.ID(h.TaskID, api.Claim{AgentID: reply.AgentID, Epoch: got.Task.Epoch, LeaseSeconds: clientLeaseSeconds})); err != nil {
		return nil, err
	}
	return object{"handoff_id": h.HandoffID, "status": "accepted", "receiver": in.Receiver, "estimated_completion": in.Completion, "task": got.Task}, nil
}

func (f *adapter) handoffStatus(ctx context.Context, _ *ops.Request, in handoffReply) (any, error) {
	h, err := f.handoff(ctx, in.HandoffID)
	if err != nil {
		return nil, err
	}
	t, err := tasks.GetOp.Call(ctx, f.table, ops.Wait{ID: h.TaskID})
	status := map[string]string{api.HandoffOffered: "delivered", api.HandoffQueued: "queued", api.HandoffRefused: "rejected"}[h.State]
	switch {
	case status != "":
	case h.State != api.HandoffAccepted:
		status = h.State
	default:
		status, h.Reason = taskStatus(t.State), cmp.Or(t.LastError, h.Reason) // such as a gate's reason
	}
	return object{"handoff_id": h.HandoffID, "status": status, "reason": h.Reason, "progress": t.Progress, "results": t.Result, "receiver": party{h.To}}, err
}

func (f *adapter) reportProgress(ctx context.Context, _ *ops.Request, in handoffReply) (any, error) {
	h, err := f.handoff(ctx, in.HandoffID)
	if err != nil {
		return nil, err
	}
	_, err = agents.ProgressOp.Call(ctx, f.table, ops.ID(h.TaskID, api.Claim{AgentID: cmp.Or(in.ReceiverID, h.To), Epoch: h.Epoch, Progress: in.Progress, LeaseSeconds: clientLeaseSeconds}))
	return object{"handoff_id": h.HandoffID, "status": "acknowledged", "acknowledged": true}, err
}

// taskStatus returns the status of an accepted handoff whose task is in the given state.
func taskStatus(state string) string {
	switch state {
	case "submitted", "ready", "assigned", "running":
		return "in_progress"
	}
	return state
}

// verdicts maps the status that a receiver reports to a settlement verdict. An interrupted attempt maps to
// "unknown", because its side effect may have happened.
var verdicts = map[string]string{
	"completed": api.VerdictComplete, "failed": api.VerdictFail, "not_done": api.VerdictFail, "released": api.VerdictRelease,
	"unknown": api.VerdictUnknown, "partial": api.VerdictUnknown, "timeout": api.VerdictUnknown, "timed_out": api.VerdictUnknown,
	"aborted": api.VerdictUnknown, "cancelled": api.VerdictUnknown,
}

func isNull(v json.RawMessage) bool { return len(v) == 0 || string(v) == "null" }

func (f *adapter) completeHandoff(ctx context.Context, _ *ops.Request, in handoffReply) (any, error) {
	h, err := f.handoff(ctx, in.HandoffID)
	if err != nil {
		return nil, err
	}
	if isNull(in.Results) && !isNull(in.Result) {
		in.Results = in.Result
	} else if !isNull(in.Result) && !bytes.Equal(in.Result, in.Results) {
		return nil, problem.BadParameter.Errorf("result and results differ; send only one of them")
	}
	status := strings.ToLower(in.Status)
	s := api.Settlement{TaskID: h.TaskID, AgentID: cmp.Or(in.ReceiverID, h.To), Epoch: h.Epoch, Verdict: verdicts[status],
		NotDone: in.NotDone || status == "not_done", RetryAfterSeconds: in.RetryAfter}
	switch s.Verdict {
	case "":
		return nil, problem.BadParameter.Errorf("status %.40q: want completed, failed, not_done, unknown or released", in.Status)
	case api.VerdictComplete:
		s.Result = in.Results
	default:
		s.Error = cmp.Or(in.Reason, string(in.Results), "the receiver reported "+status)
	}
	v, err := agents.SettleTask(ctx, f.table, s)
	if err != nil {
		return nil, err
	}
	out := object{"handoff_id": h.HandoffID, "status": status, "task_state": v.State, "chain_closed": true}
	if v.Reason != "" { // a gate rejected the result
		out["status"], out["reason"] = "failed", v.Reason
	} else if s.Verdict == api.VerdictComplete {
		out["status"] = taskStatus(v.State)
	}
	return out, nil
}
