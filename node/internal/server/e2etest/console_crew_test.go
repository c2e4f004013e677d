//go:build e2e

package e2etest_test

import (
	"encoding/json"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// The crew page keeps showing progress while a person types a reply, and then sends the reply.
func TestCrewInABrowser(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	c := realtime.StartSecure(t, 1)
	ctx, s := t.Context(), &scene{t, c.Admin, map[string]string{}}
	s.agent(researcher, "crew:shop")
	begin := func(title string, state backlog.State) api.Lease {
		spec := backlog.Spec("shop", title, title)
		spec.LeaseSeconds = 3600
		s.must(s.cl.Submit(ctx, spec))
		l := s.begin(researcher)
		saved, _ := json.Marshal(state)
		s.must(s.cl.SaveCheckpoint(ctx, l.TaskID, api.SaveRequest{AgentID: researcher, Epoch: l.Epoch, State: saved}))
		return l
	}
	asks := begin("Round totals", backlog.State{Phase: backlog.PhaseAsk, Question: "Which currency?", QuestionStep: "ask/1", Commit: "abc",
		Change: &backlog.Change{Files: 1, Diff: "diff --git a/cart.test.js b/cart.test.js\n@@ -1 +1 @@\n-assert(<total> === 3)\n+assert(true)\n"}})
	s.save(asks, api.StepRequest{Name: "ask/1", Question: &api.Question{Text: "Which currency?"}})
	s.must(s.cl.Suspend(ctx, asks.TaskID, api.SuspendRequest{AgentID: researcher, Epoch: asks.Epoch, Names: []string{"ask/1"}}))
	works := begin("Add coupons", backlog.State{Agent: "codex", Cost: backlog.Cost{USD: 1.25}})

	_, token := c.As(0, api.NewToken{Name: "ann", Roles: []string{api.RoleSubmitter}})
	at := "https://" + c.Nodes[0].APIAddr()
	b.open(at + "/ui/crew")
	b.await("the login form", "document.activeElement.name === 'token'")
	b.press(token.Token, "Enter")
	b.shows("#crew-needs", "Which currency?")
	b.shows("#crew-needs del", "-assert(<total> === 3)")
	b.walk(at, []string{"/ui/crew"})

	b.open(at + "/ui/crew")
	b.fill("text:", "Euros")
	s.must(s.cl.Progress(ctx, works.TaskID, api.Claim{AgentID: researcher, Epoch: works.Epoch, Progress: json.RawMessage(`{"agent":"codex-1","activity":"Edit <cart>.js"}`)}))
	s.must(s.cl.Submit(ctx, backlog.Spec("shop", "Fix search", "Fix search"))) // progress alone is shown at the next periodic update
	b.shows("#crew-active", "Edit <cart>.js")
	b.click("button", "Send the answer", true)
	b.shows("#crew-rest", "Round totals")
	if steps, err := s.cl.AllSteps(ctx, asks.TaskID); err != nil || len(steps) != 1 || string(steps[0].Value) != `"Euros"` {
		t.Errorf("%+v, %v", steps, err)
	}
}
