package durable

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// lastSave is how long finished steps can still be saved after their handler was stopped.
const lastSave = 8 * time.Second

// stepStore is the part of a cluster that steps need. A client and an embedded node implement it.
type stepStore interface {
	SaveSteps(ctx context.Context, id string, in api.StepsRequest) (api.StepPage, error)
	Steps(ctx context.Context, id string, after uint64, wait time.Duration) (api.StepPage, error)
	Suspend(ctx context.Context, id string, in api.SuspendRequest) (api.SettleVerdict, error)
	AppendLog(ctx context.Context, id string, p api.LogPiece) (api.LogKept, error)
	PutFile(ctx context.Context, id, name string, in api.FileUpload, content io.Reader) (api.File, error)
}

// run is the state of the steps in one call of a handler. A handler that uses none has no run.
type run struct {
	client.Holder
	*reporter
	store   stepStore // nil if the worker has no connection that could save steps
	attempt *Attempt  // nil under client.Work
	strict  bool

	// These are set when the kept steps have been read.
	protocol2      bool
	protocol3      bool
	reportsOutages bool      // the cluster accepts the fields of [api.OutageFormat]
	afterOutage    bool      // see [api.StepPage.Outage]
	round          int       // see [api.StepPage]
	replayed       uint64    // the last sequence number of earlier runs
	last           api.Step  // the last one that they opened and reached
	lastOpened     time.Time // when they opened their last step

	// requests outlasts the handler's context, so that a finished step is saved during a stop.
	requests    context.Context
	endRequests context.CancelFunc
	loading     atomic.Bool    // an operation has begun to read the kept steps
	loaded      chan struct{}  // closed when they are read, or the handler is stopped
	writers     sync.WaitGroup // the saver and the suspension
	poller      sync.WaitGroup
	functions   atomic.Int32 // of steps, that are running
	timed       atomic.Int32 // tries with a timeout that are running, including abandoned ones

	requestLog  requestLog
	signalWaits signalWaits

	proxy atomic.Pointer[client.Proxy] // the last one that the handler got

	proxyCallers sync.Map                  // the names of the steps that have called [Proxy]; "" is the handler itself
	misfit       atomic.Pointer[StepError] // the last result of a child that another worker's code might read

	mu struct {
		sync.Mutex
		history
		next   uint64        // the listing has been read up to here
		listed chan struct{} // closed and replaced after each page

		root    scope
		used    map[string]bool // full names
		signals map[string]int  // how many of each name were consumed
		streams map[string]int  // how often each step has begun to stream

		unreceived map[string]bool // signal steps that were claimed but not consumed
		stepCount  int

		claims      []string                 // full names, in the order of their calls
		received    map[string]int           // the number of claims when each failure was returned
		undoTargets []string                 // the names that the handler itself has passed to [Undo]
		rateLimits  map[string]error         // the release for each step that a rate limit has failed in this run
		resets      map[string]time.Duration // the Retry-After of each step that has failed in this run
		firstOutage string                   // the first step whose outage the handler has received without OutageWait

		turns                    map[string]*scope // by the names of their unfinished steps
		expiredWaits, headStarts int

		queue  []*save
		saving bool
		saved  bool // this run has written a step

		waits      map[*wait]struct{}
		awaited    map[string]*wait
		polling    bool
		changed    chan struct{} // set by waitUntil, and closed by reconsider
		idle       *time.Timer   // set while the handler only waits
		suspending chan struct{} // set once the suspension is decided; closed if it is refused
		keepLease  bool          // the task cannot be suspended

		fatal      error           // fails the task, whatever the handler returns
		unreadable bool            // other code may not have the fatal error
		release    error           // releases the task, whatever the handler returns
		nextInput  json.RawMessage // set by [Continue]
		handlerErr error
		failing    bool // the handler has returned an error, and only running steps continue
		finished   bool
	}
}

// runOf returns the run of a handler's context, with its kept steps loaded.
func runOf(ctx context.Context) (*run, error) {
	r, err := extend(ctx)
	if err == nil {
		r.load()
	}
	return r, err
}

// extend returns the run of a handler's context, which may not be loaded yet.
func extend(ctx context.Context) (*run, error) {
	e, err := client.Extend(ctx, func(h client.Holder) client.Extension { return newRun(h, Current(ctx)) })
	if err != nil {
		return nil, fmt.Errorf("durable: steps run only in a handler: %w", err)
	}
	r, ok := e.(*run)
	if !ok || r.store == nil {
		return nil, errors.New("durable: this worker cannot save steps; use App.Run, Client.Work or Node.Work")
	}
	return r, nil
}

// load returns once the kept steps are read.
func (r *run) load() {
	if !r.loading.Swap(true) {
		if r.attempt != nil {
			r.attempt.steps.Store(r)
		}
		context.AfterFunc(r.Context, r.limitRequests)
		if err := r.readKept(); err != nil {
			r.Stop(err) // without its kept steps, the handler could only repeat work
		}
		close(r.loaded)
	}
	<-r.loaded
}

func newRun(h client.Holder, a *Attempt) *run {
	r := &run{Holder: h, attempt: a, loaded: make(chan struct{})}
	if r.store, _ = h.Cluster.(stepStore); a != nil {
		r.reporter, r.strict = a.app.reporter, a.app.strict
		r.Version = func() string { return a.version }
		r.Draining = a.draining
		r.mu.root.overrideOutageWait(a.outageWait)
	} else {
		r.reporter = newReporter(cmp.Or(h.Logger, slog.Default()))
		r.strict = strictByDefault()
	}
	r.requests, r.endRequests = context.WithCancel(context.WithoutCancel(h.Context))
	r.mu.history, r.mu.listed = newHistory(), make(chan struct{})
	r.mu.unreceived, r.mu.turns = map[string]bool{}, map[string]*scope{}
	r.mu.used, r.mu.signals, r.mu.streams = map[string]bool{}, map[string]int{}, map[string]int{}
	r.mu.waits, r.mu.awaited = map[*wait]struct{}{}, map[string]*wait{}
	r.mu.received = map[string]int{}
	r.mu.rateLimits = map[string]error{}
	r.mu.resets = map[string]time.Duration{}
	r.mu.root.run, r.mu.keepLease = r, api.ExactlyOnce(h.Lease.Guarantee)
	return r
}

// limitRequests ends the requests of a run whose handler's context has ended.
func (r *run) limitRequests() {
	if !errors.Is(context.Cause(r.Context), client.ErrRevoked) {
		pause(r.requests, lastSave)
	}
	r.endRequests()
}

// stopped returns why an operation with ctx must not continue, or nil.
func (r *run) stopped(ctx context.Context) error {
	for _, c := range []context.Context{ctx, r.Context} {
		if err := c.Err(); err != nil {
			return stopError(c)
		}
	}
	return expiredTry(ctx)
}

// stopError returns an error that wraps both the error and the cause of an ended context.
func stopError(ctx context.Context) error { return interrupted{context.Cause(ctx), ctx.Err()} }

type interrupted struct{ cause, err error }

func (e interrupted) Error() string   { return e.cause.Error() }
func (e interrupted) Unwrap() []error { return []error{e.cause, e.err} }

// failLocked stops the handler and fails its task permanently, even if the handler ignores the error.
func (r *run) failLocked(err error) error {
	err = client.Permanent(fmt.Errorf("durable: %w", err))
	if r.mu.fatal == nil && r.Context.Err() == nil {
		r.mu.fatal = err
		r.Stop(err)
	}
	return err
}

func (r *run) fail(err error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failLocked(err)
}

// declineLocked is like failLocked for a mismatch. The cluster then gives the task to a worker with other code.
func (r *run) declineLocked(err error) error {
	if r.mu.fatal == nil {
		r.mu.unreadable = r.protocol3
	}
	return r.failLocked(err)
}

func (r *run) decline(err error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.declineLocked(err)
}

// differs declines a task whose code no longer matches a kept step.
func (r *run) differs(name, format string, args ...any) error {
	return r.decline(fmt.Errorf("step_differs: step %q %s; unless it is an effect, give the changed step a new name, or run `quorate task retry %s --from-step %q`",
		name, fmt.Sprintf(format, args...), r.Lease.TaskID, name))
}

const mismatchHint = "compute varying values in a step, sort the keys of a map or use Map, pass Identity if the difference is harmless, or use another name"

// mismatch declines a task in which a call would get the outcome of another. Call with the lock held.
func (r *run) mismatch(name, how string) error {
	return r.declineLocked(fmt.Errorf("step_differs: step %q was saved %s; %s", name, how, mismatchHint))
}

// replaying reports whether the run has yet to reach the last step of the earlier runs. Call with the lock held.
func (r *run) replaying() bool {
	for path := range paths(r.last.Name) {
		if _, saved := r.mu.steps[path]; saved && r.mu.used[path] { // the run must still enter an unfinished step
			return false
		}
	}
	return r.last.Name != ""
}

// mayReject reports whether the handler may get a [*StepError] for a value that does not fit, and notes that it did.
// In strict mode it may not if an earlier run has accepted the value, because it would take another branch.
func (r *run) mayReject(s api.Step) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.Mismatched || !r.protocol2 {
		return true
	}
	if r.strict && r.replaying() && s.Seq < r.last.Seq {
		return false
	}
	r.mu.mismatched = append(r.mu.mismatched, s.Name)
	return true
}

// cannotRead ends the attempt, so that a worker with other code can try.
func (r *run) cannotRead(name string, err error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.fatal == nil {
		r.mu.unreadable = r.protocol2
	}
	return r.failLocked(fmt.Errorf("invalid_value: step %q has succeeded, but this code cannot read its value (step_differs: %v); use a type that fits", name, err))
}

// Finish implements [client.Extension].
func (r *run) Finish(s *api.Settlement) (report bool) {
	r.mu.Lock()
	r.mu.finished = true
	r.reconsider()
	endedItself := r.Context.Err() == nil && r.mu.release == nil && r.mu.suspending == nil
	if err := r.mu.root.abandonedWait(r.mu.handlerErr); err != nil && s.Verdict != api.VerdictComplete {
		failed := client.Failure(err, nil)
		failed.TaskID, failed.Epoch = s.TaskID, s.Epoch
		*s = failed
	}
	r.noteUncaught(s)
	r.noteOutage(s)
	r.warnOfFinalOutage(s)
	if s.Verdict == api.VerdictComplete && r.Context.Err() == nil {
		r.checkUndoTargets()
	}
	r.mu.Unlock()
	late := time.AfterFunc(lastSave, r.endRequests)
	r.writers.Wait()
	if endedItself {
		_ = r.recordEnd(s.Verdict == api.VerdictComplete) // the outcome is reported either way
	}
	r.sendFindings()
	continued := r.sendContinuation()
	late.Stop()
	r.endRequests()
	r.poller.Wait()
	r.reportStopped(s.Verdict == api.VerdictComplete)

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.fatal != nil {
		r.log.Warn("this code cannot run the task", "layer", "L1", "task", r.Lease.TaskID, "error", r.mu.fatal)
		s.Result, s.Error, s.NoRetry, s.NotDone = nil, r.mu.fatal.Error(), true, false
		s.Limited = false
		if s.Verdict = api.VerdictUnknown; !api.ExactlyOnce(r.Lease.Guarantee) {
			s.Verdict, s.RetryAfterSeconds = api.VerdictFail, 0
			s.Unreadable = r.mu.unreadable
		}
	} else if r.mu.release != nil {
		released := client.Failure(r.mu.release, nil)
		released.TaskID, released.Epoch = s.TaskID, s.Epoch
		released.Limited = isLimited(&released, r.mu.release, r.Lease)
		*s = released
	} else if e := r.misfit.Load(); e != nil && strings.Contains(s.Error, e.Error()) {
		s.Unreadable = r.protocol2 && s.NoRetry && !r.isEffect()
	}
	return r.mu.suspending == nil && !continued
}
