package agents

// The proxy tells every node when a model provider or an MCP server is unavailable. If the attempt then ends with a retryable
// failure, the node that gets the settlement turns it into a release. Steps are saved as usual, so a handler can still
// catch the error. Package steps makes an exception for the items of a map.
//
// A request that always crashes its provider looks like an outage, so a task waits only for maxOutageWait. The start of
// the wait is a part of the task's error, where it is visible and survives a failover.

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cache"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	maxOutageWait  = 30 * time.Minute // without a new step; later failures use attempts
	minOutageDelay = 2 * time.Second
	maxOutageDelay = 30 * time.Second

	outageMemory     = 10 * time.Minute // how long a node remembers a wait after its last failure
	outageSkewMillis = 500              // tolerated between the clocks of the proxy's node and the shard's leader
)

// outageWait is one task's wait for a provider.
type outageWait struct {
	since   time.Time
	steps   int  // the task's number of steps at that time
	expired bool // maxOutageWait has passed
	failed  time.Time
}

// outageNote matches the result of outageWait.note.
var outageNote = regexp.MustCompile(`\((no longer )?deferred: \S+ is unavailable since ([^\s,]+)(?:, at step (\d+))?\)$`)

// note returns the suffix of the task's error.
func (w outageWait) note(host string) string {
	text := fmt.Sprintf("deferred: %s is unavailable since %s", host, w.since.UTC().Format(time.RFC3339))
	if w.steps > 0 {
		text += fmt.Sprintf(", at step %d", w.steps)
	}
	if w.expired {
		text = "no longer " + text
	}
	return " (" + text + ")"
}

// parseOutageWait returns the wait that a task's error describes.
func parseOutageWait(text string) (outageWait, bool) {
	m := outageNote.FindStringSubmatch(text)
	if m == nil {
		return outageWait{}, false
	}
	since, err := time.Parse(time.RFC3339, m[2])
	steps, _ := strconv.Atoi(m[3]) // 0 if absent
	return outageWait{since: since, steps: steps, expired: m[1] != ""}, err == nil
}

// OutageDelay doubles the time waited so far, with jitter so that tasks do not return to the provider together.
func OutageDelay(waited time.Duration) time.Duration {
	d := min(max(waited, minOutageDelay), maxOutageDelay)
	return d - rand.N(d/4)
}

type taskReader interface {
	Task(ctx context.Context, id string, wait time.Duration) (api.Task, error)
}

// outages defers the tasks whose model calls have met an unavailable provider.
type outages struct {
	calls       rejections
	interrupted rejections

	mu    sync.Mutex
	waits map[string]outageWait // by task ID; needed when a suspension or a rate limit has replaced the task's error
}

// Attempts lets package steps end an attempt that has met an outage.
type Attempts struct{ *Agents }

// MetOutage reports whether the proxy has reported an outage for a task's current attempt, which may be repeated.
func (a Attempts) MetOutage(ctx context.Context, agent, task string) bool {
	calls := a.outages.calls.of(agent, task, a.LedgerMillis())
	if len(calls) == 0 {
		return false
	}
	t, err := a.tasks.Task(ctx, task, 0)
	return err == nil && isDeferrable(&t) && callOfAttempt(&t, calls) != nil
}

func isDeferrable(t *api.Task) bool {
	return !api.ExactlyOnce(t.Guarantee) && t.Guarantee != ledger.BestEffort.String()
}

// callOfAttempt returns one of the calls that a task's current attempt may have made, or nil.
func callOfAttempt(t *api.Task, calls []*Rejection) *Rejection {
	began := cmp.Or(t.AssignedAt, t.ReadyAt, &t.CreatedAt).UnixMilli() // a new leader does not know the assignment's time
	for _, x := range calls {
		if x.millis+outageSkewMillis >= began && coversFleet(&x.Throttle, t.FleetID) {
			return x
		}
	}
	return nil
}

// interruptionAge returns the seconds since a task's latest interrupted call, rounded down. It returns nil if there is
// none, or if a later call has met an outage.
func (o *outages) interruptionAge(agent, task string, nowMillis int64) *float64 {
	interrupted := latestMillis(o.interrupted.of(agent, task, nowMillis))
	if interrupted == 0 || interrupted <= latestMillis(o.calls.of(agent, task, nowMillis)) {
		return nil
	}
	return new(float64(max(nowMillis-interrupted-1, 0)) / 1000)
}

// latestMillis returns the time of the latest call, or 0.
func latestMillis(calls []*Rejection) (latest int64) {
	for _, x := range calls {
		latest = max(latest, x.millis)
	}
	return latest
}

// deferFailures turns the retryable failures that an outage explains into releases. If only an interrupted call explains
// a failure, it is no outage, although its worker sees a broken connection or a timeout. It returns the indexes of
// the failures that an outage explains.
func (o *outages) deferFailures(ctx context.Context, tasks taskReader, agent string, list []api.Settlement, nowMillis int64) (explained []int) {
	for i := range list {
		s := &list[i]
		failed := s.Verdict == api.VerdictFail || s.Verdict == api.VerdictUnknown && !s.NotDone
		if !failed || s.NoRetry || s.RetryAfterSeconds < 0 {
			continue
		}
		holder := cmp.Or(s.AgentID, agent)
		calls := o.calls.of(holder, s.TaskID, nowMillis)
		interrupted := o.interrupted.of(holder, s.TaskID, nowMillis)
		if len(calls)+len(interrupted) == 0 {
			continue
		}
		t, err := tasks.Task(ctx, s.TaskID, 0)
		if err != nil {
			continue
		}
		switch call := callOfAttempt(&t, calls); {
		case call != nil && isDeferrable(&t):
			o.deferFailure(s, &t, call.Unavailable, spec.TimeOf(nowMillis))
			explained = append(explained, i)
		case call == nil && callOfAttempt(&t, interrupted) != nil:
			s.Outage = false
		}
	}
	return explained
}

// deferFailure defers a task that has found a host unavailable, unless it has waited long enough.
func (o *outages) deferFailure(s *api.Settlement, t *api.Task, host string, now time.Time) {
	w := o.extend(t, now)
	s.Error += w.note(host)
	s.Outage = false // the ledger would add a wait of its own
	if w.expired {
		return
	}
	s.Verdict = api.VerdictRelease
	s.Result = nil
	s.RetryAfterSeconds = max(s.RetryAfterSeconds, OutageDelay(now.Sub(w.since)).Seconds())
}

// extend adds a failure to a task's wait. A new wait begins if the task has gained a step, or was retried by hand.
func (o *outages) extend(t *api.Task, now time.Time) outageWait {
	o.mu.Lock()
	defer o.mu.Unlock()
	w, waiting := parseOutageWait(t.LastError)
	if !waiting || !cause.Outage.Matches(t.CauseCode, t.LastError) {
		w = o.waits[t.TaskID]
		waiting = now.Sub(w.failed) < outageMemory
	}
	retried := w.expired && t.LeaseExpires != nil && t.Attempts == 1 // the count includes the current attempt
	if !waiting || retried || t.StepCount > w.steps {
		w = outageWait{since: now, steps: t.StepCount}
	}
	w.failed = now
	w.expired = now.Sub(w.since) >= maxOutageWait
	o.waits = cache.Put(o.waits, t.TaskID, w)
	return w
}
