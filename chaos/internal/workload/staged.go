package workload

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/ledger"
)

// A randomly timed fault rarely hits a running task, so the functions in this file start tasks first and
// then let the fault happen.

const (
	// silence is how long a link stays cut. It is long enough for both ends of a framed connection to time out.
	silence   = 17 * time.Second
	stageWait = 15 * time.Second
)

// Silence starts tasks on some workers and then calls unplug to cut those workers' links. A worker that is
// still running its task performs the effect just before its link is restored.
func (w *Workload) Silence(ctx context.Context, unplug func(host string) (heal func())) {
	pools := []string{poolStreamCut}
	if w.cfg.Spawn != nil {
		pools = append(pools, poolExecCut)
	}
	ends := make(chan struct{})
	w.silenceEnds.Store(&ends)
	// An interrupted submission would leave a task that is never approved. A fault can block a submission
	// for any length of time, so the submission timeout starts only when the faults are over.
	submitting := newGroup(w.tasks.ctx)
	defer submitting.stop()
	submitting.run(func(open context.Context) {
		select {
		case <-ctx.Done():
			Sleep(open, longLease+w.cfg.Drain)
			submitting.cancel()
		case <-open.Done():
		}
	})
	var tasks []task
	for _, m := range []mode{modeHeld, modeSlow, modeOverdue} {
		for _, pool := range pools {
			if t, ok := w.submit(submitting.ctx, pool, m); ok {
				tasks = append(tasks, t)
			}
		}
	}
	w.awaitStarted(ctx, tasks)
	for _, pool := range pools {
		defer unplug(pool)()
	}
	if Sleep(ctx, silence) {
		w.log.Count(countSilence)
	}
	close(ends)
	Sleep(ctx, pollInterval)
	w.tasks.run(func(ctx context.Context) { w.finishAll(ctx, tasks) })
}

func (w *Workload) awaitSilenceEnd(ctx context.Context) {
	select {
	case <-*w.silenceEnds.Load():
	case <-ctx.Done():
	}
}

// Pin starts a long task on the given shard, using a worker that is connected to the node at url. It also
// starts a spare worker on another node. Call Pin before making the node at url fail.
func (w *Workload) Pin(ctx context.Context, url string, shard uint32) {
	if w.draining.Load() {
		return
	}
	pool := fmt.Sprint("pinned-", w.serial.Add(1))
	workers := newGroup(w.workers.ctx)
	var started atomic.Bool
	start := func(id string, allowed func(pinned bool) bool) {
		cfg := w.cfg.Client(clientHost)
		dial := cfg.Dial
		cfg.Lines, cfg.Dial = true, func(ctx context.Context, network, addr string) (net.Conn, error) {
			if !allowed(strings.HasSuffix(url, "/"+addr)) {
				return nil, errors.New("the worker is pinned to another node")
			}
			return dial(ctx, network, addr)
		}
		w.startStream(workers, id, pool, cfg)
	}
	start(pool, func(pinned bool) bool { return pinned || started.Load() })
	var tasks []task
	for range workerSlots { // the cluster picks each task's shard, so try several tasks
		t, ok := w.submit(ctx, pool, modeLong)
		if !ok {
			break
		}
		tasks = append(tasks, t)
		if id, err := ledger.ParseTaskID(t.id); err != nil || shard == 0 || id.Shard() == shard {
			break
		}
	}
	w.awaitStarted(ctx, tasks)
	started.Store(true)
	start(pool+"-spare", func(pinned bool) bool { return !pinned })
	w.tasks.run(func(ctx context.Context) {
		defer workers.stop()
		w.finishAll(ctx, tasks)
	})
}

// awaitStarted waits until the tasks are running and hold their reservations. It gives up after stageWait,
// so that the fault is injected anyway.
func (w *Workload) awaitStarted(ctx context.Context, tasks []task) {
	_ = Await(ctx, stageWait, func(context.Context) (err error) {
		for _, t := range tasks {
			w.log.Task(t.key, func(t *oracle.Task) {
				if len(t.Starts) == 0 || !t.Effect && len(t.Starts) == 1 && t.Starts[0].Reserved.IsZero() {
					err = errors.New("not started")
				}
			})
		}
		return err
	})
}
