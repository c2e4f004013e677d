package durable

// A limit normally ends the attempt, and the refused step runs again later. That would repeat the calls that the same
// function has already made, and under a budget it might never get past them. Such a function's call waits in place.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// toolRanHeader marks the response to a call whose tool may have run.
const toolRanHeader = "Quorate-Tool-Ran"

// resendInterval is the pause between the requests of a call that waits in place.
const resendInterval = 2 * time.Second

// sendUntilAdmitted sends a request, and repeats it while a limit refuses it and the caller has unsaved calls.
func (t *proxyTransport) sendUntilAdmitted(req *http.Request, caller *scope) (*http.Response, error) {
	if req.Method != http.MethodPost || !repeatable(caller.run.Lease.Guarantee) {
		return t.send(req, caller)
	}
	for isCounted := false; ; {
		resp, othersInFlight, err := t.sendCounted(req, caller)
		isAbandoned := err != nil && req.Context().Err() != nil // the transport's own timeout, as of a dial, is not the caller's
		if isCounted && !isAbandoned {
			caller.limitWaits.Add(-1)
		}
		if err != nil {
			return nil, err
		}
		limitEnds := resp.Header.Get(waitHeader) == "limit" && resp.Header.Get("Retry-After-Ms") != ""
		mayRepeatTool := othersInFlight || caller.toolRan.Load()
		hasUnsavedCalls := mayRepeatTool || caller.modelAnswered.Load()
		if !limitEnds || !hasUnsavedCalls {
			return resp, nil
		}
		if req.GetBody == nil || hasOwnDeadline(req, caller) { // the request cannot wait, so the caller gets the refusal
			resp.Header.Del(waitHeader)
			return resp, nil
		}
		isCounted = mayRepeatTool
		if isCounted {
			caller.limitWaits.Add(1)
		}
		_ = resp.Body.Close() // it is not read
		if err := caller.run.awaitResend(req.Context()); err != nil {
			return nil, err
		}
		if wait := caller.pendingToolWait(); wait != nil { // a concurrent call has ended the attempt
			return nil, wait
		}
		req = req.Clone(req.Context())
		if req.Body, err = req.GetBody(); err != nil {
			return nil, err
		}
	}
}

// awaitResend pauses without a slot, because a limit may last for days.
func (r *run) awaitResend(ctx context.Context) error {
	r.attempt.countWait(1)
	defer r.attempt.countWait(-1)
	select {
	case <-time.After(resendInterval):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-r.Context.Done():
		return r.Context.Err()
	}
}

// hasOwnDeadline reports whether a request ends before its attempt. That timeout would fail the step, and so repeat its calls.
func hasOwnDeadline(req *http.Request, caller *scope) bool {
	deadline, limited := req.Context().Deadline()
	ofAttempt, _ := caller.run.Context.Deadline()
	return limited && !deadline.Equal(ofAttempt)
}

// sendCounted sends a request once, and records in the caller whether a tool has run or a model has answered.
func (t *proxyTransport) sendCounted(req *http.Request, caller *scope) (_ *http.Response, othersInFlight bool, _ error) {
	caller.callsInFlight.Add(1)
	resp, err := t.send(req, caller)
	switch {
	case err != nil:
	case resp.Header.Get(toolRanHeader) != "":
		caller.toolRan.Store(true)
	case !caller.modelAnswered.Load() && succeededOutsideMCP(req, resp):
		caller.modelAnswered.Store(true)
	}
	return resp, caller.callsInFlight.Add(-1) > 0, err
}

// succeededOutsideMCP reports whether a request that is no JSON-RPC message, such as a model call, has succeeded.
func succeededOutsideMCP(req *http.Request, resp *http.Response) bool {
	if resp.StatusCode >= http.StatusMultipleChoices || req.GetBody == nil {
		return false
	}
	body, err := req.GetBody()
	if err != nil {
		return false
	}
	defer body.Close()
	var message struct{ JSONRPC string }
	return json.NewDecoder(body).Decode(&message) != nil || message.JSONRPC == ""
}

// abandonedWait returns the error that replaces the cancellation that has ended a wait in place, and otherwise nil.
func (s *scope) abandonedWait(err error) error {
	gaveUp := errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
	if !gaveUp || s.limitWaits.Load() == 0 || s.run.Context.Err() != nil {
		return nil
	}
	marks := client.Failure(err, nil)
	isDecided := marks.NoRetry || marks.NotDone || marks.Verdict == api.VerdictRelease
	if isDecided || len(stepErrors(err)) > 0 {
		return nil
	}
	return client.Permanent(fmt.Errorf("a tool call was abandoned while it waited for a budget, a quota or a pause, "+
		"and a retry would repeat earlier calls; give each call its own step: %v", err)) // err must not pass for an outage
}
