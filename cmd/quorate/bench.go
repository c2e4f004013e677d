package main

import (
	"context"
	"os"
	"time"

	"github.com/quorate/quorate/bench"
)

type benchCmd struct {
	Lifecycle     benchLifecycleCmd     `cmd:"" help:"Measure task lifecycles per second on three node processes."`
	Fleet         benchFleetCmd         `cmd:"" help:"Measure throughput and connection time with many one-slot agents."`
	Affinity      benchAffinityCmd      `cmd:"" help:"Measure warm starts and latency with and without task affinity."`
	Routing       benchRoutingCmd       `cmd:"" help:"Measure how well routing learns which agent succeeds at which task."`
	Curve         benchCurveCmd         `cmd:"" help:"Measure task lifecycle latency at several rates."`
	Raftstore     benchRaftstoreCmd     `cmd:"" help:"Measure Raft proposals per second on three processes."`
	Idle          benchIdleCmd          `cmd:"" help:"Measure CPU and memory use of three idle nodes."`
	Backlog       benchBacklogCmd       `cmd:"" help:"Measure the memory and restart time of a node with many waiting tasks."`
	Edge          benchEdgeCmd          `cmd:"" help:"Measure device writes, idle traffic, program size and idle memory."`
	Sites         benchSitesCmd         `cmd:"" help:"Measure the uploads, links and traffic of sites and their hub."`
	Skew          benchSkewCmd          `cmd:"" help:"Measure the cost of sending all work to one node."`
	Actions       benchActionsCmd       `cmd:"" help:"Measure exactly-once actions per second."`
	Submits       benchSubmitsCmd       `cmd:"" help:"Measure submissions per second with no agents running."`
	Calls         benchCallsCmd         `cmd:"" help:"Measure the overhead of the credential proxy."`
	Reservations  benchReservationsCmd  `cmd:"" help:"Measure batched reservations per second."`
	Suite         benchSuiteCmd         `cmd:"" help:"Run the benchmark suite for several rounds."`
	Compare       benchCompareCmd       `cmd:"" help:"Compare two result files from bench suite."`
	RaftstoreNode benchRaftstoreNodeCmd `cmd:"" hidden:""`
	Sched         benchSchedCmd         `cmd:"" help:"Compare the scheduler's queues with channels, a mutex and goroutines."`
}

type benchCurveCmd struct {
	Rates    []int         `default:"1000,2000,4000,8000,16000" help:"Rates to measure, in tasks per second."`
	Duration time.Duration `default:"10s" help:"Duration of each measurement."`
	Payload  int           `default:"128" help:"Task input size in bytes."`
	Plot     string        `placeholder:"FILE" help:"Write a plot to this .svg or .png file."`
}

func (c *benchCurveCmd) Run(ctx context.Context, con console) error {
	return bench.Curve(ctx, bench.CurveConfig{Lifecycle: bench.LifecycleConfig{Duration: c.Duration, PayloadBytes: c.Payload}, Rates: c.Rates, Plot: c.Plot, Out: con.out})
}

type benchSuiteCmd struct {
	Workloads []string      `help:"Workloads to run: levels, rates, single, submits, payload, agents, audit, via, live, backlog, failover. Default: all."`
	Rounds    int           `default:"3" help:"Number of runs per case. The median and spread are reported."`
	Duration  time.Duration `default:"5s" help:"Duration of each run."`
	Backlog   int           `default:"1000000" help:"Number of tasks in the backlog workload."`
	Live      []int         `default:"0,100000,1000000" help:"Numbers of queued tasks to hold during the live workload."`
	Out       string        `placeholder:"DIR" help:"Directory for results.jsonl and plots (SVG and PNG)."`
	JSON      bool          `name:"json" help:"Print one JSON object per line."`
}

func (c *benchSuiteCmd) Run(ctx context.Context, con console) error {
	_, err := bench.Suite(ctx, bench.SuiteConfig{Workloads: c.Workloads, Rounds: c.Rounds, Duration: c.Duration, Backlog: c.Backlog, Live: c.Live,
		Dir: c.Out, JSON: c.JSON, Out: con.out, Progress: con.err})
	return err
}

type benchCompareCmd struct {
	Before string `arg:"" help:"results.jsonl of the earlier run."`
	After  string `arg:"" help:"results.jsonl of the later run."`
}

func (c *benchCompareCmd) Run(con console) error { return bench.Compare(con.out, c.Before, c.After) }

type benchBacklogCmd struct {
	Tasks   int           `default:"1000000" help:"Number of waiting tasks. Half of them are delayed."`
	Payload int           `default:"1024" help:"Task input size in bytes."`
	Settle  time.Duration `default:"20s" help:"How long to wait before measuring memory."`
	Profile string        `placeholder:"DIR" help:"Directory for CPU and heap profiles of the node."`
	JSON    bool          `name:"json" help:"Print JSON."`
}

func (c *benchBacklogCmd) Run(ctx context.Context, con console) error {
	_, err := bench.Backlog(ctx, bench.BacklogConfig{Tasks: c.Tasks, PayloadBytes: c.Payload, Settle: c.Settle, Profile: c.Profile, JSON: c.JSON, Out: con.out})
	return err
}

type benchIdleCmd struct {
	Preset   string        `enum:",edge" default:"" help:"Node preset: edge."`
	Shards   int           `help:"Number of task shards. Default: 4, or 1 with a preset."`
	Agents   int           `help:"Number of idle agents connected over streams."`
	Sessions int           `help:"Number of idle coding agent sessions, each holding a task and a file."`
	Beating  int           `name:"heartbeats" help:"Number of agents that only send a heartbeat every 30s."`
	Duration time.Duration `default:"20s" help:"How long to measure."`
	Together int           `help:"Number of heartbeats per request, simulating agents on one host."`
	Profile  string        `placeholder:"DIR" help:"Directory for CPU profiles of the nodes."`
	JSON     bool          `name:"json" help:"Print JSON."`
}

func (c *benchIdleCmd) Run(ctx context.Context, con console) error {
	_, err := bench.Idle(ctx, bench.IdleConfig{Preset: c.Preset, Shards: c.Shards, Agents: c.Agents, Sessions: c.Sessions, Beating: c.Beating, Together: c.Together, Duration: c.Duration, Profile: c.Profile, JSON: c.JSON, Out: con.out})
	return err
}

type benchSubmitsCmd struct {
	Duration    time.Duration `default:"5s" help:"How long to measure."`
	WarmUp      time.Duration `default:"2s" help:"Warm-up time before measuring."`
	Connections int           `default:"64" help:"Number of concurrent callers, each with one request in flight."`
	Batch       int           `default:"1" help:"Tasks per request."`
	Payload     int           `default:"128" help:"Task input size in bytes."`
	Via         string        `default:"http" enum:"http,stream,line" help:"Transport: http, stream (the Go client over HTTP/2) or line (the Go client over framed connections)."`
	Profile     string        `placeholder:"DIR" help:"Directory for CPU profiles of the nodes."`
	JSON        bool          `name:"json" help:"Print JSON."`
}

func (c *benchSubmitsCmd) Run(ctx context.Context, con console) error {
	_, err := bench.Submits(ctx, bench.SubmitsConfig{Duration: c.Duration, WarmUp: c.WarmUp, Connections: c.Connections, Batch: c.Batch,
		PayloadBytes: c.Payload, Via: c.Via, Profile: c.Profile, JSON: c.JSON, Out: con.out})
	return err
}

type benchCallsCmd struct {
	Duration    time.Duration `default:"5s" help:"Duration of each of the two measurements."`
	Connections int           `default:"64" help:"Number of concurrent callers, each with one call in flight."`
	Streams     int           `default:"1000" help:"Number of concurrent streams."`
	Customers   int           `env:"-" help:"Make the calls for this many customers in turn, under one budget with --each-customer."`
	MCP         bool          `name:"mcp" env:"-" help:"Measure the latency of sequential MCP tool calls on three nodes instead. Ignores --connections, --streams and --customers."`
	Profile     string        `placeholder:"DIR" help:"Directory for a CPU profile of the node."`
	JSON        bool          `name:"json" help:"Print JSON."`
}

func (c *benchCallsCmd) Run(ctx context.Context, con console) error {
	if c.MCP {
		_, err := bench.ToolCalls(ctx, bench.ToolCallsConfig{Duration: c.Duration, Profile: c.Profile, JSON: c.JSON, Out: con.out})
		return err
	}
	_, err := bench.Calls(ctx, bench.CallsConfig{Duration: c.Duration, Connections: c.Connections, Streams: c.Streams, Customers: c.Customers, Profile: c.Profile, JSON: c.JSON, Out: con.out})
	return err
}

type benchSchedCmd struct {
	Operations int  `default:"2000000" help:"Number of operations per metric."`
	Rounds     int  `default:"5" help:"Number of interleaved rounds. Medians are reported."`
	JSON       bool `name:"json" help:"Print JSON."`
}

func (c *benchSchedCmd) Run(ctx context.Context, con console) error {
	_, err := bench.Sched(ctx, bench.SchedConfig{Operations: c.Operations, Rounds: c.Rounds, JSON: c.JSON, Out: con.out})
	return err
}

type benchRaftstoreCmd struct {
	Duration time.Duration `default:"10s" help:"Duration of each measurement."`
	WarmUp   time.Duration `default:"2s" help:"Warm-up time before measuring."`
	Shards   []int         `default:"1,48" help:"Shard counts to measure."`
	Payload  int           `default:"128" help:"Proposal size in bytes."`
	InFlight int           `default:"12288" help:"Number of proposals in flight across all shards."`
	Profile  string        `help:"Directory for CPU profiles of the processes."`
	JSON     bool          `name:"json" help:"Print JSON."`
}

func (c *benchRaftstoreCmd) Run(ctx context.Context, con console) error {
	_, err := bench.Raftstore(ctx, bench.RaftstoreConfig{Shards: c.Shards, PayloadBytes: c.Payload, InFlight: c.InFlight,
		Duration: c.Duration, WarmUp: c.WarmUp, Profile: c.Profile, JSON: c.JSON, Out: con.out})
	return err
}

type benchSkewCmd struct {
	Turns    int           `default:"3" help:"Number of measurements per load pattern."`
	Duration time.Duration `default:"3s" help:"Duration of each measurement."`
	Rate     int           `help:"Tasks per second for the latency measurement; 0 uses 40% of the balanced throughput."`
	JSON     bool          `name:"json" help:"Print JSON."`
}

func (c *benchSkewCmd) Run(ctx context.Context, con console) error {
	_, err := bench.Skew(ctx, bench.SkewConfig{Turns: c.Turns, Duration: c.Duration, Rate: c.Rate, JSON: c.JSON, Out: con.out})
	return err
}

type benchActionsCmd struct {
	Duration time.Duration `default:"10s" help:"How long to measure."`
	Rate     int           `help:"Actions per second, open loop; 0 saturates the cluster."`
	Batch    int           `default:"128" help:"Maximum actions per request."`
	Agents   int           `help:"Number of concurrent agents; 0 uses 6 with --rate and 12 without."`
	Profile  string        `placeholder:"DIR" help:"Directory for CPU profiles of the nodes."`
	JSON     bool          `name:"json" help:"Print JSON."`
}

func (c *benchActionsCmd) Run(ctx context.Context, con console) error {
	_, err := bench.Actions(ctx, bench.ActionsConfig{Duration: c.Duration, Rate: c.Rate, Batch: c.Batch, Agents: c.Agents, Profile: c.Profile, JSON: c.JSON, Out: con.out})
	return err
}

type benchRaftstoreNodeCmd struct {
	Args []string `arg:""`
}

// Run runs one process of the raftstore benchmark.
func (c *benchRaftstoreNodeCmd) Run(ctx context.Context, con console) error {
	return bench.RaftstoreNode(ctx, c.Args, os.Stdin, con.out)
}

type benchLifecycleCmd struct {
	Duration time.Duration `default:"10s" help:"How long to measure."`
	Rate     int           `help:"Tasks per second, open loop; 0 saturates the cluster."`
	Payload  int           `default:"128" help:"Task input size in bytes."`
	Batch    int           `default:"256" help:"Tasks per request."`
	Agents   int           `help:"Total number of agents; 0 uses two per node."`
	Level    string        `default:"at_least_once" help:"Guarantee level of the tasks."`
	Shards   int           `help:"Number of task shards; 0 uses the node default."`
	Live     int           `help:"Number of extra tasks that stay queued during the run."`
	Backlog  int           `help:"Submit this many tasks before any agent starts, then measure how fast they drain."`
	Via      string        `default:"line" enum:"line,stream,http" help:"Transport: line (the Go client's framed connections), stream (the same over HTTP/2) or http."`
	Secure   bool          `help:"Use a cluster key, which enables TLS and tokens."`
	Kill     bool          `help:"Kill a leader with SIGKILL halfway through."`
	Profile  string        `placeholder:"DIR" help:"Directory for CPU profiles of the nodes."`
	Plot     string        `placeholder:"FILE" help:"Write a plot of completions over time to this .svg or .png file."`
	JSON     bool          `name:"json" help:"Print JSON."`
}

func (c *benchLifecycleCmd) Run(ctx context.Context, con console) error {
	_, err := bench.Lifecycle(ctx, bench.LifecycleConfig{Duration: c.Duration, Rate: c.Rate, PayloadBytes: c.Payload, Batch: c.Batch, Agents: c.Agents, Shards: c.Shards, Guarantee: c.Level, Live: c.Live, Backlog: c.Backlog,
		Profile: c.Profile, Via: c.Via, Secure: c.Secure, Kill: c.Kill, Plot: c.Plot, JSON: c.JSON, Out: con.out})
	return err
}

type benchReservationsCmd struct {
	Duration     time.Duration `default:"5s" help:"How long to measure."`
	WarmUp       time.Duration `default:"2s" help:"Warm-up time before measuring."`
	Connections  int           `default:"16" help:"Number of concurrent callers, each with one request in flight."`
	Batch        int           `default:"128" help:"Reservations per request."`
	Repositories int           `default:"100" help:"Number of repositories."`
	Profile      string        `placeholder:"DIR" help:"Directory for CPU profiles of the nodes."`
	JSON         bool          `name:"json" help:"Print JSON."`
}

func (c *benchReservationsCmd) Run(ctx context.Context, con console) error {
	_, err := bench.Reservations(ctx, bench.ReservationsConfig{Duration: c.Duration, WarmUp: c.WarmUp, Connections: c.Connections, Batch: c.Batch,
		Repositories: c.Repositories, Profile: c.Profile, JSON: c.JSON, Out: con.out})
	return err
}

type benchFleetCmd struct {
	Workload     string        `default:"fleet" enum:"fleet,working,large,http,connect" help:"Workload: fleet, working, large, http or connect. It sets the defaults of the other flags."`
	Agents       int           `help:"Number of agents, each with one slot and one connection."`
	Submitters   int           `help:"Number of submitters, each with one connection and one task per request."`
	Payload      int           `help:"Task input size in bytes."`
	Content      string        `default:"text" enum:"text,words" help:"Content of the inputs: text (prose and code) or words (random words)."`
	TaskDuration time.Duration `help:"Mean time that an agent spends on a task."`
	Rate         int           `help:"Tasks per second, open loop; 0 saturates the cluster."`
	Via          string        `default:"" enum:",line,stream,http" help:"Transport: line (the Go client's framed connections), stream (the same over HTTP/2) or http."`
	Limited      bool          `help:"Set max_concurrent_tasks to 1 in the agents' manifests."`
	Shards       int           `help:"Number of task shards; 0 uses the node default."`
	Secure       bool          `help:"Use a cluster key, which enables TLS and tokens."`
	Kill         bool          `help:"With connect: kill a node with SIGKILL, and measure the time until all agents work again."`
	Duration     time.Duration `help:"How long to measure. Default: 10s; with connect, 2s each for busy and idle agents."`
	WarmUp       time.Duration `help:"Warm-up time before measuring. Default: 3s."`
	Binary       string        `placeholder:"BINARY" help:"The quorate executable for the nodes; default this one."`
	Profile      string        `placeholder:"DIR" help:"Directory for CPU profiles of the nodes and the load generator."`
	JSON         bool          `name:"json" help:"Print JSON."`
}

func (benchFleetCmd) Help() string {
	return `Starts three nodes on loopback. Exits with 1 if an acknowledged task is lost.

    fleet    300 agents, 128 submitters, inputs of 4 KiB
    working  the same with 600 agents and tasks of 100 ms
    large    100 agents, 32 submitters, inputs of 64 KiB
    http     fleet over HTTP/JSON
    connect  10,000 new agents connect at once and take a task each`
}

func (c *benchFleetCmd) Run(ctx context.Context, con console) (err error) {
	cfg := bench.FleetConfig{Binary: c.Binary, Workload: c.Workload, Agents: c.Agents, Submitters: c.Submitters, PayloadBytes: c.Payload, Content: c.Content,
		TaskDuration: c.TaskDuration, Rate: c.Rate, Via: c.Via, Limited: c.Limited, Shards: c.Shards, Secure: c.Secure, Kill: c.Kill, Duration: c.Duration, WarmUp: c.WarmUp,
		Profile: c.Profile, JSON: c.JSON, Out: con.out}
	if c.Workload == bench.WorkloadConnect {
		_, err = bench.Connect(ctx, cfg)
	} else {
		_, err = bench.Fleet(ctx, cfg)
	}
	return err
}

type benchAffinityCmd struct {
	Agents    int           `default:"100" help:"Number of agents, each with one slot."`
	Steps     int           `default:"20" help:"Steps per conversation."`
	Step      time.Duration `default:"200ms" help:"Mean duration of a step, and of the think time between steps. Both are exponentially distributed."`
	ColdStart time.Duration `help:"Extra time for a step whose agent did not run the previous step. Default: as long as a mean step."`
	Load      int           `default:"95" help:"Offered load, as a percentage of the capacity if every start is cold."`
	Duration  time.Duration `help:"Duration of each of the three measurements. Default: as long as the warm-up before it, which is one all-cold conversation."`
	Seed      uint64        `default:"1" help:"Seed for the start, work and think times."`
	Shards    int           `help:"Number of task shards; 0 uses the node default."`
	Secure    bool          `help:"Use a cluster key, which enables TLS and tokens."`
	JSON      bool          `name:"json" help:"Print JSON."`
}

func (benchAffinityCmd) Help() string {
	return `Runs the same conversations on three node processes without affinity, with a
wait of 0, and with a wait of one cold start. It takes about 80 s by default.`
}

func (c *benchAffinityCmd) Run(ctx context.Context, con console) error {
	_, err := bench.Affinity(ctx, bench.AffinityConfig{Agents: c.Agents, Steps: c.Steps, Step: c.Step, ColdStart: c.ColdStart, Load: c.Load,
		Duration: c.Duration, Seed: c.Seed, Shards: c.Shards, Secure: c.Secure, JSON: c.JSON, Out: con.out})
	return err
}

type benchRoutingCmd struct {
	Agents       int    `default:"6" help:"Number of agents, each with one slot."`
	Capabilities int    `default:"3" help:"Number of capabilities. Every agent has all of them."`
	Tasks        int    `default:"3000" help:"Number of tasks, submitted one at a time."`
	Seed         uint64 `default:"1" help:"Seed for the success rates, the tasks and their outcomes."`
	Shards       int    `help:"Number of task shards; 0 uses the node default."`
	Secure       bool   `help:"Use a cluster key, which enables TLS and tokens."`
	JSON         bool   `name:"json" help:"Print JSON."`
}

func (benchRoutingCmd) Help() string {
	return `Runs agents with random success rates per capability on three node processes.
The best agent for the first capability degrades half-way. Prints first-attempt
success beside that of an oracle, which knows the rates, and of round-robin.`
}

func (c *benchRoutingCmd) Run(ctx context.Context, con console) error {
	_, err := bench.Routing(ctx, bench.RoutingConfig{Agents: c.Agents, Capabilities: c.Capabilities, Tasks: c.Tasks, Seed: c.Seed,
		Shards: c.Shards, Secure: c.Secure, JSON: c.JSON, Out: con.out})
	return err
}

type benchEdgeCmd struct {
	Program        string        `env:"-" placeholder:"FILE" help:"Program that embeds a node, to measure its size and idle memory. It runs without arguments in an empty directory. Default: this executable."`
	Dir            string        `env:"-" placeholder:"DIR" help:"Directory on the device whose writes are counted. Nothing else should write to that device. Default: the temporary directory."`
	NetworkProfile string        `env:"-" enum:"lan,wan" default:"wan" help:"Network profile for the traffic measurement: lan or wan."`
	Duration       time.Duration `default:"500s" help:"How long to measure the writes, and then the traffic. One task runs every 5s."`
	Isolated       bool          `env:"-" hidden:"" help:"This process is alone in a new network namespace."`
	JSON           bool          `name:"json" help:"Print JSON."`
}

func (c *benchEdgeCmd) Run(ctx context.Context, con console) error {
	_, err := bench.Edge(ctx, bench.EdgeConfig{Program: c.Program, Dir: c.Dir, NetworkProfile: c.NetworkProfile, Duration: c.Duration,
		Isolated: c.Isolated, JSON: c.JSON, Out: con.out})
	return err
}

type benchSitesCmd struct {
	Parts    []string      `env:"-" help:"Parts to run: backlog, links, bytes, interval, critical. Default: the first three."`
	Uploads  int           `env:"-" default:"100000" help:"Number of uploads in the backlog. The part bytes uses at most 10000."`
	Links    int           `env:"-" default:"200" help:"Number of sites in the part links."`
	Samples  int           `env:"-" default:"200" help:"Number of tasks of each kind that the part bytes sends one at a time. The part interval uses at most 3, and critical 5."`
	Idle     time.Duration `env:"-" default:"220s" help:"How long to measure idle links. Use a multiple of their 55s poll. A pause of up to 150s precedes it."`
	Interval time.Duration `env:"-" default:"5m" help:"Time between two uploads in the part interval."`
	Profile  string        `placeholder:"DIR" help:"Directory for CPU and heap profiles of the hub, the site and the link in the part backlog."`
	JSON     bool          `name:"json" help:"Print JSON."`
}

func (benchSitesCmd) Help() string {
	return `Links sites with the edge preset to a secure hub of three node processes.
The part backlog drains the uploads that one site has collected offline, links
connects many sites, and bytes counts the traffic of one link. All three take
about 20 minutes. The command fails unless every task runs exactly once.

Two parts run only if --parts names them. The part interval counts the bytes of
an upload after a pause, and takes 17 minutes. The part critical measures how
long a critical upload waits behind a backlog on a line of 64 kbit/s.`
}

func (c *benchSitesCmd) Run(ctx context.Context, con console) error {
	_, err := bench.Sites(ctx, bench.SitesConfig{Parts: c.Parts, Uploads: c.Uploads, Links: c.Links, Samples: c.Samples, Idle: c.Idle,
		Interval: c.Interval, Profile: c.Profile, JSON: c.JSON, Out: con.out})
	return err
}
