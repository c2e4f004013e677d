package workload

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

const (
	poolSteps  = "steps" // also the name of their limit
	poolPart   = "part"
	countSteps = "tasks with steps"

	stepsPause = 1200 * time.Millisecond // long enough to suspend the task
	fileCopies = 12_000                  // of a nonce, so that the file has two parts
)

// savedNonce is the value of a task's first step, and the lowest epoch that has seen it saved.
type savedNonce struct {
	value string
	epoch uint64
}

// stepJobs runs tasks that use every kind of step.
type stepJobs struct {
	*Workload
	part *durable.Declared[string, string]

	mu    sync.Mutex
	saved map[string]savedNonce // by task ID
}

// startSteps starts the tasks with steps, limits and schedules, unless the cluster runs a release without them.
func (w *Workload) startSteps(ctx context.Context) error {
	_, err := w.submitter.PutLimit(ctx, api.Limit{Name: poolSteps, Running: 2})
	if e, ok := errors.AsType[*api.Error](err); ok && e.Status == http.StatusNotFound {
		return nil
	} else if err != nil {
		return fmt.Errorf("create limit: %w", err)
	}
	w.hasSteps = true
	// A child is created through its parent's worker, so its declaration needs no connection.
	j := &stepJobs{Workload: w, saved: map[string]savedNonce{},
		part: durable.Remote[string, string](new(durable.App), action+":"+poolPart, durable.Retries(maxRetries), durable.Lease(effectLease))}
	echo := func(_ context.Context, t *client.Task) (any, error) { return t.Input, nil }
	w.startHandler(poolSteps+"0", poolSteps, j.handle)
	w.startHandler(poolSteps+"1", poolSteps, j.handle)
	w.startHandler(poolPart+"2", poolPart, echo)
	for i := range 3 { // more than the limit, so that a leaked slot stalls a task
		w.repeat(fmt.Sprint(poolSteps, i), j.run)
	}
	return errors.Join(w.startKeyedLimit(ctx), w.startSchedule(ctx))
}

// drawNonce runs a task's first step, and reports a holder that runs it although an earlier one saw it saved.
func (j *stepJobs) drawNonce(ctx context.Context, t *client.Task) (string, error) {
	nonce, err := durable.Do(ctx, "nonce", func(context.Context) (string, error) {
		j.mu.Lock()
		defer j.mu.Unlock()
		if s, ok := j.saved[t.TaskID]; ok && s.epoch < t.Epoch {
			j.log.Report(oracle.RuleStep, "task %s runs a step at epoch %d that was saved at epoch %d", t.TaskID, t.Epoch, s.epoch)
		}
		return rand.Text(), nil
	})
	j.mu.Lock()
	defer j.mu.Unlock()
	switch s, ok := j.saved[t.TaskID]; {
	case err != nil:
	case ok && s.value != nonce:
		j.log.Report(oracle.RuleStep, "a step of task %s had the values %s and %s", t.TaskID, s.value, nonce)
	case !ok || t.Epoch < s.epoch:
		j.saved[t.TaskID] = savedNonce{nonce, t.Epoch}
	}
	return nonce, err
}

// handle returns the values of all of the task's steps.
func (j *stepJobs) handle(ctx context.Context, t *client.Task) (any, error) {
	nonce, err := j.drawNonce(ctx, t)
	if err != nil {
		return nil, err
	}
	part, err := durable.Call(ctx, "part", j.part, nonce, durable.Key(nonce)) // the key puts most children into other shards
	if err == nil {
		err = durable.Sleep(ctx, "pause", stepsPause)
	}
	if err != nil {
		return nil, err
	}
	signal, err := durable.Signal[string](ctx, "go")
	if err != nil {
		return nil, err
	}
	answer, err := durable.Ask[string](ctx, "ask", "Go on?")
	if err != nil {
		return nil, err
	}
	_, err = durable.File(ctx, "file", func(_ context.Context, text string, w io.Writer) error {
		_, err := io.WriteString(w, strings.Repeat(text, fileCopies))
		return err
	}, nonce)
	return nonce + " " + part + " " + signal + " " + answer, err
}

// run takes one task through its steps and checks its result and its file.
func (j *stepJobs) run(ctx context.Context) {
	key := fmt.Sprintf("%s.%s.%d", poolSteps, modeGood, j.serial.Add(1))
	spec := taskSpec(poolSteps, key)
	spec.Limit = &api.TaskLimit{Name: poolSteps}
	v, err := j.submitter.Submit(ctx, spec)
	if j.failed(ctx, "submit "+key, err) {
		return
	}
	done, err := j.drive(ctx, v.TaskID)
	if j.failed(ctx, "drive "+key, err) {
		if ctx.Err() != nil {
			j.log.Task(key, func(t *oracle.Task) { t.ID = v.TaskID })
			j.abandon(ctx, task{key, v.TaskID})
		}
		return
	}
	j.mu.Lock()
	nonce := j.saved[v.TaskID].value
	delete(j.saved, v.TaskID)
	j.mu.Unlock()
	if want := fmt.Sprintf(`"%s %[1]s signal answer"`, nonce); string(done.Result) != want {
		j.log.Report(oracle.RuleStep, "task %s is %s (%s) with the result %s, want %s", v.TaskID, done.State, done.LastError, done.Result, want)
	} else if got, err := j.download(ctx, v.TaskID); !j.failed(ctx, "download the file of "+key, err) && got != strings.Repeat(nonce, fileCopies) {
		j.log.Report(oracle.RuleStep, "the file of task %s has %d bytes, or the wrong content", v.TaskID, len(got))
	}
	j.log.Count(countSteps)
}

// drive sends a task its signal and its answer, and waits until it has finished.
func (j *stepJobs) drive(ctx context.Context, id string) (t api.Task, err error) {
	_, err = j.submitter.Signal(ctx, id, api.SignalRequest{Name: "go", Key: "once", Value: []byte(`"signal"`)})
	for page := (api.StepPage{}); err == nil && t.CompletedAt == nil; {
		page, err = j.submitter.Steps(ctx, id, page.Next, 2*time.Second)
		for _, s := range page.Steps {
			if s.Name == "go#2" {
				j.log.Report(oracle.RuleStep, "task %s received one signal twice", id)
			}
			if err == nil && s.Kind == api.StepQuestion && s.State == api.StepOpen {
				_, err = j.approver.Signal(ctx, id, api.SignalRequest{Name: s.Name, Value: []byte(`"answer"`)})
			}
		}
		if err == nil {
			t, err = j.submitter.Task(ctx, id, 0)
		}
	}
	return t, err
}

// download reads a task's file. A fault may interrupt the transfer, so it tries until ctx is done.
func (j *stepJobs) download(ctx context.Context, id string) (content string, err error) {
	err = Await(ctx, time.Hour, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		_, body, err := j.submitter.OpenFile(ctx, id, "file")
		if err != nil {
			return err
		}
		defer body.Close()
		b, err := io.ReadAll(body)
		content = string(b)
		return err
	})
	return content, err
}
