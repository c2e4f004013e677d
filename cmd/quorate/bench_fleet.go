package main

import (
	"context"
	"time"

	"github.com/quorate/quorate/bench"
)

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
		TaskDuration: c.TaskDuration, Rate: c.Rate, Via: c.Via, Limited: c.Limited, Secure: c.Secure, Kill: c.Kill, Duration: c.Duration, WarmUp: c.WarmUp,
		Profile: c.Profile, JSON: c.JSON, Out: con.out}
	if c.Workload == bench.WorkloadConnect {
		_, err = bench.Connect(ctx, cfg)
	} else {
		_, err = bench.Fleet(ctx, cfg)
	}
	return err
}
