//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// undo declares an undo task whose input is the step's name.
func undo(step string) api.StepRequest {
	return api.StepRequest{Name: step + api.UndoSuffix, Undo: true, Fingerprint: step,
		Task: &api.TaskSpec{Action: "undo", Target: "it", Input: json.RawMessage(`"` + step + `"`)}}
}

// expectUndos performs the undo tasks of the given steps, and waits for the end of the rollback.
func (h holder) expectUndos(steps ...string) api.Task {
	h.c.T().Helper()
	for _, step := range steps {
		u := take(h.c, "undoer", "undo:it")
		expect(h.c.T(), "the next undo", string(u.Input), `"`+step+`"`)
		u.complete("null")
	}
	return h.c.AwaitState(h.TaskID, "rolled_back")
}

// effect calls an effect with a key, approves it and leases it.
func (h holder) effect(name, key string) holder {
	h.c.T().Helper()
	id := h.call(payment(name, key))
	h.c.AwaitState(id, "awaiting_approval")
	must(h.cl.Approve(h.c.T().Context(), id, api.Judgement{By: "lead"}))(h.c.T())
	return take(h.c, "bank", "pay:bank")
}

// again retries the task and leases it.
func (h *holder) again() {
	h.c.T().Helper()
	must(h.cl.Retry(h.c.T().Context(), h.TaskID))(h.c.T())
	h.Lease = h.c.Lease(h.agent)
}

func (h holder) cancel() { must(h.cl.Cancel(h.c.T().Context(), h.TaskID, ""))(h.c.T()) }

func TestUndoRunsNewestFirstAfterEveryEnd(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		for cause, end := range map[string]func(holder){
			"failed":    func(h holder) { h.fail("no") },
			"cancelled": holder.cancel,
			"timed_out": func(holder) { c.RestartAll() },
		} {
			spec := job
			spec.Deadline = new(time.Now().Add(20 * time.Second))
			c.Submit(spec)
			h := take(c, "a", "run:job")
			h.save(undo("hotel"), value("hotel", "1"), value("flight", "2"), undo("flight"))
			end(h)
			got := h.expectUndos("flight", "hotel")
			expect(t, "the cause", got.UndoCause, cause)
			expect(t, cause+": dead_letter", got.DeadLetter, cause != "cancelled")
			c.ExpectCode("stale_lease", nodetest.Err(h.try(value("late", "3"))))
		}
		c.VerifyLedgers()
	})
}

func TestRetryRepeatsWhatWasUndone(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(value("plan", "1"))
		var mail string
		for _, key := range []string{"o7", "o7~2", "o7~3"} {
			h.save(undo("charge"))
			charge := h.effect("charge", "o7")
			expect(t, "the charge's key", charge.IdempotencyKey, key)
			charge.complete("1")
			if mail == "" {
				mail = h.pay("mail", "1")
			}
			expect(t, "the effect without an undo", h.call(paying("mail", "1")), mail)
			h.fail("no")
			h.expectUndos("charge")
			expect(t, "the charge", c.Task(charge.TaskID).State, "rolled_back")
			h.again()
			expect(t, "the steps", h.names(), "mail plan")
		}
		expect(t, "the round", h.KeptSteps.Round, 4)
		h.complete("1")
		expect(t, "the key of another workflow", start(c).effect("charge", "o7").IdempotencyKey, "o7~4")
	})
}

func TestUndoWaitsForWorkInProgress(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		for _, happens := range []bool{true, false} {
			h := start(c)
			h.save(undo("charge"))
			charge := h.effect("charge", "")
			h.cancel()
			c.AwaitState(charge.TaskID, "unknown")
			expect(t, "the undo task during the effect", c.Task(h.TaskID).RollbackTaskID, "")
			if happens {
				charge.complete("1")
				h.expectUndos("charge")
			} else {
				charge.fail("declined")
				h.expectUndos()
			}
		}
		h := start(c)
		h.save(undo("sandbox"))
		h.cancel()
		c.Advance(10 * time.Second)
		id := c.Task(h.TaskID).RollbackTaskID
		expect(t, "the undo task during the function", c.Task(id).State, "submitted")
		c.ExpectCode("stale_lease", nodetest.Err(h.cl.Suspend(t.Context(), h.TaskID, api.SuspendRequest{AgentID: h.agent, Epoch: h.Epoch})))
		c.Advance(2 * time.Second)
		expect(t, "the undo task after the holder has stopped", c.Task(id).State, "ready")
	})
}

func TestUndoDescendsToChildren(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		run := func(suffix string) (own, covered holder) {
			own = h.enter("own", "1")
			own.save(undo("charge"))
			a := own.effect("charge", "a")
			a.complete("1")
			own.complete("1")
			h.save(undo("covered"))
			covered = h.enter("covered", "2")
			b := covered.effect("charge", "b")
			b.complete("1")
			covered.await("charge")
			covered.complete("1")
			expect(t, "the keys", a.IdempotencyKey+b.IdempotencyKey, "a"+suffix+"b"+suffix)
			h.await("own")
			h.fail("no")
			h.expectUndos("covered", "charge")
			return own, covered
		}
		own, covered := run("")
		expect(t, "the dead letters", deadLetters(c), h.TaskID)
		expect(t, "the task that a retry of the child requeues", must(h.cl.Retry(t.Context(), own.TaskID))(t).TaskID, h.TaskID)
		h.again()
		resumed, replaced := run("~2")
		expect(t, "the child with its own undo", resumed.TaskID, own.TaskID)
		distinct(t, covered.TaskID, replaced.TaskID)
		c.VerifyLedgers()
	})
}

func TestFailedUndoStopsTheRollback(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(undo("a"), value("a", "1"), undo("b"), value("b", `"receipt"`))
		h.fail("no stock")
		u := take(c, "undoer", "undo:it")
		if !strings.Contains(string(u.Context), `"result":"receipt"`) {
			t.Errorf("the context %s lacks the step's value", u.Context)
		}
		u.fail("down")
		expect(t, "rollback_failed", c.AwaitState(h.TaskID, "failed").RollbackFailed, true)
		expect(t, "the dead letters", deadLetters(c), h.TaskID)
		must(h.cl.Retry(t.Context(), h.TaskID))(t)
		expect(t, "the error", h.expectUndos("b", "a").LastError, "no stock")

		must(h.cl.Erase(t.Context(), h.TaskID, "request"))(t)
		expect(t, "the undo task's input", string(c.Task(u.TaskID).Input), "")
	})
}

func TestUndoUnderAnotherName(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		first := h.pay("charge", "1")
		h.save(undo("refund"))
		h.fail("no")
		h.expectUndos("refund")
		h.again()
		distinct(t, first, h.pay("charge", "1"))

		h.save(undo("refund")) // it could also belong to a step that is still running
		h.cancel()
		c.Advance(time.Minute)
		h.expectUndos("refund")
		c.ExpectCode("retry_needs_choice", nodetest.Err(h.cl.Retry(t.Context(), h.TaskID)))
	})
}

func TestUndoTaskKeepsItsApproval(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		refund := payment("charge"+api.UndoSuffix, "")
		refund.Undo = true
		h.save(refund, value("charge", "1"))
		h.complete("1")
		expect(t, "the undo task of a completed task", c.Task(h.TaskID).RollbackTaskID, "")
		status, body := c.Post("/v1/tasks/"+h.TaskID+"/rollback", `{"by":"lead"}`)
		expect(t, "the status of "+body, status, 200)
		u := c.AwaitState(c.Task(h.TaskID).RollbackTaskID, "awaiting_approval")
		must(h.cl.Approve(t.Context(), u.TaskID, api.Judgement{By: "lead"}))(t)
		take(c, "bank", "pay:bank").complete("1")
		expect(t, "the cause", h.expectUndos().UndoCause, "completed")
	})
}

func TestParentWaitsForTheRollbackOfItsChild(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		inner := h.enter("card", "1")
		inner.save(undo("charge"), value("charge", "1"))
		inner.fail("no")
		take(c, "undoer", "undo:it").fail("down")
		expect(t, "the dead letters", deadLetters(c), inner.TaskID)
		expect(t, "the parent's step", h.steps()["card"].State, "open")
		must(h.cl.Retry(t.Context(), inner.TaskID))(t)
		inner.expectUndos("charge")
		expect(t, "its code after the rollback", h.await("card").ErrorCode, "rolled_back")
		expect(t, "the dead letters after the rollback", deadLetters(c), "")

		h.save(undo("wire"))
		h.enter("wire", "2")
		h.cancel()
		c.Advance(10 * time.Second)
		expect(t, "the undo task while the child may run", c.Task(c.Task(h.TaskID).RollbackTaskID).State, "submitted")
	})
}

func TestRenamedEffectIsUndoneOnce(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(undo("charge"))
		paid := h.pay("charge", "1")
		h.save(undo("pay"))
		expect(t, "the renamed effect", h.call(paying("pay", "1"), "charge"), paid)
		h.fail("no")
		h.expectUndos("pay")
		h.again()
		distinct(t, paid, h.call(paying("pay", "1")))
	})
}

// Under the undone effect's key, the verifier would find the refunded payment, and the order would stay unpaid.
func TestRetryAvoidsTheKeyOfALostUndoneEffect(t *testing.T) {
	for _, keyed := range []bool{true, false} {
		nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
			b := skewedBackup{c.Admin, t, map[uint32][]byte{}}
			b.copy(1, 2)
			var h, charge holder
			key, suffix := "", "-2"
			for i := 0; i == 0 || c.ShardOf(h.TaskID) == c.ShardOf(charge.TaskID); i++ {
				if keyed {
					key, suffix = fmt.Sprint("order", i), "~2"
				}
				h = start(c)
				h.save(undo("charge"))
				charge = h.effect("charge", key)
				charge.complete("1")
				h.fail("no")
				h.expectUndos("charge")
			}
			b.copy(0, c.ShardOf(h.TaskID))
			c.Restore(node.RestoreConfig{Backup: b.write()})
			h.again()
			h.save(undo("charge"))
			expect(t, "the new charge's key", c.Task(h.call(payment("charge", key))).IdempotencyKey, charge.IdempotencyKey+suffix)
		})
	}
}
