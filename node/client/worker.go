package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/internal/abandon"
	"github.com/quorate/quorate/node/client/internal/hostclock"
	"github.com/quorate/quorate/node/internal/inproc/host"
)

// Timings of a worker.
const (
	startedAfter    = 50 * time.Millisecond
	drainAckTimeout = 10 * time.Second // wait for acknowledgements after the last handler returns
)

// worker is a running agent. Its leases outlive individual sessions.
type worker struct {
	cfg      WorkConfig
	manifest []byte
	cluster  Renewer       // see [Holder]
	wake     chan struct{} // capacity 1: there is something to send
	starts   *time.Timer   // fires when the starts in mu.young are due; set with the lock held
	calls    sync.WaitGroup
	running  context.Context // parent of the handlers' contexts
	stop     context.CancelCauseFunc

	host      host.Node // the node in whose process the worker runs, or nil
	abandoned *abandon.Tracker
	drainLog  *slog.Logger // unlike cfg.Logger, it is not silent by default

	origin       time.Time                                                  // lease times are offsets from it
	renew        func(context.Context, renewal) (sent time.Time, err error) // nil: only the node renews
	polls        atomic.Bool                                                // the last session used long polls
	renewSlots   chan struct{}
	renewers     sync.WaitGroup
	renewing     context.Context // outlasts running: a handler keeps its lease while it stops
	stopRenewing context.CancelFunc

	mu struct {
		sync.Mutex
		held             map[string]*holding
		queue            []Task // tasks whose handler has not started
		busy             int    // occupied handler slots
		failed           int    // consecutive failed attempts
		young            []*holding
		reports          map[string]api.HeldClaim // latest progress by task ID
		settle           []api.Settlement
		later            []postponed // settlements that await a retry
		again            *time.Timer // fires at due, when the first retry is ready
		due              time.Time
		flight           map[uint64][]api.Settlement
		seq              uint64
		grant            int64 // credit to send with the next message
		owed             int64 // credit of recalled tasks, sent when a slot is free
		returned         []api.Held
		kept             []api.Held // recalled tasks that had already started
		resending        bool       // credit is withheld; see hello
		draining         bool
		drained          bool // the drain was sent to the node
		token            string
		unansweredHellos int // unanswered hellos; see noteHello

		limited map[*invocation]struct{} // running under a time limit
		sweeper *time.Timer
		sweepAt time.Duration // when sweeper fires; 0: it is not armed
	}
}

// holding is a task that the agent holds.
type holding struct {
	id             string
	action, target string // for the log; a handler may modify its Task
	epoch          uint64
	once           bool          // exactly_once
	credited       bool          // its credit was returned
	ended          bool          // its settlement is queued or in flight
	saved          bool          // its settlement is in the store
	offered        bool          // offered to another agent
	pause          time.Duration // backoff for resending its settlement
	received       time.Duration // when the lease arrived
	skipped        time.Duration // hostclock.Skipped at that time
	call           *invocation   // nil while it is queued
}

// holdingChunk is the number of holdings allocated together. One long-running task keeps its whole
// chunk alive.
const holdingChunk = 16

func newWorker(cfg WorkConfig) (*worker, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	manifest, err := json.Marshal(cfg.Manifest)
	if err != nil {
		return nil, fmt.Errorf("client: manifest: %w", err)
	}
	w := &worker{cfg: cfg, drainLog: cfg.Logger, manifest: manifest, cluster: cfg.Renewer, wake: make(chan struct{}, 1), starts: time.NewTimer(startedAfter)}
	w.starts.Stop()
	w.abandoned = abandon.NewTracker(abandon.Config{AgentID: cfg.Manifest.AgentID, Slots: cfg.Concurrency, Logger: cfg.Logger})
	w.running, w.stop = context.WithCancelCause(context.Background())
	w.origin, w.renewSlots = time.Now(), make(chan struct{}, maxRenewals)
	w.renewing, w.stopRenewing = context.WithCancel(context.Background())
	if cfg.Renewer != nil {
		w.renew = func(ctx context.Context, r renewal) (time.Time, error) {
			return r.send(ctx, func() Renewer { return cfg.Renewer })
		}
	}
	w.mu.limited = map[*invocation]struct{}{}
	w.mu.held = map[string]*holding{}
	w.mu.reports = map[string]api.HeldClaim{}
	w.mu.flight = map[uint64][]api.Settlement{}
	if cfg.Store != nil {
		w.loadSaved()
	}
	return w, nil
}

func (w *worker) poke() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// reconnectLogInterval is the interval between log messages while a worker has no session.
const reconnectLogInterval = 30 * time.Second

// run keeps a session open until ctx is done and all tasks are settled.
func (w *worker) run(ctx context.Context, r route) error {
	defer w.stopWatchdog()
	defer w.calls.Wait()
	defer w.stop(ErrStopped)
	session, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	defer context.AfterFunc(ctx, func() { w.shutDown(session, end) })()
	pause, loggedAt := backoff{}, time.Time{}
	for {
		began := time.Now()
		err := w.session(session, r)
		if ctx.Err() != nil && (w.empty() || session.Err() != nil) {
			return nil
		}
		err = r.classify(err)
		var e *api.Error
		switch {
		case errors.As(err, &e) && e.Code == "message_too_large" && w.shrink(e):
			continue // retry on the same node, which is healthy
		case errors.As(err, &e) && e.Code == "session_fenced" && w.maybeSelfFenced():
		case errors.As(err, &e) && e.Code == "bad_resume_token": // the cluster was restored with a newer key
			w.mu.Lock()
			w.mu.token = ""
			w.mu.Unlock()
		case errors.As(err, &e) && e.Retry == api.RetryNo:
			return err
		}
		failed := r.node()
		r.next()
		if time.Since(began) > backoffResetAfter || errors.Is(err, errNodeLeaves) {
			pause = backoff{}
		}
		if ctx.Err() != nil && !pause.since.IsZero() && time.Since(pause.since) > drainAckTimeout && w.allSaved() {
			return nil // the next start sends the settlements
		}
		if pause.since.IsZero() || time.Since(loggedAt) > reconnectLogInterval {
			loggedAt = time.Now()
			w.cfg.Logger.Info("session ended; reconnecting", "layer", "L2", "agent", w.cfg.Manifest.AgentID, "node", failed, "error", err)
		}
		if !pause.since.IsZero() || r.alone() {
			pause.again(session, err)
		} else {
			pause.since, pause.pause = time.Now(), minBackoff // the first failover has no backoff
		}
	}
}

// empty reports whether the worker holds no tasks and has none left to return.
func (w *worker) empty() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.mu.held) == 0 && len(w.mu.returned) == 0
}

// take queues pushed tasks and starts handlers for them.
func (w *worker) take(list []api.Lease) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.queue = slices.Grow(w.mu.queue, len(list)) // Batch takes the whole slice, so it often starts empty
	var room []holding
	skipped := hostclock.Skipped()
	now := time.Since(w.origin)
	for i := range list {
		l := &list[i]
		if old := w.mu.held[l.TaskID]; old != nil && old.epoch >= l.Epoch {
			w.mu.grant++ // a duplicate used a credit that no settlement will return
			continue
		} else if old != nil && !old.ended {
			w.cancelAndDrop(old) // leased again, so the earlier epoch is invalid
		}
		if w.mu.draining || w.abandoned.Full() {
			w.mu.returned = append(w.mu.returned, api.Held{TaskID: l.TaskID, Epoch: l.Epoch})
			w.mu.grant++
			continue
		}
		if len(room) == 0 {
			room = make([]holding, min(holdingChunk, len(list)-i))
		}
		room[0] = holding{id: l.TaskID, action: l.Action, target: l.Target, epoch: l.Epoch, once: api.ExactlyOnce(l.Guarantee), received: now, skipped: skipped}
		w.mu.queue = append(w.mu.queue, Task{Lease: *l, w: w, held: &room[0]})
		w.mu.held[l.TaskID], room = &room[0], room[1:]
	}
	calls := min(w.cfg.Concurrency-w.mu.busy, len(w.mu.queue))
	if w.cfg.Batch != nil {
		calls = min(calls, 1) // one call takes the whole queue
	}
	for range calls {
		w.startWork()
	}
	if len(w.mu.returned) > 0 || w.mu.grant > 0 {
		w.poke()
	}
}

func (w *worker) progress(t *Task, b []byte) {
	w.mu.Lock()
	if h := w.mu.held[t.TaskID]; h != nil && h.epoch == t.Epoch && !h.ended {
		w.mu.reports[t.TaskID] = api.HeldClaim{Held: api.Held{TaskID: t.TaskID, Epoch: t.Epoch}, Progress: b}
	}
	w.mu.Unlock()
	w.poke()
}

// revoke stops a task whose lease the cluster has ended.
func (w *worker) revoke(id string, epoch uint64, reason string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	h := w.mu.held[id]
	if h == nil || h.epoch > epoch || h.ended {
		return // a settled task gets its own response
	}
	w.cfg.Logger.Info("task revoked", "layer", "L5", "task", id, "reason", reason)
	w.cancelAndDrop(h)
}

// cancelAndDrop drops a task that the agent has lost, and cancels its handler if that has no other task.
// Call with the lock held.
func (w *worker) cancelAndDrop(h *holding) {
	if v := h.call; v != nil {
		v.unrevoked--
		if v.unrevoked == 0 {
			v.cancel(ErrRevoked)
			w.watchStop(v)
		}
	}
	w.drop(h)
}

// drop forgets an unsettled task and returns its credit. Call with the lock held.
func (w *worker) drop(h *holding) {
	delete(w.mu.held, h.id)
	for i := range w.mu.queue {
		if w.mu.queue[i].TaskID == h.id {
			w.mu.queue = append(w.mu.queue[:i:i], w.mu.queue[i+1:]...)
			break
		}
	}
	w.returnCredit(h)
	w.poke()
}

// recall returns a task to the node if its handler has not started. Otherwise it reports the task
// as started.
func (w *worker) recall(id string, epoch uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	h := w.mu.held[id]
	if h == nil || h.epoch != epoch || h.ended {
		return // the task is gone or already settled
	}
	for i := range w.mu.queue {
		if w.mu.queue[i].TaskID == id {
			w.drop(h)
			w.mu.grant-- // withhold the credit until a slot is free: the task is meant for another agent
			w.mu.owed++
			w.mu.returned = append(w.mu.returned, api.Held{TaskID: id, Epoch: epoch})
			return
		}
	}
	w.mu.kept = append(w.mu.kept, api.Held{TaskID: id, Epoch: epoch})
	w.poke()
}

// releaseOwed sends the credit that recall has withheld. Call with the lock held.
func (w *worker) releaseOwed() {
	if w.mu.owed > 0 {
		w.mu.grant += w.mu.owed
		w.mu.owed = 0
		w.poke()
	}
}
