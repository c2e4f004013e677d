package client

import (
	"errors"
	"net/http"

	"github.com/quorate/quorate/node/api"
)

// A node's [api.RetryLater] describes one attempt, but the caller reads it as a statement about the whole call. Once an
// attempt of a write may have taken effect, every retryable error of that call therefore has [api.RetrySameKey]. Its code
// and hint stay those of the last attempt.

// leavesDoubt is like mayBeDone, but includes a proxy's 503, which may follow a broken connection to the node.
func leavesDoubt(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	fromProxy := ok && e.Code == "unexpected_answer" && e.Status == http.StatusServiceUnavailable
	return fromProxy || mayBeDone(err)
}

// hadNoEffect reports whether the final error of a call rules out an effect. A permanent error does not, because it
// may follow an attempt in doubt.
func hadNoEffect(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && e.Retry == api.RetryLater
}

// withDoubt returns err, or a copy with [api.RetrySameKey] if err denies an effect that is in doubt.
func withDoubt(err error, inDoubt bool) error {
	e, ok := errors.AsType[*api.Error](err)
	if !ok || !inDoubt {
		return err
	}
	corrected := *e
	keepDoubt(&corrected)
	return &corrected
}

// keepDoubt corrects the error of a verdict, which may be nil, after an attempt that may have taken effect.
func keepDoubt(e *api.Error) {
	if e != nil && e.Retry == api.RetryLater {
		e.Retry = api.RetrySameKey
	}
}

// keepDoubts applies keepDoubt to each verdict.
func keepDoubts(verdicts []api.SubmitVerdict) {
	for i := range verdicts {
		keepDoubt(verdicts[i].Error)
	}
}

// dropProposedID corrects the error of a submission whose last attempt was rejected after one in doubt. The error names
// the ID that the last attempt has proposed, but the task would have that of the earlier one. e may be nil.
func dropProposedID(e *api.Error) {
	if e != nil && e.Retry == api.RetrySameKey && e.Code != "outcome_unknown" {
		e.Task = ""
	}
}
