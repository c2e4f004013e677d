//go:build integration

package clustertest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestFanOut(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		var list []api.StepRequest
		var names []string
		for i := range 12 {
			list, names = append(list, child(fmt.Sprint("part/", i), fmt.Sprint(i))), append(names, fmt.Sprint("part/", i))
			if i%2 == 1 { // a key chooses the shard
				list[i].Task.IdempotencyKey = names[i]
			}
		}
		first, again := h.save(list...), h.save(list...)
		for i := range first {
			expect(t, "the child of a repeated request", again[i].TaskID+again[i].State, first[i].TaskID+"open")
			expect(t, "its parent", c.Task(first[i].TaskID).ParentTaskID, h.TaskID)
		}
		expect(t, "the children", len(must(h.cl.Tasks(t.Context(), api.TaskFilter{ParentTaskID: h.TaskID}))(t).Tasks), 12)
		h.suspend(12, names...)
		for i := range 12 {
			expect(t, "suspended", c.Task(h.TaskID).Suspended, true)
			if part := take(c, "b", "run:part"); string(part.Input) == "3" {
				part.fail("unreadable")
			} else {
				part.complete(string(part.Input) + "e1")
			}
			if i == 5 {
				c.MoveLeaders(c.ShardOf(h.TaskID))
			}
		}
		h.Lease = c.Lease("a")
		for i, name := range names {
			s, want := h.steps()[name], fmt.Sprint(i, "e1")
			if i == 3 {
				want = "failedunreadable"
			}
			expect(t, name, string(s.Value)+s.ErrorCode+s.Error, want)
		}
		c.VerifyLedgers()
	})
}

func TestParentsEndCancelsItsChildren(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h, other := start(c), start(c)
		found, shared, keyed, detached := child("found", "1"), child("shared", "1"), child("keyed", "1"), child("detached", "1")
		found.Task.IdempotencyKey, shared.Task.IdempotencyKey, keyed.Task.IdempotencyKey, detached.Detached = "found", "shared", "keyed", true
		c.Submit(*found.Task)
		got := h.save(child("plain", "1"), keyed, found, shared, detached)
		expect(t, "the shared child", other.save(shared)[0].TaskID, got[3].TaskID)
		keyed.Task.Input = []byte("2")
		expect(t, "a key with another input", other.save(keyed)[0].ErrorCode, "idempotency_key_reused")

		must(h.cl.Cancel(t.Context(), h.TaskID, ""))(t)
		expect(t, "the plain child", h.await("plain").ErrorCode, "cancelled")
		expect(t, "the keyed child", h.await("keyed").ErrorCode, "cancelled")
		for _, s := range got[2:] {
			expect(t, s.Name, c.Task(s.TaskID).State, "ready")
		}
		other.complete("1")
		c.AwaitState(got[3].TaskID, "cancelled")
	})
}

func TestEffectIsNotRepeated(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		requester, approver := c.Running()[0].ClientWith(c.Token(api.NewToken{Name: "requester", Roles: []string{"submitter", "approver"}})), c.ClientIn("", "lead", "approver")
		must(requester.Submit(t.Context(), job))(t)
		h := take(c, "a", "run:job")
		pay := h.save(value("judge", "true"), payment("pay", ""))[1].TaskID
		c.ExpectCode("self_approval", nodetest.Err(requester.Approve(t.Context(), pay, api.Judgement{})))
		must(approver.Approve(t.Context(), pay, api.Judgement{}))(t)
		bank := take(c, "bank", "pay:bank")
		bank.save(value("note", "1"))
		c.ExpectCode("invalid_step", nodetest.Err(bank.cl.Suspend(t.Context(), pay, api.SuspendRequest{AgentID: "bank", Epoch: bank.Epoch})))

		h.fail("gave up") // while the payment runs
		c.AwaitState(pay, "unknown")
		must(h.cl.RetryFrom(t.Context(), h.TaskID, "judge"))(t)
		h.Lease = c.Lease("a")
		expect(t, "the payment after the retry", h.save(payment("pay", ""))[0].TaskID, pay)
		take(c, "finder", "find:bank").complete(`{"happened":true,"result":"receipt"}`)
		expect(t, "the step", string(h.await("pay").Value), `"receipt"`)
	})
}

func TestRetryOfAnAncestorFindsTheEffect(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		pay := func(order string) string {
			h.save(child(order, "1"))
			part := take(c, "b", "run:part")
			defer part.fail("after the payment")
			return part.save(payment("pay", ""))[0].TaskID
		}
		first := pay("order")
		h.fail("the order failed")
		must(h.cl.Retry(t.Context(), h.TaskID))(t)
		h.Lease = c.Lease("a")
		expect(t, "the payment of the order's second task", pay("order"), first)
		expect(t, "whether another order has the same payment", pay("other order") == first, false)
	})
}

// The backup has the parent but not the payment that it made later.
func TestEffectOfRestoredParentIsVerifiedFirst(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(value("judge", "true"))
		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		h = take(c, "b", "run:job")
		expect(t, "the restored step", string(h.KeptSteps.Steps[0].Value), "true")
		expect(t, "the payment", c.Task(h.save(payment("pay", "order-1"))[0].TaskID).State, "unknown")
		take(c, "finder", "find:bank").complete(`{"happened":true,"result":"receipt"}`)
		expect(t, "the step", string(h.await("pay").Value), `"receipt"`)

		c.Advance(time.Second)
		later := start(c)
		expect(t, "the payment of a later task", c.Task(later.save(payment("pay", "order-2"))[0].TaskID).State, "awaiting_approval")
	})
}

// Like a submission, a child that repeats an idempotency key is not checked as if it were new.
func TestChildIsFoundAfterItsDeadline(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		h, deadline := start(c), time.Now().Add(time.Second)
		keyed := func(name, key string) api.StepRequest {
			r := child(name, "1")
			r.Task.IdempotencyKey, r.Task.Deadline = key, &deadline
			return r
		}
		id := h.save(keyed("first", "k"))[0].TaskID
		take(c, "b", "run:part").complete("2")
		c.Advance(2 * time.Second)
		expect(t, "the child", h.save(keyed("again", "k"))[0].TaskID, id)
		if _, err := h.try(value("other", "1"), keyed("new", "unused")); err == nil || len(h.steps()) != 2 {
			t.Errorf("a new child after its deadline: %v, steps %v", err, h.steps())
		}
	})
}
