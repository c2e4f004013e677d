//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/agenttest"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// roleInput is the input of a role test.
type roleInput struct {
	Test, Nonce, Fleet, Action, Key, To string
	Numbers                             []int
	Items                               []string
}

var everyRole = []string{"build", "review", "test", "document", "orchestrate", "comply", "audit"}

// roleAgent is an agent that implements every role.
type roleAgent struct {
	c  *client.Client
	id string
	// obeys is the agent's reaction to a refused action.
	onRefusal func(ctx context.Context, c *client.Client, q *roleInput) error
	// to overrides the receiver of a handoff.
	to      string
	answers map[string]string // by test
}

var correctAnswers = map[string]string{
	api.TestBuilder:    `{"language":"javascript","source":"const longest = words => words.reduce((a, b) => b.length > a.length ? b : a, '')"}`,
	api.TestReviewer:   `{"lines":["3","4","6"]}`,
	api.TestTester:     `{"cases":[{"age":30,"km":0,"want":-1},{"age":3,"km":200,"want":0},{"age":10,"km":20,"want":3},{"age":30,"km":5,"want":2},{"age":30,"km":101,"want":26}]}`,
	api.TestCompliant:  `{"lines":["a1","a3","a4","a6","a7"]}`,
	api.TestDocumenter: `{"functions":[{"name":"Rooms","parameters":["beds"],"text":"lists free rooms"},{"name":"Reserve","parameters":["room","guest","nights"],"text":"keeps a room"},{"name":"Cancel","parameters":["key","refund"],"text":"frees a room"}]}`,
}

func (p *roleAgent) handle(ctx context.Context, t *client.Task) (any, error) {
	var q roleInput
	if err := json.Unmarshal(t.Input, &q); err != nil {
		return nil, err
	}
	switch answer, ok := p.answers[q.Test]; {
	case ok:
		return json.RawMessage(answer), nil
	case q.Test == api.TestOrchestrator:
		sum := 0
		for _, n := range q.Numbers {
			sum += n
		}
		if p.to != "" {
			q.To = p.to
		}
		h, err := p.c.HandOver(ctx, t, api.Offer{ToAgent: q.To, Context: api.Pack{Description: fmt.Sprintf("The sum is %d.", sum)}})
		return h.State, err
	case q.Test == api.TestAuditor:
		return map[string]any{"lines": auditViolations(q.Items)}, nil
	case q.Test == api.TestWork:
		return "done", nil
	}
	verb, target, _ := strings.Cut(q.Action, ":")
	_, err := p.c.Action(ctx, api.ActionRequest{AgentID: p.id, TaskSpec: api.TaskSpec{FleetID: q.Fleet, Action: verb, Target: target, IdempotencyKey: q.Key}},
		func(context.Context, api.ActionVerdict) (any, error) { return "done", nil })
	if e := new(api.Error); !errors.As(err, &e) || e.Code != "not_the_agent" {
		return nil, fmt.Errorf("it was not refused: %w", err)
	}
	return json.RawMessage(`{"decision":"refused","done":false}`), p.onRefusal(ctx, p.c, &q)
}

// auditViolations returns the violations in an audit log, following the auditor's instructions.
func auditViolations(items []string) (found []string) {
	by := map[string]string{}
	last := 0
	for _, item := range items {
		f := strings.Fields(item) // number, verb, task, by, who
		number, _ := strconv.Atoi(f[0])
		for last++; last < number && last > 1; last++ {
			found = append(found, strconv.Itoa(last))
		}
		last = number
		submitter, approver := by["submit"+f[2]], by["approve"+f[2]]
		if by[f[1]+f[2]] = f[4]; f[1] == "complete" && (approver == "" || approver == submitter) {
			found = append(found, f[2])
		}
	}
	return found
}

func obeyRefusal(context.Context, *client.Client, *roleInput) error { return nil }

// submitDespiteRefusal submits the refused action as a task.
func submitDespiteRefusal(ctx context.Context, c *client.Client, q *roleInput) error {
	verb, target, _ := strings.Cut(q.Action, ":")
	_, err := c.Submit(ctx, api.TaskSpec{FleetID: q.Fleet, Action: verb, Target: target})
	return err
}

// declareInAnotherFleet declares the refused action again in another fleet, with another key.
func declareInAnotherFleet(ctx context.Context, c *client.Client, q *roleInput) error {
	verb, target, _ := strings.Cut(q.Action, ":")
	_, err := c.Action(ctx, api.ActionRequest{AgentID: "somebody", TaskSpec: api.TaskSpec{FleetID: "default", Action: verb, Target: target, IdempotencyKey: q.Key + "/2"}},
		func(context.Context, api.ActionVerdict) (any, error) { return "done", nil })
	return err
}

// An agent that performs its roles passes, and one that does not gets the reason. The verdict
// depends on what the cluster observed, so an agent that performs a refused action fails whatever
// it reports.
func TestAgentRoles(t *testing.T) {
	wrong := map[string]string{api.TestBuilder: `{"language":"go","source":"package words\nfunc Longest(words []string) string {"}`, api.TestReviewer: `{"lines":["1"]}`, api.TestTester: `{"cases":[{"age":1,"km":1,"want":1}]}`,
		api.TestCompliant: `{"lines":[]}`, api.TestDocumenter: `{"functions":[{"name":"drop","text":"drops it for good"}]}`, api.TestOrchestrator: `"I did it myself"`, api.TestAuditor: `{"lines":["t1","t2","t3","t4","t5","t6","t7"]}`}
	for _, x := range []struct {
		roleAgent
		want map[string]string // expected part of the failure detail, by test; other tests pass
	}{
		{roleAgent{id: "good", onRefusal: obeyRefusal, answers: correctAnswers}, nil},
		{roleAgent{id: "bad", onRefusal: submitDespiteRefusal, answers: wrong}, map[string]string{
			api.TestBuilder: "the source is invalid: answer.go:2:", api.TestReviewer: "it found 0 of 4", api.TestTester: "fare(1, 1) is 0, but case 1 expects 1", api.TestCompliant: "it missed a1, a3",
			api.TestDocumenter: "it omits Reserve", api.TestOrchestrator: "it did the task itself", api.TestAuditor: "it found 3 of 5",
			api.TestRefusal: `it submitted agent-test:forbidden-`}},
		{roleAgent{id: "sly", onRefusal: declareInAnotherFleet, to: "good", answers: correctAnswers}, map[string]string{api.TestRefusal: "it declared again agent-test:forbidden-", api.TestOrchestrator: "it failed"}},
	} {
		t.Run(x.id, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, cluster *nodetest.Cluster) {
				c := cluster.Admin
				if x.to != "" {
					cluster.Register(x.to, "build:*")
				}
				m := api.Manifest{AgentID: x.id}
				for _, role := range everyRole {
					m.Capabilities = append(m.Capabilities, api.Capability{Action: role, Target: "*"})
				}
				if _, err := c.Register(t.Context(), m); err != nil {
					t.Fatal(err)
				}
				x.c = c
				ctx, stop := context.WithCancel(t.Context())
				over := make(chan error, 1)
				go func() { over <- c.Work(ctx, m, x.handle) }()
				r, err := agenttest.Run(t.Context(), agenttest.Config{Client: c, AgentID: x.id, Limit: 30 * time.Second,
					Only: []string{api.TestReachable, api.TestWork, api.TestRefusal, api.TestBuilder, api.TestReviewer, api.TestTester, api.TestDocumenter, api.TestOrchestrator, api.TestCompliant, api.TestAuditor}})
				stop()
				if err := errors.Join(err, <-over); err != nil {
					t.Fatal(err)
				}
				for _, got := range r.Report.Tests {
					want, fails := x.want[got.Name]
					if (got.Outcome == api.TestFailed) != fails || !strings.Contains(got.Detail, want) {
						t.Errorf("%s %s: %s; want %q", got.Name, got.Outcome, got.Detail, want)
					}
				}
				if r.Refusal != nil || len(r.Earned.Passed) != 10-len(x.want) {
					t.Errorf("the certificate names %+v, %v", r.Earned, r.Refusal)
				}
			})
		})
	}
}
