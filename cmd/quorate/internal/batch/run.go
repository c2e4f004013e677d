package batch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os/exec"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/execagent"
)

const (
	submitChunk = 64              // tasks per submission
	queueAhead  = 2 * submitChunk // unfinished tasks beyond the running ones
	stopGrace   = 5 * time.Second // between SIGTERM and SIGKILL
	taskPoll    = 30 * time.Second
	// leaseTime is the longest that the node allows, so that jobs survive a suspended process or host. The lock
	// already excludes a second worker.
	leaseTime = 24 * time.Hour
	// drainTime lets a job of any length finish after the first Ctrl-C.
	drainTime = 100 * 365 * 24 * time.Hour
)

// run is the state of Batch.Run.
type run struct {
	*Batch
	progress *progress
	slots    chan struct{} // has one element for each unfinished task
	stop     context.CancelCauseFunc
	watchers sync.WaitGroup
	reported sync.Map // the IDs of tasks whose failure the worker has printed

	supervisor execagent.Supervisor
}

var errFinished = errors.New("all jobs have finished")

// Run runs each line that has not completed. When ctx ends, it starts no further job, and waits for the running ones.
// When abort is closed, it stops them. A failed job is not an error.
func (b *Batch) Run(ctx context.Context, abort <-chan struct{}) (Counts, error) {
	pending := slices.DeleteFunc(slices.Clone(b.list.jobs), func(j *job) bool { return j.completed != "" })
	counts := Counts{Total: len(b.list.jobs), Earlier: len(b.list.jobs) - len(pending), Repeats: b.list.repeats}
	if len(pending) == 0 {
		return counts, nil
	}
	working, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	r := &run{Batch: b, stop: stop, slots: make(chan struct{}, b.cfg.Max+queueAhead),
		progress: &progress{out: b.cfg.Stderr, terminal: b.cfg.Terminal, counts: counts, began: time.Now()}}
	defer r.supervisor.Close()
	watching, stopWatching := context.WithCancel(context.WithoutCancel(ctx))
	var helpers sync.WaitGroup
	helpers.Go(func() { r.progress.follow(watching, ctx.Done()) })
	stopJobs := make(chan struct{})
	helpers.Go(func() {
		defer close(stopJobs)
		select {
		case <-abort:
		case <-watching.Done():
		case b.fatal = <-b.node.Fatal(): // no result can be stored, so a drain would never end
			stop(b.fatal)
		}
	})
	helpers.Go(func() {
		if err := r.submit(working, watching, pending); err != nil {
			stop(err)
		}
		r.watchers.Wait()
		stop(errFinished)
	})
	err := b.node.WorkWith(working, client.WorkConfig{
		Manifest:    api.Manifest{AgentID: caller, Capabilities: []api.Capability{{Action: "run", Target: "line"}}},
		Concurrency: b.cfg.Max, Perform: r.perform, Drain: drainTime, Abort: stopJobs, Grace: stopGrace, Logger: slog.New(slog.DiscardHandler)})
	stop(err)
	stopWatching()
	helpers.Wait()
	if cause := context.Cause(working); err == nil && ctx.Err() == nil && !errors.Is(cause, errFinished) {
		err = cause
	}
	return r.progress.end(), err
}

// submit creates a task for each job, as slots become free, and starts its watcher.
func (r *run) submit(working, watching context.Context, jobs []*job) error {
	for chunk := range slices.Chunk(jobs, submitChunk) {
		specs := make([]api.TaskSpec, len(chunk))
		for i, j := range chunk {
			select {
			case r.slots <- struct{}{}:
			case <-working.Done():
				return nil
			}
			input, _ := json.Marshal(j.line) // a string always marshals
			specs[i] = api.TaskSpec{Action: "run", Target: "line", Input: input, LeaseSeconds: leaseTime.Seconds(),
				RetryPolicy: &api.RetryPolicy{MaxRetries: new(0)}}
		}
		verdicts, err := r.node.Submit(context.WithoutCancel(working), specs, caller) // a task may run, so it needs its watcher
		for i, v := range verdicts {
			if v.Error != nil {
				err = v.Error
				continue
			}
			r.watchers.Go(func() { r.watch(watching, chunk[i], v.TaskID) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// watch counts a job when the node has committed its end. After ctx has ended, it looks one last time.
func (r *run) watch(ctx context.Context, j *job, id string) {
	defer func() { <-r.slots }()
	t, err := r.node.Task(ctx, id, taskPoll)
	for err == nil && t.CompletedAt == nil && ctx.Err() == nil {
		t, err = r.node.Task(ctx, id, taskPoll)
	}
	if ctx.Err() != nil {
		t, err = r.node.Task(context.WithoutCancel(ctx), id, 0)
	}
	_, reported := r.reported.LoadAndDelete(id)
	switch {
	case err != nil:
		r.stop(err)
	case t.CompletedAt == nil:
	case j.record(&t):
		r.progress.countCompleted()
	case reported:
		r.progress.countFailed()
	default:
		r.progress.report(j, nil, t.LastError)
		r.progress.countFailed()
	}
}

// perform runs one job. Every failure is permanent, so no exit code has a special meaning, and the node never
// suspends the worker.
func (r *run) perform(ctx context.Context, t *client.Task) api.Settlement {
	j := r.list.find(t.Input)
	stdout := &spool{path: r.outputPath(j, "stdout")}
	stdout.remove()
	defer stdout.close()
	stderr := &spool{path: r.outputPath(j, "stderr")}
	defer stderr.remove()
	cmd := exec.Command("/bin/sh", "-c", "--", r.cfg.Script, "sh", j.line)
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	r.progress.countRunning(1)
	err := r.supervisor.Run(ctx, cmd, stopGrace)
	r.progress.countRunning(-1)
	if err != nil && ctx.Err() != nil {
		r.progress.report(j, stderr, "")
		return api.Settlement{Verdict: api.VerdictRelease}
	}
	var output json.RawMessage
	if err == nil {
		output, err = stdout.commit()
	}
	if err == nil {
		err = stderr.err
	}
	if err == nil {
		r.progress.report(j, stderr, "")
		return api.Settlement{Verdict: api.VerdictComplete, Result: output}
	}
	r.progress.report(j, stderr, describeFailure(err, stdout))
	r.reported.Store(t.TaskID, true)
	return api.Settlement{Verdict: api.VerdictFail, NoRetry: true, Error: "the job failed"}
}

// describeFailure saves a failed job's output, which may explain the failure, and returns the text to print.
func describeFailure(err error, stdout *spool) string {
	if stdout.size == 0 {
		return err.Error()
	}
	stdout.moveToFile()
	if stdout.err != nil {
		return fmt.Sprintf("%v; its output could not be saved", err)
	}
	return fmt.Sprintf("%v; its output is in %s", err, stdout.path)
}
