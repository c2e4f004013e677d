package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
)

// EmbeddedConfig configures [Embedded]. Zero fields take their defaults.
type EmbeddedConfig struct {
	// Binary is the quorate executable for the other two nodes. The default is the running executable.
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
)

// Embedded measures lifecycles through an in-process node, using [node.Node.Submit] and
// [node.Node.WorkWith] instead of a socket. That node leads the only task shard. The other two
// nodes are separate processes.
func Embedded(ctx context.Context, cfg EmbeddedConfig) (r EmbeddedReport, err error) {
	if cfg, err = cfg.withDefaults(); err != nil {
		return r, err
	}
	cluster, err := proc.Start(ctx, proc.Config{Binary: cfg.Binary, Shards: 1})
	if err != nil {
		return r, fmt.Errorf("bench: %w", err)
	}
	defer cluster.Close()
	// The cluster chooses which node is the preferred leader, so stop that node and reopen it in this process.
	local, err := preferredLeader(ctx, cluster)
	if err == nil {
		err = local.Stop(ctx)
	}
	if err != nil {
		return r, fmt.Errorf("bench: %w", err)
	}
	n, err := node.Open(node.Config{DataDir: local.Data, NodeID: local.ID, Cluster: cluster.Name(), APIAddr: local.API, PeerAddr: local.Peer, GossipAddr: local.Gossip,
		Join: local.Join, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return r, fmt.Errorf("bench: %w", err)
	}
	defer func() { err = errors.Join(err, n.Close()) }()
	if err := awaitLeadership(ctx, n); err != nil {
		return r, fmt.Errorf("bench: %w", err)
	}
	return measureEmbedded(ctx, cfg, n, slices.DeleteFunc(slices.Clone(cluster.Nodes()), func(o *proc.Node) bool { return o == local }))
}

// withDefaults applies the defaults and validates the configuration.
func (c EmbeddedConfig) withDefaults() (EmbeddedConfig, error) {
	c.Duration, c.WarmUp, c.Window = cmp.Or(c.Duration, 10*time.Second), cmp.Or(c.WarmUp, 2*time.Second), cmp.Or(c.Window, 8192)
	return c, errors.Join(checkPeriods(c.Duration, c.WarmUp), within("window", c.Window, 1, maxWindow))
}

// preferredLeader returns the node that the cluster prefers as the leader of the task shard.
func preferredLeader(ctx context.Context, c *proc.Cluster) (n *proc.Node, err error) {
	err = harness.Retry(ctx, drainWait, func() error {
		v, err := c.Nodes()[0].View(ctx)
		if err != nil || len(v.Shards) < 2 || len(v.Shards[1].Placed) == 0 {
			return cmp.Or(err, errors.New("the task shard has no placement"))
		}
		n = c.Node(v.Shards[1].Placed[0])
		return nil
	})
	return n, err
}

// awaitLeadership waits until n is ready and leads the task shard.
func awaitLeadership(ctx context.Context, n *node.Node) error {
	ctx, cancel := context.WithTimeout(ctx, drainWait)
	defer cancel()
	if err := n.AwaitReady(ctx); err != nil {
		return err
	}
	for {
		v, err := n.Cluster(ctx)
		if err == nil && len(v.Shards) > 1 && v.Shards[1].Leader == n.NodeID() {
			return nil
		}
		if !harness.Sleep(ctx, 10*retryPause) {
			return fmt.Errorf("the node in this process does not lead the task shard: %w", errors.Join(ctx.Err(), err))
		}
	}
}

// measureEmbedded runs the load on node n. The reported CPU cost includes the other nodes' processes.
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
