//go:build e2e

package e2etest_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

const typescriptWorker = `
import { Worker, PermanentError } from "./dist/worker.js";

const worker = new Worker({
  urls: process.argv.slice(1), agentId: "js-1", capabilities: ["double:number", "hold:on"], credit: 2, log: console.log,
  handler: async (task) => {
    if (task.action === "hold") {
      task.progress("holding");
      await new Promise((done) => setTimeout(done, 1500));
      if (task.signal.aborted) throw task.signal.reason;
      return "held";
    }
    if (task.input.n < 0) throw new PermanentError("negative");
    return { n: 2 * task.input.n };
  },
});
process.once("SIGTERM", () => worker.stop());
await worker.run();
console.log("done");
`

// typescriptBuilt compiles the TypeScript client once per test process.
var typescriptBuilt = sync.OnceValues(func() ([]byte, error) {
	build := exec.Command(filepath.Join("node_modules", ".bin", "tsc"))
	build.Dir = filepath.Join("..", "..", "..", "client", "typescript")
	return build.CombinedOutput()
})

// typescriptCommand compiles the TypeScript client. run returns a command that runs source with the
// given URLs.
func typescriptCommand(t *testing.T, source string) (run func(urls ...string) *exec.Cmd) {
	dir := filepath.Join("..", "..", "..", "client", "typescript")
	program, err := exec.LookPath("node")
	if err == nil {
		_, err = os.Stat(filepath.Join(dir, "node_modules", ".bin", "tsc"))
	}
	if err != nil {
		// Node.js and the npm packages are optional.
		t.Skipf("the TypeScript worker was not run: %v; it needs node, and npm ci in node/client/typescript", err)
	}
	if out, err := typescriptBuilt(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return func(urls ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), program, append([]string{"--input-type=module", "-e", source}, urls...)...)
		cmd.Dir = dir
		return cmd
	}
}

// The TypeScript worker completes and fails tasks, returns recalled tasks that it has not started,
// fails over to another node and drains.
func TestTypeScriptWorker(t *testing.T) {
	t.Parallel()
	run := typescriptCommand(t, typescriptWorker)
	t.Run("follows", func(t *testing.T) { checkWorkerFailover(t, func(url string) *exec.Cmd { return run(url) }) })
	c := realtime.Start(t, 3, nil)
	var urls []string
	for _, n := range c.Nodes {
		urls = append(urls, "http://"+n.APIAddr())
	}
	cmd := run(urls...)
	startLogged(t, cmd)
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	defer func() { _ = cmd.Process.Kill() }()
	for _, i := range []int{1, 21, -1} {
		id := c.Submit(c.Nodes[0], api.TaskSpec{Action: "double", Target: "number", Input: json.RawMessage(fmt.Sprintf(`{"n":%d}`, i))})
		task, err := c.Nodes[1].Task(t.Context(), id, 60*time.Second)
		want := fmt.Sprintf(`{"n":%d}`, 2*i)
		switch {
		case err != nil:
			t.Fatal(err)
		case i < 0 && (task.State != "failed" || task.LastError != "Error: negative" || task.Attempts != 1):
			t.Errorf("%s after %d attempts: %s", task.State, task.Attempts, task.LastError)
		case i > 0 && (task.State != "completed" || string(task.Result) != want):
			t.Errorf("%s: %s, want %s", task.State, task.Result, want)
		}
	}
	at := connectedAt(c, "js-1")
	long := c.Submit(at, api.TaskSpec{Action: "hold", Target: "on", IdempotencyKey: "long"})
	c.AwaitState(long, "running")
	recallUnstarted(c, at, long)
	for i, n := range c.Nodes {
		if n == at {
			c.Nodes = append(c.Nodes[:i:i], c.Nodes[i+1:]...)
		}
	}
	if err := at.Close(); err != nil {
		t.Error(err)
	}
	if task, err := c.Nodes[0].Task(t.Context(), long, 60*time.Second); err != nil || task.State != "completed" || task.Attempts != 1 || string(task.Result) != `"held"` {
		t.Errorf("%s after %d attempts, %s: %v", task.State, task.Attempts, task.LastError, err)
	}
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-ended:
		if err != nil {
			t.Errorf("the worker ended with %v", err)
		}
	case <-time.After(3 * time.Minute):
		t.Error("the worker does not end")
	}
}

const badTaskTypeScriptWorker = `
import { Worker } from "./dist/worker.js";

let release;
const released = new Promise((done) => { release = done; });
process.stdin.once("data", release);
const circle = {};
circle.circle = circle;
const odd = {
  nan: () => ({ n: NaN }), "a function": () => () => 1, bigint: () => 1n, circle: () => circle,
  large: () => "x".repeat(1 << 21), vast: () => "x".repeat(9 << 20),
  wordless: () => { throw Object.create(null); }, nothing: () => { throw undefined; },
  held: () => released.then(() => "late"),
};
const worker = new Worker({
  urls: process.argv.slice(1), agentId: "odd", capabilities: ["odd:task"], log: console.log,
  handler: (task) => (odd[task.input] ?? (() => "done"))(),
});
process.once("SIGTERM", () => worker.stop());
await worker.run();
`

// No task can terminate the TypeScript worker.
func TestTypeScriptWorkerSurvivesBadTasks(t *testing.T) {
	t.Parallel()
	run := typescriptCommand(t, badTaskTypeScriptWorker)
	c := realtime.Start(t, 1, func(cfg *node.Config) { realtime.Single(cfg); cfg.AutoApprove = []string{"odd:*"} })
	cmd := run("http://" + c.Nodes[0].APIAddr())
	checkBadTasksInProcess(c, cmd, []badTask{
		{`"nan"`, "", "failed", "the result is not JSON: TypeError: NaN", ""},
		{`"a function"`, "", "failed", "the result is not JSON", ""},
		{`"bigint"`, "", "failed", "the result is not JSON", ""},
		{`"circle"`, "", "failed", "the result is not JSON", ""},
		{`"large"`, "", "failed", "the result was refused", ""},
		{`"vast"`, "", "failed", "no node takes more", ""},
		{`"nan"`, "exactly_once", "completed", "", `{"result_not_encodable":true}`},
		{`"large"`, "exactly_once", "completed", "", `{"result_too_large":true}`},
		{`"wordless"`, "", "failed", "a object was thrown", ""},
		{`"nothing"`, "", "failed", "undefined", ""},
	})
}

// connectedAt returns the node that has an agent's session.
func connectedAt(c *realtime.Cluster, agent string) (at *node.Node) {
	c.T.Helper()
	c.Eventually(agent+" connected", func() error {
		for _, n := range c.Nodes {
			if realtime.CoreOf(n).Agents.Sessions.Connected(agent) {
				at = n
				return nil
			}
		}
		return errors.New("nowhere")
	})
	return at
}

// recallUnstarted gives js-1 a second task and recalls both. The started task stays, and another
// agent gets the second.
func recallUnstarted(c *realtime.Cluster, at *node.Node, begun string) {
	c.T.Helper()
	second := c.Submit(at, api.TaskSpec{Action: "double", Target: "number", IdempotencyKey: "second", Input: []byte(`{"n":4}`)})
	c.Eventually("pushed", func() error {
		if x := c.Task(at, second); x.AgentID != "js-1" {
			return errors.New(x.State)
		}
		return nil
	})
	other := c.OpenWork(at, "other", "", "double:number")
	if !realtime.CoreOf(at).Agents.Sessions.Recall("js-1", []api.Held{{TaskID: begun, Epoch: c.Task(at, begun).Epoch}, {TaskID: second, Epoch: c.Task(at, second).Epoch}}) {
		c.T.Fatal("not connected")
	}
	h := c.Taken(other)
	if h.TaskID != second {
		c.T.Errorf("got %s, want %s", h.TaskID, second)
	}
	if vs, err := other.Settle(c.T.Context(), []api.Settlement{{TaskID: h.TaskID, Epoch: h.Epoch, Verdict: "complete"}}); err != nil || vs[0].Error != nil {
		c.T.Errorf("%+v, %v", vs, err)
	}
}
