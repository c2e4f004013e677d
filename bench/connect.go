package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
)

// ConnectReport holds the results of [Connect]. CPU figures are the mean over the running nodes.
type ConnectReport struct {
	Agents int    `json:"agents"`
	Via    string `json:"via"`
	Secure bool   `json:"secure"`
	Cores  int    `json:"cores"`

	Connected ConnectPhase `json:"connected"` // from the start until every agent has a session
	Working   ConnectPhase `json:"working"`   // from the start until every agent runs a task
	// Recovered lasts from the SIGKILL until every agent has completed its task and runs another.
	Recovered *ConnectPhase `json:"recovered,omitempty"`

	BusyPercent float64 `json:"busy_node_core_percent"` // while every agent runs a long task; 100 is one core
	IdlePercent float64 `json:"idle_node_core_percent"` // while every agent waits for a task
	Repeated    int64   `json:"repeated"`               // tasks that were started again
	Lost        int     `json:"lost"`                   // acknowledged tasks that were never completed
}

// ConnectPhase is the cost of one phase of [Connect].
type ConnectPhase struct {
	Seconds             float64 `json:"seconds"`
	NodeCPUSeconds      float64 `json:"node_cpu_seconds"`
	GeneratorCPUSeconds float64 `json:"generator_cpu_seconds"`
	PeakMiB             float64 `json:"node_peak_rss_mib"` // highest resident memory of any node so far
}

// Connect starts many new agents at once on three node processes, and measures how long they take to
// connect and to get a task each. It returns an error if the run failed or an acknowledged task was never
// completed.
func Connect(ctx context.Context, cfg FleetConfig) (ConnectReport, error) {
	cfg.Workload = cmp.Or(cfg.Workload, WorkloadConnect)
	cfg, err := cfg.withDefaults()
	if err == nil && cfg.Workload != WorkloadConnect {
		err = fmt.Errorf("bench: use Fleet for the %s workload", cfg.Workload)
	}
	if err != nil {
		return ConnectReport{}, err
	}
	rep, err := onFleetNodes(ctx, cfg, func(cluster *proc.Cluster, q FleetQueue) (ConnectReport, error) {
		c := &connectRun{Meter: NewMeter(MeterConfig{}), cfg: cfg, cluster: cluster, fleet: q.(streamFleet)}
		for i := range c.rounds {
			c.rounds[i].release = make(chan struct{})
		}
		return c.run(ctx)
	})
	return rep, cmp.Or(err, lostTasks(rep.Lost))
}

const (
	// connectLease is long enough that no agent renews a lease during a run. The Go client opens a second
	// connection to renew, and all agents share this process's limit on open files.
	connectLease = 10 * time.Minute
	// connectGCPercent spares the cores that the nodes use from scanning the stacks of all agents repeatedly.
	connectGCPercent = 800
)

// connectRun is the state of one run of [Connect]. A round has one task per agent. Each of these tasks runs
// until its round is released, so all of them can run only if every agent is served.
type connectRun struct {
	*Meter
	cfg     FleetConfig
	cluster *proc.Cluster
	fleet   streamFleet
	rounds  [2]struct {
		running atomic.Int64
		release chan struct{}
	}
	started  bits
	repeated atomic.Int64
}

func (c *connectRun) run(ctx context.Context) (ConnectReport, error) {
	defer debug.SetGCPercent(debug.SetGCPercent(connectGCPercent))
	var agents sync.WaitGroup
	defer agents.Wait()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	start, err := c.mark(c.cluster.Nodes())
	if err != nil {
		return ConnectReport{}, err
	}
	for i := range c.cfg.Agents {
		agents.Go(func() {
			if err := c.fleet.Agent(ctx, i, c.perform, c.complete); err != nil {
				abort(fmt.Errorf("bench: agent %d: %w", i, err))
			}
		})
	}
	rep, err := c.phases(ctx, start)
	return rep, cmp.Or(context.Cause(ctx), err)
}

func (c *connectRun) phases(ctx context.Context, start mark) (r ConnectReport, err error) {
	r = ConnectReport{Agents: c.cfg.Agents, Via: c.cfg.Via, Secure: c.cfg.Secure, Cores: runtime.NumCPU()}
	if err = c.awaitSessions(ctx); err != nil {
		return r, err
	}
	if r.Connected, err = c.phaseSince(start); err != nil {
		return r, err
	}
	if r.Working, err = c.occupyAgents(ctx, 0, start); err != nil {
		return r, err
	}
	if r.BusyPercent, err = c.steadyCPU(ctx); err != nil {
		return r, err
	}
	if !c.cfg.Kill {
		close(c.rounds[0].release)
	} else if r.Recovered, err = c.killAndRecover(ctx); err != nil {
		return r, err
	}
	awaitZero(ctx, c.lost)
	r.Repeated, r.Lost = c.repeated.Load(), c.lost()
	r.IdlePercent, err = c.steadyCPU(ctx)
	return r, err
}

// awaitSessions waits until the nodes report a session for every agent.
func (c *connectRun) awaitSessions(ctx context.Context) (err error) {
	missing := 0
	awaitZero(ctx, func() int {
		harness.Sleep(ctx, 4*retryPause) // a scrape costs the nodes CPU time
		missing = c.cfg.Agents
		for _, n := range c.cluster.Nodes() {
			m, failed := scrape(ctx, n, "quorate_l3_agent_sessions")
			if err = failed; err != nil {
				return 0
			}
			missing -= int(m.GetGauge().GetValue())
		}
		return max(missing, 0)
	})
	if err == nil && missing > 0 {
		err = fmt.Errorf("bench: %d of %d agents did not connect; the limit on open files must exceed the number of agents", missing, c.cfg.Agents)
	}
	return err
}

// occupyAgents submits a round's tasks and waits until every agent runs one.
func (c *connectRun) occupyAgents(ctx context.Context, round int, start mark) (ConnectPhase, error) {
	client, err := dialNode(c.cluster, 0, c.fleet.login)
	if err != nil {
		return ConnectPhase{}, err
	}
	defer client.Close()
	corpus, agents := corpora[c.cfg.Content](), c.cfg.Agents
	batch := min(max((1<<20)/c.cfg.PayloadBytes, 1), 256) // at most 1 MiB per request
	for first := 0; first < agents; first += batch {
		specs := make([]api.TaskSpec, min(batch, agents-first))
		base := int64(round*agents + first)
		for i := range specs {
			seq := base + int64(i)
			specs[i] = fleetTask(strconv.FormatInt(seq, 36), fleetInput(corpus, seq, 0, c.cfg.PayloadBytes))
			specs[i].LeaseSeconds = connectLease.Seconds()
		}
		verdicts, err := client.SubmitBatch(ctx, specs)
		for i, v := range verdicts {
			if v.Error != nil {
				err = v.Error
				break
			}
			c.acked.set(base + int64(i))
		}
		if err != nil {
			return ConnectPhase{}, fmt.Errorf("bench: submit: %w", err)
		}
	}
	idle := func() int { return agents - int(c.rounds[round].running.Load()) }
	if !awaitZero(ctx, idle) {
		return ConnectPhase{}, fmt.Errorf("bench: %d of %d agents got no task", idle(), agents)
	}
	return c.phaseSince(start)
}

// killAndRecover kills the leader of the control shard, which tracks all agents. Its agents must reconnect,
// complete their tasks through another node and take new ones.
func (c *connectRun) killAndRecover(ctx context.Context) (*ConnectPhase, error) {
	leaders, err := c.cluster.Leaders(ctx)
	if err != nil {
		return nil, err
	}
	victim := c.cluster.Node(leaders[0])
	if victim == nil {
		return nil, errors.New("bench: the control shard has no leader")
	}
	start, err := c.mark(c.cluster.Nodes())
	if err != nil {
		return nil, err
	}
	victim.Kill()
	close(c.rounds[0].release)
	defer close(c.rounds[1].release)
	p, err := c.occupyAgents(ctx, 1, start)
	return &p, err
}

func (c *connectRun) phaseSince(start mark) (ConnectPhase, error) {
	now, errMark := c.mark(c.cluster.Nodes())
	usage, errUsage := usageOf(c.cluster.Nodes())
	p := ConnectPhase{Seconds: (now.at - start.at).Seconds(), GeneratorCPUSeconds: (now.self - start.self).Seconds(), PeakMiB: usage.peakMiB}
	if err := errors.Join(errMark, errUsage); err != nil {
		return p, err
	}
	running := 0
	for i, n := range c.cluster.Nodes() {
		if n.Running() {
			running++
			p.NodeCPUSeconds += (now.byNode[i] - start.byNode[i]).Seconds()
		}
	}
	p.NodeCPUSeconds /= float64(max(running, 1))
	return p, nil
}

// steadyCPU returns a node's mean CPU use over the configured duration, as a percentage of one core.
func (c *connectRun) steadyCPU(ctx context.Context) (float64, error) {
	start, err := c.mark(c.cluster.Nodes())
	if err != nil {
		return 0, err
	}
	harness.Sleep(ctx, c.cfg.Duration)
	p, err := c.phaseSince(start)
	return 100 * p.NodeCPUSeconds / p.Seconds, cmp.Or(ctx.Err(), err)
}

func (c *connectRun) perform(ctx context.Context, input []byte) []byte {
	if in, ok := decodeInput(input); ok && in.Seq < int64(len(c.rounds)*c.cfg.Agents) {
		if !c.started.set(in.Seq) {
			c.repeated.Add(1)
		}
		round := &c.rounds[in.Seq/int64(c.cfg.Agents)]
		round.running.Add(1)
		defer round.running.Add(-1)
		select {
		case <-round.release:
		case <-ctx.Done():
		}
	}
	return fleetResult(input)
}

func (c *connectRun) complete(result []byte) {
	if in, ok := decodeInput(result); ok {
		c.First(in.Seq)
	}
}

func (p ConnectPhase) print(out io.Writer, name, since string) {
	fmt.Fprintf(out, "  %-21s %.1f s after %s; per node %.1f s of CPU, peak memory %.0f MiB; generator %.1f s of CPU\n",
		name, p.Seconds, since, p.NodeCPUSeconds, p.PeakMiB, p.GeneratorCPUSeconds)
}

func (r ConnectReport) print(out io.Writer) {
	fmt.Fprintf(out, "three nodes; %d new agents connect at once, %s; %d cores\n", r.Agents, describeTransport(r.Via, r.Secure), r.Cores)
	r.Connected.print(out, "all connected", "the start")
	r.Working.print(out, "all running a task", "the start")
	if r.Recovered != nil {
		r.Recovered.print(out, "all running the next", "SIGKILL of the control leader")
	}
	fmt.Fprintf(out, "  CPU per node          %.1f %% of a core while all agents run a task, %.1f %% while all are idle\n", r.BusyPercent, r.IdlePercent)
	fmt.Fprintf(out, "  lost                  %d acknowledged tasks; %d tasks were started again\n", r.Lost, r.Repeated)
}
