package durable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
)

const defaultMaxSignals = 100

// Signals waits for one signal, then takes more until [Quiet] passes without one, or it has [MaxSignals]. [Timeout]
// limits the wait for the first. With an error, it also returns the values that it has consumed.
func Signals[T any](ctx context.Context, name string, options ...Option) (batch []T, err error) {
	set, err := stepSettings(name, forSignal|forSignals, options)
	if err != nil {
		return nil, err
	}
	w := OnSignal(name)
	w.request.DueInSeconds = set.timeout
	for len(batch) < cmp.Or(set.maxSignals, defaultMaxSignals) {
		value, err := awaitSignal[T](ctx, w)
		if e, ok := errors.AsType[*StepError](err); ok && e.Code == timedOutCode && len(batch) > 0 {
			break // the timeout is saved, so every replay ends the batch here
		}
		if err != nil {
			return batch, err
		}
		batch = append(batch, value)
		w.request.DueInSeconds = new(set.quiet.Seconds())
	}
	return batch, nil
}

// Quiet sets how long [Signals] waits for a further signal. By default it takes only those that have arrived.
func Quiet(d time.Duration) Option {
	return option{forSignals, "the option Quiet applies only to Signals", func(s *settings) error {
		if d < 0 || d > api.MaxStepWait {
			return fmt.Errorf("the quiet period %v is out of range; use 0 to 366 days", d)
		}
		s.quiet = d
		return nil
	}}
}

// MaxSignals limits the batch of [Signals]; default 100.
func MaxSignals(n int) Option {
	return option{forSignals, "the option MaxSignals applies only to Signals", func(s *settings) error {
		if n < 1 || n > api.MaxSteps {
			return fmt.Errorf("a batch of %d signals: want 1 to %d", n, api.MaxSteps)
		}
		s.maxSignals = n
		return nil
	}}
}
