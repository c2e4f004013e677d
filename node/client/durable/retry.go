package durable

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptrace"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
)

const (
	logInterval = 30 * time.Second       // between repeated warnings about connections
	retryPause  = 200 * time.Millisecond // after the client has used up its own retries
)

// diagnostics is a [reporter], or a type that embeds one.
type diagnostics interface {
	traced(context.Context) context.Context
	warn(addr string, err error)
}

// reporter logs failed requests, with a rate limit.
type reporter struct {
	log    *slog.Logger
	mu     sync.Mutex
	warned map[string]time.Time // by address, or "" for other failures

	checkpointUses sync.Map // a *checkpointUse by capability
}

func newReporter(log *slog.Logger) *reporter {
	return &reporter{log: log, warned: map[string]time.Time{}}
}

// traced returns a context that logs why a connection could not be made, while the client retries.
func (r *reporter) traced(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		DNSDone:          func(info httptrace.DNSDoneInfo) { r.warn("", info.Err) },
		ConnectDone:      func(_, addr string, err error) { r.warn(addr, err) },
		TLSHandshakeDone: func(_ tls.ConnectionState, err error) { r.warn("", err) },
	})
}

func (r *reporter) warn(addr string, err error) {
	if err == nil || errors.Is(err, context.Canceled) {
		return
	}
	r.mu.Lock()
	due := time.Since(r.warned[addr]) >= logInterval
	if due {
		r.warned[addr] = time.Now()
	}
	r.mu.Unlock()
	if due {
		r.log.Warn("a request to the cluster failed", "layer", "L2", "error", err)
	}
}

// persist repeats a request until it succeeds, is rejected or ctx ends.
func persist[T any](ctx context.Context, r diagnostics, request func(context.Context) (T, error)) (T, error) {
	for {
		v, err := request(r.traced(ctx))
		if err == nil || rejection(err) != nil {
			return v, err
		}
		if ctx.Err() == nil {
			r.warn("", err)
		}
		if !pause(ctx, retryPause) {
			return v, fmt.Errorf("%w (last: %v)", context.Cause(ctx), err)
		}
	}
}

// rejection returns err's API error if repeating the request would not help.
func rejection(err error) *api.Error {
	if e, ok := errors.AsType[*api.Error](err); ok && e.Retry == api.RetryNo {
		return e
	}
	return nil
}

// pause returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
