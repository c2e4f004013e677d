package workload

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	poolBulk    = "bulk"
	poolParked  = "parked" // has no worker until tasks have been pruned
	countPruned = "pruned tasks resubmitted"

	bulkBytes   = 600 << 10
	bulkPause   = 50 * time.Millisecond
	maxBulk     = 2000 // tasks, several times the disk budget
	oldTasks    = 8
	pruningWait = 15 * time.Minute
)

// AcrossPruning stores large results until the cluster prunes older tasks, and continues while it calls faults.
// Open tasks must survive, and the keys of pruned tasks must still return those tasks. Call it after Stop.
func (w *Workload) AcrossPruning(ctx context.Context, faults func() error) error {
	ctx, cancel := context.WithTimeout(ctx, pruningWait)
	defer cancel()
	workers := newGroup(ctx)
	defer workers.stop()
	for _, pool := range []string{poolRestore, poolVerify} {
		w.startStream(workers, pool, pool, w.cfg.Client(clientHost))
	}
	w.startHandlerIn(workers, poolBulk, poolBulk, bulkResult)
	parked := w.submitMany(ctx, poolParked, modeGood, oldTasks)
	old := append(w.submitMany(ctx, poolRestore, modePrompt, oldTasks), w.submitMany(ctx, poolRestore, modeGood, oldTasks)...)
	w.finishAll(ctx, old)
	for i := 0; len(old) > 0 && !w.pruned(ctx, old[len(old)-1]); i++ {
		if i == maxBulk {
			return fmt.Errorf("the oldest tasks were not pruned after %d MiB of results", maxBulk*bulkBytes>>20)
		}
		if err := w.runBulk(ctx); err != nil {
			return err
		}
	}
	filling := newGroup(ctx)
	filling.run(func(more context.Context) {
		for Sleep(more, bulkPause) && !w.failed(ctx, "fill the disk", w.runBulk(ctx)) {
		}
	})
	for _, a := range w.idleAgents {
		filling.run(func(more context.Context) {
			for Sleep(more, pollInterval) {
				a.round(ctx)
			}
		})
	}
	err := faults()
	filling.stop()
	if err != nil {
		return err
	}
	w.resubmit(ctx, old)
	w.startStream(workers, poolParked, poolParked, w.cfg.Client(clientHost))
	wait, stop := context.WithTimeout(ctx, longLease+w.cfg.Drain)
	defer stop()
	w.finishAll(wait, parked)
	return w.AwaitAllFinished(ctx)
}

func bulkResult(context.Context, *client.Task) (any, error) {
	random := make([]byte, bulkBytes)
	_, err := rand.Read(random)
	return base64.StdEncoding.EncodeToString(random), err
}

// runBulk runs a task with a large result.
func (w *Workload) runBulk(ctx context.Context) error {
	spec := taskSpec(poolBulk, fmt.Sprintf("%s.%s.%d", poolBulk, modeGood, w.serial.Add(1)))
	v, err := w.submitWithSpace(ctx, spec)
	if err == nil {
		_, _ = w.submitter.Task(ctx, v.TaskID, meanPause) // only for pacing; it may be pruned already
	}
	return err
}

// submitWithSpace repeats a submission, which a full cluster rejects until its data is old enough to be pruned.
func (w *Workload) submitWithSpace(ctx context.Context, spec api.TaskSpec) (v api.SubmitVerdict, err error) {
	for {
		v, err = w.submitter.Submit(ctx, spec)
		if e, ok := errors.AsType[*api.Error](err); !ok || e.Code != "disk_full" || !Sleep(ctx, pollInterval) {
			return v, err
		}
	}
}

// pruned reports whether a completed task or its result has been deleted.
func (w *Workload) pruned(ctx context.Context, t task) bool {
	got, err := w.submitter.Task(ctx, t.id, 0)
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Status == http.StatusNotFound
	}
	return err == nil && !bytes.Equal(got.Result, receipt(t.key))
}

// resubmit repeats the submissions of finished tasks.
func (w *Workload) resubmit(ctx context.Context, tasks []task) {
	for _, t := range tasks {
		if w.pruned(ctx, t) {
			w.log.Count(countPruned)
		}
		v, err := w.submitWithSpace(ctx, taskSpec(poolRestore, t.key))
		if !w.failed(ctx, "resubmit "+t.key, err) && v.TaskID != t.id {
			w.log.Report(oracle.RulePrunedKey, "the key %s of the pruned task %s created the task %s", t.key, t.id, v.TaskID)
		}
	}
}
