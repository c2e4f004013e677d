package delivery

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/node/api"
)

const (
	target         = "courier"
	workAction     = "deliver"
	verifyAction   = "track"
	rollbackAction = "recall"

	bestEffort  = "best_effort"
	atLeastOnce = "at_least_once"
	exactlyOnce = "exactly_once"

	shortLease = 3 * time.Second
	// longLease and retryAfter leave a verifier the time for an early answer.
	longLease      = 8 * time.Second
	retryAfter     = 5 * time.Second
	attemptTimeout = time.Second
	manyRetries    = 1000 // faults use up attempts
	hookFailures   = 2
)

// ending is the way in which a holder ends its attempt.
type ending string

const (
	completes ending = "completes"
	fails     ending = "fails"
	doubts    ending = "reports unknown"
	postpones ending = "reports with retry_after_seconds"
	crashes   ending = "crashes"
	hangs     ending = "exceeds its attempt timeout"
	returns   ending = "reports once its task is unknown"
)

// verifier is the behavior of a verify hook.
type verifier string

const (
	noVerifier   verifier = ""
	person       verifier = "a person"
	truthful     verifier = "answers with a result"
	terse        verifier = "answers without a result"
	flaky        verifier = "fails, and then answers"
	partial      verifier = "finds a part of the effect"
	inconclusive verifier = "cannot tell"
)

// premise is an event without which a plan's rule could not have been broken.
type premise string

const (
	taskEnded      premise = "the task has ended"
	holderFailed   premise = "a holder's failure was acknowledged"
	holderReturned premise = "a holder has reported late"
	saidYes        premise = "a verifier's yes was acknowledged"
	saidNo         premise = "a verifier's no was acknowledged"
	saidNoEarly    premise = "a verifier has said no while the holder could act"
	saidOther      premise = "another answer was acknowledged"
	hookFailed     premise = "a verifier's failure was acknowledged"
	rolledBack     premise = "the rollback hook has run"
	resolved       premise = "a person has resolved the task"
)

// plan describes one kind of job.
type plan struct {
	rule    string
	premise premise
	level   string // empty: the default
	keyless bool

	// ending applies to the first attempt of an effect, and to every attempt of another task.
	ending   ending
	recovers bool // the last attempt that the retry policy allows completes
	revived  bool // a person retries the task once it has failed

	rejected  bool // its approver rejects it
	acts      bool // the first holder performs the effect
	verifier  verifier
	undoable  bool // it has a rollback hook
	writesOff bool // a person undoes the effect, instead of accepting it
}

var plans = []plan{
	{rule: ruleBestEffort, premise: holderFailed, level: bestEffort, ending: fails},
	{rule: ruleBestEffort, premise: holderFailed, level: bestEffort, ending: doubts, keyless: true},
	{rule: ruleBestEffort, premise: taskEnded, level: bestEffort, ending: crashes},
	{rule: ruleRetries, premise: holderFailed, ending: fails, revived: true},
	{rule: ruleRetries, premise: holderFailed, level: atLeastOnce, ending: doubts, recovers: true},
	{rule: ruleRetries, premise: holderFailed, level: atLeastOnce, ending: postpones, recovers: true},

	{rule: ruleApproval, premise: taskEnded, level: exactlyOnce, rejected: true, ending: completes, verifier: truthful},
	{rule: ruleHolder, premise: holderReturned, level: exactlyOnce, acts: true, ending: returns, verifier: person},
	{rule: ruleHolder, premise: holderReturned, level: exactlyOnce, ending: returns, verifier: person},
	{rule: ruleHappened, premise: saidYes, level: exactlyOnce, acts: true, ending: fails, verifier: truthful},
	{rule: ruleHappened, premise: saidYes, level: exactlyOnce, acts: true, ending: crashes, verifier: terse, undoable: true},
	{rule: ruleNotHappened, premise: saidNo, level: exactlyOnce, ending: fails, verifier: truthful, undoable: true},
	{rule: ruleRollback, premise: rolledBack, level: exactlyOnce, acts: true, ending: doubts, undoable: true},
	{rule: ruleResolution, premise: resolved, level: exactlyOnce, acts: true, ending: doubts, verifier: person},
	{rule: ruleResolution, premise: resolved, level: exactlyOnce, ending: fails, verifier: person},
	{rule: ruleResolution, premise: resolved, level: exactlyOnce, acts: true, ending: fails, verifier: person, writesOff: true},
	{rule: rulePartial, premise: saidOther, level: exactlyOnce, acts: true, ending: fails, verifier: partial, undoable: true},
	{rule: rulePartial, premise: saidOther, level: exactlyOnce, acts: true, ending: doubts, verifier: partial},
	{rule: ruleInconclusive, premise: saidOther, level: exactlyOnce, acts: true, ending: fails, verifier: inconclusive, undoable: true},
	{rule: ruleInconclusive, premise: saidOther, level: exactlyOnce, ending: doubts, verifier: inconclusive},
	{rule: ruleEarlyNo, premise: saidNoEarly, level: exactlyOnce, ending: hangs, verifier: truthful},
	{rule: ruleRetryAfter, premise: saidNoEarly, level: exactlyOnce, ending: postpones, verifier: truthful},
	{rule: ruleHookRetry, premise: hookFailed, level: exactlyOnce, acts: true, ending: doubts, verifier: flaky},
}

// inconclusiveAnswers resemble valid ones.
var inconclusiveAnswers = []string{`{}`, `null`, `0`, `"maybe"`, `[true]`, `{"happened":null}`, `{"happened":0}`, `{"happened":"unknown"}`,
	`{"result":true}`, `{"result":{"happened":false}}`}

// aliases has the other name of each level.
var aliases = map[string]string{"": atLeastOnce, bestEffort: "atp-1", atLeastOnce: "atp-2", exactlyOnce: "atp-3"}

func (p *plan) isEffect() bool { return p.level == exactlyOnce }

// spec returns the request of a job, whose input is its name.
func (p *plan) spec(name string, rng *rand.Rand) api.TaskSpec {
	spec := api.TaskSpec{Action: workAction, Target: target, Guarantee: p.level, Input: fmt.Appendf(nil, "%q", name), LeaseSeconds: shortLease.Seconds()}
	if !p.keyless {
		spec.IdempotencyKey = name
	}
	if !p.isEffect() {
		spec.RetryPolicy = &api.RetryPolicy{MaxRetries: new(1 + rng.IntN(3)), Backoff: pick(rng, "", "exponential", "linear", "fixed"),
			InitialDelaySeconds: 1, MaxDelaySeconds: pick[float64](rng, 3, 60)}
		return spec
	}
	spec.RetryPolicy = &api.RetryPolicy{MaxRetries: new(manyRetries), Backoff: "fixed", InitialDelaySeconds: 0.05}
	if p.ending == hangs {
		spec.LeaseSeconds = longLease.Seconds()
		spec.AttemptTimeoutSeconds = attemptTimeout.Seconds()
	}
	if p.undoable {
		spec.Rollback = hook(rollbackAction)
	}
	switch p.verifier {
	case noVerifier:
	case person:
		spec.Verify = fmt.Appendf(nil, `{"person":%q}`, approver)
	default:
		spec.Verify = hook(verifyAction)
	}
	return spec
}

func hook(action string) json.RawMessage {
	return fmt.Appendf(nil, `{"action":%q,"lease_seconds":%g,"max_retries":%d}`, action, shortLease.Seconds(), manyRetries)
}

// backoff returns the delay that a policy requires after the given attempt.
func backoff(policy *api.RetryPolicy, attempt int) time.Duration {
	factor := 1
	switch policy.Backoff {
	case "linear":
		factor = attempt
	case "", "exponential":
		factor = 1 << (attempt - 1)
	}
	return caller.Seconds(min(policy.InitialDelaySeconds*float64(factor), policy.MaxDelaySeconds))
}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }
