// Command compatible runs small workflows that depend on the SDK's behaviour, and writes their results to the file
// that its argument names. It compiles with released SDKs.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"time"

	"github.com/quorate/quorate/node/client/durable"
)

// program is the state of one workflow, which outlasts its attempts.
type program struct {
	name  string
	calls int
	jobs  map[string]bool
}

var (
	errFailed = errors.New("failed")
	quickly   = durable.RetryDelay(10 * time.Millisecond)
	job       *durable.Declared[string, string] // fails once for each input except "healthy"
)

var workflows = map[string]func(*program, context.Context) (any, error){
	"timeout-fallback":    (*program).timeoutFallback,
	"own-sentinel":        (*program).ownSentinel,
	"failed-job":          (*program).failedJob,
	"failed-job-alert":    (*program).failedJobWithAlert,
	"failed-job-in-step":  (*program).failedJobInStep,
	"failed-job-in-batch": (*program).failedJobInBatch,
	"cancelled-job":       (*program).cancelledJob,
	"caught-job":          (*program).caughtJob,
	"job-before-wait":     (*program).jobBeforeWait,
	"reminder":            (*program).reminder,
	"late-signal":         (*program).lateSignal,
	"signal-next-attempt": (*program).signalInNextAttempt,
	"two-checkpoints":     (*program).twoCheckpoints,
	"handler-checkpoint":  (*program).handlerCheckpoint,
	"passed-cursor":       (*program).passedCursor,
	"long-reminder":       (*program).longReminder,
	"plain-400":           func(p *program, ctx context.Context) (any, error) { return p.rejected(ctx, 400) },
	"oversized":           func(p *program, ctx context.Context) (any, error) { return p.rejected(ctx, 413) },
	"cut-stream":          (*program).cutStream,
}

func note(ctx context.Context, name string) error {
	_, err := durable.Do(ctx, name, func(context.Context) (bool, error) { return true, nil })
	return err
}

func suspend(ctx context.Context) error { return durable.Sleep(ctx, "pause", 2*time.Second) }

func failOnce(ctx context.Context) error {
	if durable.Current(ctx).Number == 1 {
		return errFailed
	}
	return nil
}

func (p *program) timeoutFallback(ctx context.Context) (any, error) {
	_, err := durable.Do(ctx, "fetch", func(context.Context) (any, error) {
		slow := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
		defer slow.Close()
		return (&http.Client{Timeout: 10 * time.Millisecond}).Get(slow.URL)
	}, quickly)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, err
	}
	return "cached", suspend(ctx)
}

func (p *program) ownSentinel(ctx context.Context) (any, error) {
	_, err := durable.Do(ctx, "fetch", func(context.Context) (any, error) { return nil, errors.Join(errFailed, context.DeadlineExceeded) }, quickly)
	return errors.Is(err, errFailed), nil
}

// submit starts a job, and then a step, which records it.
func (p *program) submit(ctx context.Context, input string, options ...durable.Option) (*durable.Handle[string], error) {
	h, err := job.Submit(ctx, input, options...)
	if err != nil {
		return nil, err
	}
	p.jobs[h.ID] = true
	return h, note(ctx, "note")
}

func (p *program) failedJob(ctx context.Context) (any, error) {
	h, err := p.submit(ctx, p.name)
	if err != nil {
		return nil, err
	}
	return h.Result(ctx)
}

func (p *program) failedJobWithAlert(ctx context.Context) (any, error) {
	if _, err := p.failedJob(ctx); err != nil {
		return nil, errors.Join(err, note(ctx, "alert"))
	}
	return len(p.jobs), suspend(ctx)
}

func (p *program) failedJobInStep(ctx context.Context) (any, error) {
	h, err := p.submit(ctx, p.name)
	if err != nil {
		return nil, err
	}
	return durable.Do(ctx, "result", h.Result, quickly)
}

func (p *program) failedJobInBatch(ctx context.Context) (any, error) {
	batch := job.SubmitMany(ctx, []string{"healthy", p.name})
	if err := errors.Join(batch[0].Err, batch[1].Err, note(ctx, "note")); err != nil {
		return nil, err
	}
	for _, s := range batch {
		p.jobs[s.Handle.ID] = true
		if _, err := s.Handle.Result(ctx); err != nil {
			return nil, err
		}
	}
	return len(p.jobs), nil
}

func (p *program) cancelledJob(ctx context.Context) (any, error) {
	h, err := p.submit(ctx, p.name, durable.Delay(time.Hour))
	if err != nil {
		return nil, err
	}
	if failure := failOnce(ctx); failure != nil {
		_, err := h.Cancel(ctx, "the attempt has failed")
		return nil, errors.Join(failure, err, note(ctx, "cleanup"))
	}
	return len(p.jobs), nil
}

func (p *program) caughtJob(ctx context.Context) (any, error) {
	if result, err := p.failedJob(ctx); err == nil {
		return result, nil
	}
	return "fallback", errors.Join(note(ctx, "fallback"), failOnce(ctx))
}

func (p *program) jobBeforeWait(ctx context.Context) (any, error) {
	if _, err := p.submit(ctx, p.name); err != nil {
		return nil, err
	}
	return len(p.jobs), suspend(ctx)
}

// replyOrRemind returns "" after a reminder, which makes the reply arrive.
func replyOrRemind(ctx context.Context, timeout time.Duration) (string, error) {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if reply, err := durable.Signal[string](limited, "reply"); !errors.Is(err, context.DeadlineExceeded) {
		return reply, err
	}
	return durable.Do(ctx, "remind", func(ctx context.Context) (string, error) {
		return "", job.Handle(durable.Current(ctx).ID).Signal(ctx, "reply", "yes")
	})
}

func (p *program) reminder(ctx context.Context) (any, error) {
	for round, timeout := range []time.Duration{time.Second, time.Minute} {
		reply, err := replyOrRemind(ctx, timeout)
		if err != nil {
			return nil, err
		}
		if reply != "" {
			return fmt.Sprint(reply, " in round ", round), suspend(ctx)
		}
	}
	return "no reply", nil
}

// longReminder has a timeout of an hour. Only its first run is shortened.
func (p *program) longReminder(ctx context.Context) (any, error) {
	for {
		timeout := time.Hour
		p.calls++
		if p.calls == 1 {
			timeout = time.Second
		}
		if reply, err := replyOrRemind(ctx, timeout); reply != "" || err != nil {
			return reply, errors.Join(err, suspend(ctx))
		}
	}
}

func (p *program) lateSignal(ctx context.Context) (any, error) {
	_, err := replyOrRemind(ctx, time.Second)
	return "no reply", err
}

func (p *program) signalInNextAttempt(ctx context.Context) (any, error) {
	reply, err := replyOrRemind(ctx, time.Second)
	if reply == "" {
		return nil, errors.Join(errFailed, err)
	}
	return reply, nil
}

// process handles three items, starting at the checkpoint.
func (p *program) process(ctx context.Context) (next int, err error) {
	t := durable.Current(ctx)
	for err = t.Checkpoint(&next); err == nil && next < 3; next++ {
		p.calls++
		err = t.Save(ctx, next+1)
	}
	return next, err
}

func (p *program) twoCheckpoints(ctx context.Context) (any, error) {
	if _, err := durable.Do(ctx, "first", p.process); err != nil || failOnce(ctx) != nil {
		return nil, errFailed
	}
	_, err := durable.Do(ctx, "second", p.process)
	return p.calls, err
}

func (p *program) passedCursor(ctx context.Context) (cursor any, err error) {
	t := durable.Current(ctx)
	for _, name := range []string{"page", "page", "last"} {
		cursor, err = durable.Do(ctx, name, func(ctx context.Context) (n int, err error) {
			err = t.Checkpoint(&n)
			return n + 1, errors.Join(err, t.Save(ctx, n+1))
		})
	}
	return cursor, err
}

func (p *program) handlerCheckpoint(ctx context.Context) (any, error) {
	t, next := durable.Current(ctx), 0
	if t.Number > 1 {
		err := t.Checkpoint(&next)
		return fmt.Sprint(p.calls, " items up to ", next), err
	}
	saveErr := t.Save(ctx, 1)
	_, err := durable.Do(ctx, "rest", p.process)
	return nil, errors.Join(errFailed, saveErr, err)
}

type statusError struct{ StatusCode int }

func (e statusError) Error() string { return http.StatusText(e.StatusCode) }

func (p *program) rejected(ctx context.Context, status int) (any, error) {
	_, _ = durable.Do(ctx, "model", func(context.Context) (any, error) {
		p.calls++
		return nil, statusError{status}
	}, quickly)
	return p.calls, nil
}

func (p *program) cutStream(ctx context.Context) (any, error) {
	return durable.Stream(ctx, "model", func(_ context.Context, text string, w io.Writer) error {
		p.calls++
		_, err := io.WriteString(w, text)
		if p.calls < 4 {
			return statusError{503}
		}
		return err
	}, "text", quickly)
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func main() {
	app := must(durable.New(durable.Config{}))
	var seen sync.Map
	job = durable.Task(app, "render:job", func(_ context.Context, input string) (string, error) {
		if _, again := seen.LoadOrStore(input, true); !again && input != "healthy" {
			return "", errFailed
		}
		return "rendered", nil
	}, durable.Retries(0))
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	handles := map[string]*durable.Handle[any]{}
	for name, workflow := range workflows {
		p := &program{name: name, jobs: map[string]bool{}}
		task := durable.Task(app, "run:"+name, func(ctx context.Context, _ any) (any, error) { return workflow(p, ctx) }, durable.Retries(1), quickly)
		handles[name] = must(task.Submit(ctx, nil))
	}
	go app.Run(ctx, durable.RunConfig{Slots: len(workflows)})
	results := map[string]string{}
	for name, h := range handles {
		result, err := h.Result(ctx)
		task := must(h.Status(context.Background()))
		if err != nil {
			result = task.State
		}
		results[name] = fmt.Sprint(result)
		if task.UnreadSignals > 0 {
			results[name] += ", unread signal"
		}
	}
	if err := os.WriteFile(os.Args[1], must(json.Marshal(results)), 0o600); err != nil {
		log.Fatal(err)
	}
}
