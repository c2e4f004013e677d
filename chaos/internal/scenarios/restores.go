package scenarios

import (
	"encoding/json"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/node/api"
)

// These scripts leave work for a backup, and set a sequel that inspects it in the restored cluster.

// verificationPeriod is how long a restored cluster verifies new effects.
const verificationPeriod = 7 * day

// effectCauses are the ways in which a task causes an effect, or is one itself.
var effectCauses = []string{"child", "itself", "submission", "undo"}

// withSilentVerifier makes a task an effect whose verifier has no agent. Its input is its account.
func withSilentVerifier(account string) func(*api.TaskSpec) {
	return func(t *api.TaskSpec) {
		t.Target = "pay"
		t.Input = jsonOf(account)
		t.Guarantee = "exactly_once"
		t.Verify = jsonOf(api.Hook{Action: "unserved", Target: verifier})
	}
}

// submitCauses submits a task for each of effectCauses, and returns the sorted accounts of their effects.
func (s *scenario) submitCauses(age string) (accounts []string) {
	for _, kind := range effectCauses {
		account := age + "-" + kind
		accounts = append(accounts, account)
		if kind == "itself" {
			s.submit(account, withSilentVerifier(account))
		} else {
			s.submit(account)
		}
	}
	return accounts
}

// causeEffect is the handler for the tasks of submitCauses, and for their effects.
func (a *attempt) causeEffect() any {
	if a.Target == "pay" {
		return a.pay()
	}
	request := a.child("pay")
	withSilentVerifier(a.Target)(request.Task)
	switch _, kind, _ := strings.Cut(a.Target, "-"); kind {
	case "submission":
		request.Task.IdempotencyKey = a.Target + ".pay"
		request.Task.CreatorTaskID = a.TaskID
		must(a.client.Submit(a.s.ctx, *request.Task))
	case "undo":
		request.Name = "work" + api.UndoSuffix
		request.Undo = true
		a.save(request)
		a.value("work")
		a.fail("rejected")
	default:
		a.wait(request)
	}
	return true
}

// doubtedAccounts returns the sorted accounts of the effects that are unknown because of a restore.
func (s *scenario) doubtedAccounts() (accounts []string) {
	for _, t := range s.list(api.TaskFilter{Target: "pay", States: []string{"unknown"}}) {
		if t.CauseCode == cause.Restored.String() {
			var account string
			check(json.Unmarshal(t.Input, &account))
			accounts = append(accounts, account)
		}
	}
	slices.Sort(accounts)
	return accounts
}

// verificationEnd ends the verification period while no verifier answers. That releases the effects of new tasks, but
// none that the lost history may have performed.
func (s *scenario) verificationEnd() {
	s.allowEffects()
	restored := s.submitCauses("restored")
	s.sequel = func() {
		period := must(s.admin.VerificationPeriod(s.ctx))
		s.expect("the period after a restore", period.State, api.VerificationActive)
		s.allowEffects()
		s.serve((*attempt).causeEffect)
		var fresh []string
		lossHasPassed := time.Until(period.ExpiresAt) < verificationPeriod // a clock that was ahead puts it in the future
		if lossHasPassed {
			fresh = s.submitCauses("new")
		}
		doubted := func() any { return s.doubtedAccounts() }
		s.eventually("the effects in doubt", doubted, slices.Concat(fresh, restored))
		for range 2 {
			s.expect("the period after its end", must(s.admin.EndVerificationPeriod(s.ctx)).State, api.VerificationEnded)
			s.expect("the effects in doubt after the end", doubted(), restored)
		}
		if lossHasPassed {
			s.submitCauses("later")
			s.eventually("the number of effects", func() any { return len(s.list(api.TaskFilter{Target: "pay"})) }, 3*len(effectCauses))
			s.expect("the effects in doubt beside later ones", doubted(), restored)
		}
		s.expect("payments of restored tasks", s.payments(restored...), make([]int, len(restored)))
	}
}

// scheduleRestored triggers some of the times that a restore has skipped, and dismisses the others.
func (s *scenario) scheduleRestored() {
	const interval = 5 * time.Second // no longer than any cluster is down for a restore
	schedule := s.tickSchedule("restored", api.MissedLast, api.OverlapAllow)
	schedule.Cron = "*/5 * * * * *"
	must(s.admin.PutSchedule(s.ctx, schedule))
	s.sequel = func() {
		ref := api.ScheduleRef{FleetID: s.fleet, Name: schedule.Name}
		must(s.admin.PauseSchedule(s.ctx, ref))
		past := api.ScheduleRange{FleetID: s.fleet, Name: schedule.Name, Skipped: true, To: time.Now()}
		listed := func() []time.Time { return must(s.admin.ScheduleTimes(s.ctx, past)).Times }
		skipped := listed()
		isListed := func(at time.Time) bool { return slices.ContainsFunc(skipped, at.Equal) }
		s.expect("a listed time has fired", slices.ContainsFunc(s.firings(schedule.Name), isListed), false)
		if !s.loss.afterWrongClock {
			down := s.loss.at.Truncate(interval).Add(interval)
			s.expect("a time at which the cluster was down is listed", isListed(down), true)
			s.expect("a time at which the cluster was down has fired", slices.ContainsFunc(s.firings(schedule.Name), down.Equal), false)
		}
		for range min(2, len(skipped)) {
			i := s.rng.IntN(len(skipped))
			at := skipped[i]
			trigger := api.ScheduleTrigger{FleetID: s.fleet, Name: schedule.Name, Time: &at}
			id := must(s.admin.TriggerSchedule(s.ctx, trigger)).TaskID
			s.expect("the task of a repeated trigger", must(s.admin.TriggerSchedule(s.ctx, trigger)).TaskID, id)
			s.expect("a triggered time has a task", slices.ContainsFunc(s.firings(schedule.Name), at.Equal), true)
			skipped = slices.Delete(skipped, i, i+1)
			s.expect("the skipped times after a trigger", listed(), skipped)
		}
		s.expect("the report after a dismissal", must(s.admin.DismissScheduleTimes(s.ctx, ref)).SkippedByRestore == nil, true)
		s.expect("the skipped times after a dismissal", listed(), "[]")
	}
}

// retryAfterRestored reports that an effect's request may arrive for another day. A restore makes the cluster wait for the
// holder's lease again, which must not replace the longer wait.
func (s *scenario) retryAfterRestored() {
	const slowVerifier = "slow-verify"
	var acknowledged atomic.Bool
	postpone := func(a *attempt) any {
		if a.Target == slowVerifier { // after an early "no", the next verification would be a day later with or without the rule
			s.sleep(quietPeriod)
			return false
		}
		outcome := api.Settlement{TaskID: a.TaskID, Epoch: a.Epoch, Verdict: api.VerdictUnknown, Error: "no response", RetryAfterSeconds: day.Seconds()}
		if must(a.client.Settle(s.ctx, a.agent, []api.Settlement{outcome}))[0].Error == nil {
			acknowledged.Store(true)
		}
		check(errLeaseEnded)
		return nil
	}
	s.allowEffects()
	s.serve(postpone)
	id := s.submit("main", asEffect, func(t *api.TaskSpec) {
		t.Verify = jsonOf(map[string]any{"action": action, "target": slowVerifier, "max_retries": 50, "lease_seconds": leaseDuration.Seconds()})
	})
	s.eventually("the report is acknowledged", func() any { return acknowledged.Load() }, true)
	s.sequel = func() {
		s.serve(func(*attempt) any { return false })
		s.sleep(quietPeriod)
		s.expect("the state after the verifier's no", s.states(id), "unknown")
	}
}
