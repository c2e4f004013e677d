package peer

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// A request may wait behind a large entry, or be large itself. If it timed out meanwhile, the retry would only
// add to the backlog. Timeouts therefore start again whenever a saturated link makes progress.

// MaxTransferWait limits how much a saturated link extends a timeout.
const MaxTransferWait = 2 * time.Minute

// progress holds the last time at which a saturated link delivered data, as an offset from Transport.epoch. It
// is 0 if that never happened.
type progress struct{ at atomic.Int64 }

// recordProgress records that the connection is saturated in either direction, and has delivered data.
func (c *conn) recordProgress() { c.progress.at.Store(c.t.recordProgress()) }

func (t *Transport) recordProgress() int64 {
	now := int64(time.Since(t.epoch))
	t.progress.at.Store(now)
	return now
}

// expiry returns when a timeout expires, given the progress so far.
func (t *Transport) expiry(p *progress, began time.Time, timeout time.Duration) time.Time {
	var extension time.Duration
	if at := p.at.Load(); at != 0 {
		extension = min(max(t.epoch.Add(time.Duration(at)).Sub(began), 0), MaxTransferWait)
	}
	return began.Add(timeout + extension)
}

// Saturated reports whether any link was saturated within the given period.
func (t *Transport) Saturated(period time.Duration) bool {
	at := t.progress.at.Load()
	return at != 0 && time.Since(t.epoch)-time.Duration(at) < period
}

// Extension returns the time that remains of a timeout that began at the given time and has expired on the
// clock. It is 0 unless a link was saturated meanwhile. t may be nil.
func (t *Transport) Extension(began time.Time, timeout time.Duration) time.Duration {
	if t == nil {
		return 0
	}
	return t.extension(&t.progress, began, timeout)
}

func (t *Transport) extension(p *progress, began time.Time, timeout time.Duration) time.Duration {
	if end := t.expiry(p, began, timeout); end.After(began.Add(timeout)) {
		return max(time.Until(end), 0)
	}
	return 0 // a shared timer may expire slightly early
}

// WithTimeout is like context.WithTimeout, but the deadline moves while any link is saturated. t may be nil.
func (t *Transport) WithTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if t == nil || timeout < saturatedAfter {
		return context.WithTimeout(parent, timeout)
	}
	c := &movingDeadline{Context: parent, t: t, began: time.Now(), timeout: timeout}
	c.inner, c.cancel = context.WithCancelCause(parent)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timer = time.AfterFunc(timeout, c.expire)
	return c, c.stop
}

// movingDeadline is the context of Transport.WithTimeout. Value bypasses the inner context. Otherwise derived
// contexts would attach to it, and end with context.Canceled instead of context.DeadlineExceeded.
type movingDeadline struct {
	context.Context // the parent
	inner           context.Context
	cancel          context.CancelCauseFunc
	t               *Transport
	began           time.Time
	timeout         time.Duration

	mu    sync.Mutex // orders expire and stop
	timer *time.Timer
}

func (c *movingDeadline) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if left := c.t.Extension(c.began, c.timeout); left > 0 && c.inner.Err() == nil {
		c.timer.Reset(left)
		return
	}
	c.cancel(context.DeadlineExceeded)
}

func (c *movingDeadline) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timer.Stop()
	c.cancel(nil)
}

// Deadline returns the deadline as of now. Unlike that of other contexts, it can move.
func (c *movingDeadline) Deadline() (time.Time, bool) {
	own := c.t.expiry(&c.t.progress, c.began, c.timeout)
	if d, ok := c.Context.Deadline(); ok && d.Before(own) {
		return d, true
	}
	return own, true
}

func (c *movingDeadline) Done() <-chan struct{} { return c.inner.Done() }

func (c *movingDeadline) Err() error {
	err := c.inner.Err()
	if err != nil && context.Cause(c.inner) == context.DeadlineExceeded {
		return context.DeadlineExceeded
	}
	return err
}

// AfterFunc lets package context derive contexts without a waiting goroutine.
func (c *movingDeadline) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(c.inner, f) }
