package jobs

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	action = "carry"
	depot  = "depot" // the fleet of the dedicated agent

	// Each target leads to other agents; see workers.go.
	box    = "box"
	crate  = "crate"
	parcel = "parcel"
	letter = "letter"

	shortLease  = 2 * time.Second
	longLease   = 10 * time.Second // outlasts a failover
	manyRetries = 1000             // faults use up attempts

	meanInterval  = 2 * time.Second // between two submissions
	maxOpen       = 16              // tasks at once; limits the load while the cluster is down
	finishTimeout = 4 * time.Minute
)

// Config configures a [Load].
type Config struct {
	Seed      uint64
	URLs      []string              // of the nodes
	Transport http.RoundTripper     // adds an administrator's token, if the cluster needs one
	Connect   func() *client.Client // returns a client for a connected agent
	Report    Report
	Idle      bool // it sends no request
}

// Load runs the customers and the workers.
type Load struct {
	*caller.Caller

	hostile    context.Context // ends with the faults: no task begins, and holders finish at once
	endHostile context.CancelFunc
	stop       context.CancelFunc
	customers  sync.WaitGroup // includes the goroutine that starts them
	workers    sync.WaitGroup // includes their holders

	mu      sync.Mutex // guards the fields below, and the model's jobs and leases
	model   *model
	byKey   map[string]*job
	waiting map[*job]context.CancelFunc // stops the customer of each open task
}

// Start starts the workload. Call Close to stop it.
func Start(ctx context.Context, cfg Config) *Load {
	l := &Load{Caller: caller.New(cfg.Seed, cfg.URLs, cfg.Transport), model: newModel(cfg.Report), byKey: map[string]*job{}, waiting: map[*job]context.CancelFunc{}}
	ctx, l.stop = context.WithCancel(ctx)
	l.hostile, l.endHostile = context.WithCancel(ctx)
	streaming := cfg.Connect()
	commuting := cfg.Connect()
	reliable := caller.New(cfg.Seed+1, cfg.URLs, cfg.Transport)
	reliable.Network.Heal()
	l.customers.Go(func() {
		if cfg.Idle || !l.AwaitFormat(l.hostile) {
			return
		}
		l.startPollers(ctx)
		l.workers.Go(func() { l.stream(ctx, streaming) })
		l.workers.Go(func() { l.commute(ctx, commuting, reliable) })
		for l.hostile.Err() == nil {
			l.startCustomers(ctx)
			caller.Sleep(l.hostile, l.UpTo(2*meanInterval))
		}
	})
	return l
}

// startCustomers submits one task, or enough of them to exceed the concurrency limit of their agent.
func (l *Load) startCustomers(ctx context.Context) {
	target := []string{box, box, box, box, box, crate, parcel, letter, letter}[l.Draw(9)]
	count := 1
	if target == crate || target == parcel {
		count += slots
	}
	for range count {
		l.startCustomer(ctx, l.newSpec(target))
	}
}

func (l *Load) newSpec(target string) api.TaskSpec {
	spec := api.TaskSpec{FleetID: api.DefaultFleet, Action: action, Target: target, LeaseSeconds: shortLease.Seconds(),
		RetryPolicy: &api.RetryPolicy{MaxRetries: new(manyRetries), Backoff: "fixed", InitialDelaySeconds: 0.05}}
	if target == letter || target != parcel && l.OneIn(3) {
		spec.LeaseSeconds = longLease.Seconds()
	}
	if target == box && l.OneIn(4) {
		spec.FleetID = depot
	}
	if l.OneIn(4) {
		spec.RetryPolicy.MaxRetries = new(1)
	}
	if l.OneIn(6) {
		spec.AttemptTimeoutSeconds = time.Hour.Seconds() // it never passes, but the task's leases are committed
	}
	return spec
}

func (l *Load) startCustomer(ctx context.Context, spec api.TaskSpec) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiting) >= maxOpen {
		return
	}
	spec.IdempotencyKey = fmt.Sprint("job-", len(l.byKey))
	spec.Input = fmt.Appendf(nil, "%q", spec.IdempotencyKey)
	j := &job{spec: spec}
	l.byKey[spec.IdempotencyKey] = j
	l.model.jobs = append(l.model.jobs, j)
	ctx, stop := context.WithCancel(ctx)
	l.waiting[j] = stop
	l.customers.Go(func() {
		defer stop()
		end := l.AwaitEnd(ctx, l.Submit(ctx, spec))
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.waiting, j)
		if j.restored.IsZero() {
			j.end = end
		}
	})
}

// WasCalm records that from the given time until now, all nodes were healthy and no task shard changed its leader.
func (l *Load) WasCalm(since time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.model.calm = append(l.model.calm, period{since, time.Now()})
}

// ControlLeaderChanged records that the control shard has changed its leader between the given time and now.
func (l *Load) ControlLeaderChanged(since time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.model.controlElections = append(l.model.controlElections, period{since, time.Now()})
}

// Restoring gives up the open tasks. Call it when all nodes are down, before a restore that may lose them.
func (l *Load) Restoring() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, j := range l.model.jobs {
		if j.restored.IsZero() {
			j.restored = time.Now()
		}
	}
	for _, stop := range l.waiting {
		stop()
	}
}

// Finish ends the workload's own faults, and waits for the open tasks. Call it after the last fault.
func (l *Load) Finish() {
	l.endHostile()
	l.Network.Heal()
	timeout := time.AfterFunc(finishTimeout, l.stop)
	defer timeout.Stop()
	l.customers.Wait()
}

// Close stops the workload and waits for its goroutines.
func (l *Load) Close() {
	l.stop()
	l.Network.Heal()
	l.customers.Wait()
	l.workers.Wait()
}

// Check reports the violations in the history, and returns how often each rule was checked. Call it after Close.
func (l *Load) Check() map[string]int {
	l.model.check()
	return l.model.checks.Counts()
}

// require checks a rule that needs no history.
func (l *Load) require(rule string, holds bool, j *job, format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.model.require(rule, holds, j, format, args...)
}
