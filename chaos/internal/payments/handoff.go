package payments

import (
	"context"
	"net/http"
	"time"

	"github.com/quorate/quorate/chaos/internal/promise"
	"github.com/quorate/quorate/node/api"
)

// handOff offers the payment to the other payer, and continues as that receiver. It returns false if the receiver has
// not got a lease, which leaves the task to expire, or has nothing left to do.
//
// Sometimes the sender pays first. The receiver then reports that it did nothing, which is true but no evidence.
func (h *holder) handOff(ctx context.Context) bool {
	l := h.load
	paid := l.OneIn(2) && l.payBefore(h.until, h.event(promise.Effect))
	stopped := h.event(promise.Report)
	stopped.NotDone = !paid
	stopped.HandsOff = true
	l.history.Record(stopped)
	receiver := payers[0]
	if receiver == h.grant.Agent {
		receiver = payers[1]
	}
	offer := api.Offer{TaskID: h.grant.TaskID, AgentID: h.grant.Agent, Epoch: h.grant.Epoch, ToAgent: receiver, Context: api.Pack{Description: "pay, unless the sender has"}}
	var handoff api.Handoff
	if l.Call(ctx, http.MethodPost, "/v1/handoff", offer, &handoff) != nil {
		return false
	}
	h.repeat = func(ctx context.Context) promise.Event { return l.accept(ctx, handoff.HandoffID, receiver) }
	h.grant = h.repeat(ctx)
	h.until = h.grant.Until
	accepted := h.grant.Kind == promise.Accept
	if accepted && paid {
		h.report(ctx, api.Settlement{Verdict: api.VerdictFail, NotDone: true, Error: "the receiver sent no payment"})
	}
	return accepted && !paid
}

// accept accepts a handoff, and returns the recorded promise. It returns the zero value if there is none.
func (l *Load) accept(ctx context.Context, handoff, agent string) promise.Event {
	var response struct {
		Task *terms `json:"task"`
	}
	sent := time.Now()
	if err := l.Call(ctx, http.MethodPost, "/v1/handoff/"+handoff+"/accept", api.HandoffReply{AgentID: agent}, &response); err != nil || response.Task == nil {
		return promise.Event{}
	}
	return l.recordPromise(promise.Accept, agent, sent, *response.Task)
}
