package main

import (
	"context"
	"time"

	"github.com/quorate/quorate/bench"
)

type benchEdgeCmd struct {
	Program        string        `env:"-" placeholder:"FILE" help:"Program that embeds a node, to measure its size and idle memory. It runs without arguments in an empty directory. Default: this executable."`
	Dir            string        `env:"-" placeholder:"DIR" help:"Directory on the device whose writes are counted. Nothing else should write to that device. Default: the temporary directory."`
	NetworkProfile string        `env:"-" enum:"lan,wan" default:"wan" help:"Network profile for the traffic measurement: lan or wan."`
	Duration       time.Duration `default:"1m" help:"How long to measure the writes, and then the traffic."`
	Isolated       bool          `env:"-" hidden:"" help:"This process is alone in a new network namespace."`
	JSON           bool          `name:"json" help:"Print JSON."`
}

func (c *benchEdgeCmd) Run(ctx context.Context, con console) error {
	_, err := bench.Edge(ctx, bench.EdgeConfig{Program: c.Program, Dir: c.Dir, NetworkProfile: c.NetworkProfile, Duration: c.Duration,
		Isolated: c.Isolated, JSON: c.JSON, Out: con.out})
	return err
}
