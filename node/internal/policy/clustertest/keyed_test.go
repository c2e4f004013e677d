//go:build integration

package clustertest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// send sends a message whose value is also its idempotency key.
func (w *team) send(by *client.Client, s api.TaskSpec, value string) (api.KeyedReceipt, error) {
	return by.SendKeyed(w.t.Context(), api.KeyedSend{Task: s, Key: "k", Name: "m", Value: []byte(value), IdempotencyKey: value})
}

func (a attempt) expectMessages(want ...string) {
	a.w.t.Helper()
	if a.TaskID == "" {
		a.w.t.Fatalf("no run has started for %q", want)
	}
	for i, value := range append(want, "") {
		if got := a.save(api.StepRequest{Name: fmt.Sprint("m#", i+1), Signal: true}); string(got.Value) != value {
			a.w.t.Errorf("message %d is %s, want %q", i+1, got.Value, value)
		}
	}
	a.settle("complete")
}

func (w *team) requireTicket(onViolation string) {
	const text = "pack: ticket\nversion: \"1\"\nrules:\n- id: r\n  trigger: {verbs: [\"chat:*\"]}\n  validations: [{field: input.ticket, exists: true}]\n  message: m\n  on_violation: "
	w.ok(w.Admin.PutPack(w.t.Context(), text+onViolation, ""))
	w.ok(w.Admin.BindFleet(w.t.Context(), "pay", []string{"ticket@1"}, ""))
}

func TestRulesJudgeTheMessageAndNotTheState(t *testing.T) {
	inTeam(t, func(w *team) {
		s := w.spec("chat")
		w.ok(w.send(w.ann, s, "1"))
		w.hold(w.agent, s).expectMessages("1")
		waiting, err := w.send(w.ann, w.spec("chat"), "1")
		w.ok(nil, err)
		w.requireTicket("refuse")
		w.ok(w.send(w.ann, s, "1")) // a repeat
		w.ok(w.send(w.ann, s, `{"ticket":1}`))
		w.ExpectCode("rule_violated", nodetest.Err(w.send(w.ann, s, "2")))
		a := w.hold(w.agent, s)
		w.ok(a.cl.Continue(w.t.Context(), a.TaskID, api.ContinueRequest{AgentID: a.agent, Epoch: a.Epoch, Input: []byte("[]")}))
		w.ok(w.send(w.ann, s, `{"ticket":2}`))
		if a.next().TaskID == "" {
			w.t.Error("the run does not continue with a state that lacks a ticket")
		}
		if w.hold(w.agent, w.Task(waiting.TaskID).TaskSpec).TaskID != "" {
			w.t.Error("a message that the new rule refuses has started its run")
		}
	})
}

func TestMessageWithStricterTermsGetsItsOwnRun(t *testing.T) {
	inTeam(t, func(w *team) {
		s := w.spec("chat")
		personal := s
		personal.Compliance = []byte(`{"data_classification":"personal"}`)
		w.requireTicket("require_approval")
		w.ok(w.send(w.sam, s, `{"ticket":1}`))
		w.ok(w.send(w.sam, s, `{"ticket":2}`))
		w.ok(w.send(w.sam, personal, `{"ticket":3}`))
		w.ok(w.send(w.ann, s, "4"))
		w.hold(w.agent, s).expectMessages(`{"ticket":1}`, `{"ticket":2}`)
		w.hold(w.agent, s).expectMessages(`{"ticket":3}`)
		key, err := w.ann.KeyedState(w.t.Context(), api.KeyRef{Capability: "chat:" + s.Target, Key: "k"})
		w.ok(nil, err)
		if got := w.Task(key.OpenTaskID).Message; string(got) != "4" {
			w.t.Errorf("the approver sees the message %q, want 4", got)
		}
		w.ExpectCode("self_approval", nodetest.Err(w.ann.Approve(w.t.Context(), key.OpenTaskID, api.Judgement{})))
		w.ok(w.sam.Approve(w.t.Context(), key.OpenTaskID, api.Judgement{}))
		w.hold(w.agent, s).expectMessages("4")
		erase := api.KeyedDelete{Capability: key.Capability, Key: "k", Erase: true}
		w.ExpectCode("role_missing", nodetest.Err(w.agent.DeleteKeyed(w.t.Context(), erase)))
		w.ok(w.ann.DeleteKeyed(w.t.Context(), erase))
	})
}

func TestMessageIsJudgedUnderItsKeysClasses(t *testing.T) {
	inTeam(t, func(w *team) {
		ctx := w.t.Context()
		w.ok(w.Admin.PutPack(ctx, `{pack: ticket, version: "1", rules: [{id: r, trigger: {verbs: ["chat:*"], data_classification: [personal]},
  validations: [{field: input.ticket, exists: true}], message: m, on_violation: refuse}]}`, ""))
		w.ok(w.Admin.BindFleet(ctx, "pay", []string{"ticket@1"}, ""))
		plain := w.spec("chat")
		plain.Compliance = []byte(`{"data_classification":"internal"}`)
		personal := plain
		personal.Compliance = []byte(`{"data_classification":"personal"}`)
		expectRefusal := func(place string) {
			if _, err := w.send(w.sam, plain, `"`+place+`"`); nodetest.Code(err) != "rule_violated" {
				w.t.Fatalf("personal data in the %s: got %v, want rule_violated", place, err)
			}
		}
		w.ok(w.send(w.sam, plain, "1"))
		w.ok(w.send(w.sam, personal, `{"ticket":1}`))
		expectRefusal("mailbox")
		w.hold(w.agent, plain).expectMessages("1")
		run := w.hold(w.agent, plain)
		run.save(api.StepRequest{Name: "m#1", Signal: true})
		expectRefusal("open run")
		w.ok(w.send(w.sam, plain, `{"ticket":2}`))
		if got := run.save(api.StepRequest{Name: "m#2", Signal: true}); got.Value == nil {
			w.t.Error("a permitted message has not joined the run")
		}
		run.settle("complete")
		expectRefusal("state")
		w.ok(w.ann.DeleteKeyed(ctx, api.KeyedDelete{Capability: "chat:" + plain.Target, Key: "k"}))
		w.ok(w.send(w.sam, plain, "2"))
	})
}

func TestErasureReportsTheStateThatRemains(t *testing.T) {
	inTeam(t, func(w *team) {
		ctx := w.t.Context()
		s := w.spec("chat")
		s.CreatorTaskID = w.submit(w.ann, w.spec("job"))
		w.ok(w.send(w.ann, s, "1"))
		w.ok(w.ann.Cancel(ctx, s.CreatorTaskID, ""))
		run := w.hold(w.agent, s)
		run.settle("complete")
		for _, id := range []string{s.CreatorTaskID, run.TaskID} {
			_, err := w.ann.Erase(ctx, id, "request 7")
			if !strings.Contains(fmt.Sprint(err), "quorate keyed delete") || !w.Task(run.TaskID).Erased {
				w.t.Errorf("got %v, want an erased run and the command for its key", err)
			}
		}
		w.ok(w.ann.DeleteKeyed(ctx, api.KeyedDelete{Capability: "chat:" + s.Target, Key: "k", Erase: true}))
		w.ok(w.ann.Erase(ctx, s.CreatorTaskID, "request 7"))
	})
}

func TestErasureReportsAMessageInAnotherRun(t *testing.T) {
	inTeam(t, func(w *team) {
		ctx := w.t.Context()
		s := w.spec("chat")
		w.ok(w.send(w.sam, s, "1"))
		s.CreatorTaskID = w.submit(w.ann, w.spec("job"))
		w.ok(w.send(w.ann, s, "2"))
		w.ok(w.ann.Cancel(ctx, s.CreatorTaskID, ""))
		expectHint := func(place, want string) {
			_, err := w.ann.Erase(ctx, s.CreatorTaskID, "request 7")
			if !strings.Contains(fmt.Sprint(err), want) || !w.Task(s.CreatorTaskID).Erased {
				w.t.Errorf("a message in %s: got %v, want an erased sender and %q", place, err, want)
			}
		}
		expectHint("the mailbox", "quorate keyed delete")
		run := w.hold(w.agent, s)
		run.expectMessages("1", "2")
		expectHint("a run", "quorate keyed delete")
		w.ok(w.ann.DeleteKeyed(ctx, api.KeyedDelete{Capability: "chat:" + s.Target, Key: "k"}))
		expectHint("a run of a deleted key", "quorate ledger erase "+run.TaskID)
		w.ok(w.ann.Erase(ctx, run.TaskID, "request 7"))
		w.ok(w.ann.Erase(ctx, s.CreatorTaskID, "request 7"))
	})
}
