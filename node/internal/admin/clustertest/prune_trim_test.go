//go:build integration

package clustertest_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// fillWithBacklog fills the disk with tasks, and returns them and a client for the agent "worker".
func fillWithBacklog(c *nodetest.Cluster, size int) (backlog []string, cl *client.Client) {
	n := c.Nodes[0]
	fill(c, n, size, "disk_full", func(ids []string) { backlog = append(backlog, ids...) })
	registerGreedyWorker(c)
	return backlog, c.Client(client.Config{URLs: c.URLs(), Patience: 10 * time.Second})
}

func registerGreedyWorker(c *nodetest.Cluster) {
	m := nodetest.Manifest("worker", 4, "build:greedy")
	m.FleetID = "greedy"
	c.ExpectCode("", nodetest.Err(c.Nodes[0].Register(c.T().Context(), m)))
}

func saveStep(t *testing.T, cl *client.Client, l api.Lease, step api.StepRequest) error {
	return nodetest.Err(cl.SaveSteps(t.Context(), l.TaskID, api.StepsRequest{AgentID: "worker", Epoch: l.Epoch, Steps: []api.StepRequest{step}}))
}

// Under the default policy, a backlog that fills the disk drains, although its steps need many times the headroom.
// Results, files and keys stay.
func TestBacklogWithStepsDrains(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.SkipUnderRace(t)
	const size = 4 * inputBytes
	for name, o := range map[string]nodetest.Options{
		"budget": fourShards(small(3, node.DiskRefuse)),
		"volume": small(1, node.DiskRefuse, func(c *node.Config) {
			c.DiskBudgetBytes, c.DiskReserveBytes, c.FS = 4*budget, budget/2, volume{c.FS, func() int64 { return 3 * budget }}
		}),
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
				n, ctx, text, file := c.Nodes[0], t.Context(), randomInput(size), randomInput(8<<10)
				spec := api.TaskSpec{FleetID: "greedy", Action: "build", Target: "greedy", IdempotencyKey: "first", Input: fmt.Appendf(nil, `{"a":1,"b":%s}`, text)}
				spec.LeaseSeconds = 3600
				first := n.MustSubmit(spec)
				registerGreedyWorker(c)
				l := n.MustLease("worker") // now, because a task that finishes late need not be trimmed
				backlog, cl := fillWithBacklog(c, size)
				for i := range len(backlog) + 1 {
					if i > 0 {
						l = n.MustLease("worker")
					}
					err := errors.Join(
						saveStep(t, cl, l, api.StepRequest{Name: "value", Value: randomInput(size)}),
						saveStep(t, cl, l, api.StepRequest{Name: "child", Task: &api.TaskSpec{Action: "check", Target: "it", Input: file}}),
						nodetest.Err(cl.Signal(ctx, l.TaskID, api.SignalRequest{Name: "go", Key: "once", Value: file})),
						nodetest.Err(cl.PutFile(ctx, l.TaskID, "report", api.FileUpload{AgentID: "worker", Epoch: l.Epoch}, bytes.NewReader(file))))
					if err != nil {
						t.Fatalf("task %d of %d: %v", i, len(backlog), err)
					}
					n.MustComplete("worker", l, `"built"`)
					c.Advance(200 * time.Millisecond)
				}
				if task := n.MustTask(first); !task.Pruned || len(task.Input) > 0 || string(task.Result) != `"built"` {
					t.Errorf("pruned: %v, %d bytes of input, result %s", task.Pruned, len(task.Input), task.Result)
				}
				_, content, err := cl.OpenFile(ctx, first, "report")
				c.ExpectCode("", err)
				defer content.Close()
				if b, err := io.ReadAll(content); err != nil || !bytes.Equal(b, file) {
					t.Errorf("the file has %d bytes: %v", len(b), err)
				}
				if check := diskCheck(t, n, "early_deletion"); check.Status != "warn" {
					t.Errorf("%+v", check)
				}
				spec.Input = fmt.Appendf(nil, `{"b":%s,"a":1}`, text)
				if v, err := cl.Submit(ctx, spec); err != nil || v.TaskID != first {
					t.Errorf("repeating the key: %+v, %v", v, err)
				}
				c.VerifyLedgers()
			})
		})
	}
}

// If unfinished tasks take all the space, the error and the doctor say so. Small steps still pass, and a completion
// unblocks the others.
func TestExhaustedHeadroomIsExplained(t *testing.T) {
	nodetest.Run(t, small(1, node.DiskRefuse), func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		_, cl := fillWithBacklog(c, inputBytes)
		l := n.MustLease("worker")
		var err error
		for i := 0; err == nil; i++ {
			err = saveStep(t, cl, l, api.StepRequest{Name: fmt.Sprint(i), Value: randomInput(inputBytes)})
			c.Advance(100 * time.Millisecond)
		}
		if e, _ := errors.AsType[*api.Error](err); e == nil || !strings.Contains(e.Detail, "budget of 16 MiB") || !strings.Contains(e.Hint, "--disk-budget") {
			t.Fatal(err)
		}
		if check := diskCheck(t, n, "headroom"); check.Status != "fail" || !strings.Contains(check.Detail, "steps") {
			t.Errorf("%+v", check)
		}
		c.ExpectCode("", saveStep(t, cl, l, api.StepRequest{Name: "small", Value: json.RawMessage("1")}))
		if r := n.MustReserve(api.NewReservation{AgentID: "worker", FleetID: "greedy", Name: "deploy"}, 0); r.Error != nil {
			t.Errorf("reservation: %v", r.Error)
		}
		for i := 0; saveStep(t, cl, l, api.StepRequest{Name: fmt.Sprint("small", i), Value: randomInput(3900)}) == nil; i++ {
			if i*3900 > budget/4 {
				t.Fatal("small steps have no limit")
			}
			c.Advance(10 * time.Millisecond)
		}
		n.MustComplete("worker", l, "1")
		c.ExpectCode("", saveStep(t, cl, n.MustLease("worker"), api.StepRequest{Name: "large", Value: randomInput(inputBytes)}))
	})
}
