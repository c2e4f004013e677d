//go:build integration

package clustertest_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/workspace"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// agentSetup is a way in which an MCP agent comes to hold a task as claude-code.
type agentSetup struct {
	token   api.NewToken
	before  func(holder) // runs before the claim
	several bool         // the token has another agent
}

// connect registers an agent as the hook of a coding agent does.
func (h holder) connect() {
	m := h.w.Manifest("claude-code", workspace.Action+":*")
	m.Description = "Claude Code in shop"
	m.Metadata = workspace.Workspace{Repository: "example.com/shop"}.JSON()
	h.w.ok(h.w.Nodes[0].ClientWith(h.token).Register(h.w.t.Context(), m))
}

var agentSetups = map[string]agentSetup{
	"claim_task":            {},
	"the manual's token":    {token: api.NewToken{Agents: []string{"claude-*"}}},
	"connect":               {before: holder.connect},
	"an administrator's":    {token: api.NewToken{Roles: []string{api.RoleAdmin}}},
	"after an earlier name": {before: func(h holder) { h.toolResponse("claim_task", `"me":"claude-0","can":["job:*"]`) }, several: true},
}

// TestNoArgumentRemovesAControl submits the tasks of a holder with each setup, and with what a model may type.
func TestNoArgumentRemovesAControl(t *testing.T) {
	for setupName, setup := range agentSetups {
		for _, typed := range []string{"no name", "wrong name", "another token's agent", "earlier lease"} {
			t.Run(setupName+"/"+typed, func(t *testing.T) { inTeam(t, func(w *team) { w.submitAsTyped(setup, typed) }) })
		}
	}
}

func (w *team) submitAsTyped(setup agentSetup, typed string) {
	ctx := w.t.Context()
	w.claimPersonalTask() // binds the rules; its holder has another token
	setup.token.Name = "claude"
	setup.token.FleetID = "pay"
	if setup.token.Roles == nil {
		setup.token.Roles = []string{api.RoleAgent}
	}
	h := holder{attempt{w: w, agent: "claude-code"}, w.Token(setup.token)}
	h.cl = w.Nodes[0].ClientWith(h.token)
	if setup.before != nil {
		setup.before(h)
	}
	claim := func(s api.TaskSpec) api.Lease {
		id := w.submit(w.ann, s)
		h.tool("claim_task", `"me":"claude-code","can":["job:*"],"wait":5`)
		return new(w.Task(id)).AsLease()
	}
	earlier := claim(w.spec("job"))
	h.Lease = earlier
	h.settle("complete")
	h.Lease = claim(api.TaskSpec{Action: "job", Target: "it", Compliance: json.RawMessage(`{"data_classification":"personal"}`)})
	w.ok(w.agent.Register(ctx, w.Manifest("claude-other", "other:*")))

	arguments := map[string]string{"wrong name": `,"me":"claude-1"`, "another token's agent": `,"me":"claude-other"`,
		"earlier lease": `,"lease":"` + earlier.TaskID + `.1.claude-code"`}[typed]
	create := func(tool, action string) string { return h.tool(tool, toolArguments(w.spec(action))+arguments) }
	refusals := []string{"rule_violated"}
	ambiguous := setup.several || typed == "earlier lease"
	if ambiguous {
		refusals = append(refusals, "creator_ambiguous")
	}
	if got := create("submit_task", "deploy"); !slices.Contains(refusals, got) {
		w.t.Errorf("a forbidden task: got %s, want one of %v", got, refusals)
	}
	if typed == "wrong name" {
		if got := create("declare_effect", "deploy"); !slices.Contains(refusals, got) {
			w.t.Errorf("a forbidden effect: got %s, want one of %v", got, refusals)
		}
	}
	payment := create("submit_task", "pay")
	if ambiguous {
		if payment != "creator_ambiguous" {
			w.t.Errorf("a payment: got %s, want creator_ambiguous", payment)
		}
		return
	}
	w.ExpectCode("self_approval", nodetest.Err(w.ann.Approve(ctx, payment, api.Judgement{})))
	if got := w.Task(payment).Provenance.Ancestors; !slices.Equal(got, []string{h.TaskID}) { // budgets and erasure follow them
		w.t.Errorf("the payment's ancestors are %v, want %s", got, h.TaskID)
	}
}

func TestAmbiguousCreatorIsAcceptedWithoutAControl(t *testing.T) {
	inTeam(t, func(w *team) {
		h := holder{attempt{w: w}, w.Token(api.NewToken{Name: "shared", Roles: []string{api.RoleAgent}, FleetID: "pay"})}
		for i := range 12 { // more agents than are asked one by one
			h.toolResponse("claim_task", `"me":"idle-`+string(rune('a'+i))+`","can":["none:*"]`)
		}
		w.submit(w.ann, w.spec("job"))
		h.tool("claim_task", `"me":"busy","can":["job:*"],"wait":5`)
		if got := h.toolResponse("submit_task", toolArguments(w.spec("part"))); !strings.Contains(got, "not linked") {
			w.t.Errorf("got %s, want a task with a warning", got)
		}
		if p := w.Task(h.tool("submit_task", toolArguments(w.spec("part")))).Provenance; len(p.Ancestors) > 0 || !slices.Equal(p.Requesters, []string{"ann"}) {
			w.t.Errorf("ancestors %v and requesters %v, want none and ann", p.Ancestors, p.Requesters)
		}
	})
}

// The read tools take no lease, so the token's leases decide which task has received a result.
func TestMCPReaderTakesOnTheClassesOfAResult(t *testing.T) {
	for name, read := range map[string]func(h holder, id string){
		"await_task":               func(h holder, id string) { h.toolResponse("await_task", `"task_id":"`+id+`"`) },
		"status":                   func(h holder, id string) { h.toolResponse("status", `"task_id":"`+id+`"`) },
		"find_tasks with an error": func(h holder, _ string) { h.toolResponse("find_tasks", `"state":"failed"`) },
		"resource": func(h holder, id string) {
			h.w.Nodes[0].Fetch("POST", "/mcp", h.token, `{"jsonrpc":"2.0","id":1,"method":"resources/read","params":{"uri":"quorate://task/`+id+`"}}`,
				"Accept", "application/json, text/event-stream")
		},
	} {
		t.Run(name, func(t *testing.T) {
			inTeam(t, func(w *team) {
				source := w.claimPersonalTask()
				h := holder{attempt{w: w, agent: "claude-code"}, w.Token(api.NewToken{Name: "claude", Roles: []string{api.RoleAgent}, FleetID: "pay"})}
				w.submit(w.ann, w.spec("job"))
				h.tool("claim_task", `"me":"claude-code","can":["job:*"],"wait":5`)
				if got := h.tool("submit_task", toolArguments(w.spec("deploy"))); got == "rule_violated" {
					w.t.Fatal("the task was refused before the read")
				}
				w.Settle(source.agent, source.Lease, api.Settlement{Verdict: api.VerdictFail, Error: "Ann has flu", NoRetry: true})
				read(h, source.TaskID)
				if got := h.tool("submit_task", toolArguments(w.spec("deploy"))); got != "rule_violated" {
					w.t.Errorf("after the read: got %s, want rule_violated", got)
				}
			})
		})
	}
}

func TestAmbiguousMCPReaderMarksNoTask(t *testing.T) {
	inTeam(t, func(w *team) {
		source := w.claimPersonalTask()
		h := holder{attempt{w: w}, w.Token(api.NewToken{Name: "shared", Roles: []string{api.RoleAgent}, FleetID: "pay"})}
		held := map[string]string{}
		for _, me := range []string{"reader", "other"} {
			held[me] = w.submit(w.ann, w.spec("job"))
			h.tool("claim_task", `"me":"`+me+`","can":["job:*"],"wait":5`)
		}
		w.Settle(source.agent, source.Lease, api.Settlement{Verdict: api.VerdictFail, Error: "Ann has flu", NoRetry: true})
		for _, x := range [][2]string{{"", "creator_ambiguous"}, {"reader", "Ann has flu"}} {
			if got := h.toolResponse("await_task", `"task_id":"`+source.TaskID+`","me":"`+x[0]+`"`); !strings.Contains(got, x[1]) {
				w.t.Errorf("as %q: got %s, want %s", x[0], got, x[1])
			}
		}
		if got := h.toolResponse("find_tasks", `"state":"failed"`); strings.Contains(got, "flu") || !strings.Contains(got, source.TaskID) {
			w.t.Errorf("got %s, want the task without its error", got)
		}
		for me, id := range held {
			if p := w.Task(id).Provenance; (p.DataClass == "personal" || slices.Contains(p.Classes, "personal")) != (me == "reader") {
				w.t.Errorf("the task of %s has %+v, want the class only for the reader", me, p)
			}
		}
	})
}

// A shared agent's token has no fleet, and the tools have no argument for one.
func TestSharedAgentKeepsTheRulesOfItsTasksFleet(t *testing.T) {
	inTeam(t, func(w *team) {
		w.ok(w.Admin.BindFleet(w.t.Context(), "hr", []string{"personal@1"}, ""))
		h := holder{attempt{w: w}, w.Token(api.NewToken{Name: "claude", Roles: []string{api.RoleAgent}, Agents: []string{"claude-*"}})}
		w.submit(w.Admin, api.TaskSpec{FleetID: "hr", Action: "job", Target: "it", Compliance: json.RawMessage(`{"data_classification":"personal"}`)})
		h.tool("claim_task", `"me":"claude-code","can":["job:*"],"wait":5`)
		for _, tool := range []string{"submit_task", "declare_effect"} {
			if got := h.tool(tool, toolArguments(w.spec("deploy"))+`,"me":"claude-code"`); got != "rule_violated" {
				w.t.Errorf("%s: got %s, want rule_violated", tool, got)
			}
		}
		part := toolArguments(w.spec("part"))
		first := w.Task(h.tool("submit_task", part))
		w.ok(w.Admin.Cancel(w.t.Context(), first.Provenance.Ancestors[0], ""))
		if again := h.tool("submit_task", part); first.FleetID != "hr" || again != first.TaskID {
			w.t.Errorf("got task %s in fleet %s, and %s after the lease; want one task in hr", first.TaskID, first.FleetID, again)
		}
	})
}
