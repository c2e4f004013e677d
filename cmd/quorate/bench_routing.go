package main

import (
	"context"

	"github.com/quorate/quorate/bench"
)

type benchRoutingCmd struct {
	Agents       int    `default:"6" help:"Number of agents, each with one slot."`
	Capabilities int    `default:"3" help:"Number of capabilities. Every agent has all of them."`
	Tasks        int    `default:"3000" help:"Number of tasks, submitted one at a time."`
	Seed         uint64 `default:"1" help:"Seed for the success rates, the tasks and their outcomes."`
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
		Secure: c.Secure, JSON: c.JSON, Out: con.out})
	return err
}
