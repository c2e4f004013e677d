package main

import (
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	evalPollInterval = time.Second     // polling interval for stalled tasks
	evalStallWarning = 3 * time.Second // stall duration before a warning is printed
)

// evalQueue tracks an evaluation's unfinished tasks and reports why they are waiting.
type evalQueue struct {
	cl      *client.Client
	timeout time.Duration // stall timeout per capability; 0 means none
	out     io.Writer
	mu      sync.Mutex // guards the fields below
	open    map[string][]string
	ended   map[string]int
	idle    map[string]stall
}

// stall records since when a capability has made no progress.
type stall struct {
	since  time.Time
	ended  int // number of its tasks finished at that time
	warned bool
}

func newEvalQueue(cl *client.Client, timeout time.Duration, out io.Writer) *evalQueue {
	return &evalQueue{cl: cl, timeout: timeout, out: out, open: map[string][]string{}, ended: map[string]int{}, idle: map[string]stall{}}
}

func (q *evalQueue) add(capability, id string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.open[capability] = append(q.open[capability], id)
}

func (q *evalQueue) remove(capability, id string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ended[capability]++
	if q.open[capability] = slices.DeleteFunc(q.open[capability], func(x string) bool { return x == id }); len(q.open[capability]) == 0 {
		delete(q.open, capability)
		delete(q.idle, capability)
	}
}

// watch polls until ctx is done. It calls stop when a capability exceeds the stall timeout.
func (q *evalQueue) watch(ctx context.Context, stop context.CancelCauseFunc) {
	for sleep(ctx, evalPollInterval) {
		for capability, ids := range q.stalled() {
			if err := q.explainStall(ctx, capability, ids); err != nil {
				stop(err)
				return
			}
		}
	}
}

// stalled returns the task IDs of each capability that is due a warning or a timeout.
func (q *evalQueue) stalled() map[string][]string {
	q.mu.Lock()
	defer q.mu.Unlock()
	found := map[string][]string{}
	for capability, ids := range q.open {
		x, ok := q.idle[capability]
		if !ok || x.ended != q.ended[capability] {
			q.idle[capability] = stall{since: time.Now(), ended: q.ended[capability]}
			continue
		}
		if idle := time.Since(x.since); idle >= evalStallWarning && !x.warned || q.timeout > 0 && idle >= q.timeout {
			found[capability] = slices.Clone(ids)
		}
	}
	return found
}

// explainStall prints why a capability's tasks are waiting, unless an agent is running one. It returns an
// error once the stall timeout has passed.
func (q *evalQueue) explainStall(ctx context.Context, capability string, ids []string) error {
	for _, id := range ids {
		t, err := q.cl.Task(ctx, id, 0)
		if err != nil || t.CompletedAt != nil || t.State == "assigned" || t.State == "running" { // the goroutine waiting for the task reports errors
			q.mu.Lock()
			delete(q.idle, capability)
			q.mu.Unlock()
			return nil
		}
	}
	why, err := q.cl.Why(ctx, ids[0])
	if err != nil {
		return nil
	}
	q.mu.Lock()
	x, still := q.idle[capability]
	if still {
		q.idle[capability] = stall{since: x.since, ended: x.ended, warned: true}
	}
	q.mu.Unlock()
	if !still { // the last task finished meanwhile
		return nil
	}
	if !x.warned {
		say(q.out, "%s: task %s %s\n", capability, why.TaskID, why.Summary)
		for _, d := range why.Details {
			say(q.out, "  %s\n", d)
		}
	}
	if q.timeout > 0 && time.Since(x.since) >= q.timeout {
		return api.Errorf(504, 5, "nobody_came", api.RetryLater, "no agent took a task for %s within %s", capability, q.timeout).WithHint("quorate agent list --can %s", capability)
	}
	return nil
}
