//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// startWithPriority submits a job and leases it.
func startWithPriority(c *nodetest.Cluster, priority string) holder {
	task := job
	task.Priority = priority
	c.Submit(task)
	return take(c, "a", "run:job")
}

func TestChildrenInheritThePriority(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := startWithPriority(c, "critical")
		priorityOf := func(id string) string { return c.Task(id).Priority }
		h.call(child("first", "0"))
		expect(t, "a grandchild's priority", priorityOf(take(c, "b", "run:part").call(child("below", "0"))), "critical")
		expect(t, "an effect's priority", priorityOf(h.call(payment("pay", ""))), "critical")
		var items []api.StepRequest
		for i := range 8 { // keys spread the children over the shards
			item := child(fmt.Sprintf("map[%d]", i), strconv.Itoa(i))
			item.Task.IdempotencyKey = item.Name
			item.Detached = i%2 == 0
			items = append(items, item)
		}
		for _, step := range h.save(items...) {
			expect(t, "the priority of "+step.Name, c.AwaitState(step.TaskID, "ready").Priority, "critical")
		}

		batch := []api.TaskSpec{job, job, job, job}
		batch[0].ParentTaskID = h.TaskID
		batch[1].ParentTaskID = h.TaskID
		batch[1].Priority = "normal"
		batch[3].CreatorTaskID = h.TaskID
		for i, v := range must(h.cl.SubmitBatch(t.Context(), batch))(t) {
			expect(t, fmt.Sprint("the priority of submission ", i), priorityOf(v.TaskID), []string{"critical", "normal", "normal", "critical"}[i])
		}
		c.VerifyLedgers()
	})
}

func TestCallAndDeclarationOverrideTheInheritedPriority(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := startWithPriority(c, "critical")
		c.Register("b", "run:part")
		declared := []api.Declaration{{Action: "run", Target: "part", Priority: "low"}}
		must(h.cl.DeclareHandlers(t.Context(), api.DeclareHandlersRequest{AgentID: "b", Declarations: declared}))(t)
		expect(t, "the declared priority", c.Task(h.call(child("declared", "1"))).Priority, "low")
		explicit := child("explicit", "2")
		explicit.Task.Priority = "high"
		expect(t, "the call's priority", c.Task(h.call(explicit)).Priority, "high")
	})
}

func TestInheritedPriorityOutlastsContinuationAndFork(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		startWithPriority(c, "low").call(child("loop", "1"))
		h := take(c, "b", "run:part")
		must(h.cl.Continue(t.Context(), h.TaskID, api.ContinueRequest{AgentID: h.agent, Epoch: h.Epoch}))(t)
		h.Lease = c.Lease(h.agent)
		expect(t, "the continuation's priority", h.Priority, "low")
		h.complete("1")
		expect(t, "the fork's priority", must(h.cl.Fork(t.Context(), h.TaskID, api.ForkRequest{}))(t).Priority, "low")
	})
}

func TestUndoOfACriticalTaskIsCritical(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		for priority, want := range map[string]string{"low": "high", "critical": "critical"} {
			h := startWithPriority(c, priority)
			h.save(undo("hotel"), value("hotel", "1"))
			h.fail("no")
			u := take(c, "undoer", "undo:it")
			expect(t, "the priority of the undo of a "+priority+" task", u.Priority, want)
			u.complete("null")
		}
	})
}

func TestChildrenFromBeforeInheritanceAreReplayed(t *testing.T) {
	var format atomic.Uint32
	format.Store(ledger.Format4)
	options := nodetest.Options{Shards: 4, MaxFormat: func(string) uint8 { return uint8(format.Load()) }}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		h := startWithPriority(c, "critical")
		step := child("old", "1")
		step.Task.IdempotencyKey = "step"
		task := api.TaskSpec{Action: "run", Target: "part", ParentTaskID: h.TaskID, IdempotencyKey: "task", Input: json.RawMessage(`{"a":1,"b":2}`)}
		called := h.call(step)
		submitted := c.Submit(task)
		expect(t, "the priority before the upgrade", c.Task(submitted).Priority, "normal")

		format.Store(ledger.FormatNow)
		c.Eventually("inheritance", func() error {
			must(h.cl.Renew(t.Context(), h.TaskID, api.Claim{AgentID: h.agent, Epoch: h.Epoch}))(t)
			if got := c.Task(c.Submit(api.TaskSpec{Action: "run", Target: "new", ParentTaskID: h.TaskID})).Priority; got != "critical" {
				return fmt.Errorf("a new child is %s", got)
			}
			return nil
		})
		expect(t, "the replayed step's task", h.call(step), called)
		step.Name = "renamed"
		expect(t, "the task of a step with the same key", h.call(step), called)
		expect(t, "the repeated submission", c.Submit(task), submitted)
		task.Input = json.RawMessage(`{"b":2,"a":1}`)
		expect(t, "the equivalent submission", c.Submit(task), submitted)
	})
}
