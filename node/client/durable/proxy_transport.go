package durable

import (
	"cmp"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/internal/causes"
	"github.com/quorate/quorate/node/internal/outage"
)

// waitHeader marks the response to an MCP request that has run no tool, and says what the task can wait for.
const waitHeader = "Quorate-Wait"

// errAwaitsApproval ends an attempt like any error. The cluster has stored the request, and turns the failure into a wait.
var errAwaitsApproval = errors.New("a tool call awaits a person's approval")

// errToolLimit is the error of an attempt whose MCP request a budget, a quota or a pause has refused.
var errToolLimit = errors.New("a limit has refused a tool call")

// limitWait returns the end of an attempt for a response that names a limit. Without a delay, waiting cannot lift the
// limit, and the cluster fails the task with the remedy.
func limitWait(h http.Header) error {
	if delay, _ := outage.RetryAfter(h, time.Now()); delay > 0 {
		return client.Release(errToolLimit, delay)
	}
	return errToolLimit
}

// limitedFormat is the first ledger format whose nodes all accept [api.Settlement].Limited.
const limitedFormat = 9

// isLimited reports whether s, which was made from err, is a release for a refused tool call and may say so.
func isLimited(s *api.Settlement, err error, l *api.Lease) bool {
	return s.Verdict == api.VerdictRelease && l.LedgerFormat >= limitedFormat && causes.Is(err, errToolLimit)
}

// toolWaitIn returns the wait for a tool that has caused err, or nil. The call may have had another step's context.
func toolWaitIn(err error) error {
	if causes.Is(err, errAwaitsApproval) || causes.Is(err, errToolLimit) {
		return err
	}
	return nil
}

// proxyTransport adds the task API key of the handler whose context a request has.
type proxyTransport struct {
	client     *client.Client
	proxy      client.Proxy // names no task
	credential string

	// Exactly one of these is set.
	creator *scope        // has called [Proxy], and stands in if a request has no handler's context
	relay   *client.Relay // of [SharedProxy]
}

func (t *proxyTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if !strings.HasPrefix(req.URL.String(), t.proxy.BaseURL) { // no other host may get the token
		return t.proxy.HTTPClient.Transport.RoundTrip(req)
	}
	if reopensStream(req) {
		return t.reopenStream(req)
	}
	return t.sendAsCaller(req)
}

func (t *proxyTransport) sendAsCaller(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	if req.Method == http.MethodGet {
		req.Header.Set(reconnectHeader, "true")
	}
	caller := t.creator
	reusable := t.creator != nil
	if r, err := runOf(req.Context()); err == nil {
		caller = r.scopeOf(req.Context())
		reusable = reusable && !r.isRevoked() // a goroutine may outlive its cancelled handler
	}
	if caller == nil {
		req.Header.Set("Authorization", "Bearer "+t.proxy.Token)
		return t.send(req, nil)
	}
	if wait := caller.pendingToolWait(); wait != nil && req.Method == http.MethodPost { // no model call is spent on the wait
		closeBody(req)
		return nil, wait
	}
	named := caller.run.nameLease(t.proxy, reusable)
	maps.Copy(req.Header, named.Header)
	req.Header.Set("Authorization", "Bearer "+named.Token)
	resp, err := t.sendUntilAdmitted(req, caller)
	if err != nil || caller.run.isEffect() {
		return resp, err
	}
	return t.handleWait(resp, caller)
}

// send sends a request to a node. caller may be nil.
func (t *proxyTransport) send(req *http.Request, caller *scope) (*http.Response, error) {
	if t.relay == nil {
		return t.client.ProxyTransport(t.proxy.HTTPClient.Transport).RoundTrip(req)
	}
	if caller != nil {
		// An embedded node has no client, and then only the probe of [run.proxyDown] is missing.
		if own, err := caller.useProxy(t.credential); err == nil && caller.run.attempt.inTest() {
			base, _ := url.Parse(own.BaseURL) // the client has validated it
			req.URL.Scheme, req.URL.Host = base.Scheme, base.Host
			return own.HTTPClient.Transport.RoundTrip(req)
		}
	}
	resp, err := t.client.ProxyTransport(t.relay).RoundTrip(req) // it leaves the request's body open
	if err != nil {
		closeBody(req)
		return nil, err
	}
	resp.Body = relayedBody{resp.Body, req}
	return resp, nil
}

// relayedBody closes the body of its request too.
type relayedBody struct {
	io.ReadCloser
	request *http.Request
}

func (b relayedBody) Close() error {
	defer closeBody(b.request)
	return b.ReadCloser.Close()
}

// handleWait turns a response that the task should wait out into an error, so that it cannot pass for a tool's result.
func (t *proxyTransport) handleWait(resp *http.Response, caller *scope) (*http.Response, error) {
	switch wait := resp.Header.Get(waitHeader); {
	case wait == "approval" && caller.awaitTool(errAwaitsApproval),
		wait == "limit" && repeatable(caller.run.Lease.Guarantee) && caller.awaitTool(limitWait(resp.Header)):
		_ = resp.Body.Close() // it is not read
		return nil, cmp.Or(caller.pendingToolWait(), errFinished)
	case wait == "outage" && (t.relay != nil || resp.StatusCode == http.StatusOK): // an error status could also end the session of all tasks
		defer resp.Body.Close()
		return nil, client.Outage(cmp.Or(client.CheckResponse(resp), errors.New("the tool is unavailable")))
	case resp.StatusCode == http.StatusTooManyRequests:
		if reset, _ := outage.RetryAfter(resp.Header, time.Now()); reset > causes.MinReset {
			resp.Header.Set("X-Should-Retry", "false") // a model client would wait while it holds a slot
		}
	}
	return resp, nil
}

// CloseIdleConnections implements the method of [http.Client].
func (t *proxyTransport) CloseIdleConnections() {
	if t.relay != nil {
		t.relay.CloseIdleConnections()
	}
}

func closeBody(req *http.Request) {
	if req.Body != nil {
		_ = req.Body.Close() // nothing more is read from it
	}
}

// awaitTool ends the attempt with reason once the other running steps are saved, whatever the handler returns. The outcome of s
// is not saved. It returns false if the handler has already returned.
func (s *scope) awaitTool(reason error) bool {
	r := s.run
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.finished || r.Context.Err() != nil {
		return false
	}
	s.toolWait = reason
	if r.mu.release == nil {
		r.mu.release = reason
	}
	r.reconsider()
	return true
}

// pendingToolWait returns the reason given to awaitTool, or nil.
func (s *scope) pendingToolWait() error {
	s.run.mu.Lock()
	defer s.run.mu.Unlock()
	if s.run.mu.finished {
		return nil
	}
	return s.toolWait
}
