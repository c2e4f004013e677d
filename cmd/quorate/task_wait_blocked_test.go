package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// changingTasks is a fake node whose running tasks change only when a client waits for them.
type changingTasks struct {
	onWait func(states []string, i int) // may change states; if task i still runs, the request blocks

	mu     sync.Mutex // guards the fields below
	states []string
	listed int // tasks in all lists
}

func newChangingTasks(count int, running func(i int) bool) *changingTasks {
	c := &changingTasks{states: make([]string, count), onWait: func([]string, int) {}}
	for i := range count {
		c.states[i] = "completed"
		if running(i) {
			c.states[i] = "running"
		}
	}
	return c
}

func (c *changingTasks) task(i int) api.Task {
	t := api.Task{TaskID: fmt.Sprintf("t%026d", i), State: c.states[i], CreatedAt: time.UnixMilli(int64(i))}
	if t.State != "running" {
		t.CompletedAt = new(time.Unix(100, 0))
	}
	return t
}

// respond returns the body of a response, and how long to delay it.
func (c *changingTasks) respond(r *http.Request) (body any, delay time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if strings.HasSuffix(r.URL.Path, "/why") {
		return api.Why{State: "ready", Summary: "no worker"}, 0
	}
	if id, ok := strings.CutPrefix(r.URL.Path, "/v1/tasks/t"); ok {
		i, _ := strconv.Atoi(id)
		wait, _ := time.ParseDuration(r.FormValue("wait"))
		if wait > 0 && c.states[i] == "running" {
			c.onWait(c.states, i)
		}
		if c.states[i] == "running" {
			delay = wait
		}
		return c.task(i), delay
	}
	since, _ := time.Parse(time.RFC3339Nano, r.FormValue("since"))
	until, _ := time.Parse(time.RFC3339Nano, r.FormValue("until"))
	var page api.TaskPage
	for i := int(until.UnixMilli()) - 1; i >= int(since.UnixMilli()); i-- {
		if c.states[i] == "completed" {
			page.Tasks = append(page.Tasks, c.task(i))
			c.listed++
		}
	}
	return page, 0
}

// wait runs `task wait` for all tasks.
func (c *changingTasks) wait(t *testing.T, flags ...string) (exit int, stdout, stderr string) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, delay := c.respond(r)
		select {
		case <-time.After(delay):
		case <-r.Context().Done():
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(body)
	}))
	defer server.Close()
	args := append([]string{"task", "wait", "--api", server.URL}, flags...)
	for i := range c.states {
		args = append(args, c.task(i).TaskID)
	}
	var out, errs strings.Builder
	exit = run(args, strings.NewReader(""), &out, &errs)
	return exit, out.String(), errs.String()
}

func TestWaitSeesARollbackDuringAnEarlierWait(t *testing.T) {
	node := newChangingTasks(23, func(i int) bool { return i == 1 })
	node.onWait = func(states []string, i int) {
		states[i] = "completed"
		for later := 2; later < 22; later++ {
			states[later] = "rolled_back"
		}
	}
	const want = "3 completed, 20 did not complete\n"
	if exit, out, _ := node.wait(t); exit != 1 || out != want {
		t.Errorf("exit %d, %q; want 1, %q", exit, out, want)
	}
}

// Every wait discards a list, and the next list would have nearly the same tasks.
func TestWaitListsRarelyIfReadsKeepBlocking(t *testing.T) {
	const count = 1000
	for _, period := range []int{1, 2, 2 * minReadAhead} {
		node := newChangingTasks(count, func(i int) bool { return i%period == 0 })
		node.onWait = func(states []string, i int) { states[i] = "completed" }
		if exit, _, errs := node.wait(t); exit != 0 || node.listed > 8*count {
			t.Errorf("one task in %d blocks: exit %d, %d tasks listed, %q; want 0 and at most %d", period, exit, node.listed, errs, 8*count)
		}
	}
}

func TestWaitExplainsATaskBeforeItsTimeout(t *testing.T) {
	t.Parallel()
	for name, running := range map[string]func(int) bool{
		"after finished tasks": func(i int) bool { return i == 59 },
		"after running tasks":  func(i int) bool { return i == 59 || i == 1 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node := newChangingTasks(60, running)
			node.onWait = func(states []string, _ int) { states[1] = "completed" }
			want := "waiting for task " + node.task(59).TaskID + " (ready: no worker)"
			if exit, _, errs := node.wait(t, "--timeout", "3s"); exit != 1 || !strings.Contains(errs, want) {
				t.Errorf("exit %d, %q; want 1 and %q", exit, errs, want)
			}
		})
	}
}
