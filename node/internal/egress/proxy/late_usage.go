package proxy

// Many callers leave a stream at its finish reason, just before the usage arrives. An estimate would miss the
// reasoning tokens, so the proxy reads on. A caller that leaves earlier still stops the model at once.

import (
	"context"
	"io"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/route"
)

// usageGrace is how long the proxy waits for the usage after the caller has left.
const usageGrace = 2 * time.Second

// originContext returns the context of the request to the origin. It ends with the caller's, or usageGrace later.
func (c *call) originContext(caller context.Context) (context.Context, context.CancelCauseFunc) {
	if !c.meter.WantsRequest() || caller.Err() != nil {
		return context.WithCancelCause(caller)
	}
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(caller))
	stop := context.AfterFunc(caller, func() {
		cause := context.Cause(caller)
		if cause == context.Canceled && c.awaitsUsage.Load() { // not a revoked token or a shutdown
			route.Sleep(ctx, usageGrace)
		}
		cancel(cause)
	})
	return ctx, func(cause error) {
		stop()
		cancel(cause)
	}
}

// streamBody is a response body that is relayed as it arrives.
type streamBody struct {
	readCloser
	c *call
}

// Close first reads the rest of an answered call, in case a failed write has ended the relay.
func (b streamBody) Close() error {
	if b.c.awaitsUsage.Load() {
		_, _ = io.Copy(io.Discard, b) // the meter sees whatever arrives
	}
	return b.readCloser.Close()
}
