package crew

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

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

const (
	pollInterval = time.Second      // between two reads of the backlog, or longer if a read is slow
	stopTimeout  = 30 * time.Second // for the handlers to save their work after an interrupt
)

// Agent is a coding agent that a run may use.
type Agent struct {
	Name   string
	Slots  int // parallel tasks; 0 for an agent that only reviews
	Driver driver.Driver
	// Metered means that the agent reports its cost after each model response, so a crash leaves no
	// whole turn unpriced.
	Metered bool
}

// Config configures a run. Zero limits mean none.
type Config struct {
	Client  *client.Client
	Fleet   string
	Backlog string
	Repo    *repo.Repo
	Dir     string // holds the worktrees of all repositories

	Agents    []Agent
	Reviewers []string // names from Agents; the first that differs from the author reviews
	Test      string
	Setup     string
	Into      string // the target branch; default crew/DATE
	DirChosen bool   // the user has named Repo.Subdir, so it also applies to tasks that began elsewhere

	Budget, TaskBudget float64 // USD
	UnpricedTurn       float64 // USD that a turn of unknown cost counts for
	Until              time.Time
	Silence            time.Duration // of an agent
	TestTimeout        time.Duration // of the test command and of the setup command
	KeepRunning        bool          // wait for new tasks and replies

	AllowOutsideFiles bool // only warn if the tests use the checkout or an installed copy
	NoTargetLock      bool // let git check out the target during turns

	Out io.Writer

	outagePause, outageTimeout time.Duration // tests replace firstOutagePause and defaultOutageTimeout
}

// runner is the state of one run.
type runner struct {
	Config
	home   string // this runner's worktrees
	merger string // the agent ID of the merge queue, once it is registered
	pool   *pool
	budget *budget
	merge  *durable.Declared[mergeRequest, mergeResult]
	gate   *durable.Declared[backlog.Input, json.RawMessage]

	targetLock *repo.TargetLock // nil with a remote or NoTargetLock
	bypasses   bypasses

	started       time.Time
	rechecked     time.Time // when watch last checked the suspended tasks against git
	followed      string    // the checkout's branch at the start; see turnBase
	sharedInstall bool      // see lockInstall; constant after the preflight

	// working ends when no turn may run any longer; merges continue. Its cause is the reason.
	working context.Context
	halt    context.CancelCauseFunc
	// alive ends when merges must stop too. Its cause is the error of the run, or errInterrupted.
	alive context.Context
	abort context.CancelCauseFunc

	handlers atomic.Int32           // that work on a backlog task or a merge
	agentID  atomic.Pointer[string] // of the slots' worker, once it has had a task
	changed  chan struct{}          // capacity 1: a handler has returned
	merging  chan struct{}          // capacity 1: held with the merge worktree
	printing sync.Mutex
}

var (
	errInterrupted = errors.New("the run was interrupted")
	// ErrTasksFailed means that the run ended normally, but a task failed during it.
	ErrTasksFailed = errors.New("some tasks failed")
)

// Run checks the configuration, and works on the backlog until nothing is left that it could do. It
// returns the backlog's tasks, also with an error, or nil if it did not start or cannot read them.
func Run(ctx context.Context, cfg Config) ([]backlog.Item, error) {
	r := &runner{Config: cfg, started: time.Now(), changed: make(chan struct{}, 1), merging: make(chan struct{}, 1)}
	r.alive, r.abort = context.WithCancelCause(context.WithoutCancel(ctx))
	defer r.abort(nil)
	r.working, r.halt = context.WithCancelCause(r.alive)
	defer context.AfterFunc(ctx, func() { r.abort(errInterrupted) })()
	if err := r.unlockTargets(ctx); err != nil {
		return nil, err
	}
	unlock, err := r.lockHome()
	if err != nil {
		return nil, err
	}
	defer unlock()
	defer r.deregister(context.WithoutCancel(ctx))
	before, err := r.preflight(ctx)
	if err != nil {
		return nil, err
	}
	if !r.Until.IsZero() {
		defer time.AfterFunc(time.Until(r.Until), func() { r.halt(fmt.Errorf("it is %s (--until)", r.Until.Format("15:04"))) }).Stop()
	}
	err = r.serve()
	r.reportBypasses(context.WithoutCancel(ctx))
	after, listErr := board.Tasks(context.WithoutCancel(ctx), r.Client, r.Fleet, r.Backlog)
	if err == nil {
		err = r.budget.finish()
	}
	if listErr != nil {
		return nil, cmp.Or(err, listErr)
	}
	return r.report(context.WithoutCancel(ctx), after), cmp.Or(err, failures(before, after))
}

// failures returns ErrTasksFailed if a task has failed between two reads of the backlog.
func failures(before, after []api.Task) error {
	updated := map[string]time.Time{}
	for i := range before {
		updated[before[i].TaskID] = before[i].UpdatedAt
	}
	for i := range after {
		if t := &after[i]; backlog.ItemOf(t).Status == backlog.Failed && !t.UpdatedAt.Equal(updated[t.TaskID]) {
			return ErrTasksFailed
		}
	}
	return nil
}

func finished(t *api.Task) bool {
	status := backlog.ItemOf(t).Status
	return t.State == "completed" || status == backlog.Merged || status == backlog.Failed || status == backlog.Cancelled
}

// serve runs the two workers until the run is over.
func (r *runner) serve() error {
	log := slog.New(slog.NewTextHandler(lineWriter{r}, &slog.HandlerOptions{Level: slog.LevelError}))
	cfg := durable.Config{Connection: client.Connection{Logger: log}, Client: r.Client, Fleet: r.Fleet}
	slots, err := durable.New(cfg)
	queue, queueErr := durable.New(cfg)
	if err = errors.Join(err, queueErr); err != nil {
		return err
	}
	durable.Task(slots, backlog.Action+":"+r.Backlog, counted(r, r.perform))
	durable.Task(queue, backlog.CheckAction+":"+r.Backlog, r.check)
	r.gate = durable.Task(queue, gateAction+":"+r.Backlog, propose, durable.Retries(0), durable.Deadline(gateTimeout))
	r.merge = durable.Task(queue, backlog.MergeAction+":"+r.Backlog, counted(r, r.landInspected), durable.Lease(mergeLease), durable.Retries(mergeRetries))

	ctx, stop := context.WithCancel(context.Background())
	var workers sync.WaitGroup
	start := func(app *durable.App, c durable.RunConfig) {
		c.Version, c.Drain = r.Repo.TargetID(r.Into), -1
		workers.Go(func() {
			if err := app.Run(ctx, c); err != nil {
				r.abort(err)
			}
		})
	}
	held := len(r.pool.slots) + min(len(r.pool.slots)*lendersPerSlot, maxLenders)
	start(slots, durable.RunConfig{Name: agentPrefix(backlog.Action), Slots: held, Capacity: r.capacity})
	start(queue, durable.RunConfig{AgentID: r.merger, Slots: held + queueSlots})
	r.watch()
	err = context.Cause(r.alive)
	r.abort(nil)
	r.awaitHandlers()
	stop()
	workers.Wait()
	if errors.Is(err, errInterrupted) {
		return nil
	}
	return err
}

// queueSlots is how many tasks the merge worker takes beyond one merge per backlog task: checks, and merges of other hosts.
const queueSlots = 2

// counted counts a handler in r.handlers while it runs.
func counted[In, Out any](r *runner, handler func(context.Context, In) (Out, error)) func(context.Context, In) (Out, error) {
	return func(ctx context.Context, in In) (Out, error) {
		r.handlers.Add(1)
		defer func() {
			r.handlers.Add(-1)
			notify(r.changed)
		}()
		return handler(ctx, in)
	}
}

func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// capacity returns how many backlog tasks the run can work on now.
func (r *runner) capacity() int {
	if r.working.Err() != nil {
		return 0
	}
	return r.pool.capacity()
}

func (r *runner) awaitHandlers() {
	for timeout := time.After(stopTimeout); r.handlers.Load() > 0; {
		select {
		case <-r.changed:
		case <-timeout:
			return
		}
	}
}

// watch reads the backlog, which calls no model, until the run is over.
func (r *runner) watch() {
	defer func() {
		if cause := context.Cause(r.working); cause != nil {
			r.say("Stopping: %v.", cause)
		}
	}()
	poller := board.Poller{Client: r.Client, Fleet: r.Fleet, Backlog: r.Backlog}
	for reachable := true; r.alive.Err() == nil; {
		began, idle := time.Now(), r.handlers.Load() == 0
		tasks, err := poller.Tasks(r.alive)
		idle = idle && r.handlers.Load() == 0
		halted := r.working.Err() != nil
		switch {
		case err == nil:
			r.budget.observe(tasks)
			r.resumeApproved(tasks)
			r.wakeDecided(tasks)
			if !halted && r.revive(r.alive, tasks) {
				break
			}
			if pending, checks := outlook(tasks, r.agentID.Load()); idle && (halted && !checks || !pending && !r.KeepRunning && r.drained()) {
				return
			}
		case halted && idle:
			return
		case reachable && r.alive.Err() == nil:
			r.say("Cannot read the backlog, and will try again: %v", err)
		}
		reachable = err == nil
		select {
		case <-r.alive.Done():
		case <-r.changed:
		case <-time.After(max(pollInterval, 10*min(time.Since(began), pollInterval))):
		}
	}
}

// drained confirms that nothing is left to do. A merge may have been approved although its task's
// checkpoint still asks for that. The merges are read first, because the end of one resumes its task.
func (r *runner) drained() bool {
	page, err := r.Client.Tasks(r.alive, api.TaskFilter{FleetID: r.Fleet, Action: backlog.MergeAction, Target: r.Backlog,
		States: []string{"submitted", "ready", "assigned", "running"}, Limit: 1})
	if err != nil || len(page.Tasks) > 0 {
		return false
	}
	tasks, err := board.Tasks(r.alive, r.Client, r.Fleet, r.Backlog)
	pending, _ := outlook(tasks, nil)
	return err == nil && !pending && !r.revive(r.alive, tasks)
}

// outlook reports whether any task can continue without a person, and whether one only awaits its gate, or
// the settlement of the given agent.
func outlook(tasks []api.Task, agent *string) (pending, checks bool) {
	blocked := map[string]bool{}
	for i := range tasks { // a task is newer than those that it waits for
		t := &tasks[i]
		status := backlog.ItemOf(t).Status
		blocked[t.TaskID] = status == backlog.NeedsYou && t.LeaseExpires == nil
		for _, id := range t.WaitsFor {
			blocked[t.TaskID] = blocked[t.TaskID] || blocked[id]
		}
		pending = pending || !finished(t) && !blocked[t.TaskID]
		checks = checks || status == backlog.Merging && t.State == "submitted" && !t.Suspended ||
			agent != nil && t.AgentID == *agent && t.LeaseExpires != nil
	}
	return pending, checks
}

// say prints a line of progress.
func (r *runner) say(format string, args ...any) {
	r.printing.Lock()
	defer r.printing.Unlock()
	_ = display.Say(r.Out, time.Now().Format("15:04:05  ")+format+"\n", args...) // progress is not worth stopping for
}

// lineWriter prints the workers' log records as progress.
type lineWriter struct{ r *runner }

func (w lineWriter) Write(b []byte) (int, error) {
	w.r.say("%s", strings.TrimSpace(string(b)))
	return len(b), nil
}

// within returns a context that ends with ctx or with other.
func within(ctx, other context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	if other.Err() != nil {
		cancel(context.Cause(other))
	}
	stop := context.AfterFunc(other, func() { cancel(context.Cause(other)) })
	return ctx, func(cause error) {
		stop()
		cancel(cause)
	}
}
