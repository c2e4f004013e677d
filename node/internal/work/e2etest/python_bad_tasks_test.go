//go:build e2e

package e2etest_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// badTask is a task whose handler misbehaves, and its expected outcome.
type badTask struct {
	kind      string // the task's input
	guarantee string
	state     string
	errorHas  string
	result    string
}

// checkBadTasks gives a worker with capability odd:task each odd task, then one that is canceled while
// running, then a normal one. release unblocks the handler of "held".
func checkBadTasks(c *realtime.Cluster, n *node.Node, odd []badTask, release func()) {
	c.T.Helper()
	none := 0
	submit := func(kind, guarantee string) string {
		spec := api.TaskSpec{Action: "odd", Target: "task", Input: json.RawMessage(kind), Guarantee: guarantee, IdempotencyKey: kind + guarantee, RetryPolicy: &api.RetryPolicy{MaxRetries: &none}}
		if guarantee != "" {
			spec.Rollback = json.RawMessage(`{"action":"undo"}`)
		}
		return c.Submit(n, spec)
	}
	for _, x := range odd {
		id := submit(x.kind, x.guarantee)
		task, err := n.Task(c.T.Context(), id, 60*time.Second)
		if err != nil {
			c.T.Fatal(err)
		}
		if task.State != x.state || task.Attempts != 1 || !strings.Contains(task.LastError, x.errorHas) || string(task.Result) != x.result {
			c.T.Errorf("%s: %s after %d attempts, error %q, result %.80s; want %s, %q, %s", x.kind, task.State, task.Attempts, task.LastError, task.Result, x.state, x.errorHas, x.result)
		}
	}
	held := submit(`"held"`, "")
	c.Eventually("it is held", func() error {
		if x := c.Task(n, held); x.State != "running" {
			return errors.New(x.State)
		}
		return nil
	})
	if _, err := n.Cancel(c.T.Context(), held, "test", "not wanted any more"); err != nil {
		c.T.Fatal(err)
	}
	release()
	last := submit(`"plain"`, "")
	if task, err := n.Task(c.T.Context(), last, 60*time.Second); err != nil || task.State != "completed" || string(task.Result) != `"done"` {
		c.T.Errorf("the next task: %s, %s: %v", task.State, task.LastError, err)
	}
	if x := c.Task(n, held); x.State != "cancelled" {
		c.T.Errorf("the canceled task is %s", x.State)
	}
}

// checkBadTasksInProcess runs checkBadTasks on a worker process. A line on its standard input releases the held
// task.
func checkBadTasksInProcess(c *realtime.Cluster, cmd *exec.Cmd, odd []badTask) {
	c.T.Helper()
	in, err := cmd.StdinPipe()
	if err != nil {
		c.T.Fatal(err)
	}
	startLogged(c.T, cmd)
	defer func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // reports the kill
	}()
	checkBadTasks(c, c.Nodes[0], odd, func() { fmt.Fprintln(in) })
}

const badTaskPythonWorker = `
import sys
sys.path.insert(0, "../../../client/python")
from quorate_worker import Worker

class Unspeakable(Exception):
    def __repr__(self):
        raise ValueError("no word of it")

def odd(task):
    kind = task["input"]
    if kind == "held":
        sys.stdin.readline()
    if kind == "exits":
        sys.exit("usage: odd")
    if kind == "unspeakable":
        raise Unspeakable()
    deep = []
    for _ in range(100000):
        deep = [deep]
    return {"nan": float("nan"), "a set": {1}, "bytes": b"x", "deep": deep, "large": "x" * (1 << 21), "vast": "x" * (9 << 20)}.get(kind, "done")

Worker(sys.argv[1], "odd", ["odd:task"], odd).run()
`

// No task can terminate the Python worker. An outcome that cannot be reported fails the task with
// the reason, and the outcome of a canceled task is discarded.
func TestPythonWorkerSurvivesBadTasks(t *testing.T) {
	t.Parallel()
	python, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("python3 is not installed: the Python worker was not run") // optional tool
	}
	c := realtime.Start(t, 1, func(cfg *node.Config) { realtime.Single(cfg); cfg.AutoApprove = []string{"odd:*"} })
	cmd := exec.CommandContext(t.Context(), python, "-B", "-c", badTaskPythonWorker, "http://"+c.Nodes[0].APIAddr())
	checkBadTasksInProcess(c, cmd, []badTask{
		{`"nan"`, "", "failed", "the result is not JSON: ValueError", ""},
		{`"a set"`, "", "failed", "the result is not JSON: TypeError", ""},
		{`"bytes"`, "", "failed", "the result is not JSON", ""},
		{`"deep"`, "", "failed", "the result is not JSON: RecursionError", ""},
		{`"large"`, "", "failed", "the result was refused", ""},
		{`"vast"`, "", "failed", "no node takes more", ""},
		{`"nan"`, "exactly_once", "completed", "", `{"result_not_encodable": true}`},
		{`"large"`, "exactly_once", "completed", "", `{"result_too_large": true}`},
		{`"exits"`, "", "failed", "SystemExit('usage: odd')", ""},
		{`"unspeakable"`, "", "failed", "Unspeakable", ""},
	})
}
