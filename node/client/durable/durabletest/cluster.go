package durabletest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable/internal/bridge"
)

// maxRuns is how often one call of Result or Advance runs a task's handler. It ends an endless loop.
const maxRuns = 2000

// cluster schedules tasks on a virtual clock. mu guards it and its tasks.
type cluster struct {
	ctx    context.Context
	client *client.Client
	routes http.ServeMux

	mu         sync.Mutex
	changed    chan struct{} // closed and replaced by notify
	app        any
	tasks      []*task
	root       *task // nil if the test is about a key
	keys       []*key
	byID       map[string]*task
	byKey      map[string]*task
	answers    map[string]json.RawMessage
	outcomes   map[string]any
	calls      []call // that the URL of their callback has not received yet
	began, now time.Time
	err        error // a mistake in the test

	warned      map[string]bool // by the name of an outcome
	hasRunChild bool            // with its real handler
}

func newCluster(ctx context.Context, app any) *cluster {
	now := time.Now()
	return &cluster{ctx: ctx, app: app, began: now, now: now, changed: make(chan struct{}),
		byID: map[string]*task{}, byKey: map[string]*task{}, answers: map[string]json.RawMessage{}, outcomes: map[string]any{},
		warned: map[string]bool{}}
}

func (c *cluster) lock() (unlock func()) {
	c.mu.Lock()
	return c.mu.Unlock
}

func (c *cluster) notify() {
	close(c.changed)
	c.changed = make(chan struct{})
}

// wait releases the lock until the next change.
func (c *cluster) wait(ctx context.Context) {
	changed := c.changed
	c.mu.Unlock()
	defer c.mu.Lock()
	select {
	case <-changed:
	case <-ctx.Done():
	}
}

func (c *cluster) encode(value any) json.RawMessage {
	encoded, err := json.Marshal(value)
	if err != nil {
		c.err = fmt.Errorf("durabletest: a supplied value is not JSON: %w", err)
	}
	return encoded
}

// clock returns the virtual time. Call it without the lock.
func (c *cluster) clock() time.Time {
	defer c.lock()()
	return c.now
}

// timestamp includes real time, from which the SDK tells which steps overlapped.
func (c *cluster) timestamp() time.Time { return c.now.Add(time.Since(c.began)) }

func (c *cluster) after(seconds float64) time.Time {
	return c.now.Add(time.Duration(seconds * float64(time.Second)))
}

func (c *cluster) create(spec api.TaskSpec) *task {
	t := &task{c: c, steps: map[string]*step{}, files: map[string][]byte{}, values: map[string]json.RawMessage{},
		signalKeys: map[[2]string]bool{},
		Task:       api.Task{TaskID: "task-" + strconv.Itoa(len(c.tasks)+1), TaskSpec: spec, State: ready, Attempts: 1}}
	if spec.NotBefore != nil { // the SDK has converted durations with the real clock
		t.readyAt = c.now.Add(time.Until(*spec.NotBefore))
	}
	if spec.Deadline != nil {
		t.Deadline = new(c.now.Add(time.Until(*spec.Deadline)))
	}
	t.applyDeclaration()
	if spec.IdempotencyKey != "" {
		c.byKey[spec.IdempotencyKey] = t
	}
	c.tasks = append(c.tasks, t)
	c.byID[t.TaskID] = t
	return t
}

// run returns when nothing can happen up to the limit. Without one, the clock stops at the root's end.
func (c *cluster) run(limit time.Time) error {
	for _, t := range c.tasks {
		t.runs = 0
	}
	for _, k := range c.keys {
		k.starts = 0
	}
	for c.err == nil && c.ctx.Err() == nil {
		switch {
		case slices.ContainsFunc(c.tasks, (*task).isBusy):
			c.wait(c.ctx)
		case slices.ContainsFunc(c.tasks, (*task).receiveCall):
		case slices.ContainsFunc(c.keys, (*key).proceed):
		case slices.ContainsFunc(c.tasks, c.proceed):
		case slices.ContainsFunc(c.tasks, (*task).lendLocks):
		case limit.IsZero() && c.rootFinished() || !c.advanceClock(limit):
			c.warnOfUnusedOutcomes()
			return nil
		}
	}
	return cmp.Or(c.err, c.ctx.Err())
}

func (c *cluster) rootFinished() bool { return c.root != nil && c.root.finished() }

// proceed does the next thing that t can do now, and reports whether there was one.
func (c *cluster) proceed(t *task) bool {
	if t.finished() || t.keyed != nil && !t.isOpenRun() {
		return false
	}
	if t.State == rollingBack {
		return t.advanceRollback()
	}
	if t.Deadline != nil && !t.Deadline.After(c.now) {
		t.finish("timed_out", nil, "its deadline has passed")
		return true
	}
	if t.readyAt.After(c.now) {
		return false
	}
	for _, name := range []string{t.stepName, t.capability()} {
		if outcome, supplied := c.outcomes[name]; supplied && t != c.root {
			t.Epoch++
			if err, ok := outcome.(error); ok {
				t.finish(failed, nil, err.Error())
			} else {
				t.finish(completed, c.encode(outcome), "")
			}
			return true
		}
	}
	runnable := t.State == ready && !t.isSuspended() && !t.awaitsLock()
	if attempt := bridge.Handler(c.app, t.Action, t.Target); attempt != nil && runnable {
		c.start(t, attempt)
		return true
	}
	return t.endNextWait()
}

func (c *cluster) start(t *task, attempt bridge.Attempt) {
	if t.runs++; t.runs > maxRuns {
		c.err = fmt.Errorf("durabletest: %s has not finished after %d runs; use Advance to test an endless loop", t.capability(), maxRuns)
		return
	}
	c.hasRunChild = c.hasRunChild || t.parent != nil
	t.Epoch++
	t.State, t.suspension, t.idleAt, t.leasedAt = running, nil, 0, t.seq
	t.uncaught = nil
	lease := t.AsLease()
	lease.IdempotencyKey = t.key()
	lease.KeptSteps, lease.StepProtocol = new(t.page(0)), api.StepProtocol3
	lease.LedgerFormat = bridge.NotesFormat
	ctx, stop := context.WithCancel(c.ctx)
	t.stop = stop
	go func() {
		defer stop()
		attempt(ctx, c.client, lease, func(seq uint64) {
			defer c.lock()()
			t.idleAt = seq
			c.notify()
		}, c.clock)
		defer c.lock()()
		t.stop = nil
		c.notify()
	}()
}

// advanceClock moves to the next due time or to the limit, and reports whether it has moved.
func (c *cluster) advanceClock(limit time.Time) bool {
	next := limit
	consider := func(due *time.Time) {
		if due != nil && due.After(c.now) && (next.IsZero() || due.Before(next)) {
			next = *due
		}
	}
	for _, t := range c.tasks {
		if t.finished() || t.State == rollingBack {
			continue
		}
		consider(&t.readyAt)
		consider(t.Deadline)
		for _, s := range t.openSteps() {
			consider(s.DueAt)
		}
	}
	if !next.After(c.now) {
		return false
	}
	c.now = next
	return true
}

// missing describes what the unfinished tasks wait for.
func (c *cluster) missing() (list []string) {
	for _, t := range c.tasks {
		if t.State == unknown {
			list = append(list, fmt.Sprintf("the outcome of the effect %s, which is unknown (%s)", t.capability(), t.LastError))
		} else if t.rollbackFailed() {
			list = append(list, fmt.Sprintf("the rollback of %s (%s)", t.capability(), t.LastError))
		} else if t.State == ready && !t.isSuspended() {
			list = append(list, "a handler of "+t.capability())
		}
		for _, s := range t.openSteps() {
			if !t.finished() && !s.Unread {
				list = append(list, fmt.Sprintf("the %s %q", s.Kind, s.Name))
			}
		}
	}
	return list
}
