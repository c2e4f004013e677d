package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/api"
)

// settlesInFlight is the number of batches that a worker settles concurrently while it leases the next
// batch. Each settlement waits for a quorum fsync.
const settlesInFlight = 4

// worker is an agent that leases tasks in batches and completes them immediately.
type worker struct {
	m        *measurement
	id       string
	at       atomic.Int64 // index of the current node
	slots    chan struct{}
	settling sync.WaitGroup
}

func newWorker(m *measurement, i int) *worker {
	w := &worker{m: m, id: fmt.Sprintf("bench-%d", i+1), slots: make(chan struct{}, settlesInFlight)}
	w.at.Store(int64(i))
	return w
}

func (w *worker) node() wire.Client { return w.m.nodes[w.at.Load()%int64(len(w.m.nodes))] }

// register registers the worker's agent, trying each node in turn.
func (w *worker) register(ctx context.Context) error {
	var last error
	for range 3 * len(w.m.nodes) {
		_, last = call(ctx, func(ctx context.Context) (struct{}, error) {
			return struct{}{}, w.node().Register(ctx, w.id, capability)
		})
		if last == nil || ctx.Err() != nil {
			return last
		}
		if p := wire.Problem(last); p != nil && p.Retry == api.RetryNo {
			return last
		}
		w.at.Add(1)
		harness.Sleep(ctx, 10*retryPause)
	}
	return fmt.Errorf("bench: register %s: %w", w.id, last)
}

// run leases and completes tasks until ctx is done.
func (w *worker) run(ctx context.Context) {
	defer w.settling.Wait()
	for {
		select {
		case w.slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		tasks := w.lease(ctx)
		if len(tasks) == 0 {
			<-w.slots
			continue
		}
		w.settling.Go(func() {
			defer func() { <-w.slots }()
			w.complete(ctx, tasks)
		})
	}
}

func (w *worker) lease(ctx context.Context) []api.Lease {
	tasks, err := call(ctx, func(ctx context.Context) ([]api.Lease, error) {
		return w.node().Lease(ctx, w.id, w.m.cfg.Batch, leaseWait)
	})
	if err != nil && ctx.Err() == nil {
		w.m.failed.Add(1)
		w.at.Add(1)
		harness.Sleep(ctx, retryPause)
	}
	return tasks
}

// result is the 40-byte result of every task.
var result = json.RawMessage(`{"done":true,"fill":"xxxxxxxxxxxxxxxxx"}`)

// complete reports tasks as completed, retrying transient failures.
func (w *worker) complete(ctx context.Context, tasks []api.Lease) {
	m := w.m
	inputs := make(map[string]input, len(tasks))
	list := make([]api.Settlement, 0, len(tasks))
	dues := make([]time.Duration, 0, len(tasks))
	for _, t := range tasks {
		in, ok := decodeInput(t.Input)
		if !ok {
			continue // not a benchmark task
		}
		inputs[t.TaskID] = in
		list = append(list, api.Settlement{TaskID: t.TaskID, Epoch: t.Epoch, Verdict: "complete", Result: result})
		dues = append(dues, in.Due)
	}
	m.Taken(dues)
	for len(list) > 0 && ctx.Err() == nil {
		began := m.Since()
		verdicts, err := call(ctx, func(ctx context.Context) ([]api.SettleVerdict, error) {
			return w.node().Settle(ctx, w.id, list)
		})
		now := m.Since()
		if err != nil {
			m.failed.Add(1)
			w.at.Add(1)
			harness.Sleep(ctx, retryPause)
			continue
		}
		var retry []api.Settlement
		dues = dues[:0]
		for i, v := range verdicts {
			in := inputs[list[i].TaskID]
			switch {
			case v.Error == nil && m.First(in.Seq):
				dues = append(dues, in.Due)
				m.kill.completed(list[i].TaskID, began, now)
			case v.Error != nil && v.Error.Retry != api.RetryNo:
				retry = append(retry, list[i])
			}
		}
		m.completedAt(dues, now)
		if list = retry; len(list) > 0 {
			m.failed.Add(1)
			harness.Sleep(ctx, retryPause)
		}
	}
}
