package durable

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/internal/causes"
)

func (a *Attempt) success(result any) api.Settlement {
	b, err := json.Marshal(result)
	if err != nil {
		return a.withoutResult("result_not_encodable", err)
	}
	return api.Settlement{Verdict: api.VerdictComplete, Result: b}
}

// withoutResult completes an effect although its result cannot be stored, because it has happened.
// Any other task fails.
func (a *Attempt) withoutResult(flaw string, err error) api.Settlement {
	a.app.log.Warn("the task's result cannot be stored", "layer", "L1", "task", a.ID, "error", err)
	if a.isEffect() {
		return api.Settlement{Verdict: api.VerdictComplete, Result: fmt.Appendf(nil, `{%q:true}`, flaw)}
	}
	return api.Settlement{Verdict: api.VerdictFail, NoRetry: true, Error: "the result cannot be stored: " + err.Error()}
}

// failure translates a handler's error. cause is why its context ended, or nil.
func (a *Attempt) failure(err, cause error) api.Settlement {
	class := a.reclassify(err, causes.Classify(err))
	if reason := deferral(err, class); reason != nil && repeatable(a.lease.Guarantee) {
		err = reason
	}
	s := client.Failure(err, cause)
	s.Unreadable = s.NoRetry && causes.Is(err, errInvalidInput) && a.lease.StepProtocol >= 2
	if cause == nil && s.Verdict != api.VerdictRelease {
		class.Report(&s, &a.lease)
		a.app.log.Warn("the attempt failed", "layer", "L1", "task", a.ID, "attempt", a.Number, "error", err)
	}
	if !a.isEffect() || s.NotDone {
		s.Limited = isLimited(&s, err, &a.lease)
		return s
	}
	// The cluster would verify a release at once, and before format 6 retry a failure that has no verifier.
	if delay := time.Duration(a.verifyAfter.Load()); delay > 0 || s.Verdict == api.VerdictFail {
		s.Verdict, s.RetryAfterSeconds = api.VerdictUnknown, max(s.RetryAfterSeconds, delay.Seconds())
	}
	return s
}

// notStarted releases a task whose handler was never called.
func notStarted(why string) api.Settlement {
	return client.Failure(client.Release(client.NotDone(errors.New("the handler was not started: "+why)), 0), nil)
}
