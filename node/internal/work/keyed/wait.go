package keyed

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/work/steps"
)

// Intervals of a long poll.
const (
	remoteWait = time.Second     // one wait on the leader
	raceWait   = time.Second     // time alone can decide that a message is in no race
	localWait  = 5 * time.Second // then the leader is asked, because the local replica may be cut off or removed
)

// endsWait reports whether a long poll returns the snapshot.
func (q *query) endsWait(found *snapshot) bool {
	switch q.Part {
	case partOwner:
		return !found.HasMessage || found.Owner != ""
	case partOutcome:
		return !found.HasMessage || found.Finished
	default:
		return found.Version != q.After || found.Finished
	}
}

// subscribe is [route.TaskWatch.Next] for the query's key or task.
func (q *query) subscribe(m *route.TaskMachine) (changed <-chan struct{}, stop func()) {
	if !q.undecided.IsZero() { // deciding a race changes only the run's steps
		return m.Steps.Next(q.undecided)
	}
	if q.Task.IsZero() {
		return m.Keys.Next(q.Key.Hash())
	}
	return m.Steps.Next(q.Task)
}

// retarget makes the next subscription fit a snapshot, and reports whether the current one does not.
func (q *query) retarget(found *snapshot) bool {
	stale := q.undecided != found.Undecided
	q.undecided = found.Undecided
	return stale
}

// nextWait returns how long to wait for a change before reading again.
func (q *query) nextWait(end time.Time) time.Duration {
	if q.undecided.IsZero() {
		return min(time.Until(end), localWait)
	}
	return min(time.Until(end), raceWait)
}

// await repeats a query until its result ends the wait, or until the given time.
func (s *Service) await(ctx context.Context, q query, end time.Time) (snapshot, error) {
	for {
		var changed <-chan struct{}
		stop := func() {}
		m := s.router.TaskShard(q.Shard)
		q.Wait = time.Until(end)
		if m != nil {
			q.Wait = 0
			changed, stop = q.subscribe(m)
		}
		found, err := s.read(ctx, q)
		if err != nil || q.endsWait(&found) || time.Until(end) <= 0 {
			stop()
			return found, err
		}
		// A lagging replica may seem to end the wait, so it is consulted only after a change.
		if m != nil && !q.retarget(&found) && steps.AwaitChange(ctx, s.router, changed, q.nextWait(end)) {
			s.watch(ctx, m, &q, min(time.Until(end), localWait))
		}
		stop()
		if ctx.Err() != nil || s.router.Closing() {
			return found, nil
		}
	}
}

// watch returns when a replica's result ends the wait, or after the timeout.
func (s *Service) watch(ctx context.Context, m *route.TaskMachine, q *query, timeout time.Duration) {
	end := time.Now().Add(timeout)
	for waiting := true; waiting; {
		changed, stop := q.subscribe(m)
		found, err := s.readReplica(m, q)
		waiting = err == nil && !q.endsWait(&found)
		if waiting && !q.retarget(&found) {
			waiting = steps.AwaitChange(ctx, s.router, changed, q.nextWait(end))
		}
		stop()
	}
}
