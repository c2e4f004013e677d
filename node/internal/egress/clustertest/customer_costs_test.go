//go:build integration

package clustertest_test

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// billedModel reports a usage that costs 0.0045 at the price of runMetered, except on the path /silent.
func billedModel(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	if strings.HasPrefix(r.URL.Path, "/silent") {
		io.WriteString(w, `{"model":"m"}`)
		return
	}
	io.WriteString(w, `{"model":"m","usage":{"input_tokens":1000,"output_tokens":100}}`)
}

func (m metered) callModel(n *nodetest.Node, token, prefix string, header ...string) {
	m.T().Helper()
	body := `{"model":"m","max_tokens":100,"messages":[]}`
	if status, response := n.Fetch("POST", "/v1/proxy/models"+prefix+"/v1/messages", token, body, header...); status != http.StatusOK {
		m.T().Fatalf("a call with %q: %d %s", header, status, response)
	}
}

// expectBills checks each customer's cost in pages and through the filter, and that the rows add up to the total.
func (m metered) expectBills(step string, calls uint64, total string, want map[string]string) {
	t := m.T()
	t.Helper()
	list := awaitCosts(m.Cluster, api.CostFilter{By: "customer", Limit: 2}, calls)
	got := map[string]string{}
	for _, row := range list.Costs {
		got[row.Customer] = row.MoneyExact
		if row.Customer == "" {
			continue
		}
		if own := awaitCosts(m.Cluster, api.CostFilter{Customer: &row.Customer}, row.Calls); own.Total.MoneyExact != row.MoneyExact {
			t.Errorf("%s: the filter returns %s for %s, want %s", step, own.Total.MoneyExact, row.Customer, row.MoneyExact)
		}
	}
	if !maps.Equal(got, want) || list.Total.MoneyExact != total {
		t.Errorf("%s: got %v with the total %s, want %v with %s", step, got, list.Total.MoneyExact, want, total)
	}
}

func TestCustomersCostsAddUpToTheTotal(t *testing.T) {
	runMetered(t, 3, billedModel, func(t *testing.T, m metered) {
		ctx := t.Context()
		m.limit(100, "m=3/15")
		m.ExpectCode("", nodetest.Err(m.Admin.PutBudget(ctx, api.Budget{Name: "plans", FleetID: api.DefaultFleet, EachCustomer: true, Money: 50})))
		web := m.Token(api.NewToken{Name: "web", Roles: []string{api.RoleAgent, api.RoleSubmitter}, Agents: []string{"b*"}})
		for i, customer := range []string{"0", "=cus", "=cus"} {
			m.callModel(m.Nodes[i], web, "", "X-Quorate-Customer", customer)
		}
		m.callModel(m.Nodes[0], web, "")
		m.expectBills("calls", 4, "0.018", map[string]string{"": "0.0045", "0": "0.0045", "=cus": "0.009"})

		m.callModel(m.Nodes[1], web, "/silent", "X-Quorate-Customer", "late")
		awaitCosts(m.Cluster, api.CostFilter{}, 5)
		charges, err := m.Admin.Charges(ctx)
		if err != nil || len(charges.Charges) != 1 || charges.Charges[0].Customer != "late" {
			t.Fatalf("got %+v and %v, want one charge of the customer late", charges, err)
		}
		adjustment := api.ChargeAdjustment{Money: new(2.0), TokensIn: new(uint64(1000)), TokensOut: new(uint64(100)), Reason: "as invoiced"}
		m.ExpectCode("", m.Admin.AdjustCharge(ctx, charges.Charges[0].ID, adjustment))
		m.expectBills("adjustment", 5, "2.018", map[string]string{"": "0.0045", "0": "0.0045", "=cus": "0.009", "late": "2"})

		m.ExpectCode("", nodetest.Err(m.Admin.CorrectCosts(ctx, api.CostCorrection{Credential: "models", Model: "m", Money: new(5.0), Reason: "as invoiced"})))
		bills := map[string]string{"": "1", "0": "1", "=cus": "2", "late": "1"}
		m.expectBills("correction", 5, "5", bills)
		m.expectAccounts("correction", bills)

		m.callModel(m.Nodes[2], web, "", "X-Quorate-Customer", "0") // only the node's journal has it
		for _, n := range m.Nodes {
			n.Kill()
		}
		for _, n := range m.Nodes {
			n.Restart()
		}
		m.AwaitReady()
		bills["0"] = "1.0045"
		m.expectBills("crash", 6, "5.0045", bills)

		backup := m.Backup()
		m.callModel(m.Nodes[0], web, "", "X-Quorate-Customer", "forgotten")
		awaitCosts(m.Cluster, api.CostFilter{}, 7)
		m.Restore(node.RestoreConfig{Backup: backup})
		m.expectBills("restore", 6, "5.0045", bills)
		m.expectAccounts("restore", bills)
	})
}

// expectAccounts checks what the budget "plans" has counted for each customer.
func (m metered) expectAccounts(step string, want map[string]string) {
	m.T().Helper()
	list, err := m.Admin.Budgets(m.T().Context())
	m.ExpectCode("", err)
	got := map[string]string{}
	for _, b := range list.Budgets {
		for i := 0; b.Name == "plans" && i < len(b.Use); i++ {
			got[b.Use[i].Customer] = fmt.Sprint(b.Use[i].Spent)
		}
	}
	if !maps.Equal(got, want) {
		m.T().Errorf("%s: the accounts have %v, want %v", step, got, want)
	}
}

func TestCustomersCostsStayInTheirFleet(t *testing.T) {
	runMetered(t, 1, billedModel, func(t *testing.T, m metered) {
		ctx := t.Context()
		for fleet, customers := range map[string][]string{"shop": {"same"}, "bank": {"same", "secret"}} {
			cl, token := m.Nodes[0].ClientAs(api.NewToken{Name: "web", Roles: []string{api.RoleAgent, api.RoleSubmitter}, FleetID: fleet})
			m.ExpectCode("", nodetest.Err(cl.Register(ctx, m.Manifest(fleet+"-1", "do:it"))))
			for _, customer := range customers {
				m.callModel(m.Nodes[0], token.Token, "", "X-Quorate-Customer", customer)
			}
		}
		if all := awaitCosts(m.Cluster, api.CostFilter{By: "fleet,customer"}, 3); len(all.Costs) != 3 {
			t.Errorf("an administrator sees %+v, want three rows", all.Costs)
		}
		shop := m.ClientIn("shop", "ann", api.RoleViewer)
		for f, want := range map[api.CostFilter]uint64{{By: "customer"}: 1, {Customer: new("same")}: 1, {Customer: new("secret")}: 0} {
			if got, err := shop.Costs(ctx, f); err != nil || got.Total.Calls != want || len(got.Costs) != int(want) {
				t.Errorf("%+v: a fleet's token got %+v and %v, want %d calls", f, got, err, want)
			}
		}
		for _, name := range []string{"", strings.Repeat("c", api.MaxCustomerBytes+1)} {
			m.ExpectCode("bad_parameter", nodetest.Err(shop.Costs(ctx, api.CostFilter{Customer: &name})))
		}
	})
}

// family runs the tasks below one root. Each attempt makes one call.
type family struct {
	metered
	root  api.Lease
	calls uint64
}

// start leases the next task, which must have the given action, and calls the model through each node in turn.
func (f *family) start(action string) api.Lease {
	f.T().Helper()
	l := f.Lease("b2")
	if l.Action != action {
		f.T().Fatalf("leased %s, want %s", l.Action, action)
	}
	f.callModel(f.Nodes[int(f.calls)%len(f.Nodes)], f.token, "", "X-Quorate-Task", l.TaskID, "X-Quorate-Agent", "b2")
	f.calls++
	return l
}

func (f *family) end(l api.Lease, s api.Settlement) {
	f.T().Helper()
	if v := f.Settle("b2", l, s); v.Error != nil {
		f.T().Fatal(v.Error)
	}
}

func (f *family) complete(l api.Lease) { f.end(l, api.Settlement{Verdict: api.VerdictComplete}) }

func (f *family) save(l api.Lease, step api.StepRequest) {
	f.T().Helper()
	f.ExpectCode("", nodetest.Err(f.Admin.SaveSteps(f.T().Context(), l.TaskID, api.StepsRequest{AgentID: "b2", Epoch: l.Epoch, Steps: []api.StepRequest{step}})))
}

func familyTask(action string) *api.TaskSpec { return &api.TaskSpec{Action: action, Target: "family"} }

// descendants creates and runs each kind of descendant of a running root, and ends the root.
var descendants = map[string]func(*family){
	"child and grandchild": func(f *family) {
		f.save(f.root, api.StepRequest{Name: "child", Task: familyTask("next")})
		child := f.start("next")
		f.save(child, api.StepRequest{Name: "child", Task: familyTask("next")})
		f.complete(f.start("next"))
		f.complete(child)
		f.complete(f.root)
	},
	"effect and verifier": func(f *family) {
		effect := familyTask("next")
		effect.Guarantee = "exactly_once"
		effect.Verify = []byte(`{"action":"check","target":"family"}`)
		f.save(f.root, api.StepRequest{Name: "effect", Task: effect})
		steps, err := f.Admin.AllSteps(f.T().Context(), f.root.TaskID)
		f.ExpectCode("", err)
		f.AwaitState(steps[0].TaskID, "awaiting_approval")
		f.ExpectCode("", nodetest.Err(f.ClientIn("", "ann", api.RoleApprover).Approve(f.T().Context(), steps[0].TaskID, api.Judgement{Reason: "checked"})))
		f.end(f.start("next"), api.Settlement{Verdict: api.VerdictUnknown, Error: "no response"})
		f.end(f.start("check"), api.Settlement{Verdict: api.VerdictComplete, Result: []byte("true")})
		f.complete(f.root)
	},
	"undo": func(f *family) {
		f.save(f.root, api.StepRequest{Name: "plan" + api.UndoSuffix, Undo: true, Task: familyTask("next")})
		f.end(f.root, api.Settlement{Verdict: api.VerdictFail, NoRetry: true, Error: "sold out"})
		f.complete(f.start("next"))
	},
	"fork": func(f *family) {
		f.complete(f.root)
		f.ExpectCode("", nodetest.Err(f.Admin.Fork(f.T().Context(), f.root.TaskID, api.ForkRequest{})))
		f.complete(f.start("root"))
	},
	"retry": func(f *family) {
		f.end(f.root, api.Settlement{Verdict: api.VerdictFail, NoRetry: true, Error: "sold out"})
		f.ExpectCode("", nodetest.Err(f.Admin.Retry(f.T().Context(), f.root.TaskID)))
		f.complete(f.start("root"))
	},
	"continuation": func(f *family) {
		f.ExpectCode("", nodetest.Err(f.Admin.Continue(f.T().Context(), f.root.TaskID, api.ContinueRequest{AgentID: "b2", Epoch: f.root.Epoch})))
		f.complete(f.start("root"))
	},
	"submissions": func(f *family) {
		for i := range 8 { // the keys spread them over the shards
			f.Submit(api.TaskSpec{Action: "next", Target: "family", CreatorTaskID: f.root.TaskID, IdempotencyKey: fmt.Sprint("created-", i)})
			f.complete(f.start("next"))
		}
		f.Submit(api.TaskSpec{Action: "next", Target: "family", ParentTaskID: f.root.TaskID})
		f.complete(f.start("next"))
		f.complete(f.root)
	},
	"deleted root": func(f *family) {
		ctx := f.T().Context()
		f.ExpectCode("", nodetest.Err(f.Admin.SetRetention(ctx, api.Retention{FleetID: api.DefaultFleet, TasksMillis: 60_000, KeysMillis: 60_000})))
		f.Submit(api.TaskSpec{Action: "next", Target: "family", CreatorTaskID: f.root.TaskID, NotBefore: new(time.Now().Add(4 * time.Minute))})
		f.complete(f.root)
		f.Advance(4 * time.Minute)
		f.ExpectCode("task_not_found", nodetest.Err(f.Admin.Task(ctx, f.root.TaskID, 0)))
		f.Register("b2", "*:family")
		orphan := f.start("next")
		f.save(orphan, api.StepRequest{Name: "child", Task: familyTask("next")})
		f.complete(f.start("next"))
		f.complete(orphan)
	},
}

func TestDescendantsAreChargedToTheirRootsCustomer(t *testing.T) {
	runMeteredWith(t, nodetest.Options{Nodes: 3, Shards: 4, Secure: true}, billedModel, func(t *testing.T, m metered) {
		m.Register("b2", "*:family")
		want, total := map[string]uint64{}, uint64(0)
		run := func(customer string, below func(*family)) {
			t.Log(customer)
			f := &family{metered: m}
			f.root = f.start("root")
			below(f)
			want[customer] = f.calls
			total += f.calls
		}
		for customer, below := range descendants {
			m.Submit(api.TaskSpec{Action: "root", Target: "family", Customer: customer})
			run(customer, below)
		}
		schedule := api.Schedule{Name: "yearly", Cron: "0 0 1 7 *", Task: api.TaskSpec{Action: "root", Target: "family", Customer: "schedule"}}
		m.ExpectCode("", nodetest.Err(m.Admin.PutSchedule(t.Context(), schedule)))
		m.ExpectCode("", nodetest.Err(m.Admin.TriggerSchedule(t.Context(), api.ScheduleTrigger{Name: "yearly", Extra: true})))
		run("schedule", descendants["child and grandchild"])
		message := api.KeyedSend{Key: "chat", Name: "say", Task: api.TaskSpec{Action: "root", Target: "family", Customer: "keyed run"}}
		m.ExpectCode("", nodetest.Err(m.Admin.SendKeyed(t.Context(), message)))
		run("keyed run", func(*family) {})
		got := map[string]uint64{}
		for _, row := range awaitCosts(m.Cluster, api.CostFilter{By: "customer"}, total).Costs {
			got[row.Customer] = row.Calls
		}
		if !maps.Equal(got, want) {
			t.Errorf("calls by customer: got %v, want %v", got, want)
		}
	})
}

func TestCostsByCustomerNeedFormat9(t *testing.T) {
	options := nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) { cfg.HoldFormat = api.CustomerFormat - 1 },
		MaxFormat: func(string) uint8 { return api.CustomerFormat }}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		for f, code := range map[api.CostFilter]string{{}: "", {By: "customer"}: "upgrade_not_finished", {Customer: new("c")}: "upgrade_not_finished"} {
			c.ExpectCode(code, nodetest.Err(c.Admin.Costs(t.Context(), f)))
		}
	})
}
