//go:build integration

package clustertest_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// holder is an agent that has claimed a task through MCP.
type holder struct {
	attempt
	token string
}

var taskOrCode = regexp.MustCompile(`"(?:task_id|code)":"(\w+)"`)

func (h holder) toolResponse(name, arguments string, header ...string) string {
	_, body := h.w.Nodes[0].Fetch("POST", "/mcp", h.token, `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"`+name+`","arguments":{`+arguments+`}}}`,
		append(header, "Accept", "application/json, text/event-stream")...)
	return body
}

// tool calls an MCP tool, and returns the task's ID or the error's code.
func (h holder) tool(name, arguments string, header ...string) string {
	body := h.toolResponse(name, arguments, header...)
	match := taskOrCode.FindStringSubmatch(body)
	if match == nil {
		h.w.t.Fatalf("%s: %s", name, body)
	}
	return match[1]
}

func toolArguments(s api.TaskSpec) string {
	return fmt.Sprintf(`"do":"%s:%s","key":%[2]q`, s.Action, s.Target)
}

func idOrCode(v api.SubmitVerdict, err error) string { return cmp.Or(v.TaskID, nodetest.Code(err)) }

// creationRoutes are the ways in which a holder creates a task. The script ancestry.txtar runs the CLI itself.
var creationRoutes = map[string]func(holder, api.TaskSpec) string{
	"step": holder.call,
	"SDK": func(h holder, s api.TaskSpec) string {
		s.CreatorTaskID = h.TaskID
		return idOrCode(h.cl.Submit(h.w.t.Context(), s))
	},
	"CLI": func(h holder, s api.TaskSpec) string {
		return idOrCode(h.cl.Submit(api.WithCreator(h.w.t.Context(), h.TaskID), s))
	},
	"under an unrelated parent": func(h holder, s api.TaskSpec) string {
		s.ParentTaskID = h.w.submit(h.cl, api.TaskSpec{Action: "other", Target: "it", Priority: "high"})
		s.CreatorTaskID = h.TaskID
		return idOrCode(h.cl.Submit(h.w.t.Context(), s))
	},
	"fork of an unrelated task": func(h holder, s api.TaskSpec) string {
		s.Priority = "high"
		s.Compliance = json.RawMessage(`{"data_classification":"internal"}`)
		original := h.w.submit(h.cl, s)
		h.w.ok(h.w.Admin.Cancel(h.w.t.Context(), original, ""))
		fork, err := h.cl.Fork(api.WithCreator(h.w.t.Context(), h.TaskID), original, api.ForkRequest{})
		return cmp.Or(fork.TaskID, nodetest.Code(err))
	},
	"message to a key": func(h holder, s api.TaskSpec) string {
		sent, err := h.cl.SendKeyed(api.WithCreator(h.w.t.Context(), h.TaskID), api.KeyedSend{Task: s, Key: "k", Name: "m"})
		return cmp.Or(sent.TaskID, nodetest.Code(err))
	},
	"stream": func(h holder, s api.TaskSpec) string {
		stream := h.cl.Submitter()
		defer stream.Close()
		v, err := stream.Submit(api.WithCreator(h.w.t.Context(), h.TaskID), []api.TaskSpec{s})
		h.w.ok(nil, err)
		if v[0].Error != nil {
			return v[0].Error.Code
		}
		return v[0].TaskID
	},
	"MCP by token": func(h holder, s api.TaskSpec) string { return h.tool("submit_task", toolArguments(s)) },
	"MCP by name": func(h holder, s api.TaskSpec) string {
		return h.tool("submit_task", toolArguments(s)+`,"me":"model"`)
	},
	"MCP by lease": func(h holder, s api.TaskSpec) string {
		return h.tool("submit_task", toolArguments(s)+`,"me":"idle","lease":"`+h.TaskID+`.1.model"`)
	},
	"MCP under a runner": func(h holder, s api.TaskSpec) string {
		return h.tool("submit_task", toolArguments(s)+`,"me":"idle"`, api.CreatorHeader, h.TaskID)
	},
}

// claimPersonalTask returns the holder of ann's task. Rules refuse its deployments, and its payments need an approval.
func (w *team) claimPersonalTask() holder {
	ctx := w.t.Context()
	w.ok(w.Admin.PutPack(ctx, strings.Replace(pack("payments", "", "on_violation: require_approval"), "deploy", "pay", 1), ""))
	w.ok(w.Admin.BindFleet(ctx, "pay", []string{"personal@1", "payments@1"}, ""))
	root := w.submit(w.ann, api.TaskSpec{Action: "job", Target: "it", Priority: "high", Compliance: json.RawMessage(`{"data_classification":"personal"}`)})
	token := w.Token(api.NewToken{Name: "models", Roles: []string{api.RoleAgent}, FleetID: "pay"})
	h := holder{attempt{w: w, cl: w.Nodes[0].ClientWith(token), agent: "model"}, token}
	h.tool("claim_task", `"me":"model","can":["job:*"],"wait":5`)
	h.Lease = new(w.Task(root)).AsLease()
	return h
}

func TestEveryCreationRouteMeetsEveryControl(t *testing.T) {
	for name, create := range creationRoutes {
		t.Run(name, func(t *testing.T) {
			inTeam(t, func(w *team) {
				ctx := w.t.Context()
				h := w.claimPersonalTask()
				if got := create(h, w.spec("deploy")); got != "rule_violated" {
					w.t.Errorf("a forbidden task: got %s, want rule_violated", got)
				}
				payment := create(h, w.spec("pay"))
				w.ExpectCode("self_approval", nodetest.Err(w.ann.Approve(ctx, payment, api.Judgement{})))
				tree := append(h.spendBudget(create), payment)
				w.ok(w.Admin.Cancel(ctx, h.TaskID, ""))
				w.ok(w.sam.Approve(ctx, payment, api.Judgement{})) // it outlives its creator
				w.ok(w.Admin.Cancel(ctx, payment, ""))
				if _, err := w.ann.Erase(ctx, h.TaskID, "request 7"); nodetest.Code(err) != "key_state_remains" {
					w.ok(nil, err)
				}
				for _, id := range tree {
					if got := w.Task(id); !got.Erased || got.Priority != "high" {
						w.t.Errorf("%s: erased %t with priority %s, want true and high", got.Action, got.Erased, got.Priority)
					}
				}
			})
		})
	}
}

// limitTrees sets a limit of 0.50 for each tree, and adds a model whose calls cost 0.20.
func (w *team) limitTrees() {
	ctx := w.t.Context()
	origin := w.NewHost().Serve(http.HandlerFunc(func(out http.ResponseWriter, _ *http.Request) {
		out.Header().Set("Content-Type", "application/json")
		io.WriteString(out, `{"model":"m","usage":{"input_tokens":200000,"output_tokens":0}}`)
	}))
	w.ok(w.Admin.PutCredential(ctx, api.NewCredential{Name: "m", FleetID: "pay", Origin: origin, Header: "x-api-key: @-", Secret: "the-mock-provider-key",
		Allow: []string{"* /**"}, Prices: []string{"m*=1/1"}}))
	w.ok(w.Admin.PutBudget(ctx, api.Budget{Name: "tree", TaskMoney: 0.5}))
}

// callModel reports whether the proxy admits a call for a task.
func (h holder) callModel(task string) bool {
	status, _ := h.w.Nodes[0].Fetch("POST", "/v1/proxy/m/v1/messages", h.token, `{"model":"m"}`, "X-Quorate-Task", task)
	return status == http.StatusOK
}

// spendBudget runs six tasks that cost 0.20 each under a limit of 0.50 for the tree, and returns them.
func (h holder) spendBudget(create func(holder, api.TaskSpec) string) (ids []string) {
	w, ctx := h.w, h.w.t.Context()
	w.limitTrees()
	paid := 0
	for range 6 {
		s := w.spec("part")
		ids = append(ids, create(h, s))
		a := w.hold(h.cl, s)
		if h.callModel(a.TaskID) {
			paid++
		}
		a.settle("complete")
	}
	w.Eventually("the tree's costs", func() error {
		v, err := w.Admin.Costs(ctx, api.CostFilter{TaskID: h.TaskID, Children: true})
		if err == nil && (paid != 3 || fmt.Sprintf("%.2f", v.Total.Money) != "0.60") {
			return fmt.Errorf("%d calls cost %v, want 3 and 0.60", paid, v.Total.Money)
		}
		return err
	})
	return ids
}

func TestOnlyAHoldersWorkDescends(t *testing.T) {
	inTeam(t, func(w *team) {
		h := w.claimPersonalTask()
		if got := h.tool("declare_effect", toolArguments(w.spec("deploy"))+`,"me":"model"`); got != "rule_violated" {
			w.t.Errorf("a forbidden effect: got %s, want rule_violated", got)
		}
		s := w.spec("part")
		w.ok(h.cl.PutSchedule(api.WithCreator(w.t.Context(), h.TaskID), api.Schedule{Name: "s", Cron: "@every 1s", Task: s}))
		if got := w.Task(w.hold(w.agent, s).TaskID).Provenance; got.DataClass != "personal" {
			w.t.Errorf("a scheduled task has %+v, want the class personal", got)
		}
		w.ExpectCode("invalid_task", nodetest.Err(h.cl.Submit(api.WithCreator(w.t.Context(), "nonsense"), s)))
		independent := func(name string, by holder, arguments string) {
			if got := w.Task(by.tool("submit_task", toolArguments(w.spec("part"))+arguments)).Provenance.Ancestors; len(got) > 0 {
				w.t.Errorf("%s: ancestors %v, want none", name, got)
			}
		}
		independent("another token", holder{h.attempt, w.Token(api.NewToken{Name: "other", Roles: []string{api.RoleAgent}, FleetID: "pay"})}, "")
		independent("a submitter of that name", holder{h.attempt, w.Token(api.NewToken{Name: "app", Roles: []string{api.RoleSubmitter}, FleetID: "pay"})}, `,"me":"model"`)
		w.ok(h.cl.Register(w.t.Context(), w.Manifest("idle", "plan:*")))
		independent("another agent", h, `,"me":"idle"`)
		h.settle("complete")
		independent("after the task", h, "")
	})
}

func TestOnlyAHoldersForkSharesItsBudget(t *testing.T) {
	inTeam(t, func(w *team) {
		h := w.claimPersonalTask()
		w.limitTrees()
		for range 3 {
			h.callModel(h.TaskID)
		}
		for _, creator := range []string{"", h.TaskID} {
			w.ok(w.ann.Fork(api.WithCreator(w.t.Context(), creator), h.TaskID, api.ForkRequest{}))
			fork := w.hold(h.cl, api.TaskSpec{Action: "job", Target: "it"})
			for name, id := range map[string]string{"fork": fork.TaskID, "fork's child": fork.enter().TaskID} {
				if got, want := h.callModel(id), creator == ""; got != want {
					w.t.Errorf("%s with creator %q: admitted %t, want %t", name, creator, got, want)
				}
			}
		}
	})
}

func TestSharedTokenNeverGuessesTheCreator(t *testing.T) {
	for _, role := range []string{api.RoleAgent, api.RoleAdmin} {
		t.Run(role, func(t *testing.T) { inTeam(t, func(w *team) { w.shareToken(role) }) })
	}
}

func (w *team) shareToken(role string) {
	h := holder{attempt{w: w}, w.Token(api.NewToken{Name: "shared", Roles: []string{role}, FleetID: "pay"})}
	claim := func(me string) string {
		w.submit(w.ann, w.spec("job"))
		return h.tool("claim_task", `"me":"`+me+`","can":["job:*"],"wait":5`)
	}
	expect := func(name, arguments, want string) {
		p := w.Task(h.tool("submit_task", toolArguments(w.spec("part"))+arguments)).Provenance
		if got := strings.Join(append(p.Ancestors, p.Requesters...), " "); got != want {
			w.t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
	first := claim("first")
	expect("the only agent", "", first+" ann")
	early := toolArguments(w.spec("part"))
	accepted := h.tool("submit_task", early)
	second := claim("second")
	expect("one of two agents", "", "ann")
	w.limitTrees()
	if got := h.tool("submit_task", toolArguments(w.spec("part"))); got != "creator_ambiguous" {
		w.t.Errorf("under a budget per task: got %s, want creator_ambiguous", got)
	}
	if got := h.toolResponse("submit_task", early); !strings.Contains(got, accepted) || !strings.Contains(got, "submitted before") {
		w.t.Errorf("a repeated key: got %s, want task %s, replayed", got, accepted)
	}
	expect("the older claim by name", `,"me":"first"`, first+" ann")
	w.ok(w.Admin.Cancel(w.t.Context(), second, ""))
	if got := h.tool("submit_task", toolArguments(w.spec("part"))); got != "creator_ambiguous" {
		w.t.Errorf("perhaps the idle agent: got %s, want creator_ambiguous", got)
	}
	expect("the idle agent by name", `,"me":"second"`, "")
}

func TestUnknownCreatorEscapesNoRule(t *testing.T) {
	inTeam(t, func(w *team) {
		h := w.claimPersonalTask()
		h.toolResponse("claim_task", `"me":"second","can":["job:*"],"wait":1`) // stays idle
		if got := h.tool("submit_task", toolArguments(w.spec("deploy"))); got != "rule_violated" {
			w.t.Errorf("a forbidden task: got %s, want rule_violated", got)
		}
		if got := h.toolResponse("submit_task", toolArguments(w.spec("part"))); !strings.Contains(got, "creator_ambiguous") {
			w.t.Errorf("a permitted task: got %s, want creator_ambiguous", got)
		}
		w.submit(w.sam, w.spec("job"))
		h.tool("claim_task", `"me":"second","can":["job:*"],"wait":5`)
		if got := h.tool("submit_task", toolArguments(w.spec("part"))); got != "creator_ambiguous" {
			w.t.Errorf("both agents hold a task: got %s, want creator_ambiguous", got)
		}
		payment := h.tool("submit_task", toolArguments(w.spec("pay"))+`,"me":"second"`)
		if _, err := w.sam.Approve(w.t.Context(), payment, api.Judgement{}); nodetest.Code(err) != "self_approval" {
			w.t.Errorf("the requester's approval: got %v, want self_approval", err)
		}
		w.ok(w.ann.Approve(w.t.Context(), payment, api.Judgement{}))
	})
}

func TestNamedParentSharesItsBudgetButNotItsErasure(t *testing.T) {
	inTeam(t, func(w *team) {
		h := w.claimPersonalTask()
		named := func(_ holder, s api.TaskSpec) string {
			s.ParentTaskID = h.TaskID
			return w.submit(w.sam, s)
		}
		tasks := append(h.spendBudget(named), named(h, w.spec("unfinished")))
		h.settle("complete")
		w.ok(w.ann.Erase(w.t.Context(), h.TaskID, "request 7"))
		for _, id := range tasks {
			if got := w.Task(id); got.Erased {
				w.t.Errorf("%s was erased with a parent that did not create it", got.Action)
			}
		}
	})
}

func TestApprovalRefusalsFitTheCase(t *testing.T) {
	inTeam(t, func(w *team) {
		ctx := w.t.Context()
		w.ok(w.Admin.PutPack(ctx, pack("named", "", "on_violation: require_approval\n  allowed_approvers: [sam]"), ""))
		w.ok(w.Admin.BindFleet(ctx, "pay", []string{"named@1"}, ""))
		if _, err := w.sam.Submit(ctx, w.spec("deploy")); !strings.Contains(fmt.Sprint(err), "needs 1 approval, but 0 people") {
			w.t.Errorf("too few approvers: got %v", err)
		}
		_, err := w.ann.Approve(ctx, w.submit(w.ann, w.spec("deploy")), api.Judgement{})
		if text := fmt.Sprint(err); strings.Contains(text, "--by") || !strings.Contains(text, "their own token") {
			w.t.Errorf("self-approval: got %v, want a hint about tokens", err)
		}
	})
}

func TestErasureAcrossFleets(t *testing.T) {
	inTeam(t, func(w *team) {
		ctx := w.t.Context()
		ann := w.ClientIn("open", "anna", api.RoleAdmin)
		root := w.submit(ann, w.spec("job"))
		copied := w.submit(w.Admin, api.TaskSpec{FleetID: "judges", Action: "judge", Target: "it", ParentTaskID: root, IdempotencyKey: api.CopyKeyPrefix + "1"})
		foreign := w.submit(w.Admin, api.TaskSpec{FleetID: "other", Action: "mail", Target: "it", CreatorTaskID: root})
		for _, id := range []string{copied, foreign, root} {
			w.ok(w.Admin.Cancel(ctx, id, ""))
		}
		_, err := ann.Erase(ctx, root, "request 7")
		for id, want := range map[string]bool{root: true, copied: true, foreign: false} {
			if got := w.Task(id); got.Erased != want {
				w.t.Errorf("%s: erased %t, want %t", got.Action, got.Erased, want)
			}
		}
		w.ExpectCode("fleet_not_yours", err)
		w.ok(w.Admin.Erase(ctx, root, "request 7"))
		w.ok(ann.Erase(ctx, root, "request 7"))
	})
}
