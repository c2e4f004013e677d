//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestSleep(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		began := time.Now()
		h.save(api.StepRequest{Name: "short", DueInSeconds: new(0.3)}, api.StepRequest{Name: "long", DueAt: new(began.Add(40 * time.Second))},
			api.StepRequest{Name: "go#1", Signal: true, DueInSeconds: new(10.0)})
		if h.await("short"); time.Since(began) < 300*time.Millisecond || time.Since(began) > 400*time.Millisecond {
			t.Errorf("a sleep of 300 ms took %v", time.Since(began))
		}
		for range 2 {
			expect(t, "the state after suspending", h.suspend(1, "long"), "submitted")
		}
		why := must(h.cl.Why(t.Context(), h.TaskID))(t)
		expect(t, why.Summary, strings.Contains(why.Summary, `waits for sleep "long" until`), true)
		c.RestartAll()
		c.AwaitState(h.TaskID, "ready")
		if took := time.Since(began); took < 40*time.Second || took > 41*time.Second {
			t.Errorf("a sleep of 40 s took %v", took)
		}
		expect(t, "the signal's outcome", h.steps()["go#1"].ErrorCode, "timed_out")
		expect(t, "the next signal's step", must(h.signal("go", "1", ""))(t).Name, "go#2")
	})
}

func TestSignals(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		for _, key := range []string{"k", "k", ""} { // before anybody waits
			must(h.signal("go", `"early"`, key))(t)
		}
		c.ExpectCode("idempotency_key_reused", nodetest.Err(h.signal("go", `"other"`, "k")))
		wait := func(n int) api.Step { return h.save(api.StepRequest{Name: fmt.Sprint("go#", n), Signal: true})[0] }
		expect(t, "the queued signals", string(wait(1).Value)+string(wait(2).Value)+wait(3).State, `"early""early"open`)

		c.Go(func(context.Context) {
			c.Advance(time.Second)
			_, _ = h.signal("go", `3`, "")
		})
		began := time.Now()
		if h.await("go#3"); time.Since(began) > 1100*time.Millisecond {
			t.Errorf("the holder learned of the signal after %v", time.Since(began))
		}
		expect(t, "the state if the signal overtakes the suspension", h.suspend(1, "go#3"), "ready")

		h.Lease = c.Lease("a")
		wait(4)
		h.suspend(1, "go#4")
		for range api.MaxUnreadSignals {
			must(h.signal("other", `1`, ""))(t)
		}
		c.ExpectCode("too_many_steps", nodetest.Err(h.signal("other", `1`, "")))
		expect(t, "suspended", c.Task(h.TaskID).Suspended, true)
		must(h.signal("go", `4`, ""))(t)
		expect(t, "the resumed task", c.Lease("a").TaskID, h.TaskID)
	})
}

func TestQuestions(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(api.StepRequest{Name: "angle", Question: &api.Question{Text: "Which <b>?", To: "reader", Schema: []byte(`{"enum":["a","b"]}`)}},
			api.StepRequest{Name: "anyone", Question: &api.Question{Text: "Go on?"}})
		h.suspend(2, "angle", "anyone")
		viewer, approver, agent := c.ClientIn("default", "reader", "viewer"), c.ClientIn("default", "lead", "approver"), c.ClientIn("default", "bot", "agent")
		answer := func(cl *client.Client, name, v string) error {
			return nodetest.Err(cl.Signal(t.Context(), h.TaskID, api.SignalRequest{Name: name, Value: []byte(v), By: "reader"}))
		}
		var listed []string
		for f := (api.QuestionFilter{Limit: 1}); ; {
			page := must(viewer.Questions(t.Context(), f))(t)
			for _, q := range page.Questions {
				listed = append(listed, q.Text)
			}
			if f.Cursor = page.NextCursor; f.Cursor == "" {
				break
			}
		}
		expect(t, "the questions", strings.Join(listed, " "), "Which <b>? Go on?")
		expect(t, "the questions to another person", len(must(viewer.Questions(t.Context(), api.QuestionFilter{To: "lead"}))(t).Questions), 1)
		c.ExpectCode("task_not_found", answer(c.ClientIn("other", "stranger", "submitter"), "anyone", "1"))
		c.ExpectCode("not_addressee", answer(approver, "angle", `"a"`))
		c.ExpectCode("not_addressee", answer(h.cl, "angle", `"a"`))
		c.ExpectCode("invalid_answer", answer(viewer, "angle", `"c"`))
		c.ExpectCode("role_missing", answer(viewer, "anyone", `1`))
		c.ExpectCode("role_missing", answer(agent, "anyone", `1`))
		c.ExpectCode("role_missing", answer(viewer, "a signal", `1`))
		c.ExpectCode("", answer(viewer, "angle", `"a"`))
		c.ExpectCode("", answer(viewer, "angle", `"a"`))
		c.ExpectCode("already_answered", answer(viewer, "angle", `"b"`))
		expect(t, "the state after one answer", c.Task(h.TaskID).State, "submitted")
		c.ExpectCode("", answer(approver, "anyone", `true`))
		expect(t, "the state after both", c.Task(h.TaskID).State, "ready")
		expect(t, "who answered", h.steps()["anyone"].By, "lead")
		expect(t, "the open questions", len(must(viewer.Questions(t.Context(), api.QuestionFilter{}))(t).Questions), 0)
	})
}
