package wwa

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/collab/message"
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
	Queries  json.RawMessage `json:"queries"`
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
// handoff ID that the cluster assigned. The ID that the client chose also works.
func (f *adapter) offerHandoff(ctx context.Context, r *ops.Request, in handoffRequest) (any, error) {
	in.Context.Checklist = append(in.Context.Checklist, in.Checklist...)
	h, err := handoff.OfferByKeyOp.Call(ctx, f.table, api.Offer{TaskID: in.TaskID, AgentID: in.Sender.AgentID, ToAgent: r.Path("id"), Key: in.HandoffID, Context: in.Context})
	if err != nil {
		return f.refusedOffer(ctx, problem.From(err))
	}
	return created(object{"handoff_id": publishedID(&h), "status": "delivered", "queued_at": h.OfferedAt, "task_id": h.TaskID}), nil
}

// refusedOffer gives the error conditions of the specification their published status. The other fields of the
// problem stay.
func (f *adapter) refusedOffer(ctx context.Context, e *api.Error) (any, error) {
	var body object
	_ = json.Unmarshal(encoded(e), &body) // an error encodes as an object
	switch e.Code {
	case "duplicate":
		body["status"] = e.Code
	case "already_done":
		task, _ := tasks.GetOp.Call(ctx, f.table, ops.Wait{ID: e.Task}) // a result that cannot be read is null
		body["status"] = e.Code
		body["results"] = task.Result
	case "context_overflow", "missing_tools":
		body["status"] = "rejected"
		body["reason"] = e.Code
	default:
		return nil, e
	}
	return ops.StatusResponse{Status: e.Status, Body: body}, nil
}

// handoff looks up a handoff by the ID that the cluster assigned or the ID that the client chose.
func (f *adapter) handoff(ctx context.Context, id string) (api.Handoff, error) {
	return handoff.FindOp.Call(ctx, f.table, id)
}

// respondToHandoff applies a receiver's response, and then passes its queries to the sender.
func (f *adapter) respondToHandoff(ctx context.Context, _ *ops.Request, in handoffReply) (any, error) {
	h, err := f.handoff(ctx, in.HandoffID)
	if err != nil {
		return nil, err
	}
	status, out, err := f.answerOffer(ctx, &h, &in)
	if err != nil {
		return nil, err
	}
	if err := f.sendQueries(ctx, &h, &in); err != nil { // the response itself has taken effect
		out["queries_error"] = problem.From(err)
	}
	return ops.StatusResponse{Status: status, Body: out}, nil
}

func (f *adapter) answerOffer(ctx context.Context, h *api.Handoff, in *handoffReply) (status int, out object, err error) {
	reply := api.HandoffReply{AgentID: in.Receiver.AgentID, Reason: in.Reason, Queue: in.Status == "queued",
		Tools: in.Context.Tools, MaxTokens: in.Context.MaxTokens, Completion: in.Completion}
	if in.Status != "accepted" && !reply.Queue {
		_, err = handoff.RefuseOp.Call(ctx, f.table, ops.ID(h.HandoffID, reply))
		return http.StatusOK, object{"handoff_id": publishedID(h), "status": "rejected", "reason": in.Reason}, err
	}
	got, err := handoff.AcceptOp.Call(ctx, f.table, ops.ID(h.HandoffID, reply))
	if err != nil || got.Task == nil {
		return http.StatusAccepted, object{"handoff_id": publishedID(h), "status": "queued", "estimated_wait": int(min(h.Lease, clientLeaseSeconds))}, err
	}
	_, err = agents.StartOp.Call(ctx, f.table, ops.ID(h.TaskID, api.Claim{AgentID: reply.AgentID, Epoch: got.Task.Epoch, LeaseSeconds: clientLeaseSeconds}))
	return http.StatusOK, object{"handoff_id": publishedID(h), "status": "accepted", "receiver": in.Receiver, "estimated_completion": in.Completion, "task": got.Task}, err
}

// sendQueries sends the queries of a response to the handoff's sender. A repeated response adds no message. Answering
// the offer has proved that the caller may act as the receiver.
func (f *adapter) sendQueries(ctx context.Context, h *api.Handoff, in *handoffReply) error {
	var list []json.RawMessage
	if isNull(in.Queries) || json.Unmarshal(in.Queries, &list) == nil && len(list) == 0 {
		return nil
	}
	payload := encoded(object{"handoff_id": cmp.Or(h.Key, h.HandoffID), "queries": in.Queries})
	digest := sha256.Sum256(append([]byte(in.Receiver.AgentID), payload...))
	_, err := message.SendOp.Unchecked(ctx, f.table, api.Envelope{MessageID: fmt.Sprintf("%s-%x", h.HandoffID, digest[:8]), CorrelationID: h.HandoffID, TaskID: h.TaskID,
		Sender: api.Correspondent{AgentID: in.Receiver.AgentID}, Recipient: api.Correspondent{AgentID: h.From, Channel: "handoff"},
		Message: api.MessageBody{Type: "request", Intent: "query", Payload: payload}})
	return err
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
	case handoff.External(h.Capability) && (t.State == "submitted" || t.State == "ready"): // only a new offer continues it
		status = "failed"
		h.Reason = t.LastError
	default:
		status, h.Reason = taskStatus(t.State), cmp.Or(t.LastError, h.Reason) // such as a gate's reason
	}
	return object{"handoff_id": publishedID(&h), "status": status, "reason": h.Reason, "progress": t.Progress, "results": t.Result, "receiver": party{h.To}}, err
}

func (f *adapter) reportProgress(ctx context.Context, _ *ops.Request, in handoffReply) (any, error) {
	h, err := f.handoff(ctx, in.HandoffID)
	if err != nil {
		return nil, err
	}
	_, err = agents.ProgressOp.Call(ctx, f.table, ops.ID(h.TaskID, api.Claim{AgentID: cmp.Or(in.ReceiverID, h.To), Epoch: h.Epoch, Progress: in.Progress, LeaseSeconds: clientLeaseSeconds}))
	return object{"handoff_id": publishedID(&h), "status": "acknowledged", "acknowledged": true}, err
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
	out := object{"handoff_id": publishedID(&h), "status": status, "task_state": v.State, "chain_closed": true}
	if v.Reason != "" { // a gate rejected the result
		out["status"], out["reason"] = "failed", v.Reason
	} else if s.Verdict == api.VerdictComplete {
		out["status"] = taskStatus(v.State)
	}
	return out, nil
}

// publishedID returns the ID under which a sender knows a handoff: its own, if it has also chosen the task's ID.
func publishedID(h *api.Handoff) string {
	if handoff.External(h.Capability) && h.Key != "" {
		return h.Key
	}
	return h.HandoffID
}
