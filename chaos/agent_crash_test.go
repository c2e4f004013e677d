//go:build e2e

package chaos

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// crashPoints lists the protocol steps at which an agent is killed.
var crashPoints = []string{"before-intent", "after-intent", "after-effect", "in-confirm"}

// crashModes lists how an in-doubt action is resolved: by a verify task, by a human after an
// inconclusive verify task, or by a rollback.
var crashModes = []string{"verify", "human", "undo"}

// crashLease is in seconds. An agent must perform its effect within it, even on a loaded machine,
// or the verify task correctly reports no effect and the action is repeated.
const crashLease = 3.0

// crashAtOnce limits concurrent trials, each of which is a process.
const crashAtOnce = 4

var roundsFlag = flag.Int("rounds", 1, "trials of each point and mode of TestEffectsHappenOnce")

func crashAction(key string) api.ActionRequest {
	mode, _, _ := strings.Cut(key, "/")
	a := api.ActionRequest{AgentID: "agent-" + key, InstanceID: fmt.Sprint(os.Getpid()), TaskSpec: api.TaskSpec{Action: "count", Target: "counter",
		Guarantee: "exactly_once", IdempotencyKey: key, SessionID: key, LeaseSeconds: crashLease, RetryPolicy: &api.RetryPolicy{Backoff: "fixed", InitialDelaySeconds: 0.01}}}
	if mode == "undo" {
		a.Rollback = json.RawMessage(`{"action":"undo"}`)
	} else {
		a.Verify = json.RawMessage(`{"action":"check"}`)
	}
	return a
}

// crashAgent is the agent process. It declares an action, increments a counter that ignores
// idempotency keys, and confirms. It kills itself at point.
func crashAgent(point, key string) int {
	crashAt := func(p string) {
		if p == point {
			_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
			select {} // block until the kill takes effect
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), eventWait)
	defer cancel()
	c, err := client.New(client.Config{URLs: strings.Split(os.Getenv("CRASH_API"), ","), Patience: eventWait})
	if err != nil {
		return 1
	}
	crashAt("before-intent")
	v, err := c.Declare(ctx, crashAction(key))
	switch {
	case err != nil:
		return 3 // in doubt, or another terminal state
	case v.Decision != api.DecisionGo:
		return 0
	}
	crashAt("after-intent")
	if count(os.Getenv("CRASH_COUNTER"), key+"\n") != nil {
		return 1
	}
	crashAt("after-effect")
	sent := make(chan struct{})
	go func() {
		close(sent)
		_, err = c.Settle(ctx, "agent-"+key, []api.Settlement{{TaskID: v.TaskID, Epoch: v.Epoch, Verdict: "complete", Result: []byte(`"counted"`)}})
		if point == "in-confirm" {
			return // get killed even if the response came first
		}
		if err != nil {
			os.Exit(3)
		}
		os.Exit(0)
	}()
	<-sent
	if point == "in-confirm" {
		time.Sleep(time.Millisecond) // crash at an arbitrary point of the request
	}
	crashAt("in-confirm")
	select {}
}

// count appends one line to the counter, as one write.
func count(path, line string) error {
	f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteString(line)
	return err
}

func countLines(t *testing.T, path, line string) int {
	b, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	return strings.Count("\n"+string(bytes.ReplaceAll(b, []byte("\n"), []byte("\n\n"))), "\n"+line+"\n")
}

// crashTest is the test's cluster and counter.
type crashTest struct {
	t       *testing.T
	cluster *proc.Cluster
	client  *client.Client
	counter string
}

// TestEffectsHappenOnce kills agents at every protocol step, and kills a node too. Each key's
// counter must be at most 1, and exactly 1 if its action completed.
func TestEffectsHappenOnce(t *testing.T) {
	t.Parallel()
	cl, err := proc.Start(t.Context(), proc.Config{Binary: binary(t), Args: []string{"--auto-approve", "count:*"}})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	c, err := client.New(client.Config{URLs: cl.URLs(), Patience: eventWait})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	o := &crashTest{t: t, cluster: cl, client: c, counter: filepath.Join(t.TempDir(), "counter")}
	ctx, stop := context.WithCancel(t.Context())
	var hooks, trials sync.WaitGroup
	for _, h := range []string{"check", "undo"} {
		hooks.Go(func() { o.hook(ctx, h) })
	}
	slots := make(chan struct{}, crashAtOnce)
	for _, mode := range crashModes {
		for _, point := range crashPoints {
			for r := range *roundsFlag {
				trials.Go(func() {
					slots <- struct{}{}
					defer func() { <-slots }()
					o.trial(ctx, point, fmt.Sprintf("%s/%s/%d", mode, point, r))
				})
			}
		}
	}
	for n := range wrappedTrials * *roundsFlag {
		trials.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			o.wrapped(ctx, n)
		})
	}
	o.killNode(ctx)
	trials.Wait()
	stop()
	hooks.Wait()
}

// killNode kills and restarts a node while agents crash.
func (o *crashTest) killNode(ctx context.Context) {
	n := o.cluster.Nodes()[1]
	n.Kill()
	if err := n.Restart(ctx); err != nil {
		o.t.Error(err)
	}
}

// run runs the agent process once.
func (o *crashTest) run(ctx context.Context, point, key string) int {
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^$")
	cmd.Env = append(os.Environ(), "CRASH_POINT="+point, "CRASH_KEY="+key, "CRASH_API="+strings.Join(o.cluster.URLs(), ","), "CRASH_COUNTER="+o.counter)
	_ = cmd.Run() // only the exit code matters
	return cmd.ProcessState.ExitCode()
}

// trial kills the agent once at point, then restarts it until its task finishes, as a supervisor
// would.
func (o *crashTest) trial(ctx context.Context, point, key string) {
	if code := o.run(ctx, point, key); code != -1 {
		o.t.Errorf("%s: the agent exited with code %d instead of being killed", key, code)
	}
	o.end(ctx, point, key, func() { o.run(ctx, "none", key) })
}

// end restarts an agent until its task finishes, and checks the result.
func (o *crashTest) end(ctx context.Context, point, key string, run func()) {
	var task api.Task
	for deadline := time.Now().Add(eventWait); ; {
		if task.TaskID == "" || task.State == "ready" {
			run()
		}
		var err error
		if task.TaskID == "" {
			task, err = o.find(ctx, key)
		}
		if err == nil {
			task, err = o.client.Task(ctx, task.TaskID, 300*time.Millisecond)
		}
		if err != nil {
			o.t.Errorf("%s: %v", key, err)
			return
		}
		if task.CompletedAt != nil {
			break
		}
		if strings.HasPrefix(key, "human/") && task.State == "unknown" {
			o.human(ctx, key, task)
		}
		if time.Now().After(deadline) {
			o.t.Errorf("%s: still %s (%s)", key, task.State, task.LastError)
			return
		}
	}
	o.checkOutcome(point, key, task)
}

// find returns the task for key, which is also its session ID.
func (o *crashTest) find(ctx context.Context, key string) (api.Task, error) {
	p, err := o.client.Tasks(ctx, api.TaskFilter{SessionID: key})
	for _, t := range p.Tasks {
		if t.Role == "" {
			return t, nil
		}
	}
	return api.Task{}, errors.Join(err, errors.New("the agent created no task"))
}

// human resolves an action from the counter after an inconclusive verify task.
func (o *crashTest) human(ctx context.Context, key string, task api.Task) {
	v, err := o.client.Task(ctx, task.VerifyTaskID, time.Second)
	if err != nil || v.CompletedAt == nil {
		return
	}
	as := "not-done"
	if countLines(o.t, o.counter, key) > 0 {
		as = "completed"
	}
	if _, err := o.client.Resolve(ctx, task.TaskID, api.Resolution{As: as, By: "human", Evidence: "the counter"}); err != nil {
		o.t.Logf("%s: resolve: %v", key, err) // it may be resolved already; the final check decides
	}
}

// checkOutcome checks the protocol's guarantees.
func (o *crashTest) checkOutcome(point, key string, task api.Task) {
	n, undone := countLines(o.t, o.counter, key), countLines(o.t, o.counter, key+" undone")
	doubt := point == "after-intent" || point == "after-effect"
	switch {
	case n > 1:
		o.t.Errorf("%s: the effect happened %d times", key, n)
	case task.State == "completed" && n != 1:
		o.t.Errorf("%s: completed, but the effect happened %d times", key, n)
	case task.State == "rolled_back" && undone < 1:
		o.t.Errorf("%s: rolled back, but the effect was not undone", key)
	case task.State != "completed" && task.State != "rolled_back":
		o.t.Errorf("%s: finished as %s: %s", key, task.State, task.LastError)
	case doubt && task.VerifyTaskID == "" && task.RollbackTaskID == "":
		o.t.Errorf("%s: it was never in doubt", key)
	}
}

// hook performs verify and rollback tasks.
func (o *crashTest) hook(ctx context.Context, action string) {
	id := "hook-" + action
	if _, err := o.client.Register(ctx, api.Manifest{AgentID: id, Capabilities: []api.Capability{{Action: action, Target: "counter"}}}); err != nil {
		o.t.Error(err)
		return
	}
	for ctx.Err() == nil {
		leases, err := o.client.Lease(ctx, api.LeaseRequest{AgentID: id, Max: 16, WaitSeconds: 1})
		if err != nil {
			continue
		}
		for _, l := range leases.Tasks {
			var subject struct {
				Key string `json:"idempotency_key"`
			}
			if err := json.Unmarshal(l.Context, &subject); err != nil || subject.Key == "" {
				o.t.Errorf("context %s: %v", l.Context, err)
			}
			result := "null"
			switch {
			case action == "undo":
				if err := count(o.counter, subject.Key+" undone\n"); err != nil {
					o.t.Error(err)
				}
			case strings.HasPrefix(subject.Key, "verify/"):
				result = fmt.Sprintf(`{"happened":%v}`, countLines(o.t, o.counter, subject.Key) > 0)
			}
			_, _ = o.client.Settle(ctx, id, []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: "complete", Result: json.RawMessage(result)}}) // the task is leased again if this is lost
		}
	}
}
