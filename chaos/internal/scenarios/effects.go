package scenarios

import (
	"encoding/json"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
)

// verifier is the target of the verify tasks, which the fleet's agent handles itself.
const verifier = "verify"

// allowEffects lets the fleet's effects run without an approval.
func (s *scenario) allowEffects() {
	must(s.admin.PutFleet(s.ctx, api.Fleet{FleetID: s.fleet, AutoApprove: []string{action + ":*"}}))
	s.workers.Go(func() { // a node that lags behind the control shard still asks
		defer s.recoverAbort()
		for {
			s.sleep(propagation)
			for _, t := range s.list(api.TaskFilter{States: []string{"awaiting_approval"}}) {
				repeatable(errOf(s.as("ann", api.RoleApprover).Approve(s.ctx, t.TaskID, api.Judgement{})), "already_approved", "bad_state")
			}
		}
	})
}

func asEffect(t *api.TaskSpec) {
	t.Guarantee = "exactly_once"
	t.Verify = jsonOf(map[string]any{"action": action, "target": verifier, "max_retries": 50, "lease_seconds": leaseDuration.Seconds()})
}

// payment returns the request for an effect without a key.
func (a *attempt) payment(step, account string) api.StepRequest {
	request := a.child("pay")
	request.Name = step
	request.Task.Input = jsonOf(account)
	asEffect(request.Task)
	return request
}

// pay performs the effect of an attempt, unless a fault has delayed the lease so that it may have ended.
func (a *attempt) pay() any {
	sent := time.Now()
	must(a.client.Start(a.s.ctx, a.TaskID, api.Claim{AgentID: a.agent, Epoch: a.Epoch}))
	if time.Since(sent) > leaseDuration/2 {
		check(errLeaseEnded)
	}
	a.s.mu.Lock()
	defer a.s.mu.Unlock()
	a.s.paid[text(a.Input)] = append(a.s.paid[text(a.Input)], a.TaskID)
	return true
}

// payments returns how often each account was paid.
func (s *scenario) payments(accounts ...string) (counts []int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, account := range accounts {
		counts = append(counts, len(s.paid[text(jsonOf(account))]))
	}
	return counts
}

func (s *scenario) verify(a *attempt) any {
	var about struct{ Input json.RawMessage }
	check(json.Unmarshal(a.Context, &about))
	s.mu.Lock()
	defer s.mu.Unlock()
	return map[string]bool{"happened": len(s.paid[text(about.Input)]) > 0, "result": true}
}

// effectRetry retries a workflow from before its payments, and then forks it there. Only the failed payment runs again.
func (s *scenario) effectRetry() {
	var repaired atomic.Bool
	s.allowEffects()
	s.serve(func(a *attempt) any {
		if a.Target == "pay" {
			if text(a.Input) == `"second"` && !repaired.Load() {
				a.settle(api.Settlement{Verdict: api.VerdictFail, Error: "declined", NotDone: true, NoRetry: true})
			}
			return a.pay()
		}
		a.value("plan")
		for _, account := range []string{"first", "second"} {
			if step := a.wait(a.payment(account, account)); step.State != api.StepDone {
				a.fail(step.Error)
			}
		}
		return true
	})
	id := s.submit("main")
	s.await(id, "failed")
	repaired.Store(true)
	if s.rng.IntN(2) == 0 {
		s.retry(id)
	} else {
		must(s.admin.RetryFrom(s.ctx, id, "plan"))
	}
	s.await(id, "completed")
	s.expect("payments after a retry", s.payments("first", "second"), []int{1, 1})
	s.await(must(s.admin.Fork(s.ctx, id, api.ForkRequest{FromStep: "plan"})).TaskID, "completed")
	s.expect("payments after a fork", s.payments("first", "second"), []int{1, 1})
}

// effectMoved deploys code that calls a finished payment under another name, and then pays the same account on purpose.
func (s *scenario) effectMoved() {
	var deployed atomic.Bool
	s.allowEffects()
	s.serve(func(a *attempt) any {
		switch {
		case a.Target == "pay":
			return a.pay()
		case !deployed.Load():
			a.wait(a.payment("old", "account"))
			a.wait(signalStep("deployed#1"))
		}
		moved := a.payment("new", "account")
		must(a.client.SaveSteps(s.ctx, a.TaskID, api.StepsRequest{AgentID: a.agent, Epoch: a.Epoch, Unreached: []string{"old"}, Steps: []api.StepRequest{moved}}))
		a.wait(moved)
		a.wait(signalStep("again#1"))
		return outcomeOf(a.wait(a.payment("again", "account")))
	})
	id := s.submit("main")
	s.awaitStep(id, "deployed#1")
	deployed.Store(true)
	s.signal(id, "deployed", true)
	s.awaitStep(id, "again#1")
	s.expect("payments after the deploy", s.payments("account"), []int{1})
	s.signal(id, "again", true)
	s.await(id, "completed")
	s.expect("the effects", s.targets(api.TaskFilter{Target: "pay"}), "[pay pay]")
}

// resolution leaves an effect without a verifier unknown. It runs again only after a person says that it did not happen.
func (s *scenario) resolution() {
	s.allowEffects()
	s.serve(func(a *attempt) any {
		a.settle(api.Settlement{Verdict: api.VerdictUnknown, Error: "no response"})
		return nil
	})
	id := s.submit("main", func(t *api.TaskSpec) {
		asEffect(t)
		t.Verify = jsonOf(api.Hook{Person: "*"})
	})
	var epoch uint64
	for _, as := range []string{"not-done", "completed"} {
		s.eventually("a new attempt is unknown", func() any {
			t := s.task(id)
			return t.State == "unknown" && t.Epoch > epoch
		}, true)
		former := epoch
		epoch = s.task(id).Epoch
		s.sleep(quietPeriod)
		if former != 0 {
			stale := api.Resolution{As: "not-done", Evidence: "outdated", Epoch: former}
			_, _ = s.admin.Resolve(s.ctx, id, stale) // it may count as a repetition, but must change nothing
		}
		t := s.task(id)
		s.expect("the state and the epoch", []any{t.State, t.Epoch}, []any{"unknown", epoch})
		_, _ = s.admin.Resolve(s.ctx, id, api.Resolution{As: as, Evidence: "the statement", Epoch: epoch}) // the next wait checks its effect
	}
	s.await(id, "completed")
}

// undoKey rolls a workflow back twice, with a retry in between. The undo of its payment takes its key from the payment, and not
// from the workflow's ID. Each payment still gets a refund of its own.
func (s *scenario) undoKey() {
	s.allowEffects()
	s.serve(func(a *attempt) any {
		if a.Target != "main" {
			return true
		}
		a.saveUndo("work")
		a.value("work")
		a.saveUndo("pay")
		payment := a.payment("pay", "account")
		payment.Task.IdempotencyKey = "order"
		a.wait(payment)
		a.value("paid")
		return a.wait(signalStep("never#1")).Value
	})
	id := s.submit("main")
	for round := 1; round <= 2; round++ {
		if round > 1 {
			s.retry(id)
		}
		s.eventually("payments", func() any { return s.runsOf("main/paid")[0] }, round)
		s.cancel(id)
		s.await(id, "rolled_back")
	}
	for target, want := range map[string]string{"undo-pay": "[completed false completed false]", "undo-work": "[completed true completed true]"} {
		var got []any
		undos := s.list(api.TaskFilter{Target: target})
		for _, t := range undos {
			got = append(got, t.State, strings.Contains(t.IdempotencyKey, id))
		}
		s.expect("the state of each "+target+", and whether its key has the workflow's ID", got, want)
		s.expect("both rounds have the same key for "+target, undos[0].IdempotencyKey == undos[1].IdempotencyKey, false)
	}
	s.expect("the payments", s.targets(api.TaskFilter{Target: "pay"}), "[pay pay]")
}
