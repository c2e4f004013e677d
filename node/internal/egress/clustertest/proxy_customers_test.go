//go:build integration

package clustertest_test

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const customerHeader = "X-Quorate-Customer"

// plans is a paidModel with the budget plans for each customer of the default fleet.
type plans struct {
	*paidModel
	worker, backend string // tokens of the agent w; the backend's also has the role submitter
}

func runPlans(t *testing.T, money float64, test func(*testing.T, plans)) {
	runPaidModel(t, func(t *testing.T, m *paidModel) {
		m.set(api.Budget{Name: "plans", FleetID: api.DefaultFleet, EachCustomer: true, MonthMoney: money})
		test(t, plans{m, m.Token(api.NewToken{Name: "worker", Roles: []string{api.RoleAgent}, Agents: []string{"w*"}}),
			m.Token(api.NewToken{Name: "backend", Roles: []string{api.RoleAgent, api.RoleSubmitter}, Agents: []string{"w*"}})})
	})
}

// fleetlessToken returns a token whose calls have neither a task nor a fleet, because its agent is not registered.
func (p plans) fleetlessToken() string {
	return p.Token(api.NewToken{Name: "script", Roles: []string{api.RoleAgent}, Agents: []string{"script"}})
}

var errorCode = regexp.MustCompile(`"code":"(\w+)"`)

// ask makes a model call, and returns "ok" or its error code.
func (p plans) ask(node int, token string, header ...string) string {
	status, body := p.Nodes[node].Fetch("POST", "/v1/proxy/m/v1/chat/completions", token, `{"model":"m","max_tokens":10,"messages":[]}`, header...)
	if match := errorCode.FindStringSubmatch(body); match != nil {
		return match[1]
	} else if status != 200 {
		return body
	}
	return "ok"
}

func (p plans) expect(want, token string, header ...string) {
	p.T().Helper()
	if got := p.ask(0, token, header...); got != want {
		p.T().Errorf("a call with %q: got %s, want %s", header, got, want)
	}
}

// start has an agent lease and start a new task of a customer through a node.
func (p plans) start(node int, agent, customer string) api.Lease {
	p.Submit(api.TaskSpec{Action: "do", Target: "it", Customer: customer, LeaseSeconds: 3600})
	l := p.Nodes[node].MustLease(agent)
	p.ExpectCode("", nodetest.Err(p.Nodes[node].Start(p.T().Context(), l.TaskID, api.Claim{AgentID: agent, Epoch: l.Epoch})))
	return l
}

// expectSpent checks that a customer's account and costs agree.
func (p plans) expectSpent(customer string, want float64) {
	p.T().Helper()
	p.Eventually("the spending of "+customer, func() error {
		b, err := p.Admin.CustomerBudget(p.T().Context(), "plans", customer)
		if err != nil {
			return err
		}
		costs, err := p.Admin.Costs(p.T().Context(), api.CostFilter{Customer: &customer})
		if b.Limits[0].Spent != want || costs.Total.Money != want {
			return fmt.Errorf("the account is %+v and the costs are %g (%v), want %g", b, costs.Total.Money, err, want)
		}
		return nil
	})
}

func (p plans) override(customer string, money float64) {
	p.T().Helper()
	p.ExpectCode("", nodetest.Err(p.Admin.PutBudgetOverride(p.T().Context(), "plans", customer, api.BudgetOverride{MonthMoney: &money})))
}

func (p plans) doctorSays(check string) string {
	report, _ := p.Admin.Doctor(p.T().Context())
	for _, x := range report.Checks {
		if strings.HasPrefix(x.Name, check) {
			return x.Detail
		}
	}
	return ""
}

func TestFirstCallsOfACustomerCannotOverdraw(t *testing.T) {
	runPlans(t, 5, func(t *testing.T, p plans) {
		series := strings.Count(p.Leader(0).Scrape(), "\nquorate_l2_budget_")
		results, counts := make(chan string), map[string]int{}
		for i := range 30 {
			go func() { results <- p.ask(i%3, p.backend, customerHeader, "cus_a") }()
		}
		for range 30 {
			counts[<-results]++
		}
		if counts["ok"] < 5 || counts["ok"] > 7 || counts["ok"]+counts["budget_spent"] != 30 {
			t.Errorf("got %v, want 5 to 7 calls, and budget_spent for the rest", counts)
		}
		p.expect("ok", p.backend, customerHeader, "cus_b")
		p.expectSpent("cus_a", float64(counts["ok"]))
		p.expectSpent("cus_b", 1)
		metrics := p.Leader(0).Scrape()
		if got := strings.Count(metrics, "\nquorate_l2_budget_"); got != series || series != 2 || strings.Contains(metrics, "cus_") {
			t.Errorf("budgets have %d series, after %d without customers; want 2, and no customer's name", got, series)
		}
		if got, want := p.doctorSays("budgets of customers"), "1 in budget plans"; !strings.Contains(got, want) {
			t.Errorf("doctor says %q, want %q", got, want)
		}
		list, err := p.Admin.Budgets(t.Context())
		if use := list.Budgets[0].Use; err != nil || len(use) != 2 || use[0].Customer != "cus_a" || use[1].Percent != 20 {
			t.Errorf("the list has %+v and %v, want cus_a, then cus_b at 20 %%", use, err)
		}
		p.RestartAll()
		p.expect("budget_spent", p.backend, customerHeader, "cus_a")
	})
}

func TestOverrideWakesOnlyItsCustomer(t *testing.T) {
	runPlans(t, 1, func(t *testing.T, p plans) {
		p.override("blocked", 0)
		ids := map[string]string{}
		for _, customer := range []string{"a", "b", "", "blocked"} {
			l := p.start(0, "w", customer)
			if customer != "blocked" {
				p.expect("ok", taskKeyOf(p.worker, l))
			}
			p.expect("budget_spent", taskKeyOf(p.worker, l))
			p.Settle("w", l, api.Settlement{Verdict: api.VerdictFail, Error: "429"})
			ids[customer] = l.TaskID
		}
		expectReady := func(ready ...string) {
			t.Helper()
			p.Advance(5 * time.Second)
			for customer, id := range ids {
				if got := p.Task(id); (got.State == "ready") != slices.Contains(ready, customer) || got.CauseCode != "budget_spent" {
					t.Errorf("the task of %q is %s with cause %s, want only those of %q ready", customer, got.State, got.CauseCode, ready)
				}
			}
		}
		expectReady()
		p.override("a", 2)
		expectReady("a")
		p.ExpectCode("", nodetest.Err(p.Admin.PutNoCustomerOverride(t.Context(), "plans", api.BudgetOverride{MonthMoney: new(2.0)})))
		p.ExpectCode("", p.Admin.RemoveBudgetOverride(t.Context(), "plans", "blocked"))
		expectReady("a", "", "blocked")

		page, err := p.Admin.Audit(t.Context(), api.AuditFilter{Shard: 0, Limit: api.MaxPage})
		var verbs []string
		for _, r := range page.Records {
			if r.Customer == "a" {
				verbs = append(verbs, r.Verb)
			}
		}
		if want := []string{"credential_use", "budget_spent", "budget_override"}; err != nil || !slices.Equal(verbs, want) {
			t.Errorf("the records of a are %v (%v), want %v", verbs, err, want)
		}
	})
}

func TestWorkerCannotNameACustomer(t *testing.T) {
	runPlans(t, 2, func(t *testing.T, p plans) {
		p.expect("role_missing", p.worker, customerHeader, "a")
		for _, header := range [][]string{{customerHeader, ""}, {customerHeader, strings.Repeat("x", api.MaxCustomerBytes+1)}} {
			p.expect("bad_parameter", p.backend, header...)
		}
		p.expect("ok", p.fleetlessToken())
		plain := p.start(0, "w", "")
		p.expect("role_missing", taskKeyOf(p.worker, plain), customerHeader, "a")
		p.expect("ok", taskKeyOf(p.worker, plain))
		p.expect("budget_spent", taskKeyOf(p.worker, plain))
		p.expect("ok", taskKeyOf(p.backend, plain), customerHeader, "b")
		ofA := p.start(0, "w", "a")
		p.expect("ok", taskKeyOf(p.worker, ofA), customerHeader, "a")
		p.expect("customer_differs", taskKeyOf(p.backend, ofA), customerHeader, "b")
		p.expectSpent("a", 1)
		p.expectSpent("b", 1)
		if shared, err := p.Admin.NoCustomerBudget(t.Context(), "plans"); err != nil || !shared.Exhausted || shared.Limits[0].Spent != 2 {
			t.Errorf("the shared account is %+v (%v), want 2 spent", shared, err)
		}
	})
}

func TestDirectCallBelongsToNoTask(t *testing.T) {
	runPlans(t, 2, func(t *testing.T, p plans) {
		p.set(api.Budget{Name: "tasks", TaskMoney: 2})
		l := p.start(0, "w", "a")
		p.expect("ok", p.backend)
		for _, want := range []string{"ok", "ok", "budget_spent"} {
			p.expect(want, p.backend, customerHeader, "b")
		}
		p.expect("ok", p.backend)
		p.expectSpent("a", 2)
		p.expectSpent("b", 2)
		p.set(api.Budget{Name: "all", MonthMoney: 4})
		p.expect("budget_spent", p.backend, customerHeader, "c")
		p.Settle("w", l, api.Settlement{Verdict: api.VerdictFail, Error: "a bug"})
		if got := p.Task(l.TaskID); got.CauseCode == "budget_spent" {
			t.Errorf("the refusal of a direct call has deferred the task: %+v", got)
		}
	})
}

func TestDirectCallIsNotAttributedToTheOnlyWorker(t *testing.T) {
	runPlans(t, 5, func(t *testing.T, p plans) {
		web := p.Token(api.NewToken{Name: "web", Roles: []string{api.RoleAgent, api.RoleSubmitter}})
		p.expect("ok", web, customerHeader, "a")
		p.expectSpent("a", 1)
		costs, err := p.Admin.Costs(t.Context(), api.CostFilter{By: "agent"})
		if err != nil || len(costs.Costs) != 1 || costs.Costs[0].AgentID != "web" {
			t.Errorf("got %+v (%v), want one row for web", costs.Costs, err)
		}
	})
}

func TestUnnamedCallIsNotChargedToAGuessedCustomer(t *testing.T) {
	runPlans(t, 5, func(t *testing.T, p plans) {
		p.Register("w2", "do:it")
		p.start(0, "w", "a")
		second := p.start(1, "w2", "a")
		p.expect("ok", p.worker)
		p.expectSpent("a", 1)
		p.Nodes[1].MustComplete("w2", second, "1")
		p.start(1, "w2", "b")
		p.expect("call_not_allowed", p.worker)
		p.expect("ok", p.worker, "X-Quorate-Agent", "w2")
		p.expectSpent("b", 1)
	})
}

func TestBackendReadsOnlyItsOwnFleetsCustomers(t *testing.T) {
	runPlans(t, 5, func(t *testing.T, p plans) {
		ctx := t.Context()
		p.set(api.Budget{Name: "shop", FleetID: "shop", EachCustomer: true, MonthMoney: 3})
		token := p.Token(api.NewToken{Name: "web", FleetID: "shop", Roles: []string{api.RoleAgent, api.RoleSubmitter}})
		backend, admin := p.Nodes[1].ClientWith(token), p.ClientIn("shop", "ann", api.RoleAdmin)
		const customer = "org/7 ü"
		expectRemaining := func(want float64) {
			t.Helper()
			p.Advance(time.Second)
			if got, err := backend.CustomerBudget(ctx, "shop", customer); err != nil || len(got.Limits) != 1 || got.Limits[0].Remaining != want {
				t.Errorf("got %+v and %v, want %g remaining", got, err, want)
			}
		}
		expectRemaining(3)
		p.expect("ok", token, customerHeader, customer)
		expectRemaining(2)
		p.expectSpentIn("plans", customer, 0)
		p.ExpectCode("budget_not_found", nodetest.Err(backend.CustomerBudget(ctx, "plans", customer)))
		raise := api.BudgetOverride{MonthMoney: new(10.0)}
		p.ExpectCode("role_missing", nodetest.Err(backend.PutBudgetOverride(ctx, "shop", customer, raise)))
		p.ExpectCode("budget_not_found", nodetest.Err(admin.PutBudgetOverride(ctx, "plans", customer, raise)))
		if _, err := admin.PutBudgetOverride(ctx, "shop", customer, raise); err == nil {
			t.Error("a fleet's admin has overridden the platform's budget")
		}
		p.set(api.Budget{Name: "shop", FleetID: "shop", EachCustomer: true, MonthMoney: 3, FleetManaged: true})
		p.ExpectCode("invalid_budget", nodetest.Err(admin.PutBudgetOverride(ctx, "shop", customer, api.BudgetOverride{})))
		p.ExpectCode("", nodetest.Err(admin.PutBudgetOverride(ctx, "shop", customer, raise)))
		p.set(api.Budget{Name: "shop", FleetID: "shop", EachCustomer: true, MonthMoney: 4})
		expectRemaining(9)
		for _, b := range []api.Budget{{}, {FleetID: "shop", Each: true}, {FleetID: "shop", TaskMoney: 1}} {
			b.Name = "bad"
			b.EachCustomer = true
			b.Money = 1
			p.ExpectCode("invalid_budget", nodetest.Err(p.Admin.PutBudget(ctx, b)))
		}
	})
}

func (p plans) expectSpentIn(budget, customer string, want float64) {
	p.T().Helper()
	if got, err := p.Admin.CustomerBudget(p.T().Context(), budget, customer); err != nil || got.Limits[0].Spent != want {
		p.T().Errorf("budget %s has %+v (%v), want %g spent", budget, got, err, want)
	}
}

func TestDoctorNamesCallsOutsideTheDefaultFleetsBudget(t *testing.T) {
	runPlans(t, 5, func(t *testing.T, p plans) {
		const check, caller = "calls outside budget", "script with credential m"
		p.set(api.Budget{Name: "old", FleetID: api.DefaultFleet, MonthMoney: 1})
		l := p.start(0, "w", "")
		p.expect("ok", p.worker)
		p.Nodes[0].MustComplete("w", l, "1")
		p.Advance(2 * time.Second)
		if got := p.doctorSays(check); got != "" {
			t.Errorf("after a task's call, doctor says %q", got)
		}
		script := p.fleetlessToken()
		p.expect("ok", script)
		p.Advance(time.Second)
		p.RestartAll()
		if got := p.doctorSays(check); !strings.HasSuffix(got, ": "+caller) {
			t.Errorf("doctor says %q, want %q", got, caller)
		}

		free, _ := modelCredential(p.Cluster, "free", "")
		free.ModelAPI = "none"
		p.ExpectCode("", nodetest.Err(p.Admin.PutCredential(t.Context(), free)))
		p.set(api.Budget{Name: "old", FleetID: api.DefaultFleet, Credential: "free", Calls: 1})
		p.Nodes[0].Fetch("GET", "/v1/proxy/free/MARKED", script, "")
		p.Advance(time.Second)
		if got, want := p.doctorSays(check), ": script with credential free"; !strings.HasSuffix(got, want) {
			t.Errorf("after a call without a cost, doctor says %q, want %q", got, want)
		}
	})
}

func TestToolCallsHaveCustomers(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		m.ok(m.Admin.PutBudget(t.Context(), api.Budget{Name: "plans", FleetID: api.DefaultFleet, EachCustomer: true, Calls: 100}))
		m.ok(m.Admin.PutBudgetOverride(t.Context(), "plans", "blocked", api.BudgetOverride{Money: new(0.0)}))
		worker := m.token
		m.token = m.Token(api.NewToken{Name: "backend", Roles: []string{api.RoleAgent, api.RoleSubmitter}, Agents: []string{"b*"}})
		m.Submit(api.TaskSpec{Action: "do", Target: "it", Customer: "a", LeaseSeconds: 3600})
		l := m.Nodes[0].MustLease("b1")
		expect := func(tool, want string, header ...string) {
			t.Helper()
			if _, got := m.post(1, rawCall(tool), header...); !strings.Contains(got, want) {
				t.Fatalf("%s with %q: got %s, want %q", tool, header, got, want)
			}
		}
		expect("search", "ran search")
		expect("send", "ran send", customerHeader, "b")
		expect("send", "budget_spent", customerHeader, "blocked")
		if got := m.awaitActions("search", "completed")[0]; got.Customer != "a" {
			t.Errorf("the task's tool call has customer %q, want a", got.Customer)
		}
		if got := m.awaitActions("send", "completed")[0]; got.Customer != "b" || strings.Contains(fmt.Sprint(got.Provenance), l.TaskID) {
			t.Errorf("the direct tool call has customer %q and provenance %+v, want b and no ancestor", got.Customer, got.Provenance)
		}
		_, request := m.post(1, rawCall("pay"), customerHeader, "b")
		m.approve(taskToApprove.FindStringSubmatch(request)[1])
		expect("pay", "needs a person's approval", customerHeader, "c")
		expect("pay", "ran pay", customerHeader, "b")

		m.Submit(api.TaskSpec{Action: "do", Target: "it", Customer: "a", LeaseSeconds: 3600})
		second := m.Nodes[0].MustLease("b1")
		if _, got := m.Nodes[1].Fetch("POST", "/v1/proxy/crm/mcp", worker, rawCall("Files.read/v2"), "Accept", "application/json, text/event-stream"); !strings.Contains(got, "ran Files") {
			t.Fatalf("a call for one of two tasks of a: got %s, want its result", got)
		}
		if got := m.awaitActions("Files.read/v2", "completed")[0]; got.Customer != "a" {
			t.Errorf("a call for one of two tasks of a has customer %q", got.Customer)
		}
		m.Nodes[0].MustComplete("b1", second, "1")
		m.Nodes[0].MustComplete("b1", l, "1")
		m.hold(0, "personal")
		expect("export", "personal data needs a basis", customerHeader, "b")
	})
}

func TestPlainCallsHaveCustomers(t *testing.T) {
	runPlans(t, 5, func(t *testing.T, p plans) {
		put := func(name, while string, classes ...string) {
			x, _ := modelCredential(p.Cluster, name, "")
			x.While = while
			x.DataClasses = classes
			p.ExpectCode("", nodetest.Err(p.Admin.PutCredential(t.Context(), x)))
		}
		put("open", api.WhileRegistered)
		put("public", api.WhileRegistered, "public")
		put("tasks", "")
		p.set(api.Budget{Name: "plans", FleetID: api.DefaultFleet, EachCustomer: true, Calls: 1})
		p.Advance(time.Until(time.Now().Truncate(time.Minute).Add(time.Minute)))
		p.Submit(api.TaskSpec{Action: "do", Target: "it", LeaseSeconds: 3600, Compliance: []byte(`{"data_classification":"personal"}`)})
		p.Nodes[0].MustLease("w")
		for _, x := range []struct {
			credential, customer string
			status               int
			text                 string
		}{{"open", "a", 200, ""}, {"open", "a", 429, `for customer \"a\"`}, {"open", "b", 200, ""},
			{"public", "c", 403, "has the class personal"}, {"tasks", "c", 403, "--while registered"}} {
			status, body := p.Nodes[0].Fetch("GET", "/v1/proxy/"+x.credential+"/MARKED", p.backend, "", customerHeader, x.customer)
			if status != x.status || !strings.Contains(body, x.text) {
				t.Errorf("%+v: got %d %s", x, status, body)
			}
		}
	})
}

func TestCustomersBudgetsNeedFormat9(t *testing.T) {
	held := func(string) uint8 { return ledger.Format8 }
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true, MaxFormat: held}, func(t *testing.T, c *nodetest.Cluster) {
		const code = "upgrade_not_finished"
		x, _ := modelCredential(c, "k", "")
		c.ExpectCode("", nodetest.Err(c.Admin.PutCredential(t.Context(), x)))
		c.ExpectCode("", nodetest.Err(c.Admin.PutBudget(t.Context(), api.Budget{Name: "plans", FleetID: "app", Calls: 1})))
		c.ExpectCode(code, nodetest.Err(c.Admin.PutBudget(t.Context(), api.Budget{Name: "plans", FleetID: "app", Calls: 1, EachCustomer: true})))
		c.ExpectCode(code, nodetest.Err(c.Admin.PutBudgetOverride(t.Context(), "plans", "a", api.BudgetOverride{Money: new(1.0)})))
		c.ExpectCode(code, nodetest.Err(c.Admin.CustomerBudget(t.Context(), "plans", "a")))
		if _, body := c.Nodes[0].Fetch("GET", "/v1/proxy/k/MARKED", c.AdminToken, "", customerHeader, "a"); !strings.Contains(body, code) {
			t.Errorf("a call with a customer: got %s, want %s", body, code)
		}
	})
}

func TestCheckSeesTheCustomersLimit(t *testing.T) {
	runPlans(t, 1, func(t *testing.T, p plans) {
		expectCheck := func(want, token, customer string) {
			t.Helper()
			body := strings.NewReader(`{"model":"m","max_tokens":10,"messages":[]}`)
			r, err := http.NewRequestWithContext(t.Context(), "POST", p.Nodes[0].URL+"/v1/proxy/~check/m/v1/chat/completions", body)
			if err != nil {
				t.Fatal(err)
			}
			if customer != "" {
				r.Header.Set(customerHeader, customer)
			}
			response, err := p.HTTP(token).Do(r)
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			if got := response.Header.Get("Quorate-Wait-Check"); got != want {
				t.Errorf("a check that names %q: got status %d and %q, want %q", customer, response.StatusCode, got, want)
			}
		}
		key := taskKeyOf(p.worker, p.start(0, "w", "a"))
		p.expect("ok", key)
		p.expect("budget_spent", key)
		expectCheck("waiting", key, "")
		expectCheck("waiting", p.backend, "a")
		expectCheck("over", p.backend, "b")
		p.override("a", 2)
		expectCheck("over", key, "")
	})
}

func TestWebhooksNameTheCustomer(t *testing.T) {
	runPlans(t, 1, func(t *testing.T, p plans) {
		verbs := []string{"submit", "credential_use", "budget_spent", "budget_override"}
		r := p.NewReceiver()
		p.ExpectCode("", nodetest.Err(p.Admin.AllowHost(t.Context(), r.Host.IP())))
		p.ExpectCode("", nodetest.Err(p.Admin.PutWebhook(t.Context(), api.NewWebhook{Name: "billing", URL: r.URL, Events: verbs})))
		p.expect("ok", taskKeyOf(p.worker, p.start(0, "w", "a")))
		p.expectSpent("a", 1)
		p.override("a", 2)
		for _, verb := range verbs {
			p.Eventually("the event "+verb, func() error {
				if !slices.ContainsFunc(r.Deliveries(), func(d nodetest.Delivery) bool { return d.At("verb") == verb && d.At("customer") == "a" }) {
					return fmt.Errorf("the deliveries are %v", r.Deliveries())
				}
				return nil
			})
		}
	})
}
