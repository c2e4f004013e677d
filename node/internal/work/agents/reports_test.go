package agents

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/ledger"
)

// A new leader waits a bounded time for a connected node's report, retrying after errors. It does
// not wait for a disconnected node.
func TestAwaitReport(t *testing.T) {
	refused := errors.New("not yet")
	held := []heldReport{{ID: ledger.NewTaskID(1, 1, 1), Agent: "a", Epoch: 1}}
	for _, c := range []struct {
		name            string
		answers, leaves time.Duration // time after the first request; 0 means never
		slow            bool          // blocks until it responds instead of returning errors
		alive           bool          // the connection carries other traffic meanwhile
		reports         int
		failed          bool
		took            time.Duration
	}{
		{name: "refuses for a while", answers: heldLimit / 2, reports: 1, took: heldLimit / 2},
		{name: "answers late", answers: heldLimit / 2, slow: true, reports: 1, took: heldLimit / 2},
		{name: "just in time", answers: heldLimit - heldAgain, reports: 1, took: heldLimit - heldAgain},
		{name: "goes away", leaves: 100 * time.Millisecond, took: 100 * time.Millisecond},
		{name: "never answers", failed: true, took: heldLimit},
		{name: "never says a word", slow: true, failed: true, took: heldLimit},
		{name: "is there, and takes its time", answers: 5 * heldLimit / 2, slow: true, alive: true, reports: 1, took: 5 * heldLimit / 2},
		{name: "is there, and refuses", alive: true, failed: true, took: heldLimit},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), heldLimit)
				defer cancel()
				began := time.Now()
				passed := func(d time.Duration) bool { return d != 0 && time.Since(began) >= d }
				list, err := awaitReport(ctx, func() bool { return !passed(c.leaves) }, func() ([]heldReport, error) {
					call, cancel := reportContext(ctx, t.Context(), func() bool { return c.alive })
					defer cancel()
					if c.slow {
						var answer <-chan time.Time
						if c.answers != 0 {
							answer = time.After(c.answers)
						}
						select {
						case <-answer:
						case <-call.Done():
							return nil, call.Err()
						}
					}
					if passed(c.answers) {
						return held, nil
					}
					return nil, refused
				})
				if len(list) != c.reports || (err != nil) != c.failed {
					t.Errorf("%d reports, %v; want %d, failed %v", len(list), err, c.reports, c.failed)
				}
				if took := time.Since(began); took != c.took {
					t.Errorf("after %v, want %v", took, c.took)
				}
			})
		})
	}
}
