package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

const (
	edgeReleasedTasks = 2000
	edgeReleaseDelay  = 30 * time.Second
	edgeQueuedTasks   = 100 // during the traffic measurement; no agent can run them
	// edgeQuietAfter is when the log's last records have been signed, which takes writes.
	edgeQuietAfter = 65 * time.Second
)

// awaitSignature waits for edgeQuietAfter, unless the measurement is only a short trial.
func awaitSignature(ctx context.Context, duration time.Duration) {
	if duration >= time.Minute {
		harness.Sleep(ctx, edgeQuietAfter)
	}
}

func submitReadings(ctx context.Context, q *qclient.Client, count int) error {
	for batch := range slices.Chunk(slices.Repeat([]api.TaskSpec{{Action: "upload", Target: "reading"}}, count), edgeQueuedTasks) {
		verdicts, err := q.SubmitBatch(ctx, batch)
		if err != nil {
			return err
		}
		for _, v := range verdicts {
			if v.Error != nil {
				return v.Error
			}
		}
	}
	return nil
}

// measureWaiting measures the writes of tasks that keep being released, and how soon they finish once they can.
func (r *EdgeReport) measureWaiting(ctx context.Context, duration time.Duration, p *proc.Process, q *qclient.Client) error {
	if err := submitReadings(ctx, q, edgeReleasedTasks); err != nil {
		return err
	}
	var worker sync.WaitGroup
	defer worker.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var up atomic.Bool
	var released, uploaded atomic.Int64
	upload := func(context.Context, *qclient.Task) (any, error) {
		if up.Load() {
			return uploaded.Add(1), nil
		}
		released.Add(1)
		return nil, qclient.Release(errors.New("no uplink"), min(edgeReleaseDelay, duration/2))
	}
	worker.Go(func() { stop(q.Work(ctx, manifest("uploader", "upload:reading"), upload)) })
	await := func(counter *atomic.Int64, want int64) {
		for counter.Load() < want && ctx.Err() == nil {
			harness.Sleep(ctx, 100*time.Millisecond)
		}
	}
	await(&released, 2*edgeReleasedTasks)
	awaitSignature(ctx, duration)
	before, errBefore := p.DiskWrites()
	harness.Sleep(ctx, duration)
	after, errAfter := p.DiskWrites()
	r.WaitingMB = float64(after-before) / 1e6 / duration.Hours() * 24
	returned := time.Now()
	up.Store(true)
	await(&uploaded, edgeReleasedTasks)
	r.ResumeSeconds = time.Since(returned).Seconds()
	return errors.Join(errBefore, errAfter, context.Cause(ctx))
}

// startIdleAgents connects an agent to each node until ctx ends, and queues tasks that none can run. It uses the admin
// sockets, so that the loopback interface carries only the traffic between the nodes.
func startIdleAgents(ctx context.Context, c *proc.Cluster, agents *sync.WaitGroup) error {
	var last *qclient.Client
	for i, n := range c.Nodes() {
		q, err := qclient.New(qclient.Config{URLs: []string{n.AdminURL()}, OnlyURLs: true})
		if err != nil {
			return err
		}
		m := manifest(fmt.Sprint("idle-", i), capability)
		m.MaxTasks = 1 // as with "quorate agent run"
		agents.Go(func() {
			defer q.Close()
			_ = q.Work(ctx, m, func(context.Context, *qclient.Task) (any, error) { return nil, nil }) // awaitHealthy notices a failure
		})
		last = q
	}
	if err := awaitHealthy(ctx, last, len(c.Nodes())); err != nil {
		return err
	}
	return submitReadings(ctx, last, edgeQueuedTasks)
}
