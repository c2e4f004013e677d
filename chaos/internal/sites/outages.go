package sites

// This file has the cases in which the uplink is down.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/chaos/internal/crossing"
	"github.com/quorate/quorate/node/api"
)

const week = 7 * 24 * time.Hour

// longSilence outlasts the retention of both clusters, which must keep the results that the link has not reported.
func longSilence(t *trial) {
	s := t.site
	ends := []*crossing.End{s.atHub, s.atSite}
	for _, end := range ends {
		t.await("the retention is set", func(ctx context.Context) error {
			_, err := end.Client.SetRetention(ctx, api.Retention{FleetID: end.Fleet, TasksMillis: time.Minute.Milliseconds(), KeysMillis: time.Minute.Milliseconds()})
			return err
		})
	}
	fragile := down(sized(t, 60, 10), 0)
	fragile.NoRetries = true
	held := t.copied(s, fragile, down(0, sized(t, 50, 10)), up(5, 5))
	heal := t.silence(s)
	began := time.Now()
	t.runCopies(held)
	var expired []func(context.Context) error
	for _, end := range ends {
		expired = append(expired, t.finishLocalTask(end))
	}
	t.work(t.submit(s, up(sized(t, 150, 20), 0), down(5, 5)))
	t.do("kill the link", s.restartLink)
	t.do("kill the site", s.killNode)
	t.do("kill the hub's leader", func(ctx context.Context) error { return t.hub.killLeader(ctx, 1) })
	t.do("kill the hub", t.hub.killAll)
	if !t.hub.cfg.Short {
		t.pause(130*time.Second - time.Since(began))
		for _, check := range expired {
			t.await("retention has deleted a local task", check)
		}
	}
	t.note = fmt.Sprintf("%.0f s offline", time.Since(began).Seconds())
	heal()
	t.finish(t.loads...)
	for _, end := range ends {
		t.await("the retention is removed", func(ctx context.Context) error {
			if err := end.Client.RemoveRetention(ctx, end.Fleet); !isNotFound(err) {
				return err
			}
			return nil
		})
	}
}

// finishLocalTask ends a task that no carrier protects. The step that it returns fails until that task is deleted.
func (t *trial) finishLocalTask(end *crossing.End) (deleted func(context.Context) error) {
	var id string
	t.await("a local task has ended", func(ctx context.Context) error {
		v, err := end.Client.Submit(ctx, api.TaskSpec{FleetID: end.Fleet, Action: "local", Target: t.name, IdempotencyKey: "local-" + t.name})
		id = v.TaskID
		if err != nil || v.State == "cancelled" {
			return err
		}
		_, err = end.Client.Cancel(ctx, id, "")
		return err
	})
	return func(ctx context.Context) error { return checkDeleted(ctx, end, id) }
}

func checkDeleted(ctx context.Context, end *crossing.End, id string) error {
	task, err := end.Client.Task(ctx, id, 0)
	if isNotFound(err) || task.Evicted {
		return nil
	}
	return errors.Join(err, fmt.Errorf("the task %s still exists", id))
}

// cancelInOutage cancels effects that have run at the site, and others that never arrive.
func cancelInOutage(t *trial) {
	ran, neverArrived := t.submit(t.site), t.submit(t.site)
	b := down(0, 3)
	b.Want = "completed"
	ranKeys := t.add(ran, b)
	t.await("the effects have crossed", ran.Copied)
	heal := t.silence(t.site)
	t.runCopies(ran)
	b.Want = "cancelled"
	waitingKeys := t.add(neverArrived, b)
	t.work(neverArrived)
	t.do("cancel", func(ctx context.Context) error {
		return errors.Join(ran.Cancel(ctx, ranKeys...), neverArrived.Cancel(ctx, waitingKeys...))
	})
	heal()
	t.note = "3 had run: completed; 3 never arrived: cancelled"
}

// deadlineAtSite lets a deadline pass while the site is offline.
func deadlineAtSite(t *trial) {
	s := t.site
	t.hub.stable.RLock()
	t.runCopies(t.submit(s, down(1, 0))) // the link is connected
	b := down(3, 3)
	b.Deadline = 20 * time.Second // the copies must exist by then
	b.Want = "timed_out"
	late := t.copied(s, b)
	t.hub.stable.RUnlock()
	heal := t.silence(s)
	t.await("the copies have timed out", late.CopiesEnded)
	t.work(late)
	heal()
	t.note = "6 timed_out, and none of them ran"
}

// outageBeyondLease keeps results from their origin for several leases.
func outageBeyondLease(t *trial) {
	const lease = 3 * time.Second
	batches := []crossing.Batch{down(5, 5), down(5, 0), up(5, 5)}
	for i := range batches {
		batches[i].Lease = lease
	}
	batches[1].NoRetries = true
	l := t.copied(t.site, batches...)
	heal := t.silence(t.site)
	t.runCopies(l)
	outage := sized(t, 5*lease, 2*lease)
	t.pause(outage)
	heal()
	t.note = fmt.Sprintf("leases of %v, %v offline", lease, outage)
}

// weekOffline boots both clusters a week later, while every site is offline.
func weekOffline(t *trial) {
	var heals []func()
	var ran, waiting []*crossing.Load
	for _, s := range t.sites {
		inTime := down(2, 2)
		inTime.Deadline = time.Hour
		inTime.Want = "completed"
		late := inTime
		late.Want = "timed_out"
		ran = append(ran, t.submit(s, inTime, down(3, 3), up(3, 3)))
		waiting = append(waiting, t.submit(s, late, down(3, 3), up(3, 3)))
	}
	for _, l := range t.loads {
		stop := l.Verify(t.ctx) // earlier cases have restored the hub
		t.await("the tasks have crossed", l.Copied)
		stop()
	}
	for _, s := range t.sites {
		heals = append(heals, t.silence(s))
		waiting = append(waiting, t.submit(s, down(3, 3), up(3, 3)))
	}
	t.runCopies(ran...)
	t.do("boot the hub a week later", func(ctx context.Context) error {
		return t.hub.fail(ctx, "clock", func() error {
			kill(t.hub.cluster)
			return setClocks(t.hub.cluster, week)
		})
	})
	for _, s := range t.sites {
		t.do("boot the site a week later", func(ctx context.Context) error {
			return s.fail(ctx, "clock", func() error { return setClocks(s.device, week) })
		})
		t.await("a week has passed", func(ctx context.Context) error {
			return errors.Join(checkWeekAhead(ctx, s.atHub), checkWeekAhead(ctx, s.atSite))
		})
		t.do("kill the link", s.restartLink)
	}
	t.work(waiting...)
	for _, heal := range heals {
		heal()
	}
	t.note = "all sites; only the deadlines of waiting copies passed"
}

// checkWeekAhead returns an error unless a cluster stamps a new task with next week's date.
func checkWeekAhead(ctx context.Context, end *crossing.End) error {
	v, err := end.Client.Submit(ctx, api.TaskSpec{FleetID: "clocks", Action: "local", Target: "clock"})
	if err != nil {
		return err
	}
	task, err := end.Client.Cancel(ctx, v.TaskID, "")
	if err == nil && time.Until(task.CreatedAt) < week-time.Hour {
		err = fmt.Errorf("the ledger's time is %v", task.CreatedAt)
	}
	return err
}
