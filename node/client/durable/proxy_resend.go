package durable

// A limit normally ends the attempt, and the refused step runs again later. That would repeat the tool calls that the same
// function has already made, and under a budget it might never get past them. Such a function's call waits in place.

import (
	"net/http"
	"time"
)

// toolRanHeader marks the response to a call whose tool may have run.
const toolRanHeader = "Quorate-Tool-Ran"

// resendInterval is the pause between the requests of a call that waits in place.
const resendInterval = 2 * time.Second

// sendUntilAdmitted sends a request, and repeats it while a limit refuses it and the caller has unsaved tool calls.
func (t *proxyTransport) sendUntilAdmitted(req *http.Request, caller *scope) (*http.Response, error) {
	if req.Method != http.MethodPost || !repeatable(caller.run.Lease.Guarantee) {
		return t.send(req, caller)
	}
	for {
		resp, othersInFlight, err := t.sendCounted(req, caller)
		if err != nil {
			return nil, err
		}
		limitEnds := resp.Header.Get(waitHeader) == "limit" && resp.Header.Get("Retry-After-Ms") != ""
		hasUnsavedCalls := othersInFlight || caller.toolRan.Load()
		if !limitEnds || !hasUnsavedCalls {
			return resp, nil
		}
		if req.GetBody == nil || hasOwnDeadline(req, caller) { // the request cannot wait, so the caller gets the refusal
			resp.Header.Del(waitHeader)
			return resp, nil
		}
		_ = resp.Body.Close() // it is not read
		select {
		case <-time.After(resendInterval):
		case <-req.Context().Done():
			return nil, req.Context().Err()
		case <-caller.run.Context.Done():
			return nil, caller.run.Context.Err()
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

// hasOwnDeadline reports whether a request ends before its attempt. That timeout would fail the step, and so repeat its calls.
func hasOwnDeadline(req *http.Request, caller *scope) bool {
	deadline, limited := req.Context().Deadline()
	ofAttempt, _ := caller.run.Context.Deadline()
	return limited && !deadline.Equal(ofAttempt)
}

// sendCounted sends a request once, and records in the caller whether a tool has run.
func (t *proxyTransport) sendCounted(req *http.Request, caller *scope) (_ *http.Response, othersInFlight bool, _ error) {
	caller.callsInFlight.Add(1)
	resp, err := t.send(req, caller)
	if err == nil && resp.Header.Get(toolRanHeader) != "" {
		caller.toolRan.Store(true)
	}
	return resp, caller.callsInFlight.Add(-1) > 0, err
}
