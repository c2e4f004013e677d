package delivery

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/chaos/internal/tally"
	"github.com/quorate/quorate/node/api"
)

// approver is the name of the person who approves and resolves tasks.
const approver = "ann"

const (
	jobInterval   = 1500 * time.Millisecond
	maxOpenJobs   = 32 // limits the load while the cluster is down
	finishTimeout = 6 * time.Minute
)

// Config configures a [Load].
type Config struct {
	Seed uint64
	URLs []string // of the nodes
	// Connect returns a client that adds the token of a person with a role, if the cluster needs tokens.
	Connect func(person, role string) *http.Client
	// Report records the violation of a rule. It is called concurrently.
	Report func(rule, format string, args ...any)
}

// Load runs the customers, the workers and the hooks. It is safe for concurrent use.
type Load struct {
	cfg           Config
	admin, person *caller.Caller
	checks        *tally.Tally
	clockWasWrong atomic.Bool
	restores      atomic.Int32
	lastReport    atomic.Pointer[api.Settlement] // see repeatReport
	stalls        chan time.Time                 // see LogsStalled

	active      context.Context // ends when no further job may begin
	endActivity context.CancelFunc
	stop        context.CancelFunc
	customers   sync.WaitGroup // includes the goroutines that start them
	workers     sync.WaitGroup
	open        atomic.Int32 // jobs

	mu   sync.Mutex      // guards jobs
	jobs map[string]*job // by name
}

// Start starts the workload. Call Close to stop it.
func Start(ctx context.Context, cfg Config) *Load {
	l := &Load{cfg: cfg, checks: newTally(), stalls: make(chan time.Time), jobs: map[string]*job{}}
	l.admin = cfg.newCaller("dispatcher", api.RoleAdmin)
	l.person = cfg.newCaller(approver, api.RoleApprover)
	ctx, l.stop = context.WithCancel(ctx)
	l.active, l.endActivity = context.WithCancel(ctx)
	l.customers.Go(func() {
		if !l.admin.AwaitFormat(l.active) {
			return
		}
		l.workers.Go(func() { l.work(ctx, courier, workAction) })
		l.workers.Go(func() { l.work(ctx, tracker, verifyAction, rollbackAction) })
		l.customers.Go(func() { l.probeDurability(ctx) })
		l.customers.Go(func() { l.probeRepetitions(ctx) })
		l.startJobs(ctx)
	})
	return l
}

// newCaller returns a person's caller. Its requests are never duplicated, because the rules count them.
func (cfg *Config) newCaller(person, role string) *caller.Caller {
	c := caller.New(cfg.Seed, cfg.URLs, cfg.Connect(person, role).Transport)
	c.Network.Heal()
	return c
}

// startJobs runs all plans in random order, again and again, until Finish.
func (l *Load) startJobs(ctx context.Context) {
	rng := rand.New(rand.NewPCG(l.cfg.Seed, 1))
	for {
		for _, i := range rng.Perm(len(plans)) {
			if l.open.Load() < maxOpenJobs {
				j := l.newJob(plans[i], rng)
				l.open.Add(1)
				l.customers.Go(func() {
					defer l.open.Add(-1)
					l.order(ctx, j)
				})
			}
			if !caller.Sleep(l.active, jobInterval) {
				return
			}
		}
	}
}

func (l *Load) newJob(p plan, rng *rand.Rand) *job {
	l.mu.Lock()
	defer l.mu.Unlock()
	name := fmt.Sprint("parcel-", len(l.jobs))
	j := &job{plan: p, name: name, spec: p.spec(name, rng), report: l.cfg.Report, checks: l.checks, retryAt: map[int]time.Time{}}
	l.jobs[name] = j
	return j
}

func (l *Load) job(name string) *job {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.jobs[name]
}

func (l *Load) eachJob(f func(*job)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, j := range l.jobs {
		j.with(func() { f(j) })
	}
}

// Restoring gives up all jobs so far. Call it when all nodes are down, before a restore that may lose them.
func (l *Load) Restoring() {
	l.restores.Add(1)
	l.eachJob(func(j *job) { j.abandoned = true })
}

// ClockIsWrong ends the checks that depend on the nodes' clocks. Call it before a node gets a wrong clock.
func (l *Load) ClockIsWrong() { l.clockWasWrong.Store(true) }

// Finish starts no further job, and waits for the open ones. Call it after the last fault.
func (l *Load) Finish() {
	l.endActivity()
	timeout := time.AfterFunc(finishTimeout, l.stop)
	defer timeout.Stop()
	l.customers.Wait()
	l.eachJob((*job).checkFinished)
}

// Close stops the workload and waits for its goroutines.
func (l *Load) Close() {
	l.stop()
	l.customers.Wait()
	l.workers.Wait()
}

// Checks returns how often each rule was checked, by full name.
func (l *Load) Checks() map[string]int { return l.checks.Counts() }

// post is like [caller.Caller.Post], but returns the response or the error.
func post(ctx context.Context, as *caller.Caller, path string, in, out any) error {
	_, err := sendAnywhere(ctx, as, poster(path, in, out))
	return err
}

func draw[T any](l *Load, choices ...T) T { return choices[l.admin.Draw(len(choices))] }
