package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
)

// EmbeddedConfig configures [Embedded]. Zero fields take their defaults.
type EmbeddedConfig struct {
	// Binary is the quorate executable for the other two nodes. The default is the current one.
	Binary string
	// Duration is the measured period (default 10 s), which follows WarmUp (default 2 s).
	Duration, WarmUp time.Duration
	// Window is the number of tasks in flight. The default is 8192 and the maximum 1 Mi.
	Window int
}

// EmbeddedReport holds the results of [Embedded].
type EmbeddedReport struct {
	MeterReport
	// MicrosPerLifecycle is the CPU time per lifecycle across all three processes, including load
	// generation.
	MicrosPerLifecycle float64
}

const (
	embeddedPayload = 128
	embeddedBatch   = 256
	embeddedAgents  = 2
	// leadTries bounds the attempts to form a cluster that this process leads. One in three
	// succeeds, so all fail about once in ten million runs.
	leadTries = 40
)

// Embedded measures lifecycles through an in-process node, using [node.Node.Submit] and
// [node.Node.WorkWith] instead of a socket. That node leads all task shards. The other two nodes
// are separate processes.
func Embedded(ctx context.Context, cfg EmbeddedConfig) (EmbeddedReport, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return EmbeddedReport{}, err
	}
	for range leadTries {
		r, err := embedded(ctx, cfg)
		if !errors.Is(err, errNotLeader) {
			return r, err
		}
	}
	return EmbeddedReport{}, fmt.Errorf("bench: after forming %d clusters: %w", leadTries, errNotLeader)
}

// withDefaults applies the defaults and validates the configuration.
func (c EmbeddedConfig) withDefaults() (EmbeddedConfig, error) {
	c.Duration, c.WarmUp, c.Window = cmp.Or(c.Duration, 10*time.Second), cmp.Or(c.WarmUp, 2*time.Second), cmp.Or(c.Window, 8192)
	return c, errors.Join(checkPeriods(c.Duration, c.WarmUp), within("window", c.Window, 1, maxWindow))
}

var errNotLeader = errors.New("the node in this process does not lead all task shards")

func embedded(ctx context.Context, cfg EmbeddedConfig) (r EmbeddedReport, err error) {
	cluster, err := proc.New(proc.Config{Binary: cfg.Binary, Shards: -1})
	if err != nil {
		return r, err
	}
	defer cluster.Close()
	local, others := cluster.Nodes()[0], cluster.Nodes()[1:]
	n, err := node.Open(node.Config{DataDir: local.Data, NodeID: local.ID, Cluster: cluster.Name(), APIAddr: local.API, PeerAddr: local.Peer, GossipAddr: local.Gossip,
		Join: local.Join, BootstrapExpect: len(cluster.Nodes()), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return r, fmt.Errorf("bench: %w", err)
	}
	defer func() { err = errors.Join(err, n.Close()) }()
	for _, o := range others {
		if err := o.Start(); err != nil {
			return r, err
		}
	}
	if err := awaitLead(ctx, n); err != nil {
		return r, err
	}
	return measureEmbedded(ctx, cfg, n, others)
}

// awaitLead waits until every shard has a known leader. It returns errNotLeader unless n leads all
// task shards.
func awaitLead(ctx context.Context, n *node.Node) error {
	ctx, cancel := context.WithTimeout(ctx, drainWait)
	defer cancel()
	if err := n.AwaitReady(ctx); err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	for {
		v, err := n.Cluster(ctx)
		led, follows := len(v.Shards) > 1, false
		for _, s := range v.Shards {
			led = led && s.Leader != ""
			follows = follows || s.Shard != 0 && s.Leader != n.NodeID()
		}
		switch {
		case err == nil && led && follows:
			return errNotLeader
		case err == nil && led:
			return nil
		case !harness.Sleep(ctx, retryPause):
			return fmt.Errorf("bench: waiting for leaders: %w", errors.Join(ctx.Err(), err))
		}
	}
}

// measureEmbedded runs the load on n. The CPU cost includes the processes of the other nodes.
func measureEmbedded(ctx context.Context, cfg EmbeddedConfig, n *node.Node, others []*proc.Node) (r EmbeddedReport, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	work, stopWork := context.WithCancel(ctx)
	submit, stopSubmit := context.WithCancel(ctx)
	m := &measurement{cfg: LifecycleConfig{PayloadBytes: embeddedPayload}, Meter: NewMeter(MeterConfig{Window: cfg.Window, Batch: embeddedBatch})}
	w := &streamWorker{m: m, running: map[string]started{}}
	var workers, submitters sync.WaitGroup
	for i := range embeddedAgents {
		workers.Go(func() {
			if err := n.WorkWith(work, w.config(i, api.MaxBatch)); err != nil {
				cancel(err)
			}
		})
	}
	for range 3 * submittersPerNode {
		submitters.Go(func() {
			for b := range m.batches(submit) {
				if err := submitAll(ctx, n, b.specs); err != nil {
					cancel(fmt.Errorf("bench: submit: %w", err))
					return
				}
				m.Submitted(b.due)
			}
		})
	}
	got, err := m.measure(ctx, others, cfg.WarmUp, cfg.Duration, m.endLag.hasSamples)
	r.MeterReport, err = m.summarize(got, err)
	r.MicrosPerLifecycle = got.nodesMicros + got.generatorMicros
	stopSubmit()
	submitters.Wait()
	stopWork()
	workers.Wait()
	return r, cmp.Or(context.Cause(ctx), err)
}

// submitAll submits specs and retries transient failures, which idempotency keys make safe.
func submitAll(ctx context.Context, n *node.Node, specs []api.TaskSpec) error {
	for {
		verdicts, err := n.Submit(ctx, specs, "bench")
		var retry []api.TaskSpec
		for i, v := range verdicts {
			switch {
			case v.Error != nil && v.Error.Retry == api.RetryNo:
				return v.Error
			case v.Error != nil:
				retry = append(retry, specs[i])
			}
		}
		if err != nil || len(retry) == 0 {
			return err
		}
		if specs = retry; !harness.Sleep(ctx, retryPause) {
			return ctx.Err()
		}
	}
}
