package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/internal/retrywatch"
)

// Backoff between rounds of retries. It doubles, with jitter.
const (
	minBackoff    = 20 * time.Millisecond
	maxBackoff    = time.Second
	maxRetryAfter = 10 * time.Second // cap on a delay requested by a node
)

// Timeouts of one attempt, in addition to any long-poll wait.
const (
	requestTimeout = 15 * time.Second
	longestWait    = time.Minute      // longest long-poll wait
	nodeWaits      = 10 * time.Second // how long a node waits for a shard to get a leader
	verifyTimeout  = 30 * time.Minute // verification re-reads the audit log from disk
)

// retryable reports whether an operation that failed with err can be retried: either it was not
// executed, or repeating it is harmless.
func retryable(err error) bool {
	var e *api.Error
	if !errors.As(err, &e) {
		return true // the connection broke; every operation here is idempotent
	}
	return e.Retry == api.RetryLater || e.Retry == api.RetrySameKey
}

// mayBeDone reports whether an attempt that failed with err may have taken effect.
func mayBeDone(err error) bool {
	var e *api.Error
	if errors.As(err, &e) {
		return e.Retry == api.RetrySameKey
	}
	return !undelivered(err)
}

// overQuota reports whether err is a rejection by a fleet's quota.
func overQuota(err error) bool {
	var e *api.Error
	return errors.As(err, &e) && e.Code == "quota_exceeded"
}

// notFound reports whether err is an API error with status 404.
func notFound(err error) bool {
	var e *api.Error
	return errors.As(err, &e) && e.Status == http.StatusNotFound
}

// unknownRoute reports whether err means that the node lacks the operation, as a node of an older release may.
func unknownRoute(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && (e.Code == "no_such_resource" || e.Code == "method_not_allowed")
}

// upgradeWatch remembers that a node has deferred a call until the end of an upgrade.
type upgradeWatch struct{ deferral error }

// explain returns the error of an attempt, or the deferral if the attempt only reached a node that is not upgraded yet.
// It leaves unknown_field alone, because callers then repeat the request in an older form.
func (w *upgradeWatch) explain(err error) error {
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "upgrade_not_finished" {
		w.deferral = err
	}
	if w.deferral != nil && unknownRoute(err) {
		return w.deferral
	}
	return err
}

// backoff implements exponential backoff between rounds of retries.
type backoff struct {
	patience time.Duration // 0: retry until the context is done
	pause    time.Duration
	since    time.Time // start of the retry timeout; moved to the first failure if zero or later
}

// again waits for the next round. It returns false if ctx is done or the retry timeout has expired.
func (r *backoff) again(ctx context.Context, err error) bool {
	if err != nil {
		retrywatch.Report(ctx, err)
	}
	now := time.Now()
	if r.since.IsZero() || r.since.After(now) {
		r.since = now
	}
	r.pause = max(r.pause, minBackoff)
	wait := r.pause/2 + rand.N(r.pause/2)
	r.pause = min(2*r.pause, maxBackoff)
	var e *api.Error
	if errors.As(err, &e) {
		wait = max(wait, min(time.Duration(e.After)*time.Millisecond, maxRetryAfter))
	}
	if r.patience > 0 && now.Add(wait).Sub(r.since) > r.patience {
		return false
	}
	t := time.NewTimer(wait)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}

// WithRetryObserver returns a context whose calls pass each retryable error to observe before they
// pause, for example to tell a user why a call is slow. Concurrent calls may call observe at once.
func WithRetryObserver(ctx context.Context, observe func(error)) context.Context {
	return retrywatch.With(ctx, observe)
}

// call performs one operation, with retries and failover, until it gets a final response. within is
// the timeout of one attempt. out may be nil. header alternates names and values.
func (c *Client) call(ctx context.Context, within time.Duration, method, path string, in, out any, header ...string) error {
	return c.callRevising(ctx, within, method, path, in, out, func(error) bool { return false }, header...)
}

// callRevising is like call, but passes each retryable error to revise. If that reports that it has changed in, the call
// starts again at once.
func (c *Client) callRevising(ctx context.Context, within time.Duration, method, path string, in, out any, revise func(error) bool, header ...string) error {
	body, err := encodeFor(path, in)
	if err != nil {
		return err
	}
	r := backoff{patience: c.patience, since: time.Now().Add(within - requestTimeout)}
	if isLongRunning(ctx) {
		r.since = time.Time{}
	}
	begun := false   // an earlier attempt may have taken effect
	inDoubt := false // the final error must allow for an effect
	var upgrade upgradeWatch
	for {
		var last error
		for range c.nodes.endpoints() {
			at := c.nodes.current()
			err := upgrade.explain(c.attempt(ctx, within, at, method, path, body, out, header...))
			if begun && method == http.MethodDelete && notFound(err) && !unknownRoute(err) {
				return nil // the earlier attempt deleted it
			}
			if err == nil || !retryable(err) {
				return err
			}
			inDoubt = inDoubt || method != http.MethodGet && leavesDoubt(err)
			if revise(err) {
				return withDoubt(c.callRevising(ctx, within, method, path, in, out, revise, header...), inDoubt)
			}
			begun = begun || mayBeDone(err)
			last = preferAPIError(last, err)
			if ctx.Err() != nil {
				return withDoubt(ended(ctx, last), inDoubt)
			}
			if overQuota(err) { // every node would give the same answer
				last = err
				break
			}
			if err = c.nodes.failover(at, err); !retryable(err) {
				return err
			}
		}
		if !r.again(ctx, last) {
			return withDoubt(ended(ctx, last), inDoubt)
		}
	}
}

// preferAPIError returns the more informative error. It prefers an API error to a connection error, and
// otherwise b.
func preferAPIError(a, b error) error {
	if errors.As(a, new(*api.Error)) && !errors.As(b, new(*api.Error)) {
		return a
	}
	return b
}

// ErrNoAnswer is wrapped by the error of a call to which no node responded. The operation may or
// may not have taken effect.
var ErrNoAnswer = errors.New("no answer from any node")

// ended returns the error for a call that ran out of retries: the last API error if there was one,
// and otherwise ErrNoAnswer.
func ended(ctx context.Context, last error) error {
	var e *api.Error
	if errors.As(last, &e) {
		return e
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("client: %w: %w (last: %w)", ErrNoAnswer, err, last)
	}
	return fmt.Errorf("client: %w: %w", ErrNoAnswer, last)
}

// each sends a batch, then resends the items with a retryable verdict until the retry timeout
// expires or ctx is done.
func each[I, V any](ctx context.Context, c *Client, items []I, send func([]I) ([]V, error), refusal func(V) *api.Error) ([]V, error) {
	return eachRevising(ctx, c, items, send, refusal, func(int, error) bool { return false })
}

// eachRevising is like each, but passes each retryable verdict to revise. If that reports that it has changed the item,
// the next round starts at once.
func eachRevising[I, V any](ctx context.Context, c *Client, items []I, send func([]I) ([]V, error), refusal func(V) *api.Error,
	revise func(i int, err error) bool) ([]V, error) {
	r := backoff{patience: c.patience, since: time.Now()}
	verdicts, err := send(items)
	if err != nil {
		return nil, err
	}
	if len(verdicts) != len(items) {
		return nil, fmt.Errorf("client: got %d verdicts for %d items", len(verdicts), len(items))
	}
	for sent := len(items); ; {
		var open []int
		var rest []I
		var why error
		revised := false
		for i, v := range verdicts {
			if e := refusal(v); e != nil && retryable(e) {
				revised = revise(i, e) || revised
				open, rest, why = append(open, i), append(rest, items[i]), e
			}
		}
		if len(open) < sent && overQuota(why) { // a quota that admits some items only slows the batch down
			r.since = time.Now()
		}
		if sent = len(open); len(open) == 0 || !revised && !r.again(ctx, why) {
			return verdicts, nil
		}
		more, err := send(rest)
		if err != nil || len(more) != len(rest) {
			for _, i := range open {
				if !hadNoEffect(err) {
					keepDoubt(refusal(verdicts[i]))
				}
			}
			return verdicts, nil // the remaining verdicts keep their retryable errors
		}
		for k, i := range open {
			if leavesDoubt(refusal(verdicts[i])) {
				keepDoubt(refusal(more[k]))
			}
			verdicts[i] = more[k]
		}
	}
}
