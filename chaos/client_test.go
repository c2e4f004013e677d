//go:build e2e

package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"go.uber.org/goleak"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// clientBurst is how many tasks each submission method sends at a time. The node is killed after
// clientKillAt of them.
const (
	clientBurst  = 20
	clientBursts = 12
	clientKillAt = 4
)

// clientUse is a program that uses the client while its node is killed.
type clientUse struct {
	t      *testing.T
	c      *client.Client
	framed *client.Client // uses framed connections
	mu     sync.Mutex
	ids    []string       // acknowledged tasks, from all submission methods
	calls  map[string]int // handler calls, by task
	events map[string]int // completions seen, by task
	first  chan struct{}  // closed when the event stream has started
}

// TestClientFailsOverWhenItsNodeIsKilled kills a client's node during Submit, SubmitBatch, a Submitter, Work and
// Events. Each must fail over. Every acknowledged task finishes once and produces one event, and
// the client leaks nothing.
func TestClientFailsOverWhenItsNodeIsKilled(t *testing.T) {
	before := goleak.IgnoreCurrent()
	cluster := startThreeNodes(t)
	u := &clientUse{t: t, calls: map[string]int{}, events: map[string]int{}, first: make(chan struct{})}
	var err error
	if u.c, err = client.New(client.Config{URLs: cluster.URLs(), Actor: "program"}); err != nil {
		t.Fatal(err)
	}
	if u.framed, err = client.New(client.Config{URLs: cluster.URLs(), Actor: "program", Lines: true}); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithTimeout(t.Context(), 3*eventWait)
	defer stop()
	follow, unfollow := context.WithCancel(ctx)
	var following, working sync.WaitGroup
	following.Go(func() { u.follow(follow) })
	<-u.first
	work, stopWork := context.WithCancel(ctx)
	for i := range 6 { // names distribute them across the nodes
		working.Go(func() { u.work(work, []*client.Client{u.c, u.framed}[i%2], fmt.Sprint("w", i)) })
	}

	kill := make(chan struct{})
	var submitting sync.WaitGroup
	submitting.Go(func() { u.submit(ctx, "one", nil, u.one) })
	submitting.Go(func() { u.submit(ctx, "batch", sync.OnceFunc(func() { close(kill) }), u.c.SubmitBatch) })
	s := u.framed.Submitter()
	submitting.Go(func() { u.submit(ctx, "stream", nil, s.Submit) })
	<-kill
	cluster.Nodes()[0].Kill() // the node that the client is using
	submitting.Wait()
	s.Close()

	u.checkCompletions(ctx)
	unfollow()
	following.Wait()
	stopWork()
	working.Wait()
	u.c.Close()
	u.framed.Close()
	cluster.Close()
	goleak.VerifyNone(t, before)
}

// one submits tasks one at a time.
func (u *clientUse) one(ctx context.Context, specs []api.TaskSpec) (out []api.SubmitVerdict, err error) {
	for _, s := range specs {
		v, err := u.c.Submit(ctx, s)
		if err != nil {
			return nil, err
		}
		out = append(out, v)
	}
	return out, nil
}

// submit submits bursts of tasks and signals kill partway through.
func (u *clientUse) submit(ctx context.Context, name string, kill func(), by func(context.Context, []api.TaskSpec) ([]api.SubmitVerdict, error)) {
	if kill != nil {
		defer kill() // even after an early failure
	}
	for burst := range clientBursts {
		if kill != nil && burst == clientKillAt {
			kill()
		}
		specs := make([]api.TaskSpec, clientBurst)
		for i := range specs {
			specs[i] = api.TaskSpec{Action: "do", Target: "it", IdempotencyKey: fmt.Sprint(name, burst, "-", i), LeaseSeconds: 5}
		}
		verdicts, err := by(ctx, specs)
		if err != nil || len(verdicts) != len(specs) {
			u.t.Errorf("%s: %v, %d verdicts", name, err, len(verdicts))
			return
		}
		u.mu.Lock()
		for _, v := range verdicts {
			if v.Error != nil {
				u.t.Errorf("%s: %v", name, v.Error)
			}
			u.ids = append(u.ids, v.TaskID)
		}
		u.mu.Unlock()
	}
}

func (u *clientUse) work(ctx context.Context, c *client.Client, agent string) {
	m := api.Manifest{AgentID: agent, MaxTasks: 4, Capabilities: []api.Capability{{Action: "do", Target: "it"}}}
	err := c.Work(ctx, m, func(_ context.Context, t *client.Task) (any, error) {
		u.mu.Lock()
		u.calls[t.TaskID]++
		u.mu.Unlock()
		return agent, nil
	})
	if err != nil {
		u.t.Errorf("%s: %v", agent, err)
	}
}

// follow counts task completion events from now on.
func (u *clientUse) follow(ctx context.Context) {
	if _, err := u.c.Submit(ctx, api.TaskSpec{Action: "nobody", Target: "can"}); err != nil {
		u.t.Error(err)
	}
	started := false
	defer func() {
		if !started {
			close(u.first)
		}
	}()
	err := u.c.Events(ctx, "start", func(ev api.Event) error {
		u.mu.Lock()
		defer u.mu.Unlock()
		if ev.Record.Verb == "complete" {
			u.events[ev.Record.TaskID]++
		}
		if !started {
			started = true
			close(u.first)
		}
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		u.t.Errorf("events: %v", err)
	}
}

// checkCompletions waits for every acknowledged task's completion event and checks for duplicates.
func (u *clientUse) checkCompletions(ctx context.Context) {
	u.mu.Lock()
	ids := slices.Clone(u.ids)
	u.mu.Unlock()
	if want := 3 * clientBursts * clientBurst; len(ids) != want {
		u.t.Errorf("%d tasks were acknowledged, want %d", len(ids), want)
	}
	for _, id := range ids {
		task, err := u.c.Wait(ctx, id)
		if err != nil || task.State != "completed" {
			u.t.Fatalf("%s: %s, %v", id, task.State, err)
		}
		u.mu.Lock()
		if n := u.calls[id]; n < 1 || n > task.Attempts {
			u.t.Errorf("%s was performed %d times in %d attempts", id, n, task.Attempts)
		}
		u.mu.Unlock()
	}
	slices.Sort(ids)
	if n := len(slices.Compact(ids)); n != 3*clientBursts*clientBurst {
		u.t.Errorf("%d distinct task IDs", n)
	}
	await(u.t, "every completion event has arrived", func(context.Context) (bool, error) {
		u.mu.Lock()
		defer u.mu.Unlock()
		return len(u.events) >= len(u.calls), nil
	})
	u.mu.Lock()
	defer u.mu.Unlock()
	for id, n := range u.events {
		if n != 1 {
			u.t.Errorf("the completion of %s was delivered %d times", id, n)
		}
	}
}
