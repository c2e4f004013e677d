package payments

import (
	"context"
	"net/http"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/chaos/internal/promise"
	"github.com/quorate/quorate/node/api"
)

const (
	// hostileAttempts is how many attempts of a task follow a plan. After more expiries, the task would run alone.
	hostileAttempts = 2
	lastMoment      = 30 * time.Millisecond // before the promised end

	// A late renewal is sent in this interval around the promised end. A leader expires a lease a little after that end.
	earliestLateRenewal = -200 * time.Millisecond
	latestLateRenewal   = 500 * time.Millisecond
	maxLateRenewals     = 3

	steadyInterval = 400 * time.Millisecond
	maxSteadyTime  = 8 * time.Second
	maxPause       = 3 * time.Second // beyond the promised end

	maxReleaseDelay = 8 * time.Second
)

// holder is one attempt of a payment. It belongs to one goroutine.
type holder struct {
	load      *Load
	grant     promise.Event
	declared  bool
	repeat    func(context.Context) promise.Event // sends the declaration or the accept again; nil after a poll
	endsEarly bool                                // a cancellation or an attempt timeout will race with its renewals
	lease     time.Duration
	until     time.Time // the latest promised end
}

func (h *holder) event(kind promise.Kind) promise.Event {
	return promise.Event{Kind: kind, Key: h.grant.Key, TaskID: h.grant.TaskID, Agent: h.grant.Agent, Epoch: h.grant.Epoch}
}

func (h *holder) run(ctx context.Context, attempt int) {
	l := h.load
	hostile := func() bool { return attempt <= hostileAttempts && l.hostile.Err() == nil }
	if hostile() {
		if !h.begin(ctx) {
			return
		}
		h.followPlan(ctx)
		h.sleepUntil(h.until.Add(-lastMoment))
	}
	declines := hostile() && l.OneIn(3)
	paid := !declines && l.payBefore(h.until, h.event(promise.Effect))
	outcome := api.Settlement{Verdict: api.VerdictComplete}
	if !paid {
		outcome = api.Settlement{Verdict: api.VerdictFail, NotDone: true, Error: "the payment was not sent"}
	}
	if hostile() {
		switch l.Draw(6) {
		case 0, 1:
			return // it has crashed
		case 2:
			h.pause()
		case 3:
			outcome = api.Settlement{Verdict: api.VerdictUnknown, Error: "the target did not respond"}
		}
	}
	h.report(ctx, outcome)
}

// begin may pass the payment on before the plan starts, and reports whether the holder still has a lease.
func (h *holder) begin(ctx context.Context) bool {
	l := h.load
	switch {
	case h.declared && l.OneIn(6): // as SDKs before version 0.3.0 do for all tasks of their agent after a lost poll
		unreceived := api.Settlement{TaskID: h.grant.TaskID, Epoch: h.grant.Epoch, Verdict: api.VerdictRelease, NotDone: true, Error: "the lease was not received"}
		l.Post(ctx, "/v1/leases/settle", map[string]any{"agent_id": h.grant.Agent, "outcomes": []api.Settlement{unreceived}})
	case !h.declared && l.OneIn(4):
		h.report(ctx, api.Settlement{Verdict: api.VerdictRelease, NotDone: true, RetryAfterSeconds: l.UpTo(maxReleaseDelay).Seconds()})
		return false
	case !h.declared && h.lease == shortLease && l.OneIn(3):
		return h.handOff(ctx)
	}
	return true
}

// followPlan passes the time before the effect in one of the ways that the package documentation lists.
func (h *holder) followPlan(ctx context.Context) {
	l := h.load
	plan := l.Draw(6)
	switch {
	case h.endsEarly && plan > 1:
		h.repeat = nil // it needs a log entry, so it cannot overtake one
		h.renewSteadily(ctx, h.lease+maxSteadyTime)
	case plan == 0, h.lease == longLease && plan < 5: // silent
	case plan <= 2:
		h.renewLate(ctx)
	case plan <= 4:
		h.renewSteadily(ctx, l.UpTo(maxSteadyTime))
	default:
		h.pause()
		h.renew(ctx)
	}
}

func (h *holder) renewLate(ctx context.Context) {
	for range 1 + h.load.Draw(maxLateRenewals) {
		offset := earliestLateRenewal + h.load.UpTo(latestLateRenewal-earliestLateRenewal)
		if !h.sleepUntil(h.until.Add(offset)) || !h.renew(ctx) {
			return
		}
	}
}

func (h *holder) renewSteadily(ctx context.Context, d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		if !caller.Sleep(h.load.hostile, steadyInterval) || !h.renew(ctx) {
			return
		}
	}
}

// pause stops the holder until after its lease, as SIGSTOP or a suspend would.
func (h *holder) pause() {
	l := h.load
	if h.sleepUntil(h.until.Add(l.UpTo(maxPause))) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.pauses++
	}
}

// sleepUntil returns false, and earlier, once the faults are over.
func (h *holder) sleepUntil(t time.Time) bool { return caller.Sleep(h.load.hostile, time.Until(t)) }

// renew sends one of the requests that extend a lease. It returns false if the lease has certainly ended.
func (h *holder) renew(ctx context.Context) bool {
	l := h.load
	if h.repeat != nil && l.OneIn(2) {
		h.extend(h.repeat(ctx))
		return true
	}
	claim := api.Claim{AgentID: h.grant.Agent, Epoch: h.grant.Epoch}
	if l.OneIn(12) {
		claim.LeaseSeconds = (h.lease + shortLease).Seconds()
	}
	verbs := []string{"renew", "renew", "progress", "start"}
	var renewal api.Renewal
	node := l.AnyNode()
	sent := time.Now()
	err := caller.CallNode(ctx, node, http.MethodPost, "/v1/tasks/"+h.grant.TaskID+"/"+verbs[l.Draw(len(verbs))], claim, &renewal)
	if code := caller.CodeOf(err); code == "stale_lease" || code == "task_in_doubt" {
		l.history.Record(h.event(promise.Rejection))
		return false
	}
	if err == nil {
		renewed := terms{TaskID: h.grant.TaskID, Key: h.grant.Key, Epoch: claim.Epoch, LeaseSeconds: max(h.lease.Seconds(), claim.LeaseSeconds), ExpiresAt: renewal.ExpiresAt, node: node.Base}
		h.extend(l.recordPromise(promise.Renewal, claim.AgentID, sent, renewed))
	}
	return true
}

// extend accepts a promise, unless it is for another epoch. A repeated declaration can get the task's next lease.
func (h *holder) extend(e promise.Event) {
	if e.Epoch == h.grant.Epoch && e.Until.After(h.until) {
		h.until = e.Until
	}
}

// report sends the attempt's outcome until the cluster has accepted or rejected it.
func (h *holder) report(ctx context.Context, outcome api.Settlement) {
	e := h.event(promise.Report)
	e.NotDone = outcome.NotDone
	h.load.history.Record(e)
	outcome.TaskID = e.TaskID
	outcome.Epoch = e.Epoch
	h.load.Settle(ctx, e.Agent, outcome)
}
