package chaos

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// DemoConfig configures [Demo]. Zero fields use defaults.
type DemoConfig struct {
	// Binary is the quorate executable for nodes and agents. The default is the current executable.
	Binary string
	// Limit is how many standard library packages to check, sampled evenly. The default is 72, which takes
	// up to two minutes on two cores.
	Limit int
	// Quick starts with small packages instead of sampling evenly, and by default checks only those. That
	// takes about a third of the time.
	Quick bool
	// Keep leaves the cluster and its agents running at the end.
	Keep bool
	// JSON prints the report as one JSON object and no progress.
	JSON bool
	// Out receives progress and the report. Nil discards them.
	Out io.Writer
}

const (
	submitBatch      = 16 // tasks per request
	submitBelow      = 12 // submit more tasks when fewer than this are unfinished
	demoPoll         = 200 * time.Millisecond
	demoStallTimeout = 3 * time.Minute // the demo fails if no task completes for this long
	demoDown         = 5 * time.Second // minimum time between kill and restart
	demoAgentLease   = 20              // seconds; agents renew automatically
)

// demoChecks lists the capabilities of the tasks that check one package.
var demoChecks = []string{"vet:go", "lint:gofmt"}

// demoAgents lists each agent's capabilities and preferred node.
var demoAgents = []struct {
	id   string
	can  []string
	node int
}{
	{"vet-1", []string{"vet:go"}, 0},
	{"vet-2", []string{"vet:go"}, 1},
	{"lint-1", []string{"lint:gofmt"}, 1},
	{"both-1", []string{"vet:go", "lint:gofmt"}, 2},
}

// DemoReport is the result of [Demo].
type DemoReport struct {
	Packages     int            `json:"packages"`
	Submitted    int            `json:"submitted"`
	Completed    int            `json:"completed"`
	Failed       int            `json:"failed"`
	Missing      int            `json:"missing"`
	Findings     int            `json:"findings"`
	Extra        int            `json:"attempts_beyond_the_first"`
	Seconds      float64        `json:"duration_seconds"`
	Killed       string         `json:"killed_node"`
	KilledShards []uint32       `json:"killed_leader_of_shards"`
	LedAgain     float64        `json:"shards_led_again_after_seconds"`
	GapSeconds   float64        `json:"longest_gap_around_the_kill_seconds"`
	ByAgent      map[string]int `json:"completed_by_agent"`
	ByNode       map[string]int `json:"completed_by_node"`
	Deploy       Deploy         `json:"deploy"`
	Refused      string         `json:"refused_before_certificate"`
	Certificate  string         `json:"certificate"`
	Accepted     string         `json:"decision_with_certificate"`
	Records      uint64         `json:"ledger_records"`
	Verified     bool           `json:"ledger_verified_on_all_nodes"`
	EqualHeads   bool           `json:"ledger_heads_equal"`
	APIs         []string       `json:"apis,omitempty"` // set only with Keep
	PIDs         []int          `json:"pids,omitempty"` // set only with Keep
	Dir          string         `json:"dir,omitempty"`  // set only with Keep
}

// Demo runs the failover demo. It returns an error if a task was lost, the ledgers differ or the
// demo could not run.
func Demo(ctx context.Context, cfg DemoConfig) (DemoReport, error) {
	cfg.Out = cmp.Or(cfg.Out, io.Discard)
	if cfg.Limit < 0 {
		return DemoReport{}, fmt.Errorf("chaos: limit %d: want at least 1", cfg.Limit)
	}
	d := &demo{cfg: cfg, view: newView(cfg.Out, cfg.JSON)}
	err := d.run(ctx)
	d.rep.Seconds = time.Since(d.view.log.Began).Seconds()
	if d.counted && cfg.JSON {
		err = errors.Join(err, json.NewEncoder(cfg.Out).Encode(d.rep))
	} else if d.counted {
		printDemo(cfg.Out, d.rep, err == nil)
	}
	return d.rep, err
}

type demo struct {
	cfg       DemoConfig
	view      *view
	rep       DemoReport
	cluster   *proc.Cluster
	nodes     []wire.Client
	specs     []api.TaskSpec  // all planned tasks
	ids       []string        // IDs of submitted tasks, in the order of specs
	counted   bool            // all tasks have finished and the report is filled in
	kill      driver.Failover // kill.Node is nil until a node has been killed
	restarted bool            // the killed node has been started again
}

func (d *demo) run(ctx context.Context) (err error) {
	root, err := goroot(ctx)
	if err != nil {
		return err
	}
	all, err := packages(root)
	if err != nil {
		return err
	}
	chosen := d.cfg.choose(all)
	d.rep.Packages = len(chosen)
	d.view.logf("checking %d of %d standard library packages in %s", len(chosen), len(all), root)
	if d.cluster, err = proc.Start(ctx, proc.Config{Binary: d.cfg.Binary, Keep: d.cfg.Keep, Detach: d.cfg.Keep, Args: []string{"--auto-approve", "deploy:prod"}}); err != nil {
		return err
	}
	defer d.shutDown(ctx)
	pool := wire.Pool(4)
	defer pool.CloseIdleConnections()
	for _, n := range d.cluster.Nodes() {
		d.nodes = append(d.nodes, wire.Client{Base: n.URL(), HTTP: pool})
		d.view.logf("node %s listens on %s (pid %d)", n.ID, n.URL(), n.Process().PID())
	}
	if err := d.startAgents(ctx); err != nil {
		return err
	}
	d.plan(root, chosen)
	if d.cfg.Quick {
		d.view.logf("the first %d packages run one at a time, to fill the cache of go vet", min(len(warmUpPackages), len(chosen)))
	}
	tasks, err := d.watch(ctx)
	if err != nil {
		return err
	}
	d.tally(tasks)
	if err := d.deploy(ctx); err != nil {
		return err
	}
	if err := d.certify(ctx); err != nil {
		return err
	}
	d.counted = true
	return d.verify(ctx)
}

// startAgents starts the agent processes and waits until all are registered.
func (d *demo) startAgents(ctx context.Context) error {
	urls := d.cluster.URLs()
	for _, a := range demoAgents {
		order := append(slices.Clone(urls[a.node:]), urls[:a.node]...)
		args := []string{"agent", "run", "--id", a.id, "--api", strings.Join(order, ",")}
		for _, c := range a.can {
			args = append(args, "--can", c)
		}
		// One command serves both actions; QUORATE_ACTION selects which.
		args = append(args, "--", "sh", "-c", `exec "$0" chaos work "$QUORATE_ACTION"`, d.cluster.Binary())
		if _, err := d.cluster.Spawn(a.id, args...); err != nil {
			return err
		}
		d.view.logf("agent %s: capabilities %s, prefers node %s", a.id, strings.Join(a.can, " and "), d.cluster.Nodes()[a.node].ID)
	}
	return d.request(ctx, func(ctx context.Context, c wire.Client) error {
		agents, err := c.Agents(ctx)
		if err == nil && len(agents) < len(demoAgents) {
			err = fmt.Errorf("chaos: only %d of %d agents registered; their logs are in %s", len(agents), len(demoAgents), d.cluster.Dir())
		}
		return err
	})
}

// request runs the function call against each running node in turn, until the call succeeds, fails
// permanently or times out.
func (d *demo) request(ctx context.Context, call func(context.Context, wire.Client) error) (last error) {
	ctx, cancel := context.WithTimeout(ctx, driver.Timeout)
	defer cancel()
	for {
		for i, n := range d.cluster.Nodes() {
			if !n.Running() {
				continue
			}
			if last = call(ctx, d.nodes[i]); last == nil {
				return nil
			}
		}
		if p := wire.Problem(last); p != nil && p.Retry == api.RetryNo || !pause(ctx, demoPoll) {
			return last
		}
	}
}

// plan creates one vet and one lint task per package. Idempotency keys make it safe to resend a
// batch after a lost response.
func (d *demo) plan(root string, chosen []string) {
	for _, pkg := range chosen {
		input, _ := json.Marshal(workInput{Root: root, Package: pkg}) // strings always marshal
		for _, can := range demoChecks {
			action, target, _ := api.SplitCapability(can)
			d.specs = append(d.specs, api.TaskSpec{
				Action: action, Target: target, Description: can + " " + pkg, Input: input,
				IdempotencyKey: "demo/" + can + "/" + pkg, LeaseSeconds: demoAgentLease,
			})
		}
	}
}

// nextBatch returns the tasks to submit now, given the number of tasks that have finished. It returns
// none while the agents have enough to do.
func (d *demo) nextBatch(ended int) []api.TaskSpec {
	submitted := len(d.ids)
	size, below := submitBatch, submitBelow
	if d.cfg.Quick && ended < len(warmUpPackages)*len(demoChecks) {
		size, below = len(demoChecks), 1 // one package at a time
	}
	if submitted-ended >= below {
		return nil
	}
	return d.specs[submitted:min(submitted+size, len(d.specs))]
}

// submit sends the next batch, if one is due.
func (d *demo) submit(ctx context.Context, prog *progress) error {
	batch := d.nextBatch(prog.ended)
	if len(batch) == 0 {
		return nil
	}
	var verdicts []api.SubmitVerdict
	err := d.request(ctx, func(ctx context.Context, c wire.Client) (err error) {
		verdicts, err = c.Submit(ctx, batch)
		for _, v := range verdicts {
			err = errors.Join(err, asError(v.Error)) // idempotency keys make a full retry safe
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("chaos: submit: %w", err)
	}
	for _, v := range verdicts {
		d.ids = append(d.ids, v.TaskID)
		prog.submitted[v.TaskID] = true
	}
	d.rep.Submitted = len(d.ids)
	return nil
}

// watch polls until all tasks finish and returns them. It kills a node halfway through.
func (d *demo) watch(ctx context.Context) ([]api.Task, error) {
	prog := newProgress(len(d.specs))
	lastMove := time.Now()
	for {
		if err := d.submit(ctx, prog); err != nil {
			return nil, err
		}
		var tasks []api.Task
		var agents []api.Agent
		err := d.request(ctx, func(ctx context.Context, c wire.Client) (err error) {
			if tasks, err = c.Tasks(ctx); err != nil {
				return err
			}
			agents, err = c.Agents(ctx)
			return err
		})
		if ctx.Err() != nil {
			return nil, fmt.Errorf("chaos: %w", ctx.Err())
		}
		if err == nil && prog.update(tasks, agents) {
			lastMove = time.Now()
		}
		d.view.show(prog, d.nodeStates())
		if prog.ended == len(d.specs) {
			if d.kill.Node == nil { // no poll saw the halfway point; kill a node now to check that results survive
				if err := d.killBusyLeader(ctx, prog); err != nil {
					return nil, err
				}
			}
			d.rep.ByAgent, d.rep.ByNode = prog.byAgent, prog.byNode
			return tasks, d.restart(ctx)
		}
		if time.Since(lastMove) > demoStallTimeout {
			return nil, fmt.Errorf("chaos: no task completed for %v; %d of %d tasks finished (last error: %v)", demoStallTimeout, prog.ended, len(d.specs), err)
		}
		if err := d.injectFault(ctx, prog); err != nil {
			return nil, err
		}
		pause(ctx, demoPoll)
	}
}

// injectFault kills a leader once half of the tasks are done. It restarts that node once three quarters are
// done and the node has been down for at least demoDown.
func (d *demo) injectFault(ctx context.Context, prog *progress) error {
	switch {
	case d.kill.Node == nil && prog.ended*2 >= len(d.specs):
		return d.killBusyLeader(ctx, prog)
	case d.kill.Node != nil && !d.restarted && prog.ended*4 >= len(d.specs)*3 && time.Since(d.kill.At) > demoDown:
		return d.restart(ctx)
	}
	return nil
}

// killBusyLeader sends SIGKILL to the leader of the shard that has the most unfinished tasks.
func (d *demo) killBusyLeader(ctx context.Context, prog *progress) (err error) {
	var busy uint32
	for shard, n := range prog.liveByShard {
		if n > prog.liveByShard[busy] || n == prog.liveByShard[busy] && shard < busy {
			busy = shard
		}
	}
	if d.kill, err = driver.KillLeader(ctx, d.cluster, busy); err != nil {
		return fmt.Errorf("chaos: %w", err)
	}
	d.rep.Killed, d.rep.KilledShards, d.rep.LedAgain = d.kill.Node.ID, d.kill.Shards, d.kill.Took.Seconds()
	d.view.logf("SIGKILL to %s, leader of busy shard %d (it led %v), with %d/%d tasks done and %d running",
		d.rep.Killed, busy, d.kill.Shards, prog.ended, prog.total, prog.running)
	d.view.logf("failover completed in %v", d.kill.Took.Round(time.Millisecond))
	return nil
}

// restart restarts the killed node, at most once.
func (d *demo) restart(ctx context.Context) error {
	if d.kill.Node == nil || d.restarted {
		return nil
	}
	d.restarted = true
	t := time.Now()
	if err := d.kill.Node.Restart(ctx); err != nil {
		return err
	}
	d.view.logf("%s restarted and became ready in %v", d.kill.Node.ID, time.Since(t).Round(time.Millisecond))
	return nil
}

// nodeStates reports whether each node is running.
func (d *demo) nodeStates() map[string]bool {
	up := map[string]bool{}
	for _, n := range d.cluster.Nodes() {
		up[n.ID] = n.Running()
	}
	return up
}

// shardOf returns the shard of a task ID.
func shardOf(id string) uint32 {
	t, err := ledger.ParseTaskID(id)
	if err != nil {
		return 0
	}
	return t.Shard()
}
