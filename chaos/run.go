package chaos

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/chaos/internal/promise"
	"github.com/quorate/quorate/chaos/internal/workload"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// RunConfig configures [Run]. Zero fields use defaults.
type RunConfig struct {
	// Binary is the quorate executable for the nodes. The default is the current executable.
	Binary string
	// From is the executable of another release. If From is set, nodes start on that release and are
	// upgraded to Binary one at a time. A leader is killed after each upgrade. Tasks with affinity then
	// run while two more leaders are killed. Duration is ignored.
	From string
	// Seed determines the fault schedule. Zero picks a random seed.
	Seed uint64
	// Duration is how long faults are injected: one minute by default, at most a day. A run of a
	// minute or more continues until it has injected every kind of fault. The run then waits for
	// all tasks, restores a backup and, if it lasted a minute or more, makes the nodes prune.
	Duration time.Duration
	// Drain is how long the run waits for any task to finish, once the faults are over. The default is 60
	// s.
	Drain time.Duration
	// Edge runs the nodes with the edge preset, and omits the faults that need an operator: key rotation and
	// node replacement.
	Edge bool
	// Shards is the number of task shards. The default is 4, or 1 with Edge.
	Shards int
	// Faults is a comma-separated list of the kinds of faults to inject, as in [RunReport.Faults]. The default is all.
	Faults string
	// LowLoad makes clients pause ten times as long, so that several runs fit on a small machine.
	LowLoad bool
	// Spare keeps one node's process alive while faults are injected, and reports its resource use. In a run of
	// 20 minutes or more, growth is a violation.
	Spare bool
	// Grow takes the cluster to six nodes and back to three before the other faults, and after an upgrade.
	Grow bool
	// Sites, if positive, replaces the run with one that links that many edge nodes to a hub; see [SiteCase]. Faults
	// then selects cases, and a Duration below a minute shortens them.
	Sites int
	// Secure gives the cluster of an upgrade run a key, which From must support. Other runs always have one.
	Secure bool
	// Keep leaves the data directories, the logs and the history for inspection.
	Keep bool
	// JSON prints the report as one JSON object and no progress.
	JSON bool
	// Verbose adds the counts of each kind of work to the printed summary.
	Verbose bool
	// Out receives progress and the report. Nil discards them.
	Out io.Writer

	pollingOnly bool // no authentication and only polling workers, as in the first release
	// The fields below are for tests. Some are pointers so that RunConfig stays comparable.
	lyingVerifier bool                 // see load
	extraFaults   *[]fault             // injected after the schedule
	until         *func(*History) bool // after the last fault, the load continues until this returns true
	beforeFaults  *func(*run) error    // called under load
	external      *externalWorkers
	later         release // all nodes but one start on this release instead of From
}

// externalWorkers returns the extra workers for [workload.Config.External].
type externalWorkers func(*processes) map[string]func(token, target string) error

// MaxRunDuration limits the length of a run, because the whole history is held in memory.
const MaxRunDuration = 24 * time.Hour

const (
	defaultRunDuration = time.Minute
	defaultDrain       = 60 * time.Second
	lowLoadSlowdown    = 10
	pollInterval       = 250 * time.Millisecond
	finalReadWait      = 5 * time.Minute // timeout to verify and read all ledgers
	headsWait          = time.Minute     // time for replicas to catch up with one another
	maxPrintedPerRule  = 5               // violations printed per rule; the JSON report has them all
)

// RunReport is the result of a run.
type RunReport struct {
	Seed       uint64         `json:"seed"`
	Seconds    float64        `json:"duration_seconds"`
	Faults     map[string]int `json:"faults"`
	Submitted  int            `json:"submissions_acknowledged"`
	Unknown    int            `json:"submissions_unknown"`
	Tasks      int            `json:"tasks"`
	Grants     int            `json:"leases"`
	Handoffs   int            `json:"handoffs"` // tasks handed off between workers
	Completed  int            `json:"completions_acknowledged"`
	Stale      int            `json:"stale_refused"`
	Records    int            `json:"ledger_records"`
	Effects    int            `json:"effects"` // external effects of exactly_once actions
	Undone     int            `json:"effects_undone"`
	Deaths     int            `json:"agents_died_acting"`
	Doubts     int            `json:"actions_in_doubt"`         // actions that were ever in doubt
	Stays      int            `json:"reservations_held"`        // exclusive holds that were checked
	Raised     int            `json:"formats_raised,omitempty"` // shards that moved to a newer ledger format
	LaneHits   int            `json:"lane_hits"`                // tasks that went to their preferred agent; a lower bound
	LaneSteals int            `json:"lane_steals"`              // tasks that were stolen from a lane; a lower bound
	Violations []Violation    `json:"violations,omitempty"`
	Dir        string         `json:"dir,omitempty"` // set only with Keep
	Replay     string         `json:"replay"`
	// Exercised counts how often the application workload did each kind of work.
	Exercised map[string]int `json:"exercised,omitempty"`
	// Checks counts the tasks, leases or other cases in which each guarantee was checked.
	Checks map[string]int `json:"checks,omitempty"`
	// Rules counts the checks of each rule, by CHECKER/RULE. A rule whose premise never occurred has the count 0.
	Rules map[string]int `json:"rules,omitempty"`
	// Spared is the resource use of the node that [RunConfig.Spare] keeps alive.
	Spared []Usage `json:"spared,omitempty"`
	// Cases has the verdicts of a run with [RunConfig.Sites].
	Cases []SiteCase `json:"cases,omitempty"`
}

func (c RunConfig) withDefaults() (RunConfig, error) {
	if c.Seed == 0 {
		c.Seed = rand.Uint64()>>32 | 1
	}
	c.Duration, c.Drain, c.Out = cmp.Or(c.Duration, defaultRunDuration), cmp.Or(c.Drain, defaultDrain), cmp.Or(c.Out, io.Discard)
	if c.Duration < 0 || c.Duration > MaxRunDuration {
		return c, fmt.Errorf("chaos: duration %v: must be between 0 and %v", c.Duration, MaxRunDuration)
	}
	if c.Sites != 0 {
		return c, c.checkSites()
	}
	if c.Edge && c.From != "" {
		return c, errors.New("chaos: an upgrade run cannot use the edge preset")
	}
	if c.From != "" && (c.Spare || c.Faults != "") {
		return c, errors.New("chaos: an upgrade run has its own faults and restarts every node; omit --faults and --spare")
	}
	if c.Shards < 0 {
		return c, fmt.Errorf("chaos: %d shards: use a positive number, or 0 for the default", c.Shards)
	}
	if c.Grow && (c.Spare || c.Shards > maxGrowShards) {
		return c, fmt.Errorf("chaos: --grow may kill any node and needs at most %d shards; omit --spare and --shards", maxGrowShards)
	}
	c.pollingOnly = c.pollingOnly || c.From != ""
	return c, checkFaults(c.Faults)
}

func (c RunConfig) selects(k faultKind) bool {
	return c.Faults == "" || slices.Contains(strings.Split(c.Faults, ","), string(k))
}

func (c RunConfig) cutsPower() bool {
	return c.From == "" && (c.selects(powerCut) || c.selects(powerCutAll))
}

func (c RunConfig) slowdown() int {
	if c.LowLoad {
		return lowLoadSlowdown
	}
	return 1
}

// Run injects faults into a three-process cluster and checks the history. It returns an error if a
// rule was violated or the run failed. The error ends with the command that replays the fault
// schedule.
func Run(ctx context.Context, cfg RunConfig) (RunReport, error) {
	if cfg.Sites != 0 {
		return runSites(ctx, cfg)
	}
	return execute(cfg, func(r *run, rep *RunReport) error { return r.onProcesses(ctx, rep) })
}

// RunOn is [Run] on a cluster that the caller provides, for example in virtual
// time. It has no disk faults, no thin links and no `agent run` workers.
func RunOn(ctx context.Context, c Cluster, cfg RunConfig) (RunReport, error) {
	if cfg.Binary != "" || cfg.From != "" || cfg.Keep || cfg.Edge || cfg.Spare || cfg.Shards != 0 || cfg.Sites != 0 {
		return RunReport{}, errors.New("chaos: Binary, From, Edge, Shards, Sites, Spare and Keep apply to processes only; use Run")
	}
	return execute(cfg, func(r *run, rep *RunReport) error { return r.on(ctx, c, rep) })
}

func execute(cfg RunConfig, do func(*run, *RunReport) error) (RunReport, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return RunReport{}, err
	}
	rep := RunReport{Seed: cfg.Seed, Faults: map[string]int{}, Replay: cfg.replay()}
	r := &run{cfg: cfg, progress: driver.NewProgress(cfg.Out, cfg.JSON), h: &History{}, log: oracle.NewLog()}
	err = do(r, &rep)
	r.tally(&rep)
	r.addFindings(&rep, err == nil)
	err = errors.Join(err, r.save())
	rep.Seconds = time.Since(r.progress.Began).Seconds()
	return rep, cfg.conclude(rep, err, cfg.printSummary)
}

// conclude prints the report, and returns the run's error.
func (c RunConfig) conclude(rep RunReport, err error, printText func(rep RunReport, passed bool)) error {
	if err == nil && len(rep.Violations) > 0 {
		err = fmt.Errorf("chaos: %d violations, the first: %s", len(rep.Violations), rep.Violations[0])
	}
	if err != nil {
		err = fmt.Errorf("%w\nreplay: %s", err, rep.Replay)
	}
	if c.JSON {
		return errors.Join(err, json.NewEncoder(c.Out).Encode(rep))
	}
	printText(rep, err == nil)
	return err
}

type run struct {
	*endpoints
	cfg       RunConfig
	progress  *driver.Progress
	target    Cluster
	nodes     []wire.Client
	h         *History           // history of the polling load
	promises  promise.History    // of the actors and the payments
	converged bool               // all ledgers had equal heads at the end
	workload  *workload.Workload // nil if cfg.pollingOnly is set
	affinity  *workload.Affinity
	log       *oracle.Log
	rules     map[string]int // see addRules; the log's mutex guards it

	// The fields below are unset in RunOn.
	processes    *processes
	cluster      *proc.Cluster
	upgradeOrder []int
}

func (r *run) onProcesses(ctx context.Context, rep *RunReport) (err error) {
	r.progress.Printf("seed %d: starting three nodes", r.cfg.Seed)
	if r.cfg.Binary == "" { // otherwise an upgraded node would start with From again
		if r.cfg.Binary, err = os.Executable(); err != nil {
			return fmt.Errorf("chaos: %w", err)
		}
	}
	if r.processes, err = newProcesses(r.cfg, r.log); err != nil {
		return err
	}
	defer r.processes.Close()
	r.cluster = r.processes.cluster
	r.upgradeOrder = r.drawUpgradeOrder()
	if r.cfg.Keep {
		rep.Dir = r.cluster.Dir()
	}
	if err := r.processes.form(ctx); err != nil {
		return err
	}
	if err := r.processes.noVolumes; err != nil && r.cfg.cutsPower() {
		r.progress.Printf("no power cuts: %v", err)
	}
	err = r.on(ctx, r.processes, rep)
	return errors.Join(err, r.cluster.ContainedPanics())
}

func (r *run) on(ctx context.Context, c Cluster, rep *RunReport) (err error) {
	if r.endpoints, err = newEndpoints(ctx, c); err != nil {
		return err
	}
	r.target, r.nodes = c, r.clients("pollers")
	defer r.nodes[0].HTTP.CloseIdleConnections()
	nem := &nemesis{run: r, done: rep.Faults, damaged: map[string]int{}}
	if nem.admin, err = client.New(r.config("operator")); err != nil {
		return err
	}
	defer nem.admin.Close()
	if !r.cfg.pollingOnly {
		if r.workload, err = workload.Start(ctx, r.workloadConfig()); err != nil {
			return fmt.Errorf("chaos: %w", err)
		}
		defer r.workload.Close()
	}
	if r.affinity, err = workload.NewAffinity(ctx, workload.Config{Seed: r.cfg.Seed, Log: r.log, Client: r.config, Drain: r.cfg.Drain, Slowdown: r.cfg.slowdown()}); err != nil {
		return fmt.Errorf("chaos: %w", err)
	}
	defer r.affinity.Close()
	if err := r.underFaults(ctx, nem, rep); err != nil {
		return err
	}
	r.affinity.Stop()
	if r.workload != nil {
		r.workload.Stop()
	}
	if err := r.readFinalState(ctx); err != nil {
		return err
	}
	checks := newHistoryTally()
	rep.Violations = checkHistory(r.h, checks)
	r.addRules(checks.Counts())
	if !r.converged {
		rep.Violations = append(rep.Violations, Violation{Rule: RuleLedger, Detail: fmt.Sprintf("the nodes' ledgers still differ in length %v after the last fault", headsWait)})
	}
	if r.workload == nil {
		return nil
	}
	if err := nem.restore(ctx); err != nil {
		return err
	}
	if r.prunes() {
		if err := nem.prune(ctx); err != nil {
			return err
		}
	}
	return nem.probeAuthentication(ctx)
}

func (r *run) workloadConfig() workload.Config {
	cfg := workload.Config{Seed: r.cfg.Seed, Log: r.log, Client: r.config, Listen: r.target.Listen, Drain: r.cfg.Drain, Slowdown: r.cfg.slowdown()}
	if r.processes == nil {
		return cfg
	}
	if _, err := exec.LookPath("sh"); err != nil {
		r.progress.Printf("no `agent run` workers: %v", err)
	} else {
		cfg.Spawn, cfg.Dir = r.processes.spawn, r.cluster.Dir()
	}
	if r.cfg.external != nil {
		cfg.External = (*r.cfg.external)(r.processes)
	}
	return cfg
}

// fullLength reports whether the run must exercise every kind of work and fault.
func (c RunConfig) fullLength() bool { return !c.pollingOnly && c.Duration >= defaultRunDuration }

// injectAll runs the schedule of faults, or the steps of an upgrade.
func (n *nemesis) injectAll(ctx context.Context) error {
	call, cancel := context.WithTimeout(ctx, recoveryWait)
	defer cancel()
	v, err := n.admin.Cluster(call)
	if err != nil {
		return err
	}
	shards, deadline := uint32(len(v.Shards)), time.Now().Add(n.cfg.Duration)
	n.progress.Printf("cluster formed with %d shards", shards)
	faults, atLeast := schedule(n.cfg.Seed, shards, n.cfg.Duration), 1
	if n.cfg.Faults != "" {
		for name := range strings.SplitSeq(n.cfg.Faults, ",") {
			if !n.supports(faultKind(name)) {
				return fmt.Errorf("chaos: this run cannot inject the fault %s; omit it", name)
			}
		}
		faults, atLeast = schedule(n.cfg.Seed, shards, n.cfg.Duration*time.Duration(len(faultRound))), len(faultRound)
	}
	if n.cfg.From != "" {
		faults = upgrade(n.cfg.Seed, shards, n.upgradeOrder, n.cfg.later.format)
		if err := n.inject(ctx, faults, len(faults), deadline); err != nil {
			return err
		}
		if err := n.awaitFormat(ctx, ledger.FormatNow); err != nil {
			return err
		}
		n.progress.Printf("the upgrade is finished; starting tasks with affinity")
		faults = afterUpgrade(n.cfg.Seed, shards)
		atLeast = len(faults)
	} else if n.cfg.fullLength() {
		atLeast = len(faultRound)
	}
	n.affinity.Start()
	if n.cfg.Grow {
		began := time.Now()
		if err := n.growAndShrink(ctx); err != nil {
			return fmt.Errorf("chaos: grow: %w", err)
		}
		deadline = deadline.Add(time.Since(began))
	}
	if n.cfg.beforeFaults != nil {
		if err := (*n.cfg.beforeFaults)(n.run); err != nil {
			return err
		}
	}
	if err := n.inject(ctx, faults, atLeast, deadline); err != nil || n.cfg.extraFaults == nil {
		return err
	}
	return n.inject(ctx, *n.cfg.extraFaults, len(*n.cfg.extraFaults), deadline)
}

// underFaults runs the load while injecting faults. Submitters stop after the last fault. Workers
// continue until all tasks finish or the drain times out.
func (r *run) underFaults(ctx context.Context, nem *nemesis, rep *RunReport) error {
	work, stopWork := context.WithCancel(ctx)
	defer stopWork()
	submit, stopSubmit := context.WithCancel(work)
	defer stopSubmit()
	l := &load{h: r.h, promises: &r.promises, nodes: r.nodes, seed: r.cfg.Seed, slowdown: r.cfg.slowdown(), upgrading: r.cfg.From != "", lyingVerifier: r.cfg.lyingVerifier}
	var submitterGroup, workerGroup sync.WaitGroup
	for n := range workers {
		workerGroup.Go(func() { l.worker(work, n) })
	}
	for n := range actors {
		workerGroup.Go(func() { l.act(submit, work, n) })
	}
	for n := range holders {
		workerGroup.Go(func() { l.hold(submit, n) })
	}
	for _, action := range []string{"check", "undo"} {
		workerGroup.Go(func() { l.hook(work, action) })
	}
	for n := range submitters {
		submitterGroup.Go(func() { l.submit(submit, work, n) })
	}
	submitterGroup.Go(func() { nem.silenceWorkers(submit) })
	if r.cfg.Spare {
		submitterGroup.Go(func() { rep.Spared = r.watchSpared(submit) })
	}
	payments := r.startPayments(work)
	defer payments.Close()
	shop, err := r.startOrders(ctx)
	if shop != nil {
		defer shop.Close()
	}
	if err == nil {
		err = nem.injectAll(ctx)
	}
	if err == nil && r.cfg.until != nil {
		err = r.h.await(ctx, *r.cfg.until)
	}
	l.faultsOver.Store(true)
	rep.Deaths = int(l.actorCrashes.Load())
	stopSubmit()
	if err == nil {
		submitterGroup.Wait() // every key is acknowledged
		r.progress.Printf("faults are over; waiting for all tasks to finish")
		var draining sync.WaitGroup
		draining.Go(r.affinity.Drain)
		draining.Go(func() { r.finishPayments(payments) })
		if shop != nil {
			r.finishOrders(ctx, shop)
		}
		if r.workload != nil {
			r.workload.Drain()
		}
		draining.Wait()
		if r.workload != nil {
			err = r.workload.AwaitAllFinished(ctx)
		} else {
			r.awaitFinished(ctx)
		}
	}
	stopWork()
	submitterGroup.Wait()
	workerGroup.Wait()
	return err
}

// awaitFinished waits until all tasks finish or progress stops. A timeout is not an error, because the
// checker reports unfinished tasks.
func (r *run) awaitFinished(ctx context.Context) {
	least, last := math.MaxInt, time.Now()
	for i := 0; ; i++ {
		call, cancel := context.WithTimeout(ctx, requestTimeout)
		v, err := r.nodes[i%len(r.nodes)].Cluster(call)
		cancel()
		live := 0
		for state, n := range v.Tasks {
			if !terminal(state) {
				live += n
			}
		}
		if err == nil && live == 0 && len(v.Tasks) > 0 {
			return
		}
		if err == nil && live < least {
			least, last = live, time.Now()
		}
		if time.Since(last) > r.cfg.Drain || !pause(ctx, pollInterval) {
			r.progress.Printf("%d tasks are unfinished, with no progress for %v (%v)", live, r.cfg.Drain, err)
			return
		}
	}
}

// readFinalState waits for the ledgers to converge, then reads every node's tasks and ledger.
func (r *run) readFinalState(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, finalReadWait)
	defer cancel()
	ledgers, err := driver.VerifyLedgers(ctx, r.nodes, headsWait)
	if err != nil {
		return fmt.Errorf("chaos: %w", err)
	}
	r.converged = ledgers.Equal()
	for i, c := range r.nodes {
		var tasks []api.Task
		var records []api.Record
		err := workload.Await(ctx, finalReadWait, func(ctx context.Context) (err error) { // an election can fail a read
			if tasks, err = c.Tasks(ctx); err == nil {
				records, err = c.Export(ctx)
			}
			return err
		})
		if err != nil {
			return err
		}
		for _, t := range tasks {
			if r.affinity != nil && r.affinity.CheckTask(r.ids[i], &t) {
				t.Result = nil // too large for the history
			}
			record(r.h, &r.h.Sights, Sight{NodeID: r.ids[i], TaskID: t.TaskID, State: t.State, AgentID: t.AgentID, Epoch: t.Epoch, Result: string(t.Result)})
		}
		record(r.h, &r.h.Books, Book{NodeID: r.ids[i], Bad: ledgers[i].Bad, Records: records})
	}
	return nil
}
