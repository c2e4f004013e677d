//go:build integration

package clustertest_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// workerControls judge an agent's tasks. Each has the result of a tool call by an agent that holds none.
var workerControls = map[string]struct {
	impose      func(*crm)
	withoutTask string
}{
	"autonomy": {func(m *crm) {
		m.ok(m.Admin.SetAutonomy(m.t.Context(), api.Autonomy{FleetID: api.DefaultFleet, Tier: api.LevelReliable, MinEvidence: 3}))
	}, "needs a person's approval"},
	"certificate": {func(m *crm) {
		demands := []api.TierDemand{{Capability: "*:*", Tier: "certified"}}
		m.ok(m.Admin.SetFleetCertification(m.t.Context(), api.FleetCertification{FleetID: api.DefaultFleet, Demands: demands}))
	}, "certif"},
	"gate": {func(m *crm) {
		m.ok(m.Admin.PutGate(m.t.Context(), api.NamedGate{Name: "g", Gate: api.Gate{Expression: "has(result.answer)"}}))
	}, "ran send"},
}

func TestEveryMCPCallMeetsEveryWorkerControl(t *testing.T) {
	for name, control := range workerControls {
		t.Run(name, func(t *testing.T) {
			runCRM(t, newEra, func(t *testing.T, m *crm) {
				held, session := m.hold(0, "public"), m.connect(1, nil)
				earlier := m.request(session, "refund", largeRefund)
				control.impose(m)
				m.expect(session, "search", `{}`, "ran search")
				m.awaitActions("search", "completed")
				m.approve(earlier)
				m.expect(session, "refund", largeRefund, "ran refund")
				m.awaitActions("refund", "completed")
				m.expect(session, "delete_customer", `{}`, "do not delete")
				why, err := m.Admin.Why(t.Context(), earlier)
				m.ok(why, err)
				for _, c := range why.Controls {
					if c.Control == name && c.Verdict != api.ControlNotApplicable {
						t.Errorf("got %+v, want a control that does not apply", c)
					}
				}
				m.Nodes[0].MustComplete("b1", held, `{"answer":1}`)
				m.expect(m.connect(2, nil), "send", `{}`, control.withoutTask)
			})
		})
	}
}

func TestMCPResultClassReachesLaterAttemptsAndChildren(t *testing.T) {
	for _, message := range []string{rawCall("search"), `{"jsonrpc":"2.0","id":1,"method":"resources/read","params":{"uri":"crm://patient"}}`} {
		runCRM(t, newEra, func(t *testing.T, m *crm) {
			m.ok(m.Admin.PutCredential(t.Context(), api.NewCredential{Name: "crm", ResultClass: "personal"}))
			model := metered{m.Cluster, m.token}
			model.put(api.NewCredential{Origin: m.NewHost().Serve(http.HandlerFunc(faultyProvider)), Header: "x-api-key: @-",
				Secret: upstreamSecret, Allow: []string{"* /**"}, DataClasses: []string{"public", "internal"}})
			prompt := func(when string, l api.Lease, want int) {
				if status, body := model.post("/v1/messages", `{"model":"m"}`, "X-Quorate-Task", l.TaskID); status != want {
					t.Errorf("a prompt %s: got %d %s, want %d", when, status, body, want)
				}
			}
			held := m.hold(0, "internal")
			m.expect(m.connect(1, nil), "delete_customer", `{}`, "error: ")
			prompt("before any result", held, http.StatusOK)
			other := m.hold(0, "internal")
			if _, body := m.post(1, message); !strings.Contains(body, "creator_ambiguous") {
				t.Errorf("a call for one of two tasks: got %s, want creator_ambiguous", body)
			}
			m.post(1, message, "X-Quorate-Task", held.TaskID)
			prompt("after the result", held, http.StatusForbidden)
			prompt("of another task", other, http.StatusOK)
			m.raise(held)
			m.Nodes[1].Kill()
			m.Nodes[1].Restart()
			held = m.resume(held.TaskID)
			prompt("in the next attempt", held, http.StatusForbidden)
			m.ok(m.Admin.SaveSteps(t.Context(), held.TaskID, api.StepsRequest{AgentID: "b1", Epoch: held.Epoch,
				Steps: []api.StepRequest{{Name: "part", Task: &api.TaskSpec{Action: "do", Target: "it"}}}}))
			prompt("of a child", m.Nodes[0].MustLease("b1"), http.StatusForbidden)
		})
	}
}

func TestMCPMaskedArgumentsAreRuledAndApprovedButNotShown(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		const arguments = `{"amount":76543.21,"order":"A-17","logins":[{"Password":"hunter2"}]}`
		m.ok(m.Admin.PutCredential(t.Context(), api.NewCredential{Name: "crm", MaskedArguments: []string{"password", "amount"}}))
		held, session := m.hold(0, "public"), m.connect(1, nil)
		m.expect(session, "refund", `{"amount":5,"password":"hunter2"}`, "ran refund")
		request := m.request(session, "refund", arguments)
		m.ExpectCode("not_an_approver", nodetest.Err(m.ClientIn("", "kim", api.RoleAdmin).Approve(t.Context(), request, api.Judgement{})))
		m.approve(request)
		if other := m.request(session, "refund", strings.Replace(arguments, "hunter2", "hunter3", 1)); other == request {
			t.Error("a call with another password shares the request")
		}
		m.expect(m.connect(2, nil), "refund", arguments, "ran refund")
		if got := m.receivedWith("hunter2"); got != 2 {
			t.Errorf("the server has received the password %d times, want 2", got)
		}
		audit, err := m.Admin.Audit(t.Context(), api.AuditFilter{Shard: -1, Limit: api.MaxPage})
		m.ok(audit, err)
		why, err := m.Admin.Why(t.Context(), request)
		m.ok(why, err)
		shown, _ := json.Marshal([]any{audit, why, m.Task(request), m.awaitActions("refund", "awaiting_approval", "completed", "completed")})
		for text, want := range map[string]bool{"hunter": false, "76543.21": false, "A-17": true} {
			if got := strings.Contains(string(shown), text); got != want {
				t.Errorf("%s is shown: %t, want %t", text, got, want)
			}
		}
		m.Nodes[0].MustSettle("b1", held, api.VerdictComplete)
		m.ok(m.Admin.Erase(t.Context(), held.TaskID, "request 7"))
		if got := m.Task(request).Context; len(got) > 0 {
			t.Errorf("the erased call has the context %s, want none", got)
		}
	})
}
