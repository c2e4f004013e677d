//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func onFourShards(t *testing.T, test func(*testing.T, *nodetest.Cluster)) {
	nodetest.Run(t, nodetest.Options{Shards: 4}, test)
}

func paying(name, input string) api.StepRequest {
	r := payment(name, "")
	r.Task.Input = json.RawMessage(input)
	return r
}

func (h holder) request(r api.StepsRequest) (api.StepPage, error) {
	r.AgentID, r.Epoch = h.agent, h.Epoch
	return h.cl.SaveSteps(h.c.T().Context(), h.TaskID, r)
}

// call opens a child in a run that has not reached the given steps, and returns the child's ID.
func (h holder) call(step api.StepRequest, unreached ...string) string {
	h.c.T().Helper()
	return must(h.request(api.StepsRequest{Steps: []api.StepRequest{step}, Unreached: unreached}))(h.c.T()).Steps[0].TaskID
}

// pay calls a new effect and performs it.
func (h holder) pay(name, input string) string {
	h.c.T().Helper()
	id := h.call(paying(name, input))
	must(h.cl.Approve(h.c.T().Context(), id, api.Judgement{By: "lead"}))(h.c.T())
	take(h.c, "bank", "pay:bank").complete(`"receipt"`)
	h.await(name)
	return id
}

// enter calls a child and leases it.
func (h holder) enter(name, input string, unreached ...string) holder {
	h.c.T().Helper()
	return take(h.c, "w"+h.call(child(name, input), unreached...), "run:part")
}

// retry fails the task, retries it from a step, and leases it again.
func (h *holder) retry(why, from string) {
	h.c.T().Helper()
	h.fail(why)
	h.c.Advance(time.Second)
	must(h.cl.RetryFrom(h.c.T().Context(), h.TaskID, from))(h.c.T())
	h.Lease = h.c.Lease(h.agent)
}

func (h holder) names() string { return strings.Join(slices.Sorted(maps.Keys(h.steps())), " ") }

func distinct(t *testing.T, ids ...string) {
	t.Helper()
	if slices.Sort(ids); ids[0] == "" || len(slices.Compact(slices.Clone(ids))) != len(ids) {
		t.Errorf("the effects are not distinct: %q", ids)
	}
}

func TestChangedCodeFindsItsEffect(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		paid := h.pay("pay", `{"a":1,"b":2}`)
		expect(t, "the renamed effect", h.call(paying("checkout/charge", `{"b":2,"a":1}`), "pay"), paid)
		expect(t, "its result", string(h.await("checkout/charge").Value), `"receipt"`)

		inner := h.enter("wrapped", "1", "checkout/charge")
		expect(t, "the effect in a child", inner.call(paying("pay", `{"a":1,"b":2}`)), paid)
		expect(t, "the renamed child", h.call(child("renamed", "1"), "wrapped"), inner.TaskID)
		inner.complete("1")
		expect(t, "the effect back in the parent", h.call(paying("last", `{"a":1,"b":2}`), "renamed"), paid)
		c.ExpectCode("step_differs", nodetest.Err(h.try(child("renamed", "1"))))

		second := h.call(paying("pay", `{"a":1,"b":2}`))
		distinct(t, paid, second, h.call(paying("third", `{"a":1,"b":2}`)))
		similar := must(h.cl.Task(t.Context(), second, 0))(t).SimilarEffects
		if !slices.ContainsFunc(similar, func(x api.SimilarEffect) bool { return x.TaskID == paid && x.SameInput && x.State == "completed" }) {
			t.Errorf("the approval request names %+v", similar)
		}
		c.ExpectCode("step_differs", nodetest.Err(h.request(api.StepsRequest{Steps: []api.StepRequest{paying("last", "2")}, Unreached: []string{"last"}})))
	})
}

func TestUnreachedChildCreatesNoEffect(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		old := h.enter("old", "1")
		h.call(paying("pay", "7"), "old")
		old.cl = c.Client(client.Config{Patience: time.Second})
		c.ExpectCode("step_unreached", nodetest.Err(old.try(paying("pay", "7"))))
		h.call(child("old", "1"))
		distinct(t, h.steps()["pay"].TaskID, old.call(paying("pay", "7")))
	})
}

func TestRetryMatchesEffectsByContent(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h, paid, fees := start(c), map[string]string{}, map[string]bool{}
		for _, orders := range []string{"1 2", "3 1 2", "2 4 3 1"} {
			h.save(value("list", "1"))
			var used []string
			for i, order := range strings.Fields(orders) {
				item := h.enter(fmt.Sprint("refund/", i), order)
				if paid[order] == "" {
					paid[order] = item.pay("pay", order)
				}
				expect(t, "the payment of order "+order, item.call(paying("pay", order)), paid[order])
				fee := item.call(paying("fee", "0")) // identical in every child
				fees[fee], used = true, append(used, fee)
				item.complete("1")
			}
			distinct(t, used...)
			h.retry("the report failed", "list")
		}
		expect(t, "the number of fees", len(fees), 4)
		c.ExpectCode("step_differs", nodetest.Err(h.enter("refund/0", "1").try(paying("pay", "99"))))
	})
}

func TestEffectThatNeverRanIsCorrected(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		for _, key := range []string{"", "order-1"} {
			amount := func(input string) api.StepRequest {
				r := paying("pay", input)
				r.Task.IdempotencyKey = key
				return r
			}
			h := start(c)
			wrong := h.save(value("judge", "1"), amount("900"))[1].TaskID
			must(h.cl.Reject(t.Context(), wrong, api.Judgement{By: "lead", Reason: "too much"}))(t)
			h.await("pay")
			h.retry("rejected", "judge")
			right := h.save(value("judge", "2"), amount("90"))[1].TaskID
			expect(t, "the corrected input", string(c.Task(right).Input), "90")

			h.retry("the parent ends during the approval", "")
			expect(t, "the effect after a retry", h.call(amount("90")), right)
			c.AwaitState(right, "awaiting_approval")
			if key != "" {
				h.fail("again")
				c.AwaitState(right, "cancelled")
				h = start(c)
				expect(t, "the effect of another parent", h.save(value("judge", "2"), amount("90"))[1].TaskID, right)
			}
			must(h.cl.Approve(t.Context(), right, api.Judgement{By: "lead"}))(t)
			take(c, "bank", "pay:bank").complete("1")
			h.retry("later", "judge")
			if key == "" {
				c.ExpectCode("step_differs", nodetest.Err(h.try(amount("91"))))
			} else {
				expect(t, "the effect with the same key", h.call(amount("91")), right)
			}
			h.complete("1")
		}
	})
}

func TestEffectRepeatsItsFailedStep(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		must(h.cl.Approve(t.Context(), h.call(paying("pay", "1")), api.Judgement{By: "lead"}))(t)
		bank := take(c, "bank", "pay:bank")
		bank.save(value("quote", "1"), api.StepRequest{Name: "send", Error: "refused"})
		bank.settle(api.Settlement{Verdict: api.VerdictUnknown, Error: "refused"})
		take(c, "finder", "find:bank").complete("false")
		expect(t, "the steps of the next attempt", take(c, "bank", "pay:bank").names(), "quote")
	})
}

func TestRetryLeavesOneHistory(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		// "!" marks a failure, "&" a step that began before its predecessor ended, and "$" an effect.
		for _, x := range []struct{ steps, why, from, left string }{
			{"a !ask letter !archive", "step 'archive' failed", "", "a ask letter"},
			{"a !ask letter", "the archive is down", "force", "a ask letter"},
			{"a !ask letter", "the archive is down", "ask", "a"},
			{"!card $invoice", "the archive is down", "force", "card invoice"},
			{"a !b notify", `step "b" failed`, "force", "a"},
			{"!a &b", `step "a" failed`, "", "b"},
			{"m/0 !m/1 m/2", "one item failed", "", "m/0 m/2"},
			{"m/0/x !m/0/y !m/0 m/1/x m/1", "one item failed", "", "m/0/x m/1 m/1/x"},
			{"!tool/x tool !b", "failed", "", "tool tool/x"},
			{"!a b m/0 m/1 c", "failed", "m", "a b"},
		} {
			h := start(c)
			for _, word := range strings.Fields(x.steps) {
				c.Advance(time.Second)
				r := value(strings.TrimLeft(word, "!&$"), "1")
				switch word[0] {
				case '!':
					r.Value, r.Error = nil, "broken"
				case '&':
					r.TookSeconds = 1.5
				case '$':
					h.pay(r.Name, "1")
					continue
				}
				h.save(r)
			}
			if x.from == "force" {
				h.fail(x.why)
				c.ExpectCode("retry_needs_choice", nodetest.Err(h.cl.Retry(t.Context(), h.TaskID)))
				must(h.cl.ForceRetry(t.Context(), h.TaskID))(t)
				h.Lease = c.Lease(h.agent)
			} else {
				h.retry(x.why, x.from)
			}
			expect(t, "the rest of "+x.steps, h.names(), x.left)
			h.complete("1")
		}
	})
}

func TestRetryWakesASuspendedTask(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(value("a", "1"), api.StepRequest{Name: "nap", DueInSeconds: new(1e6)})
		for _, x := range [][2]string{{"", "a nap"}, {"nap", "a"}} {
			h.suspend(1, "nap")
			must(h.cl.RetryFrom(t.Context(), h.TaskID, x[0]))(t)
			h.Lease = c.Lease("a")
			expect(t, "the steps", h.names(), x[1])
		}
	})
}

func TestForkRepeatsNoEffect(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h, large := start(c), fmt.Sprintf("%q", strings.Repeat("x", 50_000))
		h.save(value("read", large), value("plan", "1"))
		direct := h.pay("pay", "1")
		inner := h.enter("part", "1")
		nested := inner.pay("pay", "2")
		inner.complete("1")
		h.complete("1")
		c.ExpectCode("invalid_task", nodetest.Err(h.cl.Fork(t.Context(), h.TaskID, api.ForkRequest{FromStep: "absent"})))
		c.ExpectCode("invalid_step", nodetest.Err(h.cl.Fork(t.Context(), direct, api.ForkRequest{})))
		original := h.TaskID
		for range 2 { // the second is a fork of the fork
			request := api.ForkRequest{FromStep: "plan", Key: "k"}
			fork := must(h.cl.Fork(t.Context(), h.TaskID, request))(t)
			expect(t, "the original", fork.ForkedFrom, h.TaskID)
			expect(t, "the repeated fork", must(h.cl.Fork(t.Context(), h.TaskID, request))(t).TaskID, fork.TaskID)
			c.Restore(node.RestoreConfig{Backup: c.Backup()})
			h = take(c, "a", "run:job")
			expect(t, "the copied value", string(h.steps()["read"].Value) == large, true)
			expect(t, "the repeated step", string(h.save(value("plan", "2"))[0].Value), "2")
			expect(t, "the direct effect", h.call(paying("charge", "1")), direct)
			inner = h.enter("other", "5")
			expect(t, "the nested effect", inner.call(paying("charge", "2")), nested)
			inner.complete("1")
			h.complete("2")
		}
		must(h.cl.Erase(t.Context(), original, ""))(t)
		expect(t, "the copy of an erased value", len(h.steps()["read"].Value), 0)
	})
}

func TestContinueKeepsUnreadSignals(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		first, open := h.pay("pay", "1"), h.call(child("open", "1"))
		for i := range 3 {
			must(h.signal("go", fmt.Sprint(i), fmt.Sprint("k", i)))(t)
		}
		h.save(api.StepRequest{Name: "go#1", Signal: true}, api.StepRequest{Name: "go#2", Signal: true})
		for _, replayed := range []bool{false, true} {
			v := must(h.cl.Continue(t.Context(), h.TaskID, api.ContinueRequest{AgentID: "a", Epoch: h.Epoch, Input: json.RawMessage("7"), Withdrawn: []string{"go#2"}}))(t)
			expect(t, "replayed", v.Replayed, replayed)
		}
		c.AwaitState(open, "cancelled")
		for i := range 4 {
			must(h.signal("go", fmt.Sprint(i), fmt.Sprint("k", i)))(t)
		}
		c.ExpectCode("idempotency_key_reused", nodetest.Err(h.signal("go", "9", "k0")))
		h.Lease = c.Lease("a")
		expect(t, "the input", string(h.Input), "7")
		expect(t, "the steps", h.names(), "go#1 go#2 go#3")
		expect(t, "the first unread signal", string(h.save(api.StepRequest{Name: "go#1", Signal: true})[0].Value), "1")
		distinct(t, first, h.call(paying("pay", "1")))
		h.complete("1")
		task := c.Task(h.TaskID)
		expect(t, "continuations, unread signals and attempts", fmt.Sprint(task.Continuations, task.UnreadSignals, task.Attempts), "1 2 1")
	})
}

func TestAnswerBelongsToItsQuestion(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		c.Advance(7 * time.Second)
		ask := func(what string, at time.Time) api.StepRequest {
			return api.StepRequest{Name: "ok", Question: &api.Question{Text: what + " at " + at.Format(time.RFC3339Nano) + "?"}}
		}
		h.save(ask("Send 5", time.Now()), api.StepRequest{Name: "go#1", Signal: true})
		c.ExpectCode("step_differs", nodetest.Err(h.try(ask("Send 6", time.Now()))))
		h.save(ask("Send 5", time.Now().Add(time.Hour)))
		expect(t, "mismatched steps", c.Task(h.TaskID).MismatchedSteps, 1)

		must(h.request(api.StepsRequest{Withdrawn: []string{"ok", "go#1"}}))(t)
		c.ExpectCode("already_answered", nodetest.Err(h.signal("ok", "true", "")))
		must(h.signal("go", "1", ""))(t)
		expect(t, "unread signals", c.Task(h.TaskID).UnreadSignals, 1)

		h.retry("failed", "ok")
		h.save(ask("Fly", time.Now().Add(100*time.Hour)))
		c.ExpectCode("step_differs", nodetest.Err(h.try(ask("Fly", time.Now().Add(101*time.Hour)))))
	})
}

func TestMapOfEffectsWithVaryingInputsStops(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(value("list", "1"))
		a, b := h.pay("pay/0", "1"), h.pay("pay/1", "2")
		h.retry("failed", "list")
		c.ExpectCode("step_differs", nodetest.Err(h.try(paying("pay/0", "11"), paying("pay/1", "12"))))
		c.ExpectCode("step_differs", nodetest.Err(h.try(paying("pay/0", "11"), paying("pay/1", "2"))))
		got := h.save(paying("pay/0", "3"), paying("pay/1", "2"), paying("pay/2", "1"))
		expect(t, "the known item", got[1].TaskID, b)
		distinct(t, a, b, got[0].TaskID)
	})
}

func TestRewindFollowsTheOrderOfTheRun(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h, detached := start(c), child("ship", "1")
		detached.Detached = true
		must(h.signal("go", "1", ""))(t)
		h.save(value("judge", "1"), api.StepRequest{Name: "go#1", Signal: true})
		paid, shipping := h.pay("pay", "1"), h.call(detached)
		for range 2 {
			h.retry("failed", "judge")
			expect(t, "the effect is unreached", h.steps()["pay"].Unreached, true)
			expect(t, "unread signals", c.Task(h.TaskID).UnreadSignals, 1)
			expect(t, "the effect", h.save(value("judge", "1"), paying("pay", "1"))[1].TaskID, paid)
			expect(t, "the running detached child", h.call(detached), shipping)
		}
	})
}

func TestContinuedChildKeepsItsEffects(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		var paid []string
		for run := range 2 {
			loop := h.enter("loop", "1")
			for month := range 3 {
				must(h.cl.Continue(t.Context(), loop.TaskID, api.ContinueRequest{AgentID: loop.agent, Epoch: loop.Epoch}))(t)
				loop.Lease = c.Lease(loop.agent)
				if run == 0 {
					paid = append(paid, loop.pay("pay", "5"))
				}
				expect(t, "the month's payment", loop.call(paying("pay", "5")), paid[month])
			}
			loop.fail("failed")
			h.retry("failed", "loop")
		}
		h.complete("1")
		must(h.cl.Erase(t.Context(), h.TaskID, ""))(t)
		expect(t, "the first month's payment is erased", c.Task(paid[0]).Erased, true)
	})
}

func TestSkippingAChildOnPurpose(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		rent := h.pay("january", "1")
		c.Running()[0].FetchJSON("POST", "/v1/tasks/"+h.TaskID+"/checkpoint", fmt.Sprintf(`{"agent_id":"a","epoch":%d,"state":1}`, h.Epoch), new(any))
		c.Advance(time.Second)
		distinct(t, rent, h.call(paying("february", "1"), "january"))

		draft := h.enter("attempt-1", "1")
		draft.complete("1")
		distinct(t, draft.TaskID, h.call(child("attempt-2", "1"), "attempt-1"))
	})
}

func TestFinishedStepTakesItsEffectBack(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		paid := h.pay("checkout/old", "1")
		h.call(paying("checkout/pay", "1"), "checkout/old")
		h.save(value("checkout", "1"))
		replay := api.StepsRequest{Reached: []string{"checkout/old", "checkout/pay"}}

		h.call(child("inserted", "1"), "checkout/pay")
		must(h.request(replay))(t)
		distinct(t, paid, h.call(paying("second", "1")))

		expect(t, "an identical call before the step", h.call(paying("third", "1"), "checkout/pay"), paid)
		c.ExpectCode("step_differs", nodetest.Err(h.request(replay)))
	})
}

func TestEffectGainsOrLosesItsKey(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		first := h.call(payment("a", ""))
		expect(t, "the effect with a key", h.call(payment("a", "k1"), "a"), first)
		second := h.call(payment("b", "k2"))
		expect(t, "the effect without its key", h.call(payment("c", ""), "b"), second)
		distinct(t, first, second, h.call(payment("d", "k3")), h.call(payment("e", "k4"), "d"))
	})
}

func TestHiddenEffectStopsAnInsertedCall(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.pay("checkpointed", "1")
		c.Running()[0].FetchJSON("POST", "/v1/tasks/"+h.TaskID+"/checkpoint", fmt.Sprintf(`{"agent_id":"a","epoch":%d,"state":1}`, h.Epoch), new(any))
		c.Advance(time.Second)
		inner := h.enter("part", "1")
		inner.pay("pay", "2")
		inner.complete("1")
		h.pay("direct", "3")
		insert := func(input string) error {
			return nodetest.Err(h.request(api.StepsRequest{Steps: []api.StepRequest{paying("new", input)}, Replaying: true}))
		}
		c.ExpectCode("step_differs", insert("1"))
		c.ExpectCode("step_differs", insert("2"))
		expect(t, "a repetition of a call that the run has made", insert("3"), nil)
	})
}

func TestWrappedEffectWithRecomputedInputStops(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.pay("pay", "1")
		c.ExpectCode("step_differs", nodetest.Err(h.enter("part", "1", "pay").try(paying("pay", "2"))))
		c.ExpectCode("step_differs", nodetest.Err(h.try(paying("checkout/pay", "2"))))
		distinct(t, h.pay("customer/send", "3"), h.call(paying("warehouse/send", "4"), "customer/send"))
	})
}

func TestEffectOfAnotherFork(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(value("plan", "1"))
		must(h.cl.Fork(t.Context(), h.TaskID, api.ForkRequest{Key: "1"}))(t)
		first := take(c, "b", "run:job")
		paid := first.pay("pay", "1")
		first.enter("part", "1").pay("fee", "2")
		must(h.cl.Fork(t.Context(), h.TaskID, api.ForkRequest{Key: "2"}))(t)
		for _, other := range []holder{h, take(c, "c", "run:job")} {
			c.ExpectCode("step_differs", nodetest.Err(other.try(paying("pay2", "1"))))
			c.ExpectCode("step_differs", nodetest.Err(other.enter("part", "1").try(paying("charge", "2"))))
			expect(t, "the effect under its name", other.call(paying("pay", "1")), paid)
		}
	})
}

func TestWhyNamesStepsThatMatchByPosition(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(value("bill", "1"), value("bill~2", "2"), value("bill2", "3"))
		why := strings.Join(must(h.cl.Why(t.Context(), h.TaskID))(t).Details, "\n")
		expect(t, why, strings.Contains(why, `by position only: "bill~2";`), true)
	})
}

func TestRestoredMapDerivesItsKeysFromItsItems(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		backup := c.Backup()
		keysOf := func(invoices ...string) (keys []string) {
			for i, invoice := range invoices {
				direct, part := paying(fmt.Sprint("pay/", i), invoice), child(fmt.Sprint("part/", i), invoice)
				direct.Fingerprint, part.Fingerprint = invoice, invoice
				nested := take(c, "w"+h.call(part), "run:part").call(paying("fee", "0"))
				keys = append(keys, c.Task(h.call(direct)).IdempotencyKey, c.Task(nested).IdempotencyKey)
			}
			return keys
		}
		lost := keysOf("1", "2")
		c.Restore(node.RestoreConfig{Backup: backup})
		h = take(c, "a", "run:job")
		again := keysOf("3", "1", "2", "2")
		expect(t, "the keys of the lost payments", fmt.Sprint(again[2:6]), fmt.Sprint(lost))
		distinct(t, again...)
	})
}
