//go:build e2e

package crew

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/node/api/backlog"
)

// paidError is a turn that fails after a response of the model.
func paidError(cause driver.Cause) driver.Outcome {
	return driver.Outcome{Cause: cause, Reason: "broken", Usage: driver.Usage{USD: 0.25, Known: true}}
}

func TestPartialOutageFailsNoTask(t *testing.T) {
	for name, c := range map[string]struct {
		cause driver.Cause
		slots int
		fails func(turn int32) bool
	}{
		"every sixth turn finishes": {driver.Unavailable, 1, func(n int32) bool { return n%6 != 0 }},
		"no status":                 {driver.RequestFailed, 3, func(n int32) bool { return n <= 7 }},
		"exit code 1":               {driver.OtherError, 1, func(n int32) bool { return n <= 6 }},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.outagePause = time.Millisecond
			var turns atomic.Int32
			f.agent("a", c.slots, func(_ context.Context, turn driver.Turn) driver.Outcome {
				n := turns.Add(1)
				if c.fails(n) {
					return paidError(c.cause)
				}
				return finish(f.sh(turn.Dir, fmt.Sprint("touch file", n)), 0)
			})
			ids := []string{f.add("one"), f.add("two"), f.add("three")}
			f.run()
			for _, id := range ids {
				f.expectItem(id, backlog.Merged, "")
			}
		})
	}
}

func TestTaskThatAlwaysFailsCausesNoPause(t *testing.T) {
	for _, slots := range []int{1, 3} {
		t.Run(fmt.Sprint(slots, " slots"), func(t *testing.T) {
			f := newFixture(t)
			f.outagePause = maxOutagePause
			f.agent("a", slots, func(ctx context.Context, turn driver.Turn) driver.Outcome {
				if strings.Contains(turn.Prompt, "impossible") {
					return paidError(driver.OtherError)
				}
				return f.obey(ctx, turn)
			})
			bad := f.add("impossible")
			good := f.add("touch file")
			f.run()
			f.expectItem(good, backlog.Merged, "")
			if cost := f.expectItem(bad, backlog.Failed, "broken").Cost; cost.USD != 1 {
				t.Errorf("the task cost %v, want $1 for four turns", cost)
			}
		})
	}
}

func TestLongPartialOutageNeedsAPerson(t *testing.T) {
	for _, role := range []string{"author", "reviewer"} {
		t.Run(role, func(t *testing.T) {
			f := newFixture(t)
			f.outagePause = time.Millisecond
			f.outageTimeout = time.Nanosecond
			if role == "reviewer" {
				f.agent("author", 1, f.obey)
				f.Reviewers = []string{role}
			}
			f.agent(role, 1, func(context.Context, driver.Turn) driver.Outcome { return paidError(driver.Unavailable) })
			id := f.add("touch file")
			f.run()
			f.expectItem(id, backlog.NeedsYou, fmt.Sprint(minOutageTurns, " failed turns"))
		})
	}
}

func TestTasksWhoseRequestsAlwaysFailAreNoOutage(t *testing.T) {
	for name, c := range map[string]struct {
		cause        driver.Cause
		tasks, slots int
	}{
		"server error": {driver.Unavailable, 1, 2},
		"no status":    {driver.RequestFailed, outageTasks, 3},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.outagePause = time.Millisecond
			started := make(chan struct{})
			start := sync.OnceFunc(func() { close(started) })
			f.agent("a", c.slots, func(ctx context.Context, turn driver.Turn) driver.Outcome {
				if strings.Contains(turn.Prompt, "impossible") {
					start()
					return paidError(c.cause)
				}
				<-started
				return f.obey(ctx, turn)
			})
			var bad []string
			for i := range c.tasks {
				bad = append(bad, f.add(fmt.Sprint("impossible ", i)))
			}
			good := f.add("touch file")
			f.run()
			f.expectItem(good, backlog.Merged, "")
			for _, id := range bad {
				f.expectItem(id, backlog.Failed, "broken")
			}
		})
	}
}
