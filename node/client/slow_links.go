package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
)

// An attempt's timeout exists to detect a silent node. It is extended while a large body is moving, and while the
// node reports that its own links are slow (api.TimeoutHeader). Repeating the request would add to their backlog.
const (
	largeBody    = 64 << 10
	probeLead    = 4 * time.Second  // how long before the timeout the node is asked
	probeMargin  = 5 * time.Second  // added to the node's own timeout
	maxExtension = 10 * time.Minute // in total
)

// slowestLine is the lowest rate at which a site's link can send a request, in bytes per second.
const slowestLine = 2000

// drainTime returns how long a link's request may stay in the buffers of sockets and relays, where its progress is invisible.
func drainTime(bytes int) time.Duration {
	return min(time.Duration(bytes/slowestLine)*time.Second, maxExtension)
}

type longRunningKey struct{}

// longRunning returns the context for an operation whose duration grows with the data. Its attempt lasts for as long as
// the node responds to probes, and its retry timeout starts at the first failure.
func longRunning(ctx context.Context) context.Context {
	return context.WithValue(ctx, longRunningKey{}, true)
}

func isLongRunning(ctx context.Context) bool { return ctx.Value(longRunningKey{}) != nil }

// attemptTimer ends an attempt's context when it times out.
type attemptTimer struct {
	c      *Client
	at     *endpoint
	ctx    context.Context
	cancel context.CancelCauseFunc
	began  time.Time
	within time.Duration
	moved  atomic.Int64 // when a large body last made progress, as an offset from began

	mu    sync.Mutex // held by watch, so that stop can wait for it
	timer *time.Timer
}

// startAttempt returns the timer of an attempt. The caller must stop it.
func (c *Client) startAttempt(ctx context.Context, at *endpoint, within time.Duration) *attemptTimer {
	t := &attemptTimer{c: c, at: at, began: time.Now(), within: within}
	t.ctx, t.cancel = context.WithCancelCause(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(within-probeLead, t.watch)
	return t
}

func (t *attemptTimer) stop() {
	t.cancel(nil)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer.Stop()
}

// watch runs from shortly before the timeout until the attempt ends.
func (t *attemptTimer) watch() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for end := t.within; t.ctx.Err() == nil; {
		limit, alive := t.probe(end)
		if alive && isLongRunning(t.ctx) {
			end += requestTimeout
			t.sleepUntil(end - probeLead)
			continue
		}
		next := end
		if limit > 0 { // extend in steps, because the node may still fail
			next = min(end+requestTimeout, time.Duration(t.moved.Load())+t.within-requestTimeout+limit+probeMargin)
		}
		if next <= end {
			t.sleepUntil(end)
		}
		if next = min(max(next, time.Duration(t.moved.Load())+requestTimeout), t.within+maxExtension); next <= end {
			t.cancel(fmt.Errorf("client: %s did not respond within %v", t.at.url, end.Round(time.Millisecond)))
			return
		}
		end = next
		t.sleepUntil(end - probeLead)
	}
}

func (t *attemptTimer) sleepUntil(offset time.Duration) {
	select {
	case <-t.ctx.Done():
	case <-time.After(offset - time.Since(t.began)):
	}
}

// probe reports whether the node responds before the given offset, and returns the request timeout that it names, or 0.
func (t *attemptTimer) probe(until time.Duration) (timeout time.Duration, alive bool) {
	ctx, cancel := context.WithDeadline(t.ctx, t.began.Add(until))
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, t.at.url+"/healthz", nil)
	if err != nil {
		return 0, false
	}
	resp, err := t.c.http.Do(req)
	if err != nil {
		return 0, false
	}
	defer resp.Body.Close()
	n, _ := strconv.ParseUint(resp.Header.Get(api.TimeoutHeader), 10, 16)
	return time.Duration(n) * time.Second, resp.StatusCode == http.StatusOK
}

// track reports the progress of a body to the timer, unless the body is known to be small.
func (t *attemptTimer) track(body io.ReadCloser, size int64) io.ReadCloser {
	if size >= 0 && size < largeBody {
		return body
	}
	return trackedBody{body, t}
}

type trackedBody struct {
	io.ReadCloser
	t *attemptTimer
}

func (b trackedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if n > 0 {
		b.t.moved.Store(int64(time.Since(b.t.began)))
	}
	return n, err
}
