//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/egress/mcpwire"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestMCPToolsAreAllowedDeniedOrApproved(t *testing.T) {
	inBothEras(t, func(t *testing.T, m *crm) {
		creator := m.hold(0, "personal")
		first, second := m.connect(1, nil), m.connect(2, nil)
		list, err := first.ListTools(t.Context(), nil)
		if m.ok(nil, err); len(list.Tools) != 7 || !strings.Contains(fmt.Sprint(list.Tools[0].InputSchema), "of the server") {
			t.Errorf("got the tools %+v, want the server's 8 without delete_customer", list.Tools)
		}
		for _, tool := range []string{"search", "search", "Files.read/v2", "send"} {
			m.expect(first, tool, `{"q":"Jo Doe"}`, "ran "+tool)
		}
		m.expect(first, "delete_customer", `{"id":"refused"}`, "error: ", "agents do not delete customers")
		m.expect(first, "export", `{"id":"refused"}`, "error: ", "personal data needs a basis")

		const refund = `{"amount":500,"to":"Jo Doe"}`
		m.expect(first, "refund", refund, "a person approves large refunds", "only ann, sam")
		request := m.request(second, "refund", refund)
		m.awaitActions("refund", "awaiting_approval")
		m.ExpectCode("self_approval", nodetest.Err(m.ClientIn("", "ann", api.RoleAdmin).Approve(t.Context(), request, api.Judgement{})))
		m.approve(request)
		other := m.request(first, "refund", `{"amount":501,"to":"refused"}`)
		if got := m.receivedWith("refund"); got != 0 {
			t.Errorf("the server has received %d refunds, want none", got)
		}
		m.expect(second, "refund", `{"to":"Jo Doe", "amount":500}`, "ran refund")
		again := m.request(first, "refund", refund)
		if again == request {
			t.Errorf("the next call has the used request %s, want a new one", again)
		}
		m.ok(m.ClientIn("", "sam", api.RoleAdmin).Reject(t.Context(), again, api.Judgement{Reason: "once is enough"}))
		m.expect(second, "refund", refund, "error: ", "rejected by sam: once is enough")
		m.ok(m.Admin.Retry(t.Context(), again))
		m.approve(again)
		m.expect(second, "refund", refund, "ran refund")

		m.expectRuns("search", "search", "Files.read/v2", "send", "refund", "refund")
		if got := m.receivedWith("refused") + m.receivedWith("delete_customer"); got != 0 {
			t.Errorf("the server has received %d refused calls, want none", got)
		}
		for _, text := range []string{"complete crm:search", "complete crm:refund", " crm:delete_customer", "200 for POST /mcp (tools/call search)", "403 for POST /mcp (tools/call delete_customer)"} {
			m.awaitRecord(text)
		}
		m.ok(m.Admin.Cancel(t.Context(), other, ""))
		actions := append(m.awaitActions("search", "completed", "completed"), m.awaitActions("refund", "cancelled", "completed", "completed")...)
		m.Nodes[0].MustSettle("b1", creator, api.VerdictComplete)
		m.ok(m.Admin.Erase(t.Context(), creator.TaskID, "request 7"))
		for _, before := range actions {
			if after := m.Task(before.TaskID); len(before.Input) == 0 || len(after.Input) > 0 || !after.Erased {
				t.Errorf("%s: the input was %s and is %s, want it erased", before.Target, before.Input, after.Input)
			}
		}
		if first.Close(); m.era == oldEra && m.receivedWith("DELETE") != 1 {
			t.Error("the server has not received the end of the session")
		}
	})
}

func TestMCPApprovalPermitsOneOfConcurrentCalls(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		sessions := []*mcp.ClientSession{m.connect(0, nil), m.connect(1, nil), m.connect(2, nil)}
		burst := func(tool, arguments string, want int64) {
			t.Helper()
			var calls sync.WaitGroup
			var ran atomic.Int64
			for i := range 9 {
				calls.Go(func() {
					got := m.call(sessions[i%3], tool, arguments)
					if got == "ran "+tool {
						ran.Add(1)
					} else if !strings.Contains(got, "approval") && !strings.Contains(got, "an identical call") {
						t.Errorf("%s: got %q, want a result, or a word about the approval or the identical call", tool, got)
					}
				})
			}
			if calls.Wait(); ran.Load() != want {
				t.Errorf("%s %s: %d of 9 calls ran, want %d", tool, arguments, ran.Load(), want)
			}
		}
		burst("search", `{}`, 9)
		burst("refund", `{"amount":500}`, 0)
		m.approve(m.awaitActions("refund", "awaiting_approval")[0].TaskID)
		burst("refund", `{"amount":500}`, 1)
		m.awaitActions("refund", "awaiting_approval", "completed")
		m.approve(m.request(sessions[0], "confirm", `{"amount":500}`))
		m.hold(0, "") // an approval for an idle agent is none for a task
		m.request(sessions[0], "confirm", `{"amount":500}`)

		m.ok(m.Admin.PutFleet(t.Context(), api.Fleet{FleetID: api.DefaultFleet, AutoApprove: []string{"crm:pay"}}))
		burst("pay", `{"seconds":1}`, 1)
		burst("pay", `{"seconds":1}`, 0)
		burst("pay", `{"seconds":2}`, 1)
	})
}

// The server asks the user during an approved call: in the same stream in the old era, and by a second round in the new.
func TestMCPCallContinuesAfterInput(t *testing.T) {
	inBothEras(t, func(t *testing.T, m *crm) {
		m.ok(m.Admin.PutBudget(t.Context(), api.Budget{Name: "one", Open: 1}))
		var asked atomic.Int64
		session := m.connect(0, &mcp.ClientOptions{ElicitationHandler: func(context.Context, *mcp.ElicitRequest) (*mcp.ElicitResult, error) {
			asked.Add(1)
			return &mcp.ElicitResult{Action: "accept"}, nil
		}})
		m.expect(session, "confirm", `{"amount":5}`, "ran confirm")
		m.approve(m.request(session, "confirm", `{"amount":500}`))
		continuation := `{"jsonrpc":"2.0","id":2,"method":"tools/call","params":{"name":"confirm","arguments":{"amount":%d},"requestState":"asked","inputResponses":{}}}`
		if _, body := m.post(1, fmt.Sprintf(continuation, 900)); !strings.Contains(body, "task approve") {
			t.Errorf("a continuation with other arguments: got %s, want a request for approval", body)
		}
		m.expect(session, "confirm", `{"amount":500}`, "ran confirm")
		if _, body := m.post(1, fmt.Sprintf(continuation, 500)); !strings.Contains(body, "task approve") || asked.Load() != 2 {
			t.Errorf("a repeated continuation: got %s after %d questions, want a request for approval after 2", body, asked.Load())
		}
		m.expectRuns("confirm", "confirm")
	})
}

func TestMCPLongCallStreamsProgressAndKeepsItsLease(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	inBothEras(t, func(t *testing.T, m *crm) {
		progress := make(chan time.Time, 1)
		session := m.connect(1, &mcp.ClientOptions{ProgressNotificationHandler: func(context.Context, *mcp.ProgressNotificationClientRequest) { progress <- time.Now() }})
		began := time.Now()
		var during sync.WaitGroup
		during.Go(func() {
			m.Advance(40 * time.Second)
			m.call(session, "send", `{}`)
		})
		params := &mcp.CallToolParams{Name: "search", Arguments: json.RawMessage(`{"seconds":150}`)}
		params.SetProgressToken("p")
		m.ok(session.CallTool(t.Context(), params))
		if took := (<-progress).Sub(began); took > time.Second {
			t.Errorf("the progress arrived after %s, want it at once", took)
		}
		during.Wait()
		m.awaitActions("search", "completed")
		if got := m.awaitActions("send", "completed")[0].Provenance.Ancestors; len(got) > 0 {
			t.Errorf("a call during another has the ancestors %v, want none", got)
		}
	})
}

func TestMCPFailuresNeedNoPerson(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		session := m.connect(0, nil)
		cutDuring := func(tool, arguments string) {
			m.Go(func(context.Context) {
				m.Advance(time.Second)
				m.server.CloseConns()
			})
			m.expect(m.connect(0, nil), tool, arguments, "failure: ")
		}
		m.expect(session, "search", `{"fail":true}`, "error: ran search")
		m.expect(session, "missing", `{}`, "failure: ")
		cutDuring("send", `{"seconds":5}`)
		for tool, want := range map[string]string{"search": "tool returned an error", "missing": "JSON-RPC error", "send": "outcome is unknown"} {
			if got := m.awaitActions(tool, "failed")[0]; got.DeadLetter || !strings.Contains(got.LastError, want) {
				t.Errorf("%s: got %q and dead letter = %t, want %q and false", tool, got.LastError, got.DeadLetter, want)
			}
		}

		payment := m.request(session, "pay", `{"seconds":5}`)
		m.approve(payment)
		cutDuring("pay", `{"seconds":5}`)
		m.awaitActions("pay", "unknown")
		m.expect(session, "pay", `{"seconds":5}`, "error: ", "quorate task resolve "+payment)
		m.ok(m.Admin.Resolve(t.Context(), payment, api.Resolution{As: "completed", Evidence: "the statement"}))
		m.expect(session, "pay", `{"seconds":5}`, "error: ", "treat that call as successful")
		m.request(session, "pay", `{"seconds":5}`)
		if got := m.receivedWith(`"send"`) + m.receivedWith(`"pay"`); got != 2 {
			t.Errorf("the server has received %d interrupted calls, want each of the 2 once", got)
		}
	})
}

func TestMCPApprovalOutlastsACallThatNoToolReceived(t *testing.T) {
	runCRM(t, oldEra, func(t *testing.T, m *crm) {
		session := m.connect(0, nil)
		m.approve(m.request(session, "refund", `{}`))
		if status, body := m.post(1, rawCall("refund"), "Mcp-Session-Id", "expired"); status != http.StatusNotFound {
			t.Errorf("got %d %s, want the server's 404", status, body)
		}
		m.server.Crash()
		m.Advance(time.Second)
		if status, body := m.post(1, rawCall("refund")); status != http.StatusBadGateway {
			t.Errorf("got %d %s, want 502", status, body)
		}
		if got := m.awaitActions("refund", "ready")[0]; len(got.ApprovedBy) != 1 || got.LastError != "the call was not sent" {
			t.Errorf("got %+v, want an approved task that was not sent", got)
		}
	})
}

func TestMCPIdleClientsUseNoSlot(t *testing.T) {
	inBothEras(t, func(t *testing.T, m *crm) {
		model := metered{m.Cluster, m.token}
		model.put(api.NewCredential{Origin: m.NewHost().Serve(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})), Header: "x-api-key: @-",
			Secret: upstreamSecret, Allow: []string{"* /**"}, While: api.WhileRegistered, Prices: []string{"m=3/15"}})
		m.ok(m.Admin.PutBudget(t.Context(), api.Budget{Name: "four", Open: 4}))
		for range 4 {
			m.connect(0, &mcp.ClientOptions{ToolListChangedHandler: func(context.Context, *mcp.ToolListChangedRequest) {}})
		}
		m.Advance(time.Second)
		if got := m.receivedWith("subscriptions/listen"); m.era == newEra && got != 4 || m.era == oldEra && m.receivedWith("GET") != 4 {
			t.Errorf("the server has %d subscriptions and %d GET requests, want 4 of the kind that the era has", got, m.receivedWith("GET"))
		}
		if status, body := model.post("/v1/messages", `{"model":"m"}`); status != http.StatusOK {
			t.Errorf("a model call: got %d %s, want 200", status, body)
		}
	})
}

func TestMCPUnclassifiedMessagesAreNotSent(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		for _, x := range [][]string{
			{"[" + rawCall("search") + "]"},
			{rawCall("search") + rawCall("delete_customer")},
			{rawCall(`search","Name":"delete_customer`)},
			{rawCall(`search","name":"delete_customer`)},
			{rawCall("")},
			{rawCall("delete_*")},
			{`{"jsonrpc":"2.0","id":1,"method":"tools/run"}`},
			{rawCall("search"), "Mcp-Name", "delete_customer"},
			{rawCall("search"), "Mcp-Method", "ping"},
			{rawCall("search"), "Content-Encoding", "br"},
			{rawCall("search") + strings.Repeat(" ", mcpwire.MaxMessageBytes)},
		} {
			if status, body := m.post(0, x[0], x[1:]...); !strings.Contains(body, `"layer"`) {
				t.Errorf("%.200s %q: got %d %s, want a refusal", x[0], x[1:], status, body)
			}
		}
		for _, method := range []string{"GET", "PUT", "DELETE"} {
			if status, body := m.Nodes[0].Fetch(method, "/v1/proxy/crm/mcp", m.token, rawCall("search")); status != http.StatusMethodNotAllowed {
				t.Errorf("%s: got %d %s, want 405", method, status, body)
			}
		}
		if got := m.receivedWith(""); got != 0 {
			t.Errorf("the server has received %d requests, want none", got)
		}
	})
}

func TestMCPCallKeepsTheControlsOfItsTask(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		expect := func(tool, task, want string) {
			t.Helper()
			if _, body := m.post(0, rawCall(tool), "X-Quorate-Task", task); !strings.Contains(body, want) || !strings.Contains(body, `"id":"call-7"`) {
				t.Errorf("%s for task %q: got %s, want %q", tool, task, body, want)
			}
		}
		expect("export", "", "ran export")
		public, internal := m.hold(0, "public"), m.hold(1, "internal")
		expect("export", "", "ran export") // no control depends on the task
		personal := m.hold(2, "personal")
		expect("search", "", "X-Quorate-Task")
		expect("export", personal.TaskID, "needs a basis")
		expect("export", public.TaskID, "ran export")
		m.Nodes[0].MustSettle("b1", public, api.VerdictComplete)
		m.Nodes[1].MustSettle("b1", internal, api.VerdictComplete)
		queued := m.Submit(api.TaskSpec{Action: "other", Target: "work"})
		for _, task := range []string{public.TaskID, queued, "nonsense"} {
			expect("export", task, `"retry":"later"`)
		}
		m.ok(m.Nodes[2].Renew(t.Context(), personal.TaskID, api.Claim{AgentID: "b1", Epoch: personal.Epoch}))
		for shard := range uint32(5) {
			m.TransferLeader(shard, m.Nodes[0])
		}
		m.Eventually("the new leader to have the lease", func() error {
			if state := m.Task(personal.TaskID).State; state == "ready" {
				return fmt.Errorf("the task is %s", state)
			}
			return nil
		})
		m.Nodes[2].Kill() // only the task's shard knows the lease now
		expect("export", "", "needs a basis")
		expect("export", personal.TaskID, "needs a basis")
		m.Nodes[2].Restart()
		m.AwaitReady()
		expect("export", "", "needs a basis")
		m.expectRuns("export", "export", "export")
		m.ok(m.Admin.PauseTasks(t.Context(), api.Pause{FleetID: api.DefaultFleet, Capability: "crm:search"}))
		expect("search", "", "paused")
		m.awaitRecord("for POST /mcp (tools/call search)")
	})
}

func TestMCPSettingIsKeptUntilReplaced(t *testing.T) {
	runMetered(t, 1, http.NotFound, func(t *testing.T, m metered) {
		in := githubCredential("https://api.example")
		in.ModelAPI = "none"
		for _, x := range []struct {
			update api.NewCredential
			code   string
			mcp    bool
		}{
			{in, "", false},
			{api.NewCredential{MCP: true}, "", true},
			{api.NewCredential{Secret: upstreamSecret + "2"}, "", true},
			{api.NewCredential{ModelAPI: "none"}, "invalid_credential", true},
			{api.NewCredential{Prices: []string{"m=1/1"}}, "invalid_credential", true},
			{api.NewCredential{Replace: true, Origin: in.Origin, Header: in.Header, Allow: in.Allow}, "", false},
			{api.NewCredential{ModelAPI: "mcp"}, "invalid_credential", false},
		} {
			x.update.Name = in.Name
			m.ExpectCode(x.code, nodetest.Err(m.Admin.PutCredential(t.Context(), x.update)))
			if got, err := m.Admin.Credential(t.Context(), in.Name); err != nil || got.MCP != x.mcp || got.MCP && got.ModelAPI != "" {
				t.Errorf("after %+v: got %+v and %v, want mcp = %t", x.update, got, err, x.mcp)
			}
		}
	})
}

func TestMCPSettingWaitsForTheUpgrade(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true, MaxFormat: func(string) uint8 { return ledger.Format5 }}, func(t *testing.T, c *nodetest.Cluster) {
		in := githubCredential("https://api.example")
		in.MCP = true
		c.ExpectCode("upgrade_not_finished", nodetest.Err(c.Nodes[0].PutCredential(t.Context(), in)))
	})
}

func TestModelCallWithAnUnconfirmedTaskKeepsItsBudget(t *testing.T) {
	runPaidModel(t, func(t *testing.T, m *paidModel) {
		expect := func(task, want string) {
			t.Helper()
			if got := m.call(m.Nodes[1].URL, task); !strings.Contains(got, want) {
				t.Errorf("for task %s: got %s, want %s", task, got, want)
			}
		}
		ended := m.Submit(api.TaskSpec{Action: "other", Target: "work"})
		m.ExpectCode("", nodetest.Err(m.Admin.Cancel(t.Context(), ended, "")))
		queued := m.Submit(api.TaskSpec{Action: "do", Target: "it"}) // as after a failover that has lost its lease
		expect(queued, "ok")
		m.set(api.Budget{Name: "each", TaskMoney: 1, Credential: "another"})
		expect(queued, "ok")
		m.set(api.Budget{Name: "each", TaskMoney: 1})
		expect(queued, "not_there_yet")
		expect(ended, "ok")
		m.Nodes[0].MustLease("w")
		expect(queued, "ok")
		expect(ended, "spent")
	})
}

// A client's settings may name the token, under which no agent has registered.
func TestMCPUnregisteredAgentNameHidesNoTask(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		m.hold(0, "personal")
		if _, body := m.post(1, rawCall("export"), "X-Quorate-Agent", "builders"); !strings.Contains(body, "needs a basis") {
			t.Errorf("got %s, want the rule's message", body)
		}
	})
}

func TestMCPCallsLeaveTheTrustScore(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		m.Settle("b1", m.hold(0, "public"), api.Settlement{Verdict: api.VerdictFail, Error: "broken", NoRetry: true})
		score := func() float64 {
			m.Advance(time.Minute)
			var trust api.Trust
			_, body := m.Nodes[0].Fetch("GET", "/v1/trust/b1", m.AdminToken, "")
			if err := json.Unmarshal([]byte(body), &trust); err != nil || trust.AgentID != "b1" {
				t.Fatalf("got %s and %v, want the agent's trust", body, err)
			}
			return trust.Score
		}
		before, session := score(), m.connect(0, nil)
		for range 20 {
			m.expect(session, "search", `{}`, "ran search")
		}
		if after := score(); after > before+0.02 {
			t.Errorf("the score has risen from %.2f to %.2f", before, after)
		}
	})
}

func TestMCPRequestsEndWithTheirTask(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		session := m.connect(0, nil)
		m.request(session, "confirm", `{"amount":500}`) // of no task
		first := m.hold(0, "public")
		m.request(session, "refund", `{"amount":500}`)
		m.approve(m.request(session, "refund", `{"amount":499}`))
		m.Advance(2 * time.Minute)
		m.awaitActions("refund", "awaiting_approval", "ready")
		m.Nodes[0].MustSettle("b1", first, api.VerdictComplete)
		m.Advance(2 * time.Minute)
		m.awaitActions("refund", "cancelled", "cancelled")
		m.awaitActions("confirm", "awaiting_approval")

		m.Nodes[0].MustRegister("b1", "do:it")
		second := m.hold(0, "public")
		m.request(session, "refund", `{"amount":501}`)
		m.approve(m.request(session, "refund", `{"amount":502}`))
		m.Nodes[0].MustSettle("b1", second, api.VerdictComplete)
		m.ok(m.Admin.Erase(t.Context(), second.TaskID, "request 7"))
		m.awaitActions("refund", "cancelled", "cancelled", "cancelled", "cancelled")
	})
}

func TestMCPCallerLearnsOfAConfirmedEffect(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		m.ok(m.Admin.PutFleet(t.Context(), api.Fleet{FleetID: api.DefaultFleet, AutoApprove: []string{"crm:pay"}}))
		m.Go(func(context.Context) {
			m.Advance(time.Second)
			m.server.CloseConns()
		})
		m.expect(m.connect(0, nil), "pay", `{"seconds":5}`, "failure: ")
		payment := m.awaitActions("pay", "unknown")[0].TaskID
		m.ok(m.Admin.Resolve(t.Context(), payment, api.Resolution{As: "completed", Evidence: "the statement"}))
		session := m.connect(1, nil)
		m.expect(session, "pay", `{"seconds":5}`, "error: ", "has had its effect", payment)
		if got := m.receivedWith(`"pay"`); got != 1 {
			t.Errorf("the server has received %d payments, want 1", got)
		}
		m.expect(session, "pay", `{"seconds":5}`, "ran pay")
	})
}

func TestMCPCallBelongsToAnAgentOfItsToken(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		tokens, held := map[string]string{}, map[string]string{}
		for _, name := range []string{"first", "second"} {
			tokens[name] = m.Token(api.NewToken{Name: name, Roles: []string{api.RoleAgent}})
			m.ok(m.Nodes[0].ClientWith(tokens[name]).Register(t.Context(), m.Manifest(name+"-agent", "do:"+name)))
			held[name] = m.Submit(api.TaskSpec{Action: "do", Target: name})
			m.Nodes[0].MustLease(name + "-agent")
		}
		for name, token := range tokens {
			m.token = token
			request := m.Task(m.request(m.connect(1, nil), "refund", `{"amount":500}`))
			if got := request.Provenance.Ancestors; len(got) != 1 || got[0] != held[name] {
				t.Errorf("%s: the request has the ancestors %v, want %s", name, got, held[name])
			}
		}
	})
}
