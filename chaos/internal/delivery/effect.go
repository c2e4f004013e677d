package delivery

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
)

// effect is the part of a job that only an exactly_once task has. It includes the mock target.
type effect struct {
	approved bool // the approval was sent
	happened bool
	undone   bool
	holders  []*holder // those that got their lease in time

	firstNo, lastNo time.Time // when a verifier has read that nothing happened
	failures        int       // of the verifier
	undecided       uint64    // the latest epoch for which the verifier has left the decision to a person
	stopped         uint64    // a person has stopped the holders up to this epoch
}

// holder is one attempt of an effect.
type holder struct {
	epoch       uint64
	activeUntil time.Time // a verifier's earlier "no" is no evidence
	postponed   bool      // the cluster has acknowledged its retry_after_seconds
	cleared     bool      // it or a person has stated that it did nothing
}

// clockAllowance is the time that the cluster adds to retry_after_seconds, in case its clock steps forward.
const clockAllowance = 2 * time.Second

// evidenceFrom returns the time from which a verifier's "no" may count. A wrong clock can use up the allowance.
func (h *holder) evidenceFrom(clocksAreRight bool) time.Time {
	if h.postponed && clocksAreRight {
		return h.activeUntil.Add(clockAllowance)
	}
	return h.activeUntil
}

// effectLeased checks that no earlier holder can have acted, and then performs the new holder's attempt.
func (j *job) effectLeased(now time.Time, epoch uint64, until time.Time, clocksAreRight bool) *api.Settlement {
	if !j.approved {
		j.violation(ruleApproval, "is leased without an approval")
	}
	for _, h := range j.holders {
		from := h.evidenceFrom(clocksAreRight)
		if h.epoch < epoch && !h.cleared && j.lastNo.Add(clockResolution).Before(from) {
			j.violation(j.rule, "runs again without evidence about epoch %d, for which a no counts from %s", h.epoch, from.Format("15:04:05.000"))
		}
	}
	if !now.Before(until) || epoch <= j.stopped {
		return j.notDone(epoch)
	}
	end := completes
	acts := true
	if len(j.holders) == 0 {
		end = j.ending
		acts = j.acts
	}
	j.happened = j.happened || acts
	j.note(now, "its holder %s; the effect has happened: %v", end, j.happened)
	h := &holder{epoch: epoch, activeUntil: until}
	j.holders = append(j.holders, h)
	s := j.settlement(end, epoch)
	if s != nil {
		h.activeUntil = now // retry_after_seconds binds the cluster only once it is acknowledged
	}
	return s
}

func (j *job) notDone(epoch uint64) *api.Settlement {
	return &api.Settlement{TaskID: j.id, Epoch: epoch, Verdict: api.VerdictFail, NotDone: true, Error: "the request was not sent"}
}

// mayActUntil records the time until which the cluster knows that a holder's request may be in flight.
func (j *job) mayActUntil(epoch uint64, until time.Time, postponed bool) {
	for _, h := range j.holders {
		if h.epoch == epoch {
			h.activeUntil = until
			h.postponed = postponed
		}
	}
	j.noteEarlyNo()
}

func (j *job) noteEarlyNo() {
	if len(j.holders) > 0 && !j.firstNo.IsZero() && j.firstNo.Before(j.holders[0].activeUntil) {
		j.occurred(saidNoEarly)
	}
}

// verify returns the verifier's answer, and the premise that holds once the answer is acknowledged. After hookFailed,
// the answer is nil. The argument vague is an inconclusive answer.
func (j *job) verify(now time.Time, epoch uint64, vague string) (answer json.RawMessage, p premise) {
	switch {
	case j.verifier == flaky && j.failures < hookFailures:
		j.failures++
		p = hookFailed
	case j.verifier == inconclusive:
		answer = json.RawMessage(vague)
		p = saidOther
	case !j.happened:
		j.lastNo = now
		if j.firstNo.IsZero() {
			j.firstNo = now
		}
		j.noteEarlyNo()
		answer = json.RawMessage(`{"happened":false}`)
		p = saidNo
	case j.verifier == partial:
		answer = json.RawMessage(`{"happened":"partial"}`)
		p = saidOther
	case j.verifier == terse:
		j.results = append(j.results, "")
		answer = json.RawMessage(`{"happened":true}`)
		p = saidYes
	default:
		answer = fmt.Appendf(nil, `{"happened":true,"result":%s}`, j.claim("verifier", epoch))
		p = saidYes
	}
	j.note(now, "the verifier of epoch %d answers %q", epoch, answer)
	return answer, p
}

// verified records the acknowledgement of a verifier's report, which has the state of the hook's own task.
func (j *job) verified(epoch uint64, p premise, hookState string) {
	j.occurred(p)
	if p == hookFailed && hookState == "failed" {
		j.violation(ruleHookRetry, "has a verifier that is not retried")
	}
	rollsBack := j.verifier == partial && j.undoable
	if p == saidOther && !rollsBack {
		j.undecided = max(j.undecided, epoch)
	}
}

// rollBack performs the rollback hook.
func (j *job) rollBack(now time.Time) {
	j.note(now, "the rollback hook runs")
	foundPart := j.verifier == partial && j.happened
	if j.verifier != noVerifier && !foundPart {
		j.violation(j.rule, "is rolled back although it has a verifier, which has found no partial effect")
	}
	j.undone = true
	j.occurred(rolledBack)
}

// lateReport returns the report of the holder of an unknown task, if that holder has waited for this state.
func (j *job) lateReport(now time.Time, t *api.Task) *api.Settlement {
	if j.ending != returns || len(j.holders) == 0 || j.holders[0].epoch != t.Epoch {
		return nil
	}
	j.note(now, "the holder of epoch %d reports late", t.Epoch)
	j.occurred(holderReturned)
	if j.happened {
		return j.settlement(completes, t.Epoch)
	}
	j.holders[0].cleared = true
	return j.notDone(t.Epoch)
}

// resolution returns a person's ruling on an unknown task, or nil if a hook must decide. The person first stops the holders.
func (j *job) resolution(now time.Time, t *api.Task) *api.Resolution {
	unverifiable := j.verifier == noVerifier && t.CauseCode == "restored" // a restore starts no rollback
	if j.verifier != person && j.undecided != t.Epoch && !unverifiable {
		return nil
	}
	j.stopped = max(j.stopped, t.Epoch)
	r := &api.Resolution{By: approver, Epoch: t.Epoch, Evidence: "the target's records"}
	switch {
	case !j.happened:
		r.As = "not-done"
		for _, h := range j.holders {
			h.cleared = h.cleared || h.epoch <= t.Epoch
		}
	case j.writesOff:
		r.As = "rolled-back"
		j.undone = true
	default:
		r.As = "completed"
		r.Result = j.claim("person", t.Epoch)
	}
	j.note(now, "a person resolves epoch %d as %s", t.Epoch, r.As)
	j.occurred(resolved)
	return r
}
