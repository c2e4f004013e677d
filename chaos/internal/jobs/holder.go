package jobs

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/chaos/internal/promise"
	"github.com/quorate/quorate/node/api"
)

const (
	// hostileAttempts is how many attempts of a task follow a plan. After more expiries, the task would run alone.
	hostileAttempts = 2
	lastMoment      = 150 * time.Millisecond // before the promised end; leaves time for a request
	expirySlack     = 700 * time.Millisecond // a healthy leader has ended a lease this long after its end
	maxPause        = 2 * time.Second        // beyond that
	steadyInterval  = 600 * time.Millisecond
	maxRenewals     = 6
	extension       = 3 * time.Second // beyond the task's own lease
	maxDelay        = 3 * time.Second

	plans           = 8
	firstSilentPlan = 6 // from this plan on, the holder abandons its lease
)

// holder acts on one lease. It belongs to one goroutine, which alone changes the lease.
type holder struct {
	load     *Load
	sender   *caller.Caller // of its renewals and its report
	job      *job
	lease    *lease
	taskID   string
	duration time.Duration
}

func (h *holder) record(r request) {
	h.load.mu.Lock()
	defer h.load.mu.Unlock()
	r.answered = time.Now()
	h.lease.requests = append(h.lease.requests, r)
}

// yield gives up the promise without a request.
func (h *holder) yield() { h.record(request{verb: verbYield, sent: time.Now(), answer: unanswered}) }

func (h *holder) isHostile() bool {
	return h.lease.attempt <= hostileAttempts && h.load.hostile.Err() == nil
}

// run follows a plan, which is a number below plans, and then reports a random outcome.
func (h *holder) run(ctx context.Context, plan int) {
	l := h.load
	if !h.isHostile() {
		h.report(ctx, h.completion())
		return
	}
	switch {
	case plan < 3 && h.mayHandOff():
		if h.handOff(ctx) {
			return
		}
	case plan == 0: // it reports at once, so that the lease is never pinned
	case plan <= 3:
		h.renewSteadily(ctx)
	case plan == 4:
		h.awaitLastMoment()
	case plan < firstSilentPlan:
		h.renew(ctx, verbExtend)
		h.awaitLastMoment()
		h.renew(ctx, verbRenew)
	default:
		h.abandon(ctx, h.lease.received.Add(h.duration+expirySlack))
	}
	h.report(ctx, h.drawOutcome())
	if l.OneIn(4) && h.lease.report().verb != api.VerdictRelease {
		h.renew(ctx, verbRenew)
	}
}

func (h *holder) awaitLastMoment() {
	caller.Sleep(h.load.hostile, time.Until(h.lease.promisedEnd(time.Now()))-lastMoment)
}

func (h *holder) renewSteadily(ctx context.Context) {
	for range 1 + h.load.Draw(maxRenewals) {
		if !caller.Sleep(h.load.hostile, steadyInterval) || h.renew(ctx, verbRenew) == rejected {
			return
		}
	}
}

// abandon stays silent until the lease should have ended, and then tries to renew it.
func (h *holder) abandon(ctx context.Context, endsBy time.Time) {
	if caller.Sleep(h.load.hostile, time.Until(endsBy)) {
		h.load.mu.Lock()
		h.lease.endsBy = endsBy
		h.load.mu.Unlock()
		h.renew(ctx, verbRenew)
		caller.Sleep(h.load.hostile, h.load.UpTo(maxPause))
	}
}

// renew sends and records one of the requests that extend a lease.
func (h *holder) renew(ctx context.Context, verb string) answer {
	duration := h.duration
	claim := api.Claim{AgentID: h.lease.agent, Epoch: h.lease.epoch}
	if verb == verbExtend {
		duration += extension
		claim.LeaseSeconds = duration.Seconds()
	}
	r := request{verb: verb, sent: time.Now(), answer: unanswered}
	expires, err := h.sendRenewal(ctx, claim)
	if err == nil {
		r.answer = accepted
		r.until = promise.PromisedEnd(r.sent, time.Now(), duration, expires)
	} else if caller.CodeOf(err) == "stale_lease" {
		r.answer = rejected
	}
	h.record(r)
	return r.answer
}

// sendRenewal uses a random one of the API's routes, and returns the new end of the lease.
func (h *holder) sendRenewal(ctx context.Context, claim api.Claim) (time.Time, error) {
	l := h.load
	if route := []string{"renew", "start", "progress", "batch"}[l.Draw(4)]; route != "batch" {
		var renewal api.Renewal
		err := h.sender.Call(ctx, http.MethodPost, "/v1/tasks/"+h.taskID+"/"+route, claim, &renewal)
		return renewal.ExpiresAt, err
	}
	var response struct {
		Leases [1]struct {
			ExpiresAt time.Time  `json:"expires_at"`
			Error     *api.Error `json:"error"`
		} `json:"leases"`
	}
	leases := []map[string]any{{"task_id": h.taskID, "epoch": claim.Epoch, "lease_seconds": claim.LeaseSeconds}}
	err := h.sender.Call(ctx, http.MethodPost, "/v1/leases/renew", map[string]any{"agent_id": claim.AgentID, "leases": leases}, &response)
	if problem := response.Leases[0].Error; problem != nil {
		return time.Time{}, problem
	}
	return response.Leases[0].ExpiresAt, err
}

// completion returns a completion whose result no other holder reports.
func (h *holder) completion() api.Settlement {
	return api.Settlement{Verdict: api.VerdictComplete, Result: fmt.Appendf(nil, `"%s at %d"`, h.lease.agent, h.lease.epoch)}
}

func (h *holder) drawOutcome() api.Settlement {
	l := h.load
	outcome := api.Settlement{Verdict: api.VerdictFail, Error: "it was dropped"}
	switch l.Draw(8) {
	case 0, 1:
	case 2:
		outcome.Verdict = api.VerdictRelease
	default:
		return h.completion()
	}
	if l.OneIn(2) {
		outcome.RetryAfterSeconds = l.UpTo(maxDelay).Seconds()
	} else {
		outcome.NoRetry = outcome.Verdict == api.VerdictFail && l.OneIn(4)
	}
	return outcome
}

// beginReport records an outcome that is about to be sent, and returns its index among the lease's requests.
func (h *holder) beginReport(outcome api.Settlement) int {
	h.record(request{verb: outcome.Verdict, sent: time.Now(), answer: unanswered, result: string(outcome.Result),
		delay: caller.Seconds(outcome.RetryAfterSeconds), permanent: outcome.NoRetry})
	return len(h.lease.requests) - 1
}

// report sends an outcome until the cluster has accepted or rejected it.
func (h *holder) report(ctx context.Context, outcome api.Settlement) {
	l := h.load
	outcome.TaskID = h.taskID
	outcome.Epoch = h.lease.epoch
	i := h.beginReport(outcome)
	verdict := h.sender.Settle(ctx, h.lease.agent, outcome)
	if verdict == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &h.lease.requests[i]
	r.answered = time.Now()
	r.answer = accepted
	if verdict.Error != nil {
		r.answer = rejected
	}
}
