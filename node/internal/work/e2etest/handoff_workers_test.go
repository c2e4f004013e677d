//go:build e2e

package e2etest_test

import (
	"context"
	"encoding/json"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// A Go handler hands off its task. The receiver gets the context, and the sender's result is
// discarded.
func TestGoWorkersHandOver(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 3, nil)
	giver, err := client.New(client.Config{URLs: []string{"http://" + c.Nodes[0].APIAddr()}})
	if err != nil {
		t.Fatal(err)
	}
	defer giver.Close()
	helper(c, "help:writers")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	handed := make(chan api.Handoff, 1)
	go func() {
		_ = giver.Work(ctx, realtime.Manifest("ada", 1, "write:report"), func(ctx context.Context, task *client.Task) (any, error) { // ends with the test
			h, err := giver.HandOver(ctx, task, api.Offer{ToCapability: "help:writers", Context: api.Pack{Description: "the summary is missing"}})
			if err != nil {
				t.Error(err)
			}
			handed <- h
			return "mine", nil
		})
	}()
	checkHandoff(c, "ada")
	if h := <-handed; h.State != api.HandoffAccepted || h.To != "helper" {
		t.Errorf("the sender got %+v", h)
	}
}

// helper starts an agent on another node that accepts handoffs and returns their context.
func helper(c *realtime.Cluster, can string) {
	m := realtime.Manifest("helper", 1, can)
	m.Handoffs = true
	if _, err := c.Nodes[0].Register(c.T.Context(), m); err != nil {
		c.T.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- c.Nodes[1].Work(ctx, m, func(_ context.Context, task *client.Task) (any, error) { return task.Handoff, nil })
	}()
	c.T.Cleanup(func() {
		stop()
		<-done
	})
}

// checkHandoff submits a task and checks that sender hands it off to the helper.
func checkHandoff(c *realtime.Cluster, sender string) {
	c.T.Helper()
	id := c.Submit(c.Nodes[2], api.TaskSpec{Action: "write", Target: "report"})
	task, err := c.Nodes[2].Task(c.T.Context(), id, 60*time.Second)
	if err != nil || task.State != "completed" || task.AgentID != "helper" || task.Attempts != 1 {
		c.T.Fatalf("%+v, %v", task, err)
	}
	var told api.Told
	if err := json.Unmarshal(task.Result, &told); err != nil || told.WrittenBy != sender || !strings.Contains(string(told.Context), "the summary is missing") {
		c.T.Errorf("the helper got %s, %v", task.Result, err)
	}
}

const pythonSender = `
import sys
sys.path.insert(0, "../../../client/python")
from quorate_worker import Worker

def write(task):
    assert worker.hand_over(task, {"task_description": "the summary is missing"}, to_capability="help:writers")
    return "mine"

worker = Worker(sys.argv[1], "py-ada", ["write:report"], write)
worker.run()
`

const pythonReceiver = `
import sys
sys.path.insert(0, "../../../client/python")
from quorate_worker import Worker
Worker(sys.argv[1], "helper", ["help:writers"], lambda task: task["handoff"], takes_handoffs=True).run()
`

// One Python worker hands off a task to another.
func TestPythonWorkersHandOver(t *testing.T) {
	t.Parallel()
	python, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("python3 is not installed: the Python worker was not run") // optional tool
	}
	c := realtime.Start(t, 3, nil)
	run := func(program string, n *node.Node) {
		cmd := exec.CommandContext(t.Context(), python, "-B", "-c", program, "http://"+n.APIAddr())
		startLogged(t, cmd)
		t.Cleanup(func() {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		})
	}
	run(pythonReceiver, c.Nodes[1])
	c.Eventually("the receiver to register", func() error {
		_, err := c.Nodes[0].Agent(t.Context(), "helper")
		return err
	})
	run(pythonSender, c.Nodes[0])
	checkHandoff(c, "py-ada")
}

const typescriptPair = `
import { Worker } from "./dist/worker.js";
const [taker, giver] = process.argv.slice(1);
const helper = new Worker({ urls: [taker], agentId: "helper", capabilities: ["help:writers"], takesHandoffs: true, log: console.log,
  handler: (task) => ({ written_by: task.handoff.writtenBy, context: task.handoff.context }) });
const ada = new Worker({ urls: [giver], agentId: "js-ada", capabilities: ["write:report"], log: console.log,
  handler: async (task) => {
    if (!(await task.handOver({ task_description: "the summary is missing" }, { capability: "help:writers" }))) throw new Error("nobody took it");
    return "mine";
  } });
void helper.run();
await ada.run();
`

// One TypeScript worker hands off a task to another.
func TestTypeScriptWorkersHandOver(t *testing.T) {
	t.Parallel()
	run := typescriptCommand(t, typescriptPair)
	c := realtime.Start(t, 3, nil)
	cmd := run("http://"+c.Nodes[1].APIAddr(), "http://"+c.Nodes[0].APIAddr())
	startLogged(t, cmd)
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	c.Eventually("the receiver to register", func() error {
		_, err := c.Nodes[0].Agent(t.Context(), "helper")
		return err
	})
	checkHandoff(c, "js-ada")
}
