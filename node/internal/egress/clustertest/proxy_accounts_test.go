//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// paidModel is a mock origin whose calls cost 1 each, for 10 output tokens.
type paidModel struct {
	*nodetest.Cluster
	bill  atomic.Int64
	delay atomic.Int64
	http  *http.Client
	limit int // of the output, as the requests state it
}

func runPaidModel(t *testing.T, test func(*testing.T, *paidModel)) {
	nodetest.Run(t, nodetest.Options{Secure: true, Shards: 2, Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		if left := time.Until(time.Now().Truncate(24 * time.Hour).Add(24 * time.Hour)); left < 5*time.Minute {
			c.Advance(left) // virtual time starts at the real time, and budgets reset at midnight
		}
		m := &paidModel{Cluster: c, limit: 10, http: c.HTTP(c.Token(api.NewToken{Name: "w", Roles: []string{api.RoleAgent}, Agents: []string{"w"}}))}
		m.delay.Store(int64(200 * time.Millisecond))
		origin, _ := c.Mock(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			m.bill.Add(1)
			select {
			case <-time.After(time.Duration(m.delay.Load())):
			case <-t.Context().Done():
			}
			w.Header().Set("Content-Type", "application/json")
			io.WriteString(w, `{"model":"m","usage":{"prompt_tokens":1,"completion_tokens":10}}`)
		}))
		c.ExpectCode("", nodetest.Err(c.Admin.PutCredential(t.Context(), api.NewCredential{Name: "m", Origin: origin, Header: "X-Key: @-", Secret: upstreamSecret,
			Allow: []string{"POST /**"}, While: api.WhileRegistered, Prices: []string{"m=0/100000"}})))
		c.Register("w", "do:it")
		test(t, m)
	})
}

func (m *paidModel) set(b api.Budget) {
	m.T().Helper()
	m.ExpectCode("", nodetest.Err(m.Admin.PutBudget(m.T().Context(), b)))
}

// call returns "ok", "spent" for a rejection that SDKs do not retry, or a description of any other result.
func (m *paidModel) call(url, task string) string {
	req, _ := http.NewRequestWithContext(m.T().Context(), "POST", url+"/v1/proxy/m/v1/chat/completions", strings.NewReader(fmt.Sprintf(`{"model":"m","max_tokens":%d,"messages":[]}`, m.limit)))
	req.Header.Set("X-Quorate-Task", task)
	resp, err := m.http.Do(req)
	if err != nil {
		return "failed"
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	if resp.StatusCode == http.StatusOK {
		return "ok"
	} else if strings.Contains(string(body), `"budget_spent"`) && resp.Header.Get("X-Should-Retry") == "false" {
		return "spent"
	}
	return string(body)
}

// burst makes parallel calls through the given nodes, and checks how many succeed. The rest must be rejected.
func (m *paidModel) burst(calls int, task string, least, most int, nodes ...*nodetest.Node) {
	m.T().Helper()
	results, counts := make(chan string), map[string]int{}
	for i := range calls {
		go func() { results <- m.call(nodes[i%len(nodes)].URL, task) }()
	}
	for range calls {
		counts[<-results]++
	}
	if counts["ok"] < least || counts["ok"] > most || counts["ok"]+counts["spent"] != calls {
		m.T().Errorf("got %v, want %d to %d successes", counts, least, most)
	}
}

// expectBill checks that the first budget and the costs equal the origin's bill at every node.
func (m *paidModel) expectBill() {
	m.T().Helper()
	for _, n := range m.Running() {
		m.Eventually("agreement with the bill", func() error {
			list, err1 := n.Budgets(m.T().Context())
			costs, err2 := n.Costs(m.T().Context(), api.CostFilter{})
			if bill := float64(m.bill.Load()); err1 != nil || err2 != nil || len(list.Budgets[0].Use) != 1 || list.Budgets[0].Use[0].Spent != bill || costs.Total.Money != bill {
				return fmt.Errorf("the bill is %g, but %s has %+v and %+v: %v, %v", bill, n.ID, list, costs.Total, err1, err2)
			}
			return nil
		})
	}
}

func (m *paidModel) warns(n *nodetest.Node, check string) bool {
	report, _ := n.ClientWith(m.AdminToken).Doctor(m.T().Context())
	return slices.ContainsFunc(report.Checks, func(x api.DoctorCheck) bool { return x.Name == check && x.Status == "warn" })
}

func TestParallelCallsCannotOverdrawABudget(t *testing.T) {
	runPaidModel(t, func(t *testing.T, m *paidModel) {
		m.set(api.Budget{Name: "b", Money: 5})
		m.burst(3, "", 3, 3, m.Nodes...)
		m.burst(200, "", 2, 4, m.Nodes...)
		m.expectBill()
		m.RestartAll()
		m.burst(40, "", 0, 0, m.Nodes...)
		m.expectBill()
		for _, n := range m.Nodes {
			if !m.warns(n, "budgets") {
				t.Errorf("the doctor of %s does not report the budget", n.ID)
			}
		}
	})
}

func TestCallsOfAKilledNodeAreCharged(t *testing.T) {
	runPaidModel(t, func(t *testing.T, m *paidModel) {
		m.set(api.Budget{Name: "b", MonthMoney: 100})
		victim := m.Leader(0)
		m.burst(3, "", 3, 3, m.Nodes...)
		m.delay.Store(int64(time.Minute))
		for range 4 {
			m.Go(func(context.Context) { m.call(victim.URL, "") })
		}
		m.Eventually("calls in flight", func() error {
			if n := m.bill.Load(); n < 7 {
				return fmt.Errorf("%d calls", n)
			}
			return nil
		})
		m.delay.Store(0)
		m.burst(1, "", 1, 1, victim) // finished, but not yet recorded
		victim.Kill()
		if leader := m.Leader(0); !m.warns(leader, "budget shares") {
			t.Error("doctor does not report the share of the killed node")
		}
		m.burst(120, "", 78, 94, m.Running()...)
		victim.Restart()
		m.AwaitReady()
		m.expectBill()
		m.burst(40, "", 100-int(m.bill.Load()), 102-int(m.bill.Load()), m.Nodes...)
	})
}

func TestLoweredBudgetBindsAPartitionedNode(t *testing.T) {
	runPaidModel(t, func(t *testing.T, m *paidModel) {
		m.set(api.Budget{Name: "b", Money: 1000})
		m.burst(3, "", 3, 3, m.Nodes...)
		cut := m.Follower(0)
		for _, n := range m.Running(cut) {
			m.Cut(cut.Host, n.Host)
		}
		m.ExpectCode("", nodetest.Err(m.Leader(0).PutBudget(t.Context(), api.Budget{Name: "b", Money: 2})))
		if got := m.call(cut.URL, ""); got == "ok" {
			t.Error("a node that is cut off spent its recalled share")
		}
		m.Heal()
		m.AwaitReady()
		m.burst(30, "", 0, 0, m.Nodes...)
		m.expectBill()
	})
}

func TestTaskBudgetCoversDescendants(t *testing.T) {
	runPaidModel(t, func(t *testing.T, m *paidModel) {
		m.set(api.Budget{Name: "each", TaskMoney: 6})
		start := func(parent string) (string, api.Lease) {
			id := m.Submit(api.TaskSpec{Action: "do", Target: "it", ParentTaskID: parent})
			return id, m.Lease("w")
		}
		done := api.Settlement{Verdict: api.VerdictComplete}
		root, l := start("")
		m.burst(2, root, 2, 2, m.Nodes...)
		m.Settle("w", l, done)
		child, l := start(root)
		m.set(api.Budget{Name: "own", TaskID: child, TaskMoney: 2})
		m.burst(1, child, 1, 1, m.Nodes[1])
		m.Settle("w", l, done)
		grandchild, l := start(child)
		m.burst(9, grandchild, 1, 1, m.Nodes...)

		m.Settle("w", l, api.Settlement{Verdict: api.VerdictUnknown, Error: "429"})
		if why, err := m.Admin.Why(t.Context(), grandchild); err != nil || why.State != "failed" || !strings.Contains(why.Summary, "budget own is exhausted for task "+child) {
			t.Errorf("%+v, %v", why, err)
		}
		sibling, l := start(root)
		m.burst(9, sibling, 2, 2, m.Nodes...)
		m.Settle("w", l, done)
		other, _ := start("")
		m.burst(9, other, 6, 6, m.Nodes...)
	})
}

func TestConcurrencyLimitCapsTheOverdraft(t *testing.T) {
	runPaidModel(t, func(t *testing.T, m *paidModel) {
		m.set(api.Budget{Name: "b", Money: 5, Open: 4})
		m.limit = 1
		m.burst(100, "", 5, 8, m.Nodes...)
	})
}

func TestRaisingABudgetWakesItsTasks(t *testing.T) {
	runPaidModel(t, func(t *testing.T, m *paidModel) {
		m.set(api.Budget{Name: "b", MonthMoney: 1, Each: true})
		id := m.Submit(api.TaskSpec{Action: "do", Target: "it"})
		rejected := func() api.Lease {
			l := m.Lease("w")
			m.burst(1, id, 1, 1, m.Nodes[0])
			m.burst(1, id, 0, 0, m.Nodes[0])
			m.Advance(time.Second)
			return l
		}
		expect := func(state string) {
			t.Helper()
			m.Advance(5 * time.Second)
			if task := m.Task(id); task.State != state {
				t.Fatalf("got %+v, want %s", task, state)
			}
		}
		m.Settle("w", rejected(), api.Settlement{Verdict: api.VerdictFail})
		m.set(api.Budget{Name: "b", MonthMoney: 0.5, Each: true})
		expect("submitted")
		m.set(api.Budget{Name: "b", MonthMoney: 2, Each: true})
		expect("ready")

		late := rejected()
		m.set(api.Budget{Name: "b", MonthMoney: 3, Each: true})
		m.Advance(2 * time.Second)
		m.Settle("w", late, api.Settlement{Verdict: api.VerdictFail})
		expect("ready")

		m.Settle("w", rejected(), api.Settlement{Verdict: api.VerdictRelease, RetryAfterSeconds: 3600}) // as the SDKs do
		expect("submitted")
		m.ExpectCode("", m.Admin.RemoveBudget(t.Context(), "b"))
		expect("ready")
	})
}

// An attempt ends long after its refusal if its other steps are slow.
func TestBudgetRaisedDuringAnAttemptDoesNotDelayItsTask(t *testing.T) {
	runPaidModel(t, func(t *testing.T, m *paidModel) {
		limit := 1.0
		m.set(api.Budget{Name: "b", MonthMoney: limit})
		id := m.Submit(api.TaskSpec{Action: "do", Target: "it", LeaseSeconds: 600})
		spend := func() {
			m.burst(1, id, 1, 1, m.Nodes[0])
			m.burst(1, id, 0, 0, m.Nodes[0])
		}
		raise := func() {
			limit++
			m.set(api.Budget{Name: "b", MonthMoney: limit})
			m.Advance(time.Second)
		}
		endLate := func(l api.Lease, end api.Settlement, want string) {
			t.Helper()
			m.Advance(70 * time.Second)
			m.Settle("w", l, end)
			m.Advance(5 * time.Second)
			if task := m.Task(id); task.State != want {
				t.Fatalf("after the verdict %s, the task is %s, want %s: %s", end.Verdict, task.State, want, task.LastError)
			}
		}
		release := api.Settlement{Verdict: api.VerdictRelease, RetryAfterSeconds: 3600}
		for _, end := range []api.Settlement{release, {Verdict: api.VerdictFail}} {
			l := m.Lease("w")
			spend()
			raise()
			endLate(l, end, "ready")
		}

		l := m.Lease("w")
		spend()
		raise()
		spend()
		endLate(l, release, "submitted")
	})
}

func TestInvalidBudgets(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		for _, b := range []api.Budget{{TaskID: "nonsense", Money: 1}, {MonthMoney: -1}, {TaskMoney: 1e-9}, {TaskMoney: 2e6}, {MonthTokens: 1 << 51}} {
			b.Name = "b"
			c.ExpectCode("invalid_budget", nodetest.Err(c.Admin.PutBudget(t.Context(), b)))
		}
		id := c.Submit(api.TaskSpec{Action: "do", Target: "it", FleetID: "pay"})
		for fleet, want := range map[string]string{"": "", "pay": "", "web": "fleet web has no task " + id + ", so budget b may limit nothing"} {
			if b, err := c.Admin.PutBudget(t.Context(), api.Budget{Name: "b", FleetID: fleet, TaskID: id, TaskTokens: 1}); err != nil || b.Warning != want {
				t.Errorf("fleet %q: %+v, %v", fleet, b, err)
			}
		}
	})
}

func TestFailureIsDeferredThroughEveryNode(t *testing.T) {
	runPaidModel(t, func(t *testing.T, m *paidModel) {
		m.set(api.Budget{Name: "b", Money: 1})
		fail := func(n *nodetest.Node, calls, served int) api.Task {
			id := m.Submit(api.TaskSpec{Action: "do", Target: "it", RetryPolicy: &api.RetryPolicy{MaxRetries: new(0)}})
			l := m.Nodes[0].MustLease("w")
			m.burst(calls, id, served, served, m.Nodes[1])
			m.Advance(time.Second)
			n.MustSettle("w", l, api.VerdictFail)
			return m.Task(id)
		}
		fail(m.Nodes[0], 1, 1)
		for _, n := range m.Nodes {
			if task := fail(n, 1, 0); task.State != "submitted" || !strings.Contains(task.LastError, "deferred: ") {
				t.Errorf("through %s: %s, %q", n.ID, task.State, task.LastError)
			}
			if task := fail(n, 0, 0); task.State != "failed" {
				t.Errorf("through %s: a task that made no call is %s", n.ID, task.State)
			}
		}
	})
}
