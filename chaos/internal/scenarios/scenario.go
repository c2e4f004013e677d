package scenarios

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	action        = "scenario" // of all tasks that cross no link
	finishTimeout = 6 * time.Minute
	pollInterval  = time.Second
	pollWait      = 20 * time.Second
	// quietPeriod is how long a script watches for something that must not happen.
	quietPeriod = 3 * time.Second
	// propagation is how long a node that serves requests may lag behind the control shard.
	propagation = 20 * time.Second
	day         = 24 * time.Hour
)

// scenario is one run of a script, in a fleet of its own.
type scenario struct {
	script script
	load   *Load
	admin  *client.Client
	fleet  string
	rng    *rand.Rand // belongs to the script's goroutine

	ctx     context.Context
	stop    context.CancelFunc
	workers sync.WaitGroup
	awaited atomic.Value // a string that describes the latest wait
	endedAt time.Time    // zero unless the script has reached its end
	kept    []keptRead
	sequel  func() // runs at the end of the simulation, if a restore has kept the script's work
	loss    *loss  // the latest such restore

	mu     sync.Mutex          // guards the fields below
	values map[string][]string // by TARGET/STEP: the distinct values that handlers have received
	paid   map[string][]string // by input: the tasks that have performed an effect
	ran    []string            // the labels that handlers have noted, each once, in order
}

// loss describes a restore.
type loss struct {
	at              time.Time // the old cluster was down by then
	afterWrongClock bool
}

// keptRead is a read whose result must never change.
type keptRead struct {
	subject, want string
	read          func() any
}

// abort is the panic that ends a script or an attempt, so that scripts read as plain sequences of requests.
type abort struct {
	err   error
	place string
}

// must returns the value, or aborts with the error.
func must[T any](value T, err error) T {
	if err != nil {
		panic(abort{err, scriptLine()})
	}
	return value
}

func check(err error) { must(0, err) }

func errOf[T any](_ T, err error) error { return err }

// scriptLine returns the innermost caller's place that is in a script.
func scriptLine() string {
	for depth := 1; ; depth++ {
		_, path, line, ok := runtime.Caller(depth)
		if file := filepath.Base(path); !ok || file != "scenario.go" && file != "worker.go" {
			return fmt.Sprintf("%s:%d", file, line)
		}
	}
}

// recoverAbort must be deferred. It reports an abort, unless the scenario was stopped or the error has one of the codes.
func (s *scenario) recoverAbort(harmless ...string) {
	switch a := recover().(type) {
	case nil:
	case abort:
		if !errors.Is(a.err, errLeaseEnded) && !slices.Contains(harmless, codeOf(a.err)) {
			s.failUnlessStopped("%s: %v", a.place, a.err)
		}
	default:
		panic(a)
	}
}

func (s *scenario) failUnlessStopped(format string, args ...any) {
	if s.ctx.Err() == nil {
		s.load.cfg.Report(s.script.name, "fleet %s: %s", s.fleet, fmt.Sprintf(format, args...))
		s.stop()
	}
}

// codeOf returns the code of an API error, and otherwise the error as text.
func codeOf(err error) string {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Code
	}
	return fmt.Sprint(err)
}

// expect aborts unless both values print the same.
func (s *scenario) expect(subject string, got, want any) {
	s.load.checks.Checked(s.script.name)
	if text(got) != text(want) {
		check(fmt.Errorf("%s: %s", subject, mismatch(text(got), text(want))))
	}
}

// mismatch shows two long texts from shortly before their first difference, because a failed seed may not repeat.
func mismatch(got, want string) string {
	const before = 200
	same := 0
	for same < min(len(got), len(want)) && got[same] == want[same] {
		same++
	}
	if same > before {
		got, want = "…"+got[same-before:], "…"+want[same-before:]
	}
	return fmt.Sprintf("got %.400s, want %.400s", got, want)
}

func text(value any) string {
	if raw, ok := value.(json.RawMessage); ok {
		return string(raw)
	}
	return fmt.Sprint(value)
}

func jsonOf(value any) json.RawMessage { return must(json.Marshal(value)) }

// expectRefusal aborts unless a request has failed with the code.
func (s *scenario) expectRefusal(request string, err error, code string) {
	s.expect(request, codeOf(err), code)
}

// repeatable aborts unless a request has succeeded, or has the error that its own repetition gets after a lost response.
func repeatable(err error, codes ...string) {
	if !slices.Contains(codes, codeOf(err)) {
		check(err)
	}
}

// eventually polls until read returns the wanted value.
func (s *scenario) eventually(subject string, read func() any, want any) {
	for got := text(read()); got != text(want); got = text(read()) {
		s.awaited.Store(fmt.Sprintf("%s at %s: got %.400s, want %.400s", subject, scriptLine(), got, text(want)))
		s.sleep(pollInterval)
	}
	s.load.checks.Checked(s.script.name)
}

// keep records the result of a read, which must be the same at the end of the simulation.
func (s *scenario) keep(subject string, read func() any) {
	s.kept = append(s.kept, keptRead{subject, text(read()), read})
}

func (s *scenario) checkKept(ctx context.Context) {
	s.ctx, s.stop = context.WithTimeout(ctx, finishTimeout)
	defer s.stop()
	defer s.recoverAbort()
	for _, k := range s.kept {
		s.load.checks.Checked(ruleStable)
		if got := text(k.read()); got != k.want {
			s.load.cfg.Report(ruleStable, "fleet %s: %s was %.600s, and is now %.600s", s.fleet, k.subject, k.want, got)
		}
	}
}

// keepTask keeps a finished task with its steps.
func (s *scenario) keepTask(id string) {
	s.keep("the task "+id, func() any {
		t := s.task(id)
		steps := must(s.admin.AllSteps(s.ctx, id))
		return jsonOf([]any{t.State, t.Result, t.LastError, t.Attempts, t.DeadLetter, t.Erased, t.UnreadSignals, t.Continuations, t.Input, steps})
	})
}

func (s *scenario) sleep(d time.Duration) {
	select {
	case <-s.ctx.Done():
		check(s.ctx.Err())
	case <-time.After(d):
	}
}

// spec returns a task whose retries outlast the faults. Its key is its target, so scripts share keys across fleets.
func (s *scenario) spec(target string, options ...func(*api.TaskSpec)) api.TaskSpec {
	spec := api.TaskSpec{FleetID: s.fleet, Action: action, Target: target, IdempotencyKey: target, LeaseSeconds: leaseDuration.Seconds(),
		RetryPolicy: &api.RetryPolicy{MaxRetries: new(50), InitialDelaySeconds: 0.2, MaxDelaySeconds: 1}}
	for _, apply := range options {
		apply(&spec)
	}
	return spec
}

// submit submits the task that spec returns.
func (s *scenario) submit(target string, options ...func(*api.TaskSpec)) (id string) {
	return must(s.admin.Submit(s.ctx, s.spec(target, options...))).TaskID
}

// trySubmit is submit for a task that the cluster should refuse.
func (s *scenario) trySubmit(target string, options ...func(*api.TaskSpec)) error {
	return errOf(s.admin.Submit(s.ctx, s.spec(target, options...)))
}

func (s *scenario) task(id string) api.Task { return must(s.admin.Task(s.ctx, id, 0)) }

// states returns the states of tasks, separated by spaces.
func (s *scenario) states(ids ...string) string {
	var states []string
	for _, id := range ids {
		states = append(states, s.task(id).State)
	}
	return strings.Join(states, " ")
}

// list returns the fleet's tasks that a filter selects.
func (s *scenario) list(f api.TaskFilter) []api.Task {
	f.FleetID = s.fleet
	f.Limit = api.MaxPage
	var tasks []api.Task
	for {
		page := must(s.admin.Tasks(s.ctx, f))
		tasks = append(tasks, page.Tasks...)
		f.Cursor = page.NextCursor
		if f.Cursor == "" {
			return tasks
		}
	}
}

// targets returns the sorted targets of the tasks that a filter selects.
func (s *scenario) targets(f api.TaskFilter) (targets []string) {
	for _, t := range s.list(f) {
		targets = append(targets, t.Target)
	}
	slices.Sort(targets)
	return targets
}

// await waits until a task has finished, and expects its state.
func (s *scenario) await(id, state string) api.Task { return s.awaitAt(s.admin, id, state) }

func (s *scenario) awaitAt(c *client.Client, id, state string) api.Task {
	s.awaited.Store(fmt.Sprintf("the task %s at %s", id, scriptLine()))
	for {
		t := must(c.Task(s.ctx, id, pollWait))
		if t.CompletedAt != nil {
			s.expect(fmt.Sprintf("the state of %s (%s, error %q)", t.Target, id, t.LastError), t.State, state)
			return t
		}
		s.awaited.Store(fmt.Sprintf("%s (%s) at %s, which is %s %s", t.Target, id, scriptLine(), t.State, t.LastError))
	}
}

// awaitResult waits until a task has completed with the result, and keeps it.
func (s *scenario) awaitResult(id string, want any) api.Task {
	t := s.await(id, "completed")
	s.expect("the result of "+t.Target, t.Result, jsonOf(want))
	s.keepTask(id)
	return t
}

// awaitStep returns a task's step once it exists. For a child, it waits until the step names the child.
func (s *scenario) awaitStep(id, name string) api.Step {
	s.awaited.Store(fmt.Sprintf("the step %s of %s at %s", name, id, scriptLine()))
	for after := uint64(0); ; {
		page := must(s.admin.Steps(s.ctx, id, after, pollWait))
		for _, step := range page.Steps {
			if step.Name == name && (step.Kind != api.StepChild || step.TaskID != "") {
				return step
			}
		}
		if len(page.Steps) == 0 { // a finished task responds at once
			s.sleep(pollInterval)
		}
		after = page.Next
	}
}

// signal sends a value under its own text as the key.
func (s *scenario) signal(id, name string, value any) {
	// The task may finish between a lost response and the repeated request.
	repeatable(errOf(s.admin.Signal(s.ctx, id, api.SignalRequest{Name: name, Key: text(value), Value: jsonOf(value)})), "task_finished")
}

func (s *scenario) cancel(id string) { repeatable(errOf(s.admin.Cancel(s.ctx, id, "")), "bad_state") }

func (s *scenario) retry(id string) { must(s.admin.Retry(s.ctx, id)) }

// as returns a client of a person in the fleet. It is closed with the scenario.
func (s *scenario) as(name, role string) *client.Client {
	cfg := client.Config{Actor: name}
	if s.load.cfg.Secure {
		cfg.Token = must(s.admin.CreateToken(s.ctx, api.NewToken{Name: name, Roles: []string{role}, FleetID: s.fleet})).Token
	}
	return s.connect(cfg)
}

func (s *scenario) connect(cfg client.Config) *client.Client {
	c := s.load.cfg.Client(cfg)
	ctx := s.ctx
	s.workers.Go(func() {
		<-ctx.Done()
		c.Close()
	})
	return c
}
