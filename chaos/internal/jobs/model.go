package jobs

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/chaos/internal/tally"
	"github.com/quorate/quorate/node/api"
)

// Rules that a history can violate. The package documentation defines them.
const (
	ruleEarly      = "early"
	ruleExpiry     = "expiry"
	ruleEpoch      = "epoch"
	ruleStale      = "stale"
	ruleResult     = "result"
	ruleAttempts   = "attempts"
	ruleDelay      = "delay"
	ruleSlots      = "slots"
	ruleRouting    = "routing"
	ruleHandoff    = "handoff"
	ruleIncomplete = "incomplete"
)

// delayTolerance allows for the difference between the clocks of two nodes.
const delayTolerance = 100 * time.Millisecond

// Report receives each violation of a rule. It must be safe for concurrent use.
type Report func(rule, format string, args ...any)

// model judges a history.
type model struct {
	history
	checks *tally.Tally
	report Report
}

func newModel(report Report) *model {
	return &model{report: report, checks: tally.New("jobs", ruleEarly, ruleExpiry, ruleEpoch, ruleStale, ruleResult, ruleAttempts,
		ruleDelay, ruleSlots, ruleRouting, ruleHandoff, ruleIncomplete)}
}

// require counts one check of a rule, and reports a violation with the task's history.
func (m *model) require(rule string, holds bool, j *job, format string, args ...any) {
	m.checks.Checked(rule)
	if !holds {
		m.report(rule, "%s: %s%s", j.spec.IdempotencyKey, fmt.Sprintf(format, args...), j)
	}
}

// check applies the rules to the whole history.
func (m *model) check() {
	for _, j := range m.jobs {
		for i, l := range j.leases {
			for _, earlier := range j.leases[:i] {
				m.checkEpochs(j, earlier, l)
			}
			if j.survives(l.received) {
				m.checkLease(j, l)
			}
		}
		m.checkEnd(j)
	}
}

func (m *model) checkLease(j *job, l *lease) {
	m.require(ruleAttempts, l.attempt <= maxAttempts(j), j, "attempt %d exceeds the limit of %d", l.attempt, maxAttempts(j))
	m.checkSlots(j, l)
	for _, r := range l.requests {
		if r.answer != unanswered && j.survives(r.answered) {
			m.checkPromise(j, l, r)
			m.checkFence(j, l, r)
		}
	}
	for _, next := range j.leases {
		if next.epoch > l.epoch && j.survives(next.received) {
			m.checkSuccessor(j, l, next)
			m.checkAttempts(j, l, next)
		}
	}
}

func maxAttempts(j *job) int { return *j.spec.RetryPolicy.MaxRetries + 1 }

// checkEpochs compares a lease with one that arrived earlier. A deposed leader may still grant a lower term's epoch.
func (m *model) checkEpochs(j *job, earlier, l *lease) {
	acrossRestore := j.survives(earlier.received) && !j.survives(l.began)
	inOrder := l.term() == earlier.term() && l.began.After(earlier.received)
	mustGrow := !l.connected && (acrossRestore || inOrder) // a stream does not tell when its lease began
	m.require(ruleEpoch, l.epoch > earlier.epoch || l.epoch < earlier.epoch && !mustGrow, j, "epoch %d was granted after epoch %d", l.epoch, earlier.epoch)
}

// isDurable reports whether a lease was certainly in the log at t.
func (m *model) isDurable(j *job, l *lease, t time.Time) bool {
	if l.committed {
		return true
	}
	if slices.ContainsFunc(j.leases, func(other *lease) bool { return other.epoch < l.epoch && other.report().isDelayedRelease() }) {
		return false // the leases of a task that keeps releasing itself need not be pinned
	}
	if pinned := l.received.Add(calmPinAge); pinned.Before(t) && m.wasCalm(l.began, pinned) {
		return true
	}
	// One late renewal is not enough: a lease that a new leader has restored is young again.
	late := 0
	since := l.received
	for _, r := range l.requests {
		switch {
		case r.answer != accepted || r.answered.After(t):
		case r.verb == verbExtend || r.verb == verbOffer:
			return true
		case r.verb == verbRenew && r.sent.Sub(since) >= pinAge:
			late++
			since = r.answered
		}
	}
	return late >= 2
}

func (r request) isDelayedRelease() bool { return r.verb == api.VerdictRelease && r.delay > 0 }

// isSafe reports whether no fault can have ended a lease in an interval.
func (m *model) isSafe(j *job, l *lease, from, to time.Time) bool {
	return m.wasCalm(l.began, to) || !l.connected && m.isDurable(j, l, from)
}

// isContested reports whether another holder's report may have ended a lease by t: a late completion, or the report
// of a lease that a failover had lost.
func isContested(j *job, l *lease, t time.Time) bool {
	for _, other := range j.leases {
		for _, r := range other.requests {
			mayCount := other != l && !r.isRenewal() && r.sent.Before(t)
			overlaps := other.term() != l.term() && (r.answer != accepted || r.answered.After(l.began))
			if mayCount && (overlaps || r.verb == api.VerdictComplete && other.epoch < l.epoch) {
				return true
			}
		}
	}
	return false
}

// checkPromise checks that a request was not rejected too early. A failure or a release tells nothing, because its
// duplicate may have ended the lease.
func (m *model) checkPromise(j *job, l *lease, r request) {
	binds := r.isRenewal() && l.binds(r.answered)
	if r.verb == api.VerdictComplete && l.report().verb == r.verb {
		binds = r.answered.Before(l.promisedEnd(r.answered))
	}
	if binds && m.isSafe(j, l, r.sent, r.answered) && !isContested(j, l, r.answered) {
		m.require(ruleEarly, r.answer == accepted, j, "%s of epoch %d was rejected before its promised end", r.verb, l.epoch)
	}
}

// checkFence checks that a request was not accepted too late.
func (m *model) checkFence(j *job, l *lease, r request) {
	if r.verb == verbYield {
		return
	}
	mustHaveEnded := !l.endsBy.IsZero() && m.wasCalm(l.began, r.answered)
	mayOutliveSession := l.connected && m.mayMissDisconnect(l.began, l.endsBy)
	if r.isRenewal() && mustHaveEnded && !mayOutliveSession {
		m.require(ruleExpiry, r.answer == rejected, j, "epoch %d was renewed, although it had to end by %s", l.epoch, clock(l.endsBy))
	}
	own := l.report()
	settled := own.answer == accepted && own.verb != api.VerdictRelease && r.sent.After(own.sent)
	replaced := slices.ContainsFunc(j.leases, func(next *lease) bool {
		certain := next.term() == l.term() || m.isDurable(j, next, r.sent)
		return next.epoch > l.epoch && !next.received.After(r.sent) && certain
	})
	if settled || replaced {
		m.require(ruleStale, r.answer == rejected, j, "%s of epoch %d was accepted after that lease had ended", r.verb, l.epoch)
	}
}

// checkSuccessor checks that a later lease has waited for an earlier one.
func (m *model) checkSuccessor(j *job, l, next *lease) {
	oneLeader := next.term() == l.term() && !l.connected
	safe := oneLeader || m.isSafe(j, l, next.began, next.received)
	if safe && !l.reportedBy(next.received) && !isContested(j, l, next.received) {
		m.require(ruleEarly, !l.binds(next.received), j, "epoch %d was granted before the promised end of epoch %d", next.epoch, l.epoch)
	}
	if r := l.report(); r.delay > 0 && r.answer == accepted && m.wasCalm(r.sent, next.received) {
		waited := next.received.Sub(r.sent)
		m.require(ruleDelay, waited >= r.delay-delayTolerance, j, "epoch %d was granted after %v of a delay of %v", next.epoch, waited, r.delay)
	}
}

// checkAttempts compares the attempts of two leases. Leases whose response was lost may lie between them.
func (m *model) checkAttempts(j *job, l, next *lease) {
	if isContested(j, l, next.received) || isContested(j, next, next.received) {
		return
	}
	r := l.report()
	adjacent := next.epoch == l.epoch+1
	least := 0
	most := maxAttempts(j)
	if next.term() == l.term() {
		most = int(next.epoch - l.epoch)
	}
	switch {
	case next.sender == l:
		most = 0
	case r.answer == accepted && r.verb == api.VerdictRelease && adjacent:
		most = 0
	case r.answer == accepted && r.verb == api.VerdictFail:
		least = 1
	case r.verb == "" && adjacent && m.wasCalm(l.began, next.received):
		least = 1
	}
	used := next.attempt - l.attempt
	m.require(ruleAttempts, least <= used && used <= most, j, "%d attempts were used from epoch %d to %d, want %d to %d", used, l.epoch, next.epoch, least, most)
}

// checkSlots counts the leases that an agent certainly held throughout the grant of another.
func (m *model) checkSlots(j *job, l *lease) {
	if l.limit == 0 {
		return
	}
	var held []string
	for _, other := range m.jobs {
		for _, o := range other.leases {
			overlaps := o != l && o.agent == l.agent && !o.received.After(l.received) && o.binds(l.received)
			if overlaps && other.survives(l.received) && m.isSafe(other, o, l.began, l.received) && !isContested(other, o, l.received) {
				held = append(held, other.spec.IdempotencyKey)
			}
		}
	}
	if len(held) > 0 {
		m.require(ruleSlots, len(held) < l.limit, j, "%s got epoch %d while it held %v; its limit is %d", l.agent, l.epoch, held, l.limit)
	}
}

// checkEnd compares a task's final state with its holders' reports.
func (m *model) checkEnd(j *job) {
	if j.restored.IsZero() {
		m.require(ruleIncomplete, j.end != nil, j, "the task has not ended")
	}
	if j.end == nil {
		return
	}
	explained := false
	permanent := false
	for _, l := range j.leases {
		for _, r := range l.requests {
			permanent = permanent || r.permanent
			if r.verb != api.VerdictComplete {
				continue
			}
			isResult := j.end.State == "completed" && string(j.end.Result) == r.result && j.end.Epoch == l.epoch && j.end.AgentID == l.agent
			explained = explained || isResult
			if isResult && j.restored.IsZero() && !isContested(j, l, r.answered) { // also if the result was late
				m.require(ruleAttempts, j.end.Attempts == l.attempt, j, "the task was completed by attempt %d, but has used %d", l.attempt, j.end.Attempts)
			}
			if r.answer == accepted && j.survives(r.answered) {
				m.require(ruleResult, isResult, j, "the accepted completion of epoch %d is not the task's result", l.epoch)
			}
		}
	}
	if j.end.State == "completed" {
		m.require(ruleResult, explained, j, "%s did not report the task's result at epoch %d", j.end.AgentID, j.end.Epoch)
		return
	}
	exhausted := j.end.Attempts == maxAttempts(j)
	m.require(ruleAttempts, j.end.State == "failed" && (exhausted || permanent), j, "the task has ended, although it had attempts left")
}
