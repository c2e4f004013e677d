package proxy

import (
	"context"
	"errors"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// How long a failed model call explains the failure of an attempt. A task's other steps may finish first. A call that
// names no task covers all tasks of its caller, and must not excuse their own errors for long.
const (
	namedOutageMillis   = 10 * 60_000
	unnamedOutageMillis = 10_000
)

// reportOutage tells all nodes, once, if a model call has found its provider unavailable. Call it before the caller can
// see the error.
func (c *call) reportOutage() {
	n := c.n
	if c.outageReported || !c.meter.Unavailable() || n.FormatOf(spec.ControlShard) < ledger.Format5 {
		return
	}
	c.outageReported = true
	until := n.LedgerMillis() + namedOutageMillis
	if c.tasks.Task == "" {
		until = n.LedgerMillis() + unnamedOutageMillis
	}
	notice := throttleNotice{Caller: c.tasks, Limit: lease.Throttle{UntilMillis: until, Fleet: c.tasks.Fleet}, Unavailable: c.origin.Host}
	n.NotifyPeers(route.NotifyThrottled, notice)
	n.markThrottled(0, notice)
}

// connectionFailed records a failed request or read, unless the caller or this node has cancelled ctx.
func (c *call) connectionFailed(ctx context.Context) {
	if ctx.Err() == nil || errors.Is(context.Cause(ctx), errOriginTimeout) {
		c.meter.Disconnect()
		c.reportOutage()
	}
}
