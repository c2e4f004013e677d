package proxy

import (
	"context"
	"errors"
	"net/http"
	"strconv"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/outage"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// How long a failed call explains the failure of an attempt. A task's other steps may finish first. A call that
// names no task covers all tasks of its caller, and must not excuse their own errors for long.
const (
	namedOutageMillis   = 10 * 60_000
	unnamedOutageMillis = 10_000
)

// classifyResponse reports an origin's error if it is an outage. body is the result of peekError. A caller knows
// less than the proxy, so a header gives the result if the status alone suggests another.
func (c *call) classifyResponse(r *http.Response, body []byte) {
	r.Header.Del(outage.Header)
	isOutage := outage.OfStatus(r.StatusCode, body) || c.meter.IsModelCall() && isSpendCap(r.StatusCode, body)
	switch {
	case !isOutage || c.tool == nil || c.ranNoTool():
	case c.n.FormatOf(spec.ControlShard) >= ledger.Format5 && c.isServerDown():
		c.outageReported = true
		c.notifyFailure(throttleNotice{Unavailable: c.origin.Host})
	default:
		isOutage = false
		c.reportInterruption()
	}
	if isOutage != outage.OfStatus(r.StatusCode, nil) {
		r.Header.Set(outage.Header, strconv.FormatBool(isOutage))
	}
	if isOutage {
		c.reportOutage()
	}
	c.markWait(r.Header)
}

// markError tells the caller whether an error of the proxy itself is an outage. c is nil if the credential was not found.
func markError(h http.Header, c *call, err error) {
	isOutage := problem.From(err).Retry != api.RetryNo
	if c != nil {
		c.offerCheck(problem.From(err))
		c.markWait(h)
	}
	if c != nil && (c.interrupted || c.lasting) {
		isOutage = false
	}
	h.Set(outage.Header, strconv.FormatBool(isOutage))
}

// connectionFailed records a failed request or read, unless the caller or this node has cancelled ctx.
func (c *call) connectionFailed(ctx context.Context) {
	if ctx.Err() != nil && !errors.Is(context.Cause(ctx), errOriginTimeout) {
		return
	}
	c.meter.Disconnect()
	c.noteInterruption()
	switch {
	case c.lasting:
	case c.message != nil:
		c.reportOutage()
	default:
		c.checkAvailability()
	}
}

// checkAvailability reports a model's connection or stream that has failed. That is an outage only before any output.
func (c *call) checkAvailability() {
	if c.meter.FailedAfterOutput() {
		c.noteInterruption()
	}
	if !c.interrupted && c.meter.Unavailable() {
		c.reportOutage()
	}
}

// reportOutage tells all nodes, once, that a model call or an MCP request has found its origin unavailable. Call it
// before the caller can see the error.
func (c *call) reportOutage() {
	repeatable := c.message == nil && c.meter.IsModelCall() || c.ranNoTool()
	if c.outageReported || !repeatable || c.n.FormatOf(spec.ControlShard) < ledger.Format5 {
		return
	}
	c.outageReported = true
	if c.message != nil && !c.isDirect() {
		c.waitsFor = waitForOutage
	}
	c.notifyFailure(throttleNotice{Unavailable: c.origin.Host})
}

// noteInterruption handles a call that has ended before its response did. It may be charged all the same.
func (c *call) noteInterruption() {
	if c.interrupted {
		return
	}
	c.meter.End(c.n.Cfg.Now().Sub(c.admitted))
	charge := c.meter.Charge(c.wasSent())
	if charge.Tokens() > 0 || charge.Nano > 0 {
		c.reportInterruption()
	}
}

// reportInterruption tells all nodes, once, that a failed call was charged or may have run a tool, so that it is not
// repeated for the length of an outage. Call it before the caller can see the error.
func (c *call) reportInterruption() {
	if c.interrupted {
		return
	}
	c.interrupted = true
	if c.tasks.Task != "" && c.n.FormatOf(spec.ControlShard) >= ledger.Format6 {
		c.notifyFailure(throttleNotice{Interrupted: true})
	}
}

// notifyFailure adds the caller to a notice, and sends it to every node.
func (c *call) notifyFailure(notice throttleNotice) {
	if c.isDirect() {
		return
	}
	until := c.n.LedgerMillis() + namedOutageMillis
	if c.tasks.Task == "" {
		until = c.n.LedgerMillis() + unnamedOutageMillis
	}
	notice.Caller = c.tasks
	notice.Limit = lease.Throttle{UntilMillis: until, Fleet: c.tasks.Fleet}
	c.n.NotifyPeers(route.NotifyThrottled, notice)
	c.n.markThrottled(0, notice)
}
