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

	mu        sync.Mutex // guards the fields below
	states    []string
	listed    int // tasks in all lists
	submitted int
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
	if r.Method == http.MethodPost {
		return c.submit(r), 0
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

// submit responds to a batch with the next tasks.
func (c *changingTasks) submit(r *http.Request) any {
	var batch []json.RawMessage
	_ = json.NewDecoder(r.Body).Decode(&batch) // the command reports missing verdicts
	var verdicts []api.SubmitVerdict
	for range batch {
		verdicts = append(verdicts, api.SubmitVerdict{TaskID: c.task(c.submitted).TaskID})
		c.submitted++
	}
	return map[string]any{"tasks": verdicts}
}

// wait runs `task wait` for all tasks.
func (c *changingTasks) wait(flags ...string) (exit int, stdout, stderr string) {
	args := append([]string{"task", "wait"}, flags...)
	for i := range c.states {
		args = append(args, c.task(i).TaskID)
	}
	return c.run("", args...)
}

// run runs a command against the node.
func (c *changingTasks) run(stdin string, args ...string) (exit int, stdout, stderr string) {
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
	var out, errs strings.Builder
	exit = run(append(args, "--api", server.URL), strings.NewReader(stdin), &out, &errs)
	return exit, out.String(), errs.String()
}

func TestWaitSeesARollbackDuringAnEarlierWait(t *testing.T) {
	const count = 300 // enough for a list
	for name, command := range map[string]func(*changingTasks) (int, string, string){
		"task wait": func(node *changingTasks) (int, string, string) { return node.wait() },
		"submit --lines": func(node *changingTasks) (int, string, string) {
			return node.run(strings.Repeat("line\n", count), "submit", "a:b", "--lines", "-", "--wait")
		},
		"submit --file": func(node *changingTasks) (int, string, string) {
			return node.run(strings.Repeat("{}\n", count), "submit", "a:b", "--file", "-", "--wait")
		},
	} {
		node := newChangingTasks(count, func(i int) bool { return i == 1 })
		node.onWait = func(states []string, i int) {
			states[i] = "completed"
			for later := 2; later < 22; later++ {
				states[later] = "rolled_back"
			}
		}
		const want = "280 completed, 20 did not complete\n"
		if exit, out, _ := command(node); exit != 1 || !strings.HasSuffix(out, want) || node.listed == 0 {
			t.Errorf("%s: exit %d, %q, %d tasks listed; want 1, %q and a list", name, exit, out, node.listed, want)
		}
	}
}

// Every wait discards a list, and the next list would have nearly the same tasks.
func TestWaitListsRarelyIfReadsKeepBlocking(t *testing.T) {
	const count = 1000
	for _, period := range []int{1, 2, 2 * minReadAhead} {
		node := newChangingTasks(count, func(i int) bool { return i%period == 0 })
		node.onWait = func(states []string, i int) { states[i] = "completed" }
		if exit, _, errs := node.wait(); exit != 0 || node.listed > 8*count {
			t.Errorf("one task in %d blocks: exit %d, %d tasks listed, %q; want 0 and at most %d", period, exit, node.listed, errs, 8*count)
		}
	}
}

func TestWaitExplainsATaskBeforeItsTimeout(t *testing.T) {
	t.Parallel()
	for name, running := range map[string]func(int) bool{
		"after finished tasks": func(i int) bool { return i == 299 },
		"after running tasks":  func(i int) bool { return i == 299 || i == 1 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node := newChangingTasks(300, running)
			node.onWait = func(states []string, _ int) { states[1] = "completed" }
			want := "waiting for task " + node.task(299).TaskID + " (ready: no worker)"
			if exit, _, errs := node.wait("--timeout", "3s"); exit != 1 || !strings.Contains(errs, want) {
				t.Errorf("exit %d, %q; want 1 and %q", exit, errs, want)
			}
		})
	}
}
