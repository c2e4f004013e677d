package bench

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// RoutingConfig configures [Routing]. Zero fields other than Seed take their defaults.
type RoutingConfig struct {
	Binary       string // quorate executable for the nodes; default is the running executable
	Agents       int    // default 6
	Capabilities int    // default 3
	Tasks        int    // default 3000
	Seed         uint64 // determines the success rates, the tasks and their outcomes
	Shards       int    // task shards; 0 uses the nodes' default
	Secure       bool   // use TLS and token authentication
	JSON         bool
	Out          io.Writer
}

// Limits of a [RoutingConfig].
const (
	maxRoutingAgents       = 200
	maxRoutingCapabilities = 32
	maxRoutingTasks        = 1_000_000
)

// Success rates are uniform between these bounds. The degrading agent keeps degradedShare of its rates.
const (
	worstRate, bestRate = 0.2, 0.98
	degradedShare       = 0.3
)

// RoutingReport holds the results of [Routing].
type RoutingReport struct {
	Seed  uint64 `json:"seed"`
	Tasks int    `json:"tasks"`
	// The shares of tasks whose first attempt succeeded.
	Quorate    float64 `json:"quorate"`
	Oracle     float64 `json:"oracle"`
	RoundRobin float64 `json:"round_robin"`

	OfOracle float64        `json:"share_of_oracle"` // Quorate / Oracle
	Agents   []RoutingAgent `json:"agents"`
}

// RoutingAgent describes one agent of [Routing].
type RoutingAgent struct {
	ID       string    `json:"agent_id"`
	Polls    bool      `json:"long_polls"` // otherwise it has a stream
	Rates    []float64 `json:"success_rates"`
	Degrades bool      `json:"degrades"`
	Tasks    [2]int    `json:"tasks_per_half"`
}

// routingTask is the input of a task. An agent succeeds if its rate exceeds the difficulty, so all three policies
// face the same luck.
type routingTask struct {
	Capability int     `json:"capability"`
	Difficulty float64 `json:"difficulty"`
	Half       int     `json:"half"`
	Silent     bool    `json:"silent"` // a failure shows as a wrong answer
}

func (a *RoutingAgent) rate(t routingTask) float64 {
	if a.Degrades && t.Half == 1 {
		return degradedShare * a.Rates[t.Capability]
	}
	return a.Rates[t.Capability]
}

func (a *RoutingAgent) solves(t routingTask) bool { return a.rate(t) > t.Difficulty }

// attempt returns the agent's result for a task, which is true if it is correct.
func (a *RoutingAgent) attempt(input []byte) (any, error) {
	var t routingTask
	if err := json.Unmarshal(input, &t); err != nil {
		return nil, err
	}
	if !a.solves(t) && !t.Silent {
		return nil, errors.New("too difficult")
	}
	return a.solves(t), nil
}

// scenario returns the agents and tasks of a seed.
func (c RoutingConfig) scenario() (agents []RoutingAgent, tasks []routingTask) {
	rng := rand.New(rand.NewPCG(c.Seed, 0))
	for i := range c.Agents {
		a := RoutingAgent{ID: fmt.Sprint("agent-", i+1), Polls: i%2 == 1}
		for range c.Capabilities {
			a.Rates = append(a.Rates, worstRate+(bestRate-worstRate)*rng.Float64())
		}
		agents = append(agents, a)
	}
	oracleChoice(agents, routingTask{}).Degrades = true
	for i := range c.Tasks {
		tasks = append(tasks, routingTask{rng.IntN(c.Capabilities), rng.Float64(), 2 * i / c.Tasks, rng.IntN(2) == 0})
	}
	return agents, tasks
}

func oracleChoice(agents []RoutingAgent, t routingTask) *RoutingAgent {
	best := &agents[0]
	for i := range agents {
		if agents[i].rate(t) > best.rate(t) {
			best = &agents[i]
		}
	}
	return best
}

// Routing measures how often a task's first attempt succeeds if the cluster must learn its agents' success rates.
// Tasks are submitted one at a time, so every agent is idle. Half of the agents long-poll and half have a stream,
// spread over three nodes. Half of the failures are errors, and the others are wrong answers that the submitter judges.
func Routing(ctx context.Context, cfg RoutingConfig) (RoutingReport, error) {
	cfg.Agents, cfg.Capabilities, cfg.Tasks = cmp.Or(cfg.Agents, 6), cmp.Or(cfg.Capabilities, 3), cmp.Or(cfg.Tasks, 3000)
	err := errors.Join(within("agents", cfg.Agents, 2, maxRoutingAgents), within("capabilities", cfg.Capabilities, 1, maxRoutingCapabilities),
		within("tasks", cfg.Tasks, 20, maxRoutingTasks))
	if err != nil {
		return RoutingReport{}, err
	}
	nodes := proc.Config{Binary: cfg.Binary, Shards: cmp.Or(cfg.Shards, -1), Secure: cfg.Secure}
	return onNodes(ctx, nodes, output{asJSON: cfg.JSON, out: cfg.Out}, func(cluster *proc.Cluster) (RoutingReport, error) {
		agents, tasks := cfg.scenario()
		rep := RoutingReport{Seed: cfg.Seed, Tasks: cfg.Tasks, Agents: agents}
		if err := rep.run(ctx, cluster, tasks); err != nil {
			return rep, fmt.Errorf("bench: %w", err)
		}
		for i, t := range tasks {
			rep.Oracle += rep.share(oracleChoice(agents, t).solves(t))
			rep.RoundRobin += rep.share(agents[i%len(agents)].solves(t))
		}
		if rep.Oracle > 0 {
			rep.OfOracle = rep.Quorate / rep.Oracle
		}
		return rep, nil
	})
}

// share returns one task's contribution to a success rate.
func (r *RoutingReport) share(solved bool) float64 {
	if !solved {
		return 0
	}
	return 1 / float64(r.Tasks)
}

// run starts the agents and submits the tasks.
func (r *RoutingReport) run(ctx context.Context, cluster *proc.Cluster, tasks []routingTask) error {
	var sets [2]clientSet
	for i, role := range []string{api.RoleAgent, api.RoleSubmitter} {
		login, err := cluster.Client(ctx, "bench-"+role, role)
		if err != nil {
			return err
		}
		if sets[i], err = dial(cluster, max(len(r.Agents), len(cluster.URLs())), login); err != nil {
			return err
		}
		defer sets[i].close()
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	for i, a := range r.Agents {
		running.Go(func() { fail(errors.Join(fmt.Errorf("agent %s stopped", a.ID), a.work(ctx, sets[0][i]))) })
	}
	err := awaitHealthy(ctx, sets[1][0], len(r.Agents))
	for i := 0; i < len(tasks) && err == nil; i++ {
		err = r.submit(ctx, sets[1].at(i), tasks[i])
	}
	return cmp.Or(context.Cause(ctx), err)
}

func routingTarget(capability int) string { return fmt.Sprint("kind-", capability+1) }

// work runs the agent until ctx ends.
func (a *RoutingAgent) work(ctx context.Context, c *qclient.Client) error {
	m := api.Manifest{AgentID: a.ID, MaxTasks: 1}
	for i := range a.Rates {
		m.Capabilities = append(m.Capabilities, api.Capability{Action: "solve", Target: routingTarget(i)})
	}
	if !a.Polls {
		return c.WorkWith(ctx, qclient.WorkConfig{Manifest: m, Abort: ctx.Done(),
			Handler: func(_ context.Context, t *qclient.Task) (any, error) { return a.attempt(t.Input) }})
	}
	_, err := c.Register(ctx, m)
	for err == nil {
		var got api.Leases
		if got, err = c.Lease(ctx, api.LeaseRequest{AgentID: a.ID, WaitSeconds: 20}); len(got.Tasks) == 0 {
			continue
		}
		l := &got.Tasks[0]
		s := api.Settlement{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: api.VerdictComplete}
		if result, failure := a.attempt(l.Input); failure != nil {
			s.Verdict, s.Error = api.VerdictFail, failure.Error()
		} else {
			s.Result = fmt.Append(nil, result)
		}
		_, err = c.Settle(ctx, a.ID, []api.Settlement{s})
	}
	return err
}

// submit runs one task without retries, judges a wrong answer, and counts the outcome.
func (r *RoutingReport) submit(ctx context.Context, c *qclient.Client, in routingTask) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	input, err := json.Marshal(in)
	if err != nil {
		return err
	}
	v, err := c.Submit(ctx, api.TaskSpec{Action: "solve", Target: routingTarget(in.Capability), Input: input, RetryPolicy: &api.RetryPolicy{MaxRetries: new(int)}})
	if err != nil {
		return err
	}
	t, err := c.Wait(ctx, v.TaskID)
	if err != nil {
		return fmt.Errorf("wait for task %s: %w", v.TaskID, err)
	}
	i := slices.IndexFunc(r.Agents, func(a RoutingAgent) bool { return a.ID == t.AgentID })
	if i < 0 {
		return fmt.Errorf("task %s is %s, and no agent ran it", t.TaskID, t.State)
	}
	solved := string(t.Result) == "true"
	r.Agents[i].Tasks[in.Half]++
	if r.Quorate += r.share(solved); t.State == "completed" && !solved {
		_, err = c.JudgeTask(ctx, t.TaskID, api.TaskVerdict{})
	}
	return err
}

func (r RoutingReport) print(out io.Writer) {
	fmt.Fprintf(out, "three nodes, %d agents with one slot; %d tasks, one at a time; seed %d\n\n", len(r.Agents), r.Tasks, r.Seed)
	fmt.Fprintf(out, "%-10s %-10s %10s %11s  %s\n", "agent", "transport", "first half", "second half", "success rate by capability")
	for _, a := range r.Agents {
		transport, note := "stream", ""
		if a.Polls {
			transport = "long poll"
		}
		if a.Degrades {
			note = fmt.Sprintf(", times %g in the second half", degradedShare)
		}
		fmt.Fprintf(out, "%-10s %-10s %10d %11d  %.2f%s\n", a.ID, transport, a.Tasks[0], a.Tasks[1], a.Rates, note)
	}
	fmt.Fprintf(out, "\nfirst-attempt success\n  Quorate      %5.1f %%  (%.1f %% of the oracle)\n  oracle       %5.1f %%\n  round-robin  %5.1f %%\n",
		100*r.Quorate, 100*r.OfOracle, 100*r.Oracle, 100*r.RoundRobin)
}
