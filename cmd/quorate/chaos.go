package main

import (
	"context"
	"os"
	"time"

	"github.com/quorate/quorate/chaos"
	"github.com/quorate/quorate/chaos/crew"
	"github.com/quorate/quorate/chaos/sim"
)

type chaosCmd struct {
	Demo   chaosDemoCmd   `cmd:"" help:"Run real work on three nodes and kill a leader halfway through."`
	Agents chaosAgentsCmd `cmd:"" help:"Run three scripted coding agents in one repository, with and without Quorate."`
	Run    chaosRunCmd    `cmd:"" help:"Inject faults into a secure cluster under load, and check its guarantees."`
	Sim    chaosSimCmd    `cmd:"" help:"Run seeded cluster simulations with faults, checking invariants after each event."`
	Work   chaosWorkCmd   `cmd:"" hidden:""`
}

type chaosDemoCmd struct {
	Limit int  `help:"Number of Go packages to process; 0 means 72 (up to two minutes on two cores), or 32 with --quick."`
	Quick bool `help:"Start with small packages, which shortens the run to about a third."`
	Keep  bool `help:"Leave the cluster running."`
	JSON  bool `name:"json" help:"Print JSON."`
}

func (c *chaosDemoCmd) Run(ctx context.Context, con console) error {
	_, err := chaos.Demo(ctx, chaos.DemoConfig{Limit: c.Limit, Quick: c.Quick, Keep: c.Keep, JSON: c.JSON, Out: con.out})
	return err
}

type chaosAgentsCmd struct {
	JSON bool `name:"json" help:"Print JSON."`
}

func (c *chaosAgentsCmd) Run(ctx context.Context, con console) error {
	_, err := crew.Run(ctx, crew.Config{JSON: c.JSON, Out: con.out})
	return err
}

type chaosRunCmd struct {
	Seed     uint64        `help:"Seed for the fault schedule; 0 picks one."`
	Duration time.Duration `default:"1m" help:"How long to inject faults. From 1m on, the run continues until every kind has occurred."`
	Binary   string        `placeholder:"BINARY" help:"The quorate executable to test; default this one."`
	From     string        `placeholder:"BINARY" help:"Start with this older binary and perform a rolling upgrade under load."`
	Preset   string        `enum:"none,edge" default:"none" help:"none, or edge: run unattended edge nodes, without key rotation and node replacement."`
	Shards   int           `placeholder:"N" help:"Number of task shards. Default: 4, or 1 with --preset edge."`
	Faults   string        `placeholder:"KIND,..." help:"Inject only these faults, such as power3,flip,truncate. Default: all."`
	Load     string        `enum:"normal,low" default:"normal" help:"normal, or low: clients pause ten times as long."`
	Grow     bool          `help:"First grow to six nodes and shrink to three, and kill leaders at each step."`
	Sites    int           `placeholder:"N" help:"Instead, link N edge nodes to a hub, and test their links."`
	Secure   bool          `help:"With --from: use TLS and tokens, as all other runs do."`
	Spare    bool          `help:"Never kill one node, and report its memory, goroutines and descriptors. From 20m on, growth is a violation."`
	Keep     bool          `help:"Keep data and logs."`
	Verbose  bool          `help:"Also print how often each kind of work ran."`
	JSON     bool          `name:"json" help:"Print JSON."`
}

func (chaosRunCmd) Help() string {
	return `Starts three nodes on loopback, with polling, streaming, command, MCP and A2A
workers. It kills, freezes, partitions and replaces nodes, boots them with wrong
clocks, cuts their power, damages their files, fills their disks, throttles their
links, rotates the key, restores a slow backup and prunes. It exits with 1 if a
guarantee is violated. Only power cuts need root; without it they are omitted.

With --sites 3, it starts a hub, three edge nodes and their links, and prints a
verdict for each case in about three minutes. --faults selects cases:

  silence   130 s offline with a retention of 1m; every process is killed
  faults    20 kills and silences, and 50 cut responses, under load
  prune     the site prunes while it holds results
  thin      results overtake uploads at 256 kbit/s
  payload   a critical upload passes a large one at 64 kbit/s
  backlog   a backlog is copied oldest first, in both directions
  deadline  a deadline passes at the site: timed_out
  lease     an outage outlasts the leases, and fails nothing
  cancel    effects are cancelled in an outage
  pause     the hub pauses commands that wait at the site
  incident  uploads fail at the hub, which retries them during an outage
  wipe      the site loses its disk after half of its effects
  restore   the site is restored from a backup
  clone     a second device and a copied data directory are refused
  fleets    200 sites share a pool, and get only their own tasks
  hub       the hub is restored from a backup
  rotate    nine key rotations, new tokens and a restore lock out no site
  broadcast one command reaches all sites, one of them after an outage
  week      both clusters' clocks advance by a week in an outage

A --duration below 1m shortens the cases, and omits prune.`
}

// Run injects faults into a cluster and checks its guarantees.
func (c *chaosRunCmd) Run(ctx context.Context, con console) error {
	_, err := chaos.Run(ctx, chaos.RunConfig{Seed: c.Seed, Duration: c.Duration, Binary: c.Binary, From: c.From, Edge: c.Preset == "edge",
		Shards: c.Shards, Faults: c.Faults, LowLoad: c.Load == "low", Grow: c.Grow, Sites: c.Sites, Secure: c.Secure, Spare: c.Spare, Keep: c.Keep, Verbose: c.Verbose, JSON: c.JSON, Out: con.out})
	return err
}

type chaosSimCmd struct {
	Seed  uint64 `default:"1" help:"The first seed."`
	Seeds int    `default:"1" help:"Number of consecutive seeds to run."`
	Steps int    `help:"Simulation steps per seed; 0 uses 2000."`
	Plant string `help:"Inject this known bug to confirm that the checks detect it."`
	Trace bool   `help:"Print each simulated event."`
}

func (c *chaosSimCmd) Run(ctx context.Context, con console) error {
	return sim.Search(ctx, sim.SearchConfig{Seed: c.Seed, Seeds: c.Seeds, Steps: c.Steps, Plant: sim.Plant(c.Plant), Trace: c.Trace, Out: con.out})
}

type chaosWorkCmd struct {
	Kind string `arg:"" enum:"vet,lint"`
}

// Run executes one task of chaos demo.
func (c *chaosWorkCmd) Run(ctx context.Context, con console) error {
	return chaos.Work(ctx, c.Kind, os.Stdin, con.out)
}
