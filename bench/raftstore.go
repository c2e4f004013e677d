package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"text/tabwriter"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/node/bare"
	"github.com/quorate/quorate/raftstore"
)

// RaftstoreConfig configures [Raftstore]. Zero fields take their defaults.
type RaftstoreConfig struct {
	// Command starts a process of the group. The default is this program with `bench
	// raftstore-node`.
	Command []string
	// Shards lists the shard counts to measure. The default is 1 and 48.
	Shards []int
	// PayloadBytes is the size of a proposal. The default is 128.
	PayloadBytes int
	// FollowUpBytes, if nonzero, is the size of a second proposal that is sent after each proposal commits.
	// The pair counts as one operation.
	FollowUpBytes int
	// InFlight is the number of proposals in flight at saturation, across all shards. The default
	// is 12,288.
	InFlight int
	// Duration is the measured period (default 10 s), which follows WarmUp (default 2 s).
	Duration, WarmUp time.Duration
	// Profile is an optional directory for each process's CPU profile at saturation.
	Profile string
	JSON    bool
	Out     io.Writer // if nil, nothing is printed
}

// Parameters of the saturating load. They give every shard at least one client, and divide the clients
// evenly among three processes.
const (
	saturatedClients = 48
	saturatedBurst   = 32
	groupPeers       = 3
)

// RaftstoreRow holds the results for one shard count.
type RaftstoreRow struct {
	Shards       int        `json:"shards"`
	PayloadBytes int        `json:"payload_bytes"`
	InFlight     int        `json:"in_flight"`
	Saturated    LoadReport `json:"saturated"`
	OneAtATime   LoadReport `json:"one_at_a_time"`
}

func (c RaftstoreConfig) withDefaults() (RaftstoreConfig, error) {
	if len(c.Command) == 0 {
		self, err := os.Executable()
		if err != nil {
			return c, fmt.Errorf("bench: %w", err)
		}
		c.Command = []string{self, "bench", "raftstore-node"}
	}
	if len(c.Shards) == 0 {
		c.Shards = []int{1, 48}
	}
	c.PayloadBytes, c.InFlight = cmp.Or(c.PayloadBytes, 128), cmp.Or(c.InFlight, 12288)
	c.Duration, c.WarmUp, c.Out = cmp.Or(c.Duration, 10*time.Second), cmp.Or(c.WarmUp, 2*time.Second), cmp.Or(c.Out, io.Discard)
	return c, nil
}

// Raftstore benchmarks replication alone. It runs three processes on loopback, generates load in
// the leaders, and acknowledges each proposal after a quorum fsync. For each shard count it
// measures saturated load and then one proposal at a time.
func Raftstore(ctx context.Context, cfg RaftstoreConfig) ([]RaftstoreRow, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	var rows []RaftstoreRow
	for _, shards := range cfg.Shards {
		row, err := measureGroup(ctx, cfg, shards)
		if err != nil {
			return nil, err
		}
		rows = append(rows, row)
	}
	if cfg.JSON {
		return rows, harness.WriteLines(cfg.Out, rows...)
	}
	return rows, printRaftstore(cfg.Out, rows)
}

func measureGroup(ctx context.Context, cfg RaftstoreConfig, shards int) (RaftstoreRow, error) {
	row := RaftstoreRow{Shards: shards, PayloadBytes: cfg.PayloadBytes, InFlight: cfg.InFlight}
	g, err := StartGroup(ctx, GroupConfig{Command: cfg.Command, Peers: groupPeers, Shards: shards})
	if err != nil {
		return row, err
	}
	defer g.Close()
	depth := max(cfg.InFlight/saturatedClients, 1)
	spec := LoadSpec{Clients: saturatedClients, Depth: depth, Burst: min(depth, saturatedBurst), PayloadBytes: cfg.PayloadBytes, FollowUpBytes: cfg.FollowUpBytes,
		WarmUp: cfg.WarmUp, Duration: cfg.Duration, Profile: cfg.Profile}
	if row.Saturated, err = g.Load(ctx, spec); err != nil {
		return row, err
	}
	spec.Clients, spec.Depth, spec.Burst, spec.Profile = min(shards, groupPeers), 1, 1, ""
	row.OneAtATime, err = g.Load(ctx, spec)
	return row, err
}

func printRaftstore(out io.Writer, rows []RaftstoreRow) error {
	fmt.Fprintf(out, "replication only: %d processes, quorum fsync before every acknowledgement, load generated in the leader's process\n", groupPeers)
	t := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	fmt.Fprintln(t, "shards\tload\tproposals/s\tp50 ms\tp99 ms\tp99.9 ms\tcore-µs each, all processes")
	row := func(shards int, load string, r LoadReport) {
		fmt.Fprintf(t, "%d\t%s\t%.0f\t%.2f\t%.2f\t%.2f\t%.2f\n", shards, load, r.PerSecond, r.Latency.P50Millis, r.Latency.P99Millis, r.Latency.P999Millis, r.CoreMicro)
	}
	for _, r := range rows {
		one := "one at a time"
		if r.Shards > 1 {
			one += " in each process"
		}
		row(r.Shards, fmt.Sprintf("%d in flight", r.InFlight), r.Saturated)
		row(r.Shards, one, r.OneAtATime)
	}
	return t.Flush()
}

// RaftstoreNode runs one process of the group that [Raftstore] measures.
func RaftstoreNode(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	a, err := ParseGroupArgs(args)
	if err != nil {
		return err
	}
	p, err := bare.Open(bare.Config{Dir: a.Dir, Addrs: a.Addrs, Index: a.Index, Shards: uint32(a.Shards),
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
		OnFatal: func(err error) {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}})
	if err != nil {
		return err
	}
	err = ServeProposer(ctx, in, out, a.Index, len(a.Addrs), bareProposer{p})
	return errors.Join(err, p.Close())
}

type bareProposer struct{ *bare.Peer }

func (b bareProposer) Pipeline(shard uint32) (func([][]byte, func(error)), func()) {
	propose := func(commands [][]byte, done func(error)) {
		onResult := func(r raftstore.Result) { done(r.Err) }
		ps := make([]raftstore.Proposal, len(commands))
		for i, c := range commands {
			ps[i] = raftstore.Proposal{Command: c, Done: onResult}
		}
		b.Propose(shard, ps)
	}
	return propose, func() {}
}
