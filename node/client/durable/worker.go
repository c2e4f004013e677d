package durable

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/http/httptrace"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/internal/abandon"
	"github.com/quorate/quorate/node/client/internal/drainlog"
	"github.com/quorate/quorate/node/client/internal/processid"
	"github.com/quorate/quorate/node/client/internal/stopping"
	"github.com/quorate/quorate/node/internal/inproc/host"
)

const (
	defaultSlots = 8
	defaultDrain = 25 * time.Second // Kubernetes allows 30
	maxHeld      = 1024             // tasks, including those whose handlers wait, but not abandoned ones
	pollWait     = 2 * time.Second  // short, because a stop waits for the poll: cancelling it could lose a lease
	lastReport   = 10 * time.Second // after a stop, for outcomes that no node has acknowledged
	capacityPoll = 250 * time.Millisecond
	fencedPause  = 15 * time.Second // before taking the session back from a process with the same ID
)

// RunConfig configures a worker. Zero fields take the default.
type RunConfig struct {
	// Slots is how many handlers run at once; default 8. One that only waits does not count.
	Slots int
	// Capacity, if set, returns how many tasks the worker may hold now, including those whose handlers
	// wait. It is for handlers that need a resource which comes and goes. It must not block.
	Capacity func() int
	// AgentID is a fixed ID, which only one process may use; default Name and a random suffix.
	AgentID string
	// Name is the deployment, whose replicas and restarts share evidence and certificates. It is also
	// the prefix of the generated ID, which is otherwise the host name.
	Name string
	// Drain is how long handlers may continue after a stop; default 25 s, or 5 s with the client of an embedded
	// node, and negative for none. Their tasks are then released without using an attempt, as is a task that reaches
	// a new step before that.
	Drain time.Duration
	// Version identifies the worker's code, such as a commit. Evidence and certificates apply to one version.
	Version string
}

type worker struct {
	app        *App
	cfg        RunConfig
	id         string
	host       host.Node // the node in whose process the worker runs, or nil
	tracker    *abandon.Tracker
	performers map[string]performer
	undeclared []api.Declaration // the cluster has yet to store them
	changed    chan struct{}     // capacity 1: a slot may be free. The poller reads it, and then finish

	mu struct {
		sync.Mutex
		held      map[*Attempt]struct{}
		unsettled map[api.Held]bool // leases of effects whose outcome was not accepted
	}
}

func randomName() string { return strings.ToLower(rand.Text()[:12]) }

// Run performs tasks until ctx ends, and then stops in good order. It returns an error if the cluster
// rejects the agent, or a [Limit] or [Cron] schedule as malformed, and [client.ErrHungHandlers] if too many
// handlers ignore their context. With the client of an embedded node, it also stops when that node closes.
func (app *App) Run(ctx context.Context, cfg RunConfig) error {
	node := host.Of(app.client)
	if node != nil {
		cfg.Drain = cmp.Or(cfg.Drain, host.Drain)
	}
	cfg.Slots, cfg.Drain = cmp.Or(cfg.Slots, defaultSlots), cmp.Or(cfg.Drain, defaultDrain)
	hostname, _ := os.Hostname() // the suffix alone is unique
	w := &worker{app: app, cfg: cfg, host: node, id: cmp.Or(cfg.AgentID, cmp.Or(cfg.Name, hostname, "agent")+"-"+randomName()), changed: make(chan struct{}, 1)}
	w.mu.held, w.mu.unsettled = map[*Attempt]struct{}{}, map[api.Held]bool{}
	app.mu.Lock()
	w.performers = maps.Clone(app.mu.performers)
	setup := append(slices.Clone(app.mu.setup), w.register, w.declare)
	app.mu.running++
	app.mu.Unlock()
	defer func() {
		app.mu.Lock()
		defer app.mu.Unlock()
		app.mu.running--
	}()
	switch {
	case len(w.performers) == 0:
		return errors.New("durable: the app has no handlers; declare one with Task or Effect")
	case cfg.Slots < 1 || cfg.Slots > maxHeld:
		return fmt.Errorf("durable: %d slots: want 1 to %d", cfg.Slots, maxHeld)
	case cfg.AgentID != "" && cfg.Name != "":
		return errors.New("durable: set either AgentID or Name")
	}
	for _, capability := range slices.Sorted(maps.Keys(w.performers)) {
		w.undeclared = append(w.undeclared, app.declaration(capability))
	}
	if node == nil {
		return w.serve(ctx, setup)
	}
	return node.Run(ctx, host.Worker{AgentID: w.id, Work: func(ctx context.Context) (bool, error) {
		err := w.serve(ctx, setup)
		return len(w.held()) > 0, err
	}})
}

// serve sends the requests of setup, and then runs the worker.
func (w *worker) serve(ctx context.Context, setup []func(context.Context) error) error {
	for _, do := range setup {
		if _, err := persist(ctx, w.app, func(ctx context.Context) (any, error) { return nil, do(ctx) }); ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
	}
	return w.run(ctx)
}

func (w *worker) run(ctx context.Context) error {
	stopping, stop := context.WithCancel(ctx)
	defer stop()
	alive, end := context.WithCancel(context.WithoutCancel(ctx))
	var background sync.WaitGroup
	defer background.Wait()
	defer end()
	background.Go(func() { w.keepSession(alive, stopping.Done()) })
	background.Go(func() { w.declareAfterUpgrade(stopping) })
	w.tracker = abandon.NewTracker(abandon.Config{AgentID: w.id, Slots: w.cfg.Slots, Logger: w.app.log, Report: w.app.client.ReportAbandoned})
	defer w.tracker.Close()
	var aborted <-chan struct{}
	if w.host == nil {
		w.tracker.Stop = stop
	} else {
		aborted = w.host.Aborted()
	}
	afterStop := func(delay time.Duration) context.Context {
		ctx, cancel := context.WithCancel(alive)
		background.Go(func() {
			defer cancel()
			<-stopping.Done()
			select {
			case <-time.After(delay):
			case <-aborted:
			case <-alive.Done():
			}
		})
		return ctx
	}
	polling, draining := afterStop(pollWait+abandon.After), afterStop(w.cfg.Drain)
	background.Go(func() {
		<-stopping.Done()
		w.logDrain()
	})
	err := w.poll(stopping, polling, func(a *Attempt) error { return a.perform(alive, draining, w.performerOf(a)) })
	polled := polling.Err() == nil
	stop()
	if w.finish(draining) && w.cfg.AgentID == "" && polled { // no process will use the ID again
		last, cancel := context.WithTimeout(alive, pollWait)
		defer cancel()
		_ = w.app.client.Deregister(last, w.id) // otherwise the agent is listed as offline
	}
	return cmp.Or(err, w.tracker.Err())
}

// isAwaited reports whether a stopping worker waits for a. Of an abandoned handler, only an effect's outcome still matters.
func (a *Attempt) isAwaited(drainOver bool) bool {
	return !a.abandoned.Load() || a.isEffect() && !drainOver
}

func (w *worker) logDrain() {
	var names []string
	for _, a := range w.held() {
		if a.isAwaited(false) {
			names = append(names, drainlog.Name(a.lease.Action, a.lease.Target, a.ID))
		}
	}
	drainlog.Log(w.app.log, w.cfg.Drain, names)
}

// finish waits for the held tasks, and reports whether none is left. The end of draining stops their handlers.
func (w *worker) finish(draining context.Context) bool {
	limit := abandon.After + lastReport
	if w.host != nil {
		limit = host.LastReport
	}
	drained := draining.Done()
	var timeout <-chan time.Time // set when the drain is over
	for {
		held := w.held()
		if !slices.ContainsFunc(held, func(a *Attempt) bool { return a.isAwaited(timeout != nil) }) {
			return len(held) == 0
		}
		select {
		case <-w.changed:
		case <-drained:
			drained, timeout = nil, time.After(limit)
		case <-timeout:
			return false
		}
	}
}

func (w *worker) register(ctx context.Context) error {
	m := api.Manifest{AgentID: w.id, Name: w.cfg.Name, Version: w.cfg.Version, Handoffs: true, FleetID: w.app.fleet, Dedicated: w.app.fleet != ""}
	m.Metadata = fmt.Appendf(nil, `{"slots":%d}`, w.cfg.Slots)
	if w.cfg.AgentID == "" {
		m.Metadata = fmt.Appendf(nil, `{"slots":%d,"generated_id":true}`, w.cfg.Slots)
	}
	for _, name := range slices.Sorted(maps.Keys(w.performers)) {
		action, target, _ := strings.Cut(name, ":")
		m.Capabilities = append(m.Capabilities, api.Capability{Action: action, Target: target})
	}
	_, err := persist(ctx, w.app, func(ctx context.Context) (api.Agent, error) { return w.app.client.Register(ctx, m) })
	return err
}

func (w *worker) held() []*Attempt {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Keys(w.mu.held))
}

func (w *worker) freeSlots() int {
	if w.tracker.Full() {
		return 0
	}
	held, free, room := w.held(), w.cfg.Slots, maxHeld
	for _, a := range held {
		if a.abandoned.Load() {
			continue
		}
		room--
		if a.waits.Load() <= 0 {
			free--
		}
	}
	if w.cfg.Capacity != nil {
		free = min(free, w.cfg.Capacity()-len(held)) // an abandoned handler may still use the resource
	}
	return min(free, room)
}

func (w *worker) slotsChanged() {
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

// poll leases tasks until stopping ends. Its requests use ctx.
func (w *worker) poll(stopping, ctx context.Context, perform func(*Attempt) error) error {
	for stopping.Err() == nil {
		free := w.freeSlots()
		if free <= 0 {
			var again <-chan time.Time
			if w.cfg.Capacity != nil {
				again = time.After(capacityPoll)
			}
			select {
			case <-again:
			case <-w.changed:
			case <-stopping.Done():
			}
			continue
		}
		var requests atomic.Int32
		counted := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { requests.Add(1) }})
		leases, err := persist(counted, w.app, func(ctx context.Context) (api.Leases, error) {
			return w.app.client.Lease(ctx, api.LeaseRequest{AgentID: w.id, Max: free, WaitSeconds: pollWait.Seconds()})
		})
		if e := rejection(err); e != nil && e.Code == "agent_not_registered" { // an operator removed it, or a backup was restored
			err = w.register(ctx)
		}
		if rejection(err) != nil {
			return err
		}
		for _, l := range leases.Tasks {
			a := newAttempt(w.app, w.id, l, w.slotsChanged)
			a.version = w.cfg.Version
			a.tracker = w.tracker
			a.draining = func() bool { return stopping.Err() != nil }
			if stopping.Err() != nil {
				w.start(a, func(a *Attempt) error { return a.settle(ctx, notStarted("the agent was stopped")) })
			} else {
				w.start(a, perform)
			}
		}
		if requests.Load() > 1 {
			w.releaseUnreceived(ctx)
		}
	}
	return nil
}

func (w *worker) start(a *Attempt, perform func(*Attempt) error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.held[a] = struct{}{}
	go func() {
		err := perform(a)
		w.mu.Lock()
		defer w.mu.Unlock()
		if err != nil && a.isEffect() {
			w.mu.unsettled[api.Held{TaskID: a.ID, Epoch: a.Epoch}] = true
		}
		delete(w.mu.held, a)
		w.slotsChanged()
	}()
}

func findPerformer(performers map[string]performer, action, target string) performer {
	for _, name := range []string{action + ":" + target, action + ":*", "*:" + target, "*:*"} {
		if p := performers[name]; p != nil {
			return p
		}
	}
	return nil
}

func (w *worker) performerOf(a *Attempt) performer {
	if p := findPerformer(w.performers, a.lease.Action, a.lease.Target); p != nil {
		return p
	}
	return func(context.Context, *Attempt) (any, error) {
		return nil, client.Release(client.NotDone(fmt.Errorf("another process with the agent ID %s registered %s", w.id, a.Capability)), time.Second)
	}
}

// releaseUnreceived returns leases whose response was lost, which would otherwise expire and use an attempt.
func (w *worker) releaseUnreceived(ctx context.Context) {
	w.mu.Lock()
	received := maps.Clone(w.mu.unsettled)
	for a := range w.mu.held {
		received[api.Held{TaskID: a.ID, Epoch: a.Epoch}] = true
	}
	w.mu.Unlock()
	page, err := w.app.client.Tasks(ctx, api.TaskFilter{AgentID: w.id, States: []string{"assigned", "running"}, Limit: api.MaxPage})
	for _, t := range page.Tasks {
		if t.SelfLeased { // a handler's declared action or tool call
			continue
		}
		// Another process with the same fixed ID might be running the task.
		safe := w.cfg.AgentID == "" || t.State == "assigned" && !api.ExactlyOnce(t.Guarantee)
		if safe && !received[api.Held{TaskID: t.TaskID, Epoch: t.Epoch}] {
			_ = newAttempt(w.app, w.id, t.AsLease(), nil).settle(ctx, notStarted("the lease was not received")) // fails if it has already ended
		}
	}
	if err != nil && ctx.Err() == nil {
		w.app.log.Warn("cannot return the leases of a lost response, so they will expire", "layer", "L5", "agent", w.id, "error", err)
	}
}

// keepSession holds a connection open. If the process dies, the cluster sees it close and does not
// wait for the leases to expire.
func (w *worker) keepSession(ctx context.Context, draining <-chan struct{}) {
	ctx = stopping.With(ctx, draining)
	if w.app.identifyProcess {
		ctx = processid.WithNew(ctx)
	}
	for ctx.Err() == nil {
		opened := time.Now()
		err := w.app.client.Session(ctx, w.id, nil, func(api.SessionEvent) {})
		if e := rejection(err); e != nil && e.Code == "session_fenced" && w.cfg.AgentID != "" {
			w.app.log.Warn("another process uses this agent ID; omit AgentID to get a unique one", "layer", "L3", "agent", w.id)
			pause(ctx, fencedPause)
		} else if time.Since(opened) < time.Second {
			pause(ctx, retryPause)
		}
	}
}
