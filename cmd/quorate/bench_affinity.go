package main

import (
	"context"
	"time"

	"github.com/quorate/quorate/bench"
)

type benchAffinityCmd struct {
	Agents    int           `default:"100" help:"Number of agents, each with one slot."`
	Steps     int           `default:"20" help:"Steps per conversation."`
	Step      time.Duration `default:"200ms" help:"Mean duration of a step, and of the think time between steps. Both are exponentially distributed."`
	ColdStart time.Duration `help:"Extra time for a step whose agent did not run the previous step. Default: as long as a mean step."`
	Load      int           `default:"95" help:"Offered load, as a percentage of the capacity if every start is cold."`
	Duration  time.Duration `help:"Duration of each of the three measurements. Default: as long as the warm-up before it, which is one all-cold conversation."`
	Seed      uint64        `default:"1" help:"Seed for the start, work and think times."`
	Secure    bool          `help:"Use a cluster key, which enables TLS and tokens."`
	JSON      bool          `name:"json" help:"Print JSON."`
}

func (benchAffinityCmd) Help() string {
	return `Runs the same conversations on three node processes without affinity, with a
wait of 0, and with a wait of one cold start. It takes about 80 s by default.`
}

func (c *benchAffinityCmd) Run(ctx context.Context, con console) error {
	_, err := bench.Affinity(ctx, bench.AffinityConfig{Agents: c.Agents, Steps: c.Steps, Step: c.Step, ColdStart: c.ColdStart, Load: c.Load,
		Duration: c.Duration, Seed: c.Seed, Secure: c.Secure, JSON: c.JSON, Out: con.out})
	return err
}
