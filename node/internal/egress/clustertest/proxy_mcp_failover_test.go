//go:build integration

package clustertest_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestMCPCancelledTaskKeepsItsClassesWithoutItsNode(t *testing.T) {
	restart := func(n *nodetest.Node) {
		n.Kill()
		n.Restart()
	}
	for name, lose := range map[string]func(*nodetest.Node){"down": (*nodetest.Node).Kill, "restarted": restart} {
		t.Run(name, func(t *testing.T) {
			runCRM(t, newEra, func(t *testing.T, m *crm) {
				cancelled := m.hold(0, "personal").TaskID
				m.ok(m.Admin.Cancel(t.Context(), cancelled, ""))
				m.Advance(2 * time.Second)
				lose(m.Nodes[0])
				m.Advance(20 * time.Second)

				session := m.connect(1, nil)
				m.expect(session, "export", `{}`, "error: ", "needs a basis", cancelled)
				m.expect(session, "search", `{}`, "ran search")

				m.Nodes[1].MustRegister("other", "do:it")
				other := m.Token(api.NewToken{Name: "other", Roles: []string{api.RoleAgent}, Agents: []string{"other"}})
				m.Nodes[1].Fetch("POST", "/v1/proxy/crm/mcp", other, rawCall("export"), "Accept", "application/json, text/event-stream")
				m.expectRuns("search", "export")

				m.Advance(10 * time.Minute)
				m.Nodes[1].MustRegister("b1", "do:it")
				m.expect(session, "export", `{}`, "ran export")
			})
		})
	}
}

func TestMCPLostLeaseCountsUntilReportedWhileANodeIsDown(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		m.ok(m.Admin.PutFleet(t.Context(), api.Fleet{FleetID: api.DefaultFleet, AutoApprove: []string{"crm:pay"}}))
		cancelled := m.hold(0, "public")
		m.ok(m.Admin.Cancel(t.Context(), cancelled.TaskID, ""))
		m.Nodes[0].MustSubmit(api.TaskSpec{Action: "do", Target: "it", AttemptTimeoutSeconds: 1, Compliance: []byte(`{"data_classification":"personal"}`)})
		expired := m.Nodes[0].MustLease("b1")
		m.ok(m.Nodes[0].Start(t.Context(), expired.TaskID, api.Claim{AgentID: "b1", Epoch: expired.Epoch}))
		m.Advance(3 * time.Second)
		m.Nodes[0].Kill()
		m.Advance(20 * time.Second)
		report := func(l api.Lease, verdict string) {
			m.ok(m.Nodes[1].Settle(t.Context(), "b1", []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: verdict}}))
			m.Advance(2 * time.Second)
		}

		session := m.connect(1, nil)
		m.expect(session, "export", `{}`, "error: ", "needs a basis", expired.TaskID)
		report(expired, api.VerdictFail)
		m.expect(session, "export", `{}`, "ran export")

		m.ExpectCode("stale_lease", nodetest.Err(m.Nodes[1].Renew(t.Context(), cancelled.TaskID, api.Claim{AgentID: "b1", Epoch: cancelled.Epoch})))
		m.Advance(2 * time.Second)
		m.expect(session, "pay", `{}`, "error: ", cancelled.TaskID)
		report(cancelled, api.VerdictComplete)
		m.expect(session, "pay", `{}`, "ran pay")
	})
}

func TestMCPHolderIsAuthorizedWhileItsNodeIsDown(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		m.ok(m.Admin.PutCredential(t.Context(), api.NewCredential{Name: "crm", MCP: true, Origin: m.NewHost().Serve(m.handler()),
			Header: "Authorization: Bearer @-", Secret: upstreamSecret, Allow: []string{"* /mcp"}, While: api.WhileTask, Replace: true}))
		held := m.hold(0, "personal")
		session := m.connect(1, nil)
		m.Advance(10 * time.Second)
		m.Nodes[0].Kill()
		m.Advance(5 * time.Second)
		m.expect(session, "search", `{}`, "ran search")
		m.expect(session, "export", `{}`, "error: ", "needs a basis")
		m.Nodes[1].MustSettle("b1", held, api.VerdictComplete)
		m.expect(session, "search", `{}`, "error: ", "must hold a task")
	})
}

// After a lost response, a released SDK returns every running task of its agent that it has not received.
func TestMCPWorkerCannotReturnACallInProgress(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		m.ok(m.Admin.PutFleet(t.Context(), api.Fleet{FleetID: api.DefaultFleet, AutoApprove: []string{"crm:pay"}}))
		m.hold(0, "public")
		session := m.connect(1, nil)
		m.Go(func(ctx context.Context) {
			call := m.awaitActions("pay", "running")[0]
			for _, reason := range []string{"the lease was not received", "the handler was not started: the lease was not received"} {
				verdicts, err := m.Nodes[0].Settle(ctx, "b1", []api.Settlement{{TaskID: call.TaskID, Epoch: call.Epoch,
					Verdict: api.VerdictRelease, NotDone: true, RetryAfterSeconds: 0.001, Error: reason}})
				if err != nil || verdicts[0].Error == nil {
					t.Errorf("got %+v, error %v; want a refusal", verdicts, err)
				}
			}
		})
		m.expect(session, "pay", `{"seconds":5}`, "ran pay")
		m.expect(session, "pay", `{"seconds":5}`, "error: ", "has had its effect")
	})
}

func TestMCPChildCancelledByItsParentCountsWhileANodeIsDown(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		m.ok(m.Admin.PutFleet(t.Context(), api.Fleet{FleetID: api.DefaultFleet, AutoApprove: []string{"crm:pay"}}))
		m.Nodes[0].MustRegister("planner", "plan:it")
		m.Nodes[0].MustSubmit(api.TaskSpec{Action: "plan", Target: "it"})
		parent := m.Nodes[0].MustLease("planner")
		m.ok(m.Admin.SaveSteps(t.Context(), parent.TaskID, api.StepsRequest{AgentID: "planner", Epoch: parent.Epoch,
			Steps: []api.StepRequest{{Name: "part", Task: &api.TaskSpec{Action: "do", Target: "it"}}}}))
		child := m.Nodes[0].MustLease("b1")
		m.ok(m.Admin.Cancel(t.Context(), parent.TaskID, ""))
		m.AwaitState(child.TaskID, "cancelled")
		m.Nodes[0].Kill()
		m.Advance(20 * time.Second)
		m.ExpectCode("stale_lease", nodetest.Err(m.Nodes[1].Renew(t.Context(), child.TaskID, api.Claim{AgentID: "b1", Epoch: child.Epoch})))
		m.Advance(time.Second)
		m.expect(m.connect(1, nil), "pay", `{}`, "error: ", child.TaskID, "or wait")
	})
}
