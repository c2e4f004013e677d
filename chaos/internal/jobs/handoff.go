package jobs

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/node/api"
)

// answerWithin is the timeout of an offer that its receiver ignores.
const answerWithin = 500 * time.Millisecond

func (h *holder) mayHandOff() bool {
	return h.lease.agent == porters[0].AgentID || h.lease.agent == porters[1].AgentID
}

// handOff offers the task to the other porter. It returns false if the sender still has to report.
func (h *holder) handOff(ctx context.Context) bool {
	l := h.load
	receiver := porters[0]
	if receiver.AgentID == h.lease.agent {
		receiver = porters[1]
	}
	key := fmt.Sprint(h.lease.epoch)
	offer := api.Offer{TaskID: h.taskID, AgentID: h.lease.agent, Epoch: h.lease.epoch, ToAgent: receiver.AgentID, Key: key,
		Context: api.Pack{Description: "carried halfway at " + key, Snapshot: fmt.Appendf(nil, `{"task":%q}`, h.taskID)}}
	ending := []string{"accept", "accept", "accept", "refuse", "withdraw", "ignore"}[l.Draw(6)]
	if ending == "ignore" {
		offer.AnswerWithin = answerWithin.Seconds()
	}
	var handoff api.Handoff
	r := request{verb: verbOffer, sent: time.Now(), answer: unanswered}
	if l.Call(ctx, http.MethodPost, "/v1/handoff", offer, &handoff) == nil {
		r.answer = accepted
	}
	h.record(r)
	if r.answer != accepted {
		return false
	}
	path := "/v1/handoff/" + handoff.HandoffID
	if ending == "accept" {
		h.transfer(ctx, path, receiver, offer)
		return true
	}
	if h.endOffer(ctx, path, ending, offer) {
		err := l.Call(ctx, http.MethodPost, path+"/accept", api.HandoffReply{AgentID: receiver.AgentID}, nil)
		l.require(ruleHandoff, err != nil, h.job, "%s was accepted after it had ended by %s", handoff.HandoffID, ending)
	}
	h.renew(ctx, verbRenew)
	return false
}

// endOffer reports whether an offer has certainly ended without a transfer.
func (h *holder) endOffer(ctx context.Context, path, ending string, offer api.Offer) bool {
	l := h.load
	var handoff api.Handoff
	var err error
	switch ending {
	case "refuse":
		err = l.Call(ctx, http.MethodPost, path+"/refuse", api.HandoffReply{AgentID: offer.ToAgent}, &handoff)
	case "withdraw":
		err = l.Call(ctx, http.MethodPost, path+"/withdraw", api.HandoffReply{AgentID: offer.AgentID}, &handoff)
	default:
		err = l.Call(ctx, http.MethodGet, path+"?wait=2s", nil, &handoff)
	}
	return err == nil && handoff.State != "offered"
}

// transfer accepts an offer as its receiver, and continues with that lease. The sender then tries to use its own.
func (h *holder) transfer(ctx context.Context, path string, receiver api.Manifest, offer api.Offer) {
	l := h.load
	h.yield()
	plan := l.Draw(plans)
	node := l.AnyNode()
	if plan >= firstSilentPlan {
		node = l.AnyDirect() // a duplicate of the accept renews the lease, so its holder would not be silent
	}
	var taken api.HandoffTaken
	sent := time.Now()
	if caller.CallNode(ctx, node, http.MethodPost, path+"/accept", api.HandoffReply{AgentID: receiver.AgentID}, &taken) != nil || taken.Task == nil {
		return // one of the two leases expires
	}
	granted := promised(*taken.Task, sent)
	granted.sender = h.lease
	next := l.hold(receiver, *taken.Task, granted)
	var got api.Pack
	told := taken.Task.Handoff
	intact := told != nil && json.Unmarshal(told.Context, &got) == nil && reflect.DeepEqual(got, offer.Context)
	l.require(ruleHandoff, intact && told.WrittenBy == offer.AgentID, h.job, "the receiver got the context %+v, want %+v from %s", got, offer.Context, offer.AgentID)
	l.workers.Go(func() { next.run(ctx, plan) })
	h.renew(ctx, verbRenew)
	h.report(ctx, h.drawOutcome())
}
