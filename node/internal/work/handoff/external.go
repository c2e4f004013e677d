package handoff

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/collab/message"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/agents"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

const (
	externalLease = time.Hour // the sender does not renew it, so it is also the lifetime of an offer
	// externalWaitSeconds outlasts the backoff of an external task that is offered again after a failure.
	externalWaitSeconds = 10
)

// Operations for clients that choose their own IDs.
var (
	OfferByKeyOp = ops.Declare(Ops, "offer_handoff_by_key", "", "Offer a task that is named by its ID or key.",
		ops.Work, ops.ByHandler.As("AgentID"), offerByKey)
	FindOp = ops.Declare(Ops, "find_handoff", "", "Get a handoff by its ID or key.",
		ops.View, ops.ByHandler, find)
	OffersOp = ops.Declare(Ops, "list_offers", "", "List the oldest open offers to an agent, with their contexts.",
		ops.View, ops.Of("", ops.OwnsInbox), (*Handoffs).offersTo)
)

// External reports whether a capability is that of an external task.
func External(capability string) bool { return capability == task.ExternalCapability }

func notFound(err error) bool { return err != nil && problem.From(err).Status == http.StatusNotFound }

// offerByKey makes an offer at the task's current epoch.
func offerByKey(t *ops.Table, ctx context.Context, o api.Offer) (api.Handoff, error) {
	n, err := ops.Service[*Handoffs](t)
	if err != nil {
		return api.Handoff{}, err
	}
	task, err := n.taskToOffer(ctx, t, &o)
	if err != nil {
		return api.Handoff{}, err
	}
	if original := handedOffBy(&task, o.AgentID); original != "" {
		id, _ := ledger.ParseTaskID(task.TaskID) // the cluster's own
		return api.Handoff{}, problem.Duplicate(id, original)
	}
	o.TaskID = task.TaskID
	o.Epoch = task.Epoch
	h, err := OfferOp.Call(ctx, t, o)
	if err == nil && o.Key != "" {
		n.indexKey(ctx, &h)
	}
	return h, err
}

// handedOffBy returns the handoff with which a sender gave away a task that is still running elsewhere, or "".
func handedOffBy(t *api.Task, sender string) string {
	if t.State != ledger.StateRunning.String() || t.AgentID == sender {
		return ""
	}
	for _, h := range slices.Backward(t.Handoffs) {
		if h.From == sender && h.State == api.HandoffAccepted {
			return h.HandoffID
		}
	}
	return ""
}

// taskToOffer returns the task that an offer names. It gives the sender an external task that is new or has no holder.
func (n *Handoffs) taskToOffer(ctx context.Context, t *ops.Table, o *api.Offer) (task api.Task, err error) {
	if _, bad := ledger.ParseTaskID(o.TaskID); bad == nil || o.TaskID == "" {
		task, err = tasks.GetOp.Call(ctx, t, ops.Wait{ID: o.TaskID})
	} else {
		task, err = n.taskByKey(ctx, t, o)
	}
	unheld := task.TaskID == "" || task.State == ledger.StateReady.String() || task.State == ledger.StateSubmitted.String()
	if err != nil || !unheld || !External(task.Action+":"+task.Target) {
		return task, err
	}
	return n.declareExternal(ctx, t, o, &task)
}

// taskByKey returns the task that has the offer's task ID as its key, or else a new external task without an ID.
func (n *Handoffs) taskByKey(ctx context.Context, t *ops.Table, o *api.Offer) (found api.Task, err error) {
	fleet, err := agents.SenderFleet(ctx, t, o.AgentID)
	if err != nil {
		return found, err
	}
	fleet = cmp.Or(fleet, api.DefaultFleet)
	page, err := tasks.ListOp.Call(ctx, t, api.TaskFilter{FleetID: fleet, IdempotencyKey: o.TaskID})
	if err != nil {
		return found, err
	}
	if len(page.Tasks) == 0 { // a shared agent may hold it in another fleet
		page, err = tasks.ListOp.Call(ctx, t, api.TaskFilter{Key: o.TaskID, AgentID: o.AgentID})
		if err != nil {
			return found, err
		}
	}
	if len(page.Tasks) > 0 {
		return tasks.GetOp.Call(ctx, t, ops.Wait{ID: page.Tasks[0].TaskID})
	}
	found.FleetID = fleet
	found.IdempotencyKey = o.TaskID
	found.Description = fmt.Sprintf("%.200s", o.Context.Description) // the context has all of it
	found.Action, found.Target, err = api.SplitCapability(task.ExternalCapability)
	return found, err
}

// declareExternal leases an external task to the sender. It checks the offer first, so that a bad one leaves no task.
func (n *Handoffs) declareExternal(ctx context.Context, t *ops.Table, o *api.Offer, found *api.Task) (none api.Task, err error) {
	if _, err := encodeContext(o); err != nil {
		return none, err
	}
	if err := n.RequireFormat(ctx, ledger.Format6, "a handoff with the sender's own task_id"); err != nil {
		return none, err
	}
	if err := n.address(ctx, new(task.HandoffOffer), o, found); err != nil {
		return none, err
	}
	request := api.ActionRequest{AgentID: o.AgentID, WaitSeconds: externalWaitSeconds, TaskSpec: api.TaskSpec{FleetID: found.FleetID, Action: found.Action,
		Target: found.Target, Description: found.Description, IdempotencyKey: found.IdempotencyKey, LeaseSeconds: externalLease.Seconds()}}
	verdicts, err := tasks.DeclareOp.Call(ctx, t, tasks.Batch[api.ActionRequest]{Items: []api.ActionRequest{request}, By: o.AgentID})
	if err != nil {
		return none, err
	}
	v := verdicts[0]
	switch {
	case v.Error != nil:
		return none, v.Error
	case v.Decision == api.DecisionWait:
		return none, problem.InvalidHandoff.TaskErrorf(v.TaskID, "task %s is %s", v.TaskID, v.State).
			WithHint("run `quorate task why %s`, and send the request again when the task is ready", v.TaskID)
	}
	return tasks.GetOp.Call(ctx, t, ops.Wait{ID: v.TaskID})
}

// keyInbox returns the inbox that lists the tasks that have a handoff with the given key.
func keyInbox(key string) string {
	return fmt.Sprintf("%shandoff-%x", message.HistoryInboxPrefix, sha256.Sum256([]byte(key)))
}

// indexKey keeps a handoff's key usable after its task has finished. A failure leaves the offer valid, and its
// sender has the cluster's ID.
func (n *Handoffs) indexKey(ctx context.Context, h *api.Handoff) {
	_, _ = n.messages.Send(api.WithCaller(ctx, api.Caller{}), api.Envelope{MessageID: h.HandoffID, TaskID: h.TaskID, FleetID: h.FleetID,
		Sender: api.Correspondent{AgentID: h.From}, Recipient: api.Correspondent{Person: keyInbox(h.Key)}, TTLSeconds: message.HistoryTTL.Seconds()})
}

// find returns the handoff with an ID or key. Among those with one key, it prefers one of an unfinished task, and
// then the newest.
func find(t *ops.Table, ctx context.Context, name string) (api.Handoff, error) {
	h, missing := GetOp.Call(ctx, t, ops.Wait{ID: name})
	if !notFound(missing) || name == "" {
		return h, missing
	}
	unfinished, err := ListOp.Call(ctx, t, api.HandoffFilter{Key: name, Limit: 1})
	if err != nil {
		return h, err
	}
	if len(unfinished.Handoffs) > 0 {
		return GetOp.Call(ctx, t, ops.Wait{ID: unfinished.Handoffs[0].HandoffID})
	}
	index, err := message.ListOp.Unchecked(ctx, t, api.MessageFilter{Recipient: keyInbox(name), Limit: task.MaxMailbox})
	if err != nil {
		return h, err
	}
	for _, entry := range slices.Backward(index.Messages) {
		if h, err := GetOp.Call(ctx, t, ops.Wait{ID: entry.MessageID}); !notFound(err) {
			return h, err
		}
	}
	return h, missing
}

func (n *Handoffs) offersTo(ctx context.Context, who string) ([]api.Handoff, error) {
	offers, err := n.gather(ctx, listRequest{For: who, Filter: api.HandoffFilter{Limit: MaxMessages}})
	caller := api.CallerOf(ctx)
	offers = slices.DeleteFunc(offers, func(h api.Handoff) bool { return !n.sees(&caller, &h) })
	return offers[:min(len(offers), MaxMessages)], err
}
