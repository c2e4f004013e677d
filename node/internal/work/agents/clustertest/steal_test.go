//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// An idle agent steals another's unstarted tasks, on the same node and across nodes. The audit log,
// Why, the task and the cluster status all report the steal.
func TestIdleSteals(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		for i, thief := range c.Nodes[:2] {
			checkSteal(c, thief, fmt.Sprint("do:it-", i))
		}
		c.VerifyLedgers()
	})
}

// An agent with a concurrency limit of 1 steals only one task.
func TestStealsUpToItsLimit(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		begun, release := make(chan struct{}, 10), make(chan struct{})
		defer close(release)
		hang := func(context.Context, *client.Task) (any, error) {
			<-release
			return nil, nil
		}
		c.StartWorker(c.ClientOf(n), client.WorkConfig{Manifest: nodetest.Manifest("busy", 0, "do:it"), Handler: hang, Concurrency: 1, Credit: 4})
		for k := range 4 {
			n.MustSubmit(api.TaskSpec{Action: "do", Target: "it", IdempotencyKey: fmt.Sprint(k)})
		}
		c.Eventually("all are held", func() error {
			if k := len(tasksHeldBy(c, "busy")); k != 4 {
				return fmt.Errorf("%d", k)
			}
			return nil
		})
		c.StartWorker(c.ClientOf(n), client.WorkConfig{Manifest: nodetest.Manifest("thief", 1, "do:it"), Concurrency: 1, Credit: 1,
			Handler: func(ctx context.Context, task *client.Task) (any, error) {
				begun <- struct{}{}
				return hang(ctx, task)
			}})
		select {
		case <-begun:
		case <-time.After(3 * time.Minute):
			t.Fatal("the idle agent started no task")
		}
		if list := tasksStolenBy(c, "thief"); len(list) != 1 {
			t.Errorf("%d were stolen", len(list))
		}
	})
}

// checkSteal lets an idle agent on the given node steal from a busy one on the first node.
func checkSteal(c *nodetest.Cluster, at *nodetest.Node, capability string) {
	t := c.T()
	const tasks = 9
	release := make(chan struct{})
	var once sync.Once
	free := func() { once.Do(func() { close(release) }) }
	defer free()
	handler := func(ctx context.Context, task *client.Task) (any, error) {
		select {
		case <-release:
		case <-ctx.Done():
		}
		return task.Epoch, context.Cause(ctx)
	}
	action, target, _ := api.SplitCapability(capability)
	busy, thief := "busy-"+target, "thief-"+target
	c.StartWorker(c.ClientOf(c.Nodes[0]), client.WorkConfig{Manifest: nodetest.Manifest(busy, 0, capability), Handler: handler, Concurrency: 1, Credit: tasks})
	var ids []string
	for k := range tasks {
		ids = append(ids, c.Nodes[2].MustSubmit(api.TaskSpec{Action: action, Target: target, IdempotencyKey: fmt.Sprint(capability, k)}))
	}
	hold := func(agent string, least int) {
		c.Eventually(agent+" holds its share", func() error {
			if n := len(tasksHeldBy(c, agent)); n < least {
				return fmt.Errorf("%d tasks", n)
			}
			return nil
		})
	}
	hold(busy, tasks)
	c.StartWorker(c.ClientOf(at), client.WorkConfig{Manifest: nodetest.Manifest(thief, 0, capability), Handler: handler, Concurrency: 1, Credit: 3})
	hold(thief, 1)
	stolen := slices.DeleteFunc(tasksHeldBy(c, thief), func(x api.Task) bool { return x.StolenFrom == "" })
	if len(stolen) == 0 {
		t.Fatal("the idle agent stole nothing")
	}
	for _, task := range stolen {
		if task.L5 != "STOLEN" && task.State == "assigned" || task.StolenFrom != busy {
			t.Errorf("%+v", task)
		}
		if w, err := c.Nodes[1].Why(t.Context(), task.TaskID); err != nil || !strings.HasPrefix(w.Summary, "stolen by "+thief+" (load ") || !strings.Contains(w.Summary, "from "+busy+" (load ") {
			t.Errorf("%v %+v", err, w)
		}
	}
	if len(tasksHeldBy(c, busy)) == 0 {
		t.Error("a started task was stolen")
	}
	free()
	for _, id := range ids {
		task, err := c.Nodes[0].Task(t.Context(), id, 60*time.Second)
		if err != nil || task.State != "completed" || task.Attempts != 1 {
			t.Errorf("%v %+v", err, task)
		}
	}
	for i := range stolen {
		checkStealRecords(c, &stolen[i], busy, thief)
	}
	v, err := c.Nodes[2].Cluster(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range v.Steals.Agents {
		if a.AgentID == thief && a.Stole >= 1 {
			return
		}
	}
	t.Errorf("steals in the cluster status: %+v", v.Steals)
}

// checkStealRecords checks the audit records of a stolen task.
func checkStealRecords(c *nodetest.Cluster, s *api.Task, busy, thief string) {
	t := c.T()
	t.Helper()
	var page api.RecordPage
	c.Eventually("the completion record", func() (err error) {
		page, err = c.Nodes[1].Audit(t.Context(), api.AuditFilter{Shard: -1, TaskID: s.TaskID, Limit: 100})
		if n := len(page.Records); err == nil && (n == 0 || page.Records[n-1].Verb != "complete") {
			err = fmt.Errorf("%d records", n)
		}
		return err
	})
	var verbs []string
	for _, r := range page.Records {
		if verbs = append(verbs, r.Verb); r.Verb == "stolen" && r.Epoch == s.Epoch && (r.AgentID != thief || r.StolenFrom != busy || r.StolenFromLoad <= 800 || r.StolenToLoad >= 800) {
			t.Errorf("%+v", r)
		}
		if r.Verb == "complete" && r.AgentID == thief && r.StolenFrom != busy {
			t.Errorf("%+v", r)
		}
	}
	if got := strings.Join(verbs, " "); !strings.HasPrefix(got, "submit stolen ") || strings.Count(got, "complete") != 1 { // the busy agent may steal it back
		t.Errorf("records of a stolen task: %s", got)
	}
}

// tasksStolenBy waits until an agent holds stolen tasks, and lists them.
func tasksStolenBy(c *nodetest.Cluster, thief string) (stolen []api.Task) {
	c.T().Helper()
	c.Eventually(thief+" steals", func() error {
		stolen = stolen[:0]
		for _, task := range tasksHeldBy(c, thief) {
			if task.StolenFrom != "" {
				stolen = append(stolen, task)
			}
		}
		if len(stolen) == 0 {
			return errors.New("nothing yet")
		}
		return nil
	})
	return stolen
}

// tasksHeldBy lists the tasks that an agent holds.
func tasksHeldBy(c *nodetest.Cluster, agent string) (out []api.Task) {
	c.T().Helper()
	page, err := c.Nodes[0].Tasks(c.T().Context(), api.TaskFilter{States: []string{"assigned", "running"}, Limit: 1000})
	if err != nil {
		c.T().Fatal(err)
	}
	for _, task := range page.Tasks {
		if task.AgentID == agent {
			out = append(out, task)
		}
	}
	return out
}
