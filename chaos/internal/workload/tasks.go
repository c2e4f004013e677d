package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/node/api"
)

// mode selects what happens on a task's first attempt. Later attempts succeed.
type mode string

// Modes of exactly_once tasks.
const (
	modePrompt   mode = "prompt"    // the target acts and responds
	modeLate     mode = "late"      // the target acts, and responds after the caller's timeout
	modeNever    mode = "never"     // the target acts and never responds
	modeDropped  mode = "dropped"   // the target neither acts nor responds
	modePerson   mode = "person"    // like modeLate, with a person as the verifier
	modeRejected mode = "rejected"  // the approver rejects the task
	modeSlow     mode = "slow"      // the worker acts just before its cut link heals, within its lease
	modeOverdue  mode = "overdue"   // like modeSlow, but after the lease, unless the attempt was stopped
	modeListed   mode = "listed"    // A2A: the response is lost, but ListTasks returns the task
	modeDataPart mode = "data-part" // A2A: a status message starts with a data part
)

// Modes of at_least_once tasks.
const (
	modeLong  mode = "long"  // the worker holds a reservation for longWork
	modeHeld  mode = "held"  // the worker holds a reservation while its link is cut
	modeGated mode = "gated" // the first result fails the task's gate
	modeBad   mode = "bad"   // every attempt fails
	modeGood  mode = "good"  // the task succeeds, but is queued behind modeBad tasks
)

const (
	// effectLease is longer than any node freeze. A node that is frozen just before it calls a remote agent
	// still makes the call when it resumes, so the lease must not have expired by then.
	effectLease  = 12 * time.Second
	overdueLease = 6 * time.Second
	longLease    = time.Minute
	maxRetries   = 100
	badTasks     = 12
	action       = "job"
)

func modeOf(key string) mode {
	_, rest, _ := strings.Cut(key, ".")
	m, _, _ := strings.Cut(rest, ".")
	return mode(m)
}

func countName(pool string, m mode) string { return pool + " tasks/" + string(m) }

// task is a submitted task.
type task struct{ key, id string }

// input is a task's input. A task's result has the same form.
type input struct {
	Key string `json:"key"`
}

func receipt(key string) json.RawMessage { return fmt.Appendf(nil, `{"key":%q}`, key) }

func taskSpec(pool, key string) api.TaskSpec {
	s := api.TaskSpec{Action: action, Target: pool, IdempotencyKey: key, Input: receipt(key), LeaseSeconds: effectLease.Seconds(),
		RetryPolicy: &api.RetryPolicy{MaxRetries: new(maxRetries), Backoff: "fixed", InitialDelaySeconds: 0.1}}
	if pool == poolA2A { // bounds the wait for an agent that never responds
		s.AttemptTimeoutSeconds = (lateResponse + 3*time.Second).Seconds()
	}
	switch modeOf(key) {
	case modeLong, modeHeld, modeSlow:
		s.LeaseSeconds = longLease.Seconds()
	case modeOverdue:
		s.LeaseSeconds = overdueLease.Seconds()
	}
	switch modeOf(key) {
	case modeLong, modeHeld, modeGood:
	case modeBad:
		s.RetryPolicy.MaxRetries = new(0)
	case modeGated:
		s.Gate = json.RawMessage(`{"expression":"result.key == input.key"}`)
	case modePerson:
		s.Guarantee, s.Verify = "exactly_once", json.RawMessage(`{"person":"approver"}`)
	default:
		s.Guarantee = "exactly_once"
		s.Verify = fmt.Appendf(nil, `{"action":%q,"target":%q,"max_retries":%d,"lease_seconds":%g}`, action, poolVerify, maxRetries, effectLease.Seconds())
	}
	return s
}

func (w *Workload) runTask(ctx context.Context, pool string, m mode) {
	if t, ok := w.submit(ctx, pool, m); ok && w.finish(ctx, t) {
		w.log.Count(countName(pool, m))
	}
}

// submit submits a task and, if it needs approval, approves or rejects it.
func (w *Workload) submit(ctx context.Context, pool string, m mode, options ...func(*api.TaskSpec)) (task, bool) {
	serial := w.serial.Add(1)
	key := fmt.Sprintf("%s.%s.%d", pool, m, serial)
	spec, sent := taskSpec(pool, key), time.Now()
	for _, option := range options {
		option(&spec)
	}
	if w.modes[pool] != nil && serial%2 == 0 { // lanes must keep every guarantee, for every kind of worker
		spec.Affinity, spec.AffinityWaitSeconds = pool, affinityWait.Seconds()
	}
	v, err := w.submitWithSpace(ctx, spec)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Status < http.StatusInternalServerError {
		// Older releases do not support a person as the verifier, attempt timeouts or affinity.
		if m == modePerson {
			return task{}, false
		}
		spec.AttemptTimeoutSeconds, spec.Affinity, spec.AffinityWaitSeconds = 0, "", 0
		v, err = w.submitter.Submit(ctx, spec)
	}
	if w.failed(ctx, "submit "+key, err) {
		return task{}, false
	}
	effect := api.ExactlyOnce(spec.Guarantee)
	w.log.Task(key, func(t *oracle.Task) {
		t.ID, t.Effect, t.Gated, t.MayFail = v.TaskID, effect, m == modeGated, m == modeBad || m == modeRejected
		t.LeasedUntil = sent.Add(time.Duration(spec.LeaseSeconds) * time.Second)
	})
	// Ignore errors: the cluster rejects a retried decision if an earlier try succeeded. If no try
	// succeeded, the task is reported as stalled.
	if m == modeRejected {
		Sleep(ctx, meanPause) // give a worker time to receive the unapproved task, which would be a bug
		_, _ = w.approver.Reject(ctx, v.TaskID, api.Judgement{Reason: "rejected by the workload"})
	} else if effect {
		w.log.Task(key, func(t *oracle.Task) { t.Approved = time.Now() })
		if _, err := w.approver.Approve(ctx, v.TaskID, api.Judgement{}); err == nil {
			w.log.Count(countApproval)
		}
	}
	return task{key, v.TaskID}, true
}

func (w *Workload) submitMany(ctx context.Context, pool string, m mode, count int, options ...func(*api.TaskSpec)) (tasks []task) {
	for range count {
		if t, ok := w.submit(ctx, pool, m, options...); ok {
			tasks = append(tasks, t)
		}
	}
	return tasks
}

// finish waits for a task and records its outcome. It reports whether the task finished.
func (w *Workload) finish(ctx context.Context, t task) bool {
	for {
		got, err := w.submitter.Task(ctx, t.id, 2*time.Second)
		if w.failed(ctx, "read "+t.key, err) {
			w.abandon(ctx, t)
			return false
		}
		if got.CompletedAt != nil {
			w.log.Task(t.key, func(t *oracle.Task) { t.State, t.Result, t.Why = got.State, string(got.Result), got.LastError })
			return true
		}
		if got.State == "unknown" && modeOf(t.key) == modePerson {
			w.resolve(ctx, t)
		}
	}
}

func (w *Workload) finishAll(ctx context.Context, tasks []task) {
	var wg sync.WaitGroup
	for _, t := range tasks {
		wg.Go(func() { w.finish(ctx, t) })
	}
	wg.Wait()
}

// resolve simulates a person who resolves an unknown outcome by looking at the target. The person waits for
// the lease to expire before concluding that the effect did not happen.
func (w *Workload) resolve(ctx context.Context, t task) {
	r := api.Resolution{As: "completed", Evidence: "the target's records"}
	if !w.happened(t.key) && Sleep(ctx, effectLease) && !w.happened(t.key) {
		r.As = "not-done"
	}
	_, _ = w.approver.Resolve(ctx, t.id, r) // retried while the task's outcome is unknown
}

// abandon records why a task is stalled, and cancels it so that the run can end.
func (w *Workload) abandon(ctx context.Context, t task) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer cancel()
	why := w.explain(ctx, t.id)
	w.log.Task(t.key, func(t *oracle.Task) { t.Why = why })
	_, _ = w.admin.Cancel(ctx, t.id, "stalled") // the stall is reported even if this fails
}

// probeQueue queues a task that succeeds behind tasks that always fail, in a pool with one worker. It runs
// after the faults, because a restart would reset the worker's backoff.
func (w *Workload) probeQueue(ctx context.Context) {
	var tasks []task
	for _, m := range append(slices.Repeat([]mode{modeBad}, badTasks), modeGood) {
		if t, ok := w.submit(ctx, poolQueue, m); ok {
			tasks = append(tasks, t)
			w.log.Count(countName(poolQueue, m))
		}
	}
	ctx, cancel := context.WithTimeout(ctx, w.cfg.Drain)
	defer cancel()
	w.finishAll(ctx, tasks)
}
