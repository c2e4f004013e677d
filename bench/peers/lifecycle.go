package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/quorate/quorate/bench"
)

// lifecycleWorkload measures full task lifecycles: submit, deliver to a worker, and complete.
var lifecycleWorkload = Workload{
	Name:  "lifecycle",
	About: "tasks of 128 bytes submitted, handed to a worker and completed; submission and completion each acknowledged",
	Quorate: Contender{
		Name: "quorate", Note: "three node processes, through its network client in batches; both acknowledgements after an fsync on a quorum; scheduling, leases, idempotency keys and audit on",
		Run: quorateLifecycles,
	},
	Peers: []Contender{
		{Name: "nats-always", Note: natsNote + "; sync_interval: always (fsync before every acknowledgement)",
			Run: func(ctx context.Context, o Options) ([]Value, error) { return natsLifecycles(ctx, o, "always") }},
		{Name: "nats-default", Note: natsNote + "; default sync_interval (fsync every two minutes, so a machine failure can lose acknowledged data)",
			Run: func(ctx context.Context, o Options) ([]Value, error) { return natsLifecycles(ctx, o, "") }},
		{Name: "dragonboat", Note: dragonboatNote + "; two proposals (128 and 40 bytes) from the leader's process; no network client, no scheduling, no queue",
			Run: dragonboatLifecycles},
		{Name: "redis", Note: redisNote, Run: redisLifecycles, Missing: redisMissing},
	},
}

// Load parameters, the same for all queue systems.
const (
	lifecycleWindow  = 8192 // tasks in flight in a closed loop
	lifecycleBatch   = 256
	lifecyclePayload = 128
	followUpPayload  = 40
	lifecyclesUnit   = "lifecycles/s"
	metricLifecycles = "saturated"
)

// latencyMetrics returns the latency values for an open-loop run.
func latencyMetrics(rate int, q bench.Quantiles) []Value {
	return []Value{
		{Metric: fmt.Sprintf("p50 at %d/s", rate), Unit: "ms", Value: q.P50Millis, Lower: true},
		{Metric: fmt.Sprintf("p99 at %d/s", rate), Unit: "ms", Value: q.P99Millis, Lower: true},
	}
}

func quorateLifecycles(ctx context.Context, o Options) ([]Value, error) {
	var vs []Value
	for _, rate := range append([]int{0}, o.Rates...) {
		r, err := bench.Lifecycle(ctx, bench.LifecycleConfig{Binary: o.Quorate, Duration: o.Duration, WarmUp: o.WarmUp, Rate: rate,
			PayloadBytes: lifecyclePayload, Batch: lifecycleBatch, Window: lifecycleWindow})
		if err != nil {
			return nil, err
		}
		if rate > 0 {
			vs = append(vs, latencyMetrics(rate, r.Latency)...)
			continue
		}
		o.Logf("  p50 %.1f p99 %.1f ms; nodes %.2f, generator %.2f cores", r.Latency.P50Millis, r.Latency.P99Millis, r.NodesCores, r.GeneratorCores)
		vs = append(vs, Value{Metric: metricLifecycles, Unit: lifecyclesUnit, Value: r.LifecyclesPerSecond})
	}
	return vs, nil
}

func dragonboatLifecycles(ctx context.Context, o Options) ([]Value, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	rows, err := bench.Raftstore(ctx, bench.RaftstoreConfig{Command: []string{self, "dragonboat-node"}, Shards: []int{1}, InFlight: lifecycleWindow,
		PayloadBytes: lifecyclePayload, FollowUpBytes: followUpPayload, Duration: o.Duration, WarmUp: o.WarmUp})
	if err != nil {
		return nil, err
	}
	return []Value{{Metric: metricLifecycles, Unit: lifecyclesUnit, Value: rows[0].Saturated.PerSecond}}, nil
}

// A queue is a peer system that can submit, deliver and complete tasks. Its work method runs until ctx is
// done, and returns after its goroutines have exited. The first error aborts the run.
type queue interface {
	submit(ctx context.Context, m *bench.Meter) error
	work(ctx context.Context, m *bench.Meter) error
}

// measureQueue runs one measurement on a queue.
func measureQueue(ctx context.Context, o Options, rate int, q queue) (bench.MeterReport, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	submit, stopSubmit := context.WithCancel(ctx)
	defer stopSubmit()
	work, stopWork := context.WithCancel(ctx)
	defer stopWork()
	m := bench.NewMeter(bench.MeterConfig{Rate: rate, Window: lifecycleWindow, Batch: lifecycleBatch})
	var wg sync.WaitGroup
	run := func(do func(context.Context, *bench.Meter) error, ctx context.Context) {
		wg.Go(func() {
			if err := do(ctx, m); err != nil && ctx.Err() == nil {
				cancel(err)
			}
		})
	}
	run(q.work, work)
	run(q.submit, submit)
	rep, err := m.Measure(ctx, o.WarmUp, o.Duration)
	stopSubmit()
	stopWork()
	wg.Wait()
	return rep, cmp.Or(context.Cause(ctx), err)
}

// measureQueues measures a queue once in a closed loop, and then once at each open-loop rate.
func measureQueues(ctx context.Context, o Options, open func(run int) (queue, error)) ([]Value, error) {
	var vs []Value
	for i, rate := range append([]int{0}, o.Rates...) {
		q, err := open(i)
		if err != nil {
			return nil, err
		}
		r, err := measureQueue(ctx, o, rate, q)
		if err != nil {
			return nil, err
		}
		if rate > 0 {
			vs = append(vs, latencyMetrics(rate, r.Latency)...)
			continue
		}
		o.Logf("  p50 %.1f p99 %.1f ms", r.Latency.P50Millis, r.Latency.P99Millis)
		vs = append(vs, Value{Metric: metricLifecycles, Unit: lifecyclesUnit, Value: r.PerSecond})
	}
	return vs, nil
}

// taskHeader is the size of a task's sequence number and due time.
const taskHeader = 16

func encodeTask(seq int64, due time.Duration) []byte {
	b := make([]byte, lifecyclePayload)
	binary.LittleEndian.PutUint64(b, uint64(seq))
	binary.LittleEndian.PutUint64(b[8:], uint64(due))
	return b
}

func decodeTask(b []byte) (seq int64, due time.Duration, err error) {
	if len(b) < taskHeader {
		return 0, 0, fmt.Errorf("task of %d bytes is too short", len(b))
	}
	return int64(binary.LittleEndian.Uint64(b)), time.Duration(binary.LittleEndian.Uint64(b[8:])), nil
}
