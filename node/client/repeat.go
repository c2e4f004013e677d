package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Pauses between rounds of attempts: doubling, with jitter.
const (
	firstPause = 20 * time.Millisecond
	lastPause  = time.Second
	askedPause = 10 * time.Second // at most, of what a node asks for
)

// Times for one attempt, beyond what the operation itself waits.
const (
	answerWithin = 15 * time.Second
	longestWait  = time.Minute      // of an operation that waits for an end, or for work
	nodeWaits    = 10 * time.Second // for a shard's leader, before it says that there is none
	verifyWithin = 30 * time.Minute // chains are re-read from disk
)

// repeatable says that an operation may be sent again: it was certainly not
// done, or repeating it is harmless.
func repeatable(err error) bool {
	var e *api.Error
	if !errors.As(err, &e) {
		return true // the connection broke; every operation here is idempotent
	}
	return e.Retry == api.RetryLater || e.Retry == api.RetrySameKey
}

// mayBeDone says that nobody knows whether a failed attempt did what it was to do.
func mayBeDone(err error) bool {
	var e *api.Error
	if errors.As(err, &e) {
		return e.Retry == api.RetrySameKey
	}
	return !undelivered(err)
}

// notFound says that a node does not know what a request names.
func notFound(err error) bool {
	var e *api.Error
	return errors.As(err, &e) && e.Status == http.StatusNotFound
}

// rounds paces repeated attempts.
type rounds struct {
	patience time.Duration // 0: as long as the context
	pause    time.Duration
	since    time.Time // counted from, or from the first failure if that was before; zero: from that
}

// again waits for the next round; false when there is none: the context ended
// or patience is over.
func (r *rounds) again(ctx context.Context, err error) bool {
	now := time.Now()
	if r.since.IsZero() || r.since.After(now) {
		r.since = now
	}
	r.pause = max(r.pause, firstPause)
	wait := r.pause/2 + rand.N(r.pause/2)
	r.pause = min(2*r.pause, lastPause)
	var e *api.Error
	if errors.As(err, &e) {
		wait = max(wait, min(time.Duration(e.After)*time.Millisecond, askedPause))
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

// call does one operation, at whichever node answers, until it is decided.
// within bounds one attempt. out may be nil. header has names and values in turn.
func (c *Client) call(ctx context.Context, within time.Duration, method, path string, in, out any, header ...string) error {
	body, err := encode(in)
	if err != nil {
		return err
	}
	r := rounds{patience: c.patience, since: time.Now().Add(within - answerWithin)}
	begun := false // an attempt whose answer was lost
	for {
		var last error
		for range c.book.places() {
			at := c.book.here()
			err := c.attempt(ctx, within, at, method, path, body, out, header...)
			if begun && method == http.MethodDelete && notFound(err) {
				return nil // that attempt has removed it
			}
			if err == nil || !repeatable(err) {
				return err
			}
			begun = begun || mayBeDone(err)
			last = better(last, err)
			if ctx.Err() != nil {
				return ended(ctx, last)
			}
			if err = c.book.pass(at, err); !repeatable(err) {
				return err
			}
		}
		if !r.again(ctx, last) {
			return ended(ctx, last)
		}
	}
}

// better is the error that says more: what a node answered, rather than that
// another could not be reached.
func better(a, b error) error {
	if errors.As(a, new(*api.Error)) && !errors.As(b, new(*api.Error)) {
		return a
	}
	return b
}

// ErrNoAnswer is in the error of a call that no node answered; whether what it
// asked for was done is not known.
var ErrNoAnswer = errors.New("no answer from any node")

// ended is the error of a call without a decision: what the nodes said last,
// if they said anything.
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

// each has every item decided: those whose verdict may be repeated are sent
// again, alone, as long as patience and context allow.
func each[I, V any](ctx context.Context, c *Client, items []I, send func([]I) ([]V, error), refusal func(V) *api.Error) ([]V, error) {
	r := rounds{patience: c.patience, since: time.Now()}
	verdicts, err := send(items)
	if err != nil {
		return nil, err
	}
	if len(verdicts) != len(items) {
		return nil, fmt.Errorf("client: %d verdicts for %d items", len(verdicts), len(items))
	}
	for {
		var open []int
		var rest []I
		var why error
		for i, v := range verdicts {
			if e := refusal(v); e != nil && repeatable(e) {
				open, rest, why = append(open, i), append(rest, items[i]), e
			}
		}
		if len(open) == 0 || !r.again(ctx, why) {
			return verdicts, nil
		}
		more, err := send(rest)
		if err != nil || len(more) != len(rest) {
			return verdicts, nil // they stay undecided, which their verdicts say
		}
		for k, i := range open {
			verdicts[i] = more[k]
		}
	}
}
