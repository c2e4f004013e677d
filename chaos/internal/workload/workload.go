package workload

import (
	"context"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Config connects a workload to a cluster.
type Config struct {
	Seed uint64
	Log  *oracle.Log
	// Client returns an administrator's client settings for the named host.
	Client func(host string) client.Config
	// Listen opens a listener that nodes and clients can reach.
	Listen func() (net.Listener, error)
	// Spawn starts the quorate command as the named host. If Spawn is nil, the workload has no `agent run`
	// workers.
	Spawn func(host, token string, args ...string) error
	// Dir holds the named pipes of the `agent run` workers.
	Dir string
	// External maps pool names to functions that start extra workers. Each worker registers the capability
	// job:POOL and posts its tasks to the target's URL; see [Workload.serveCall].
	External map[string]func(token, target string) error
	// Drain is how long a healthy cluster may take to finish runnable tasks.
	Drain time.Duration
	// Slowdown multiplies the pauses between tasks. The default is 1.
	Slowdown int
}

// Worker pools. Each "cut" pool has one worker, whose connection is periodically cut.
const (
	poolStream    = "stream"
	poolExec      = "exec"
	poolMCP       = "mcp"
	poolA2A       = "a2a"
	poolStreamCut = "stream-cut"
	poolExecCut   = "exec-cut"
	poolQueue     = "queue"
	poolVerify    = "verify"
	poolRestore   = "restore"
)

// Kinds of work that the log counts, in addition to the tasks of each pool and mode.
const (
	countApproval     = "approvals"
	countVerification = "verifications"
	countReserved     = "task reservations"
	countRelease      = "delayed duplicate releases"
	countResign       = "delayed duplicate resignations"
	countSilence      = "silent links"
	countRestored     = "restored effects"
	countEvent        = "webhook events"
)

const (
	clientHost   = "clients"
	pollInterval = 200 * time.Millisecond
	meanPause    = time.Second // mean time between two tasks of one submitter
)

// Workload is a running workload.
type Workload struct {
	cfg                               Config
	log                               *oracle.Log
	admin, submitter, approver, agent *client.Client
	agentToken                        string
	hasSteps                          bool // the cluster supports steps, limits and schedules
	hasBudgets                        bool // the cluster charges calls to budgets in its ledger
	idleAgents                        []*idleAgent
	targetURL                         string
	modes                             map[string][]mode // task modes of each pool
	serial                            atomic.Int64
	silenceEnds                       atomic.Pointer[chan struct{}]
	remoteTasks                       sync.Map // maps an A2A task or context ID to the task's key

	workers, tasks *group
	draining       atomic.Bool
	closers        []func() // used by Start and Close only
}

// group owns goroutines that stop together.
type group struct {
	sync.WaitGroup
	ctx    context.Context
	cancel context.CancelFunc
}

func newGroup(ctx context.Context) *group {
	g := &group{}
	g.ctx, g.cancel = context.WithCancel(ctx)
	return g
}

func (g *group) run(f func(context.Context)) { g.Go(func() { f(g.ctx) }) }

func (g *group) stop() {
	g.cancel()
	g.Wait()
}

// Start sets up tokens, the target and the workers, and begins to submit.
func Start(ctx context.Context, cfg Config) (*Workload, error) {
	w := &Workload{cfg: cfg, log: cfg.Log, workers: newGroup(ctx), tasks: newGroup(ctx)}
	effects := []mode{modePrompt, modeLate, modeNever, modeDropped}
	w.modes = map[string][]mode{
		poolStream: slices.Concat(effects, []mode{modeLong, modeGated, modeRejected, modePerson}),
		poolMCP:    effects,
		poolA2A:    slices.Concat(effects, []mode{modeListed, modeDataPart}),
	}
	if cfg.Spawn != nil {
		w.modes[poolExec] = slices.Concat(effects, []mode{modeLong, modeGated})
	}
	for pool := range cfg.External {
		w.modes[pool] = slices.Concat(effects, []mode{modeLong})
	}
	setup, cancel := context.WithTimeout(ctx, cfg.Drain+time.Minute)
	defer cancel()
	for _, step := range []func(context.Context) error{w.connect, w.startTarget, w.startWorkers, w.startContests, w.startSteps, w.startBudgets, w.startIdleAgents} {
		if err := step(setup); err != nil {
			w.Close()
			return nil, fmt.Errorf("start workload: %w", err)
		}
	}
	for pool, modes := range w.modes {
		for _, m := range modes {
			w.repeat(pool+string(m), func(ctx context.Context) { w.runTask(ctx, pool, m) })
		}
	}
	return w, nil
}

// repeat calls the function round at seeded random intervals until Drain is called. Drain waits for the
// first call, so even a short run exercises every kind of work.
func (w *Workload) repeat(name string, round func(context.Context)) {
	rng := rand.New(rand.NewPCG(w.cfg.Seed, uint64(crc32.ChecksumIEEE([]byte(name)))))
	w.tasks.run(func(ctx context.Context) {
		round(ctx)
		for w.rest(ctx, time.Duration(rng.Int64N(int64(2*meanPause)))) {
			round(ctx)
		}
	})
}

// rest waits for d times the slowdown. It returns false, and earlier, once the workload drains.
func (w *Workload) rest(ctx context.Context, d time.Duration) bool {
	for range max(1, w.cfg.Slowdown) {
		if !Sleep(ctx, d) || w.draining.Load() {
			return false
		}
	}
	return true
}

// connect creates one token and one client for each role.
func (w *Workload) connect(ctx context.Context) (err error) {
	cfg := w.cfg.Client(clientHost)
	if w.admin, err = w.open(cfg); err != nil {
		return err
	}
	for role, c := range map[string]**client.Client{"submitter": &w.submitter, "approver": &w.approver, "agent": &w.agent} {
		t, err := w.admin.CreateToken(ctx, api.NewToken{Name: role, Roles: []string{role}})
		if err != nil {
			return err
		}
		if cfg.Token = t.Token; role == "agent" {
			w.agentToken = t.Token
		}
		if *c, err = w.open(cfg); err != nil {
			return err
		}
	}
	return nil
}

func (w *Workload) open(cfg client.Config) (*client.Client, error) {
	c, err := client.New(cfg)
	if err == nil {
		w.closers = append(w.closers, c.Close)
	}
	return c, err
}

// serve runs an HTTP server until Close and returns its URL.
func (w *Workload) serve(h http.Handler) (string, error) {
	l, err := w.cfg.Listen()
	if err != nil {
		return "", err
	}
	var wg sync.WaitGroup
	s := &http.Server{Handler: h, ConnState: func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			wg.Add(1)
		case http.StateClosed:
			wg.Done()
		}
	}}
	wg.Go(func() { _ = s.Serve(l) }) // returns when s is closed
	w.closers = append(w.closers, func() {
		s.Close()
		wg.Wait()
	})
	return "http://" + l.Addr().String(), nil
}

// httpClient returns a client that sends no token and does not retry.
func (w *Workload) httpClient(timeout time.Duration) *http.Client {
	cfg := w.cfg.Client(clientHost)
	return &http.Client{Timeout: timeout, Transport: &http.Transport{DialContext: cfg.Dial, TLSClientConfig: cfg.TLS}}
}

// Required returns the kinds of work that a full-length run must exercise at least once.
func (w *Workload) Required() []string {
	kinds := []string{countApproval, countVerification, countReserved, countRelease, countResign, countSilence, countRestored, countEvent, countIdle}
	if w.hasSteps {
		kinds = append(kinds, countSteps, countFiring, countKeyed, countWorkflow, countRetried)
	}
	if w.hasBudgets {
		kinds = append(kinds, countBudget)
	}
	for pool, modes := range w.modes {
		for _, m := range modes {
			if m != modePerson { // older releases reject this mode
				kinds = append(kinds, countName(pool, m))
			}
		}
	}
	slices.Sort(kinds)
	return kinds
}

// Checks returns, by full name, how many of the counted cases the workload has checked itself instead of leaving them to
// the oracle.
func Checks(counts map[string]int) map[string]int {
	checks := oracle.NewTally()
	checks.Add(oracle.RuleStep, counts[countSteps])
	checks.Add(oracle.RuleSchedule, counts[countFiring])
	checks.Add(oracle.RuleIdle, counts[countIdle])
	checks.Add(oracle.RulePoison, counts[countPoison])
	checks.Add(oracle.RuleHung, counts[countHung])
	checks.Add(oracle.RulePrunedKey, counts[countPruned])
	checks.Add(oracle.RuleRestoreEffect, counts[countWorkflow]+counts[countRetried])
	return checks.Counts()
}

// Drain stops submitting and waits for unfinished tasks. Call it after the last fault.
func (w *Workload) Drain() {
	w.draining.Store(true)
	w.tasks.run(w.probeQueue)
	w.tasks.run(w.probePoison)
	w.tasks.run(w.probeHung)
	// Also wait longLease: if a lease was lost on its way to a worker, the task is stuck until it expires.
	deadline := time.AfterFunc(longLease+w.cfg.Drain, w.tasks.cancel)
	defer deadline.Stop()
	w.tasks.Wait()
}

// Stop stops the submitters and the workers. The target keeps running.
func (w *Workload) Stop() {
	w.tasks.stop()
	w.workers.stop()
}

// Close stops everything except the processes that were started through Config.
func (w *Workload) Close() {
	w.Stop()
	for _, f := range w.closers {
		f()
	}
}

// failed reports whether err is non-nil, and records a violation if the cluster should have accepted the
// request. Clients retry transient errors until ctx is done, so that case is not a violation.
func (w *Workload) failed(ctx context.Context, what string, err error) bool {
	if err != nil && ctx.Err() == nil {
		w.log.Report(oracle.RuleOperation, "%s: %v", what, err)
	}
	return err != nil
}

// Sleep waits for d and returns false if ctx ended first.
func Sleep(ctx context.Context, d time.Duration) bool {
	wait, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	<-wait.Done()
	return ctx.Err() == nil
}

// Await polls check until it succeeds. After timeout it returns the last error.
func Await(ctx context.Context, timeout time.Duration, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		if err := check(ctx); err == nil || !Sleep(ctx, pollInterval) {
			return err
		}
	}
}
