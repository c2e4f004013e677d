//go:build integration

package clustertest_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lineage"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestMCPDecisionsOutlastARestore(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		const pending, rejected, used = `{"amount":500}`, `{"amount":501}`, `{"amount":502}`
		m.ok(m.Admin.PutFleet(t.Context(), api.Fleet{FleetID: api.DefaultFleet, AutoApprove: []string{"crm:pay"}}))
		m.Go(func(context.Context) {
			m.Advance(time.Second)
			m.server.CloseConns()
		})
		m.expect(m.connect(0, nil), "pay", `{"seconds":5}`, "failure: ")
		payment := m.awaitActions("pay", "unknown")[0].TaskID
		session := m.connect(0, nil)
		request := m.request(session, "refund", pending)
		m.ok(m.ClientIn("", "sam", api.RoleAdmin).Reject(t.Context(), m.request(session, "refund", rejected), api.Judgement{}))
		m.approve(m.request(session, "refund", used))
		backup := m.Backup()
		m.expect(session, "refund", used, "ran refund")

		m.Restore(node.RestoreConfig{Backup: backup, ClusterKey: m.Key()})
		session = m.connect(1, nil)
		m.expect(session, "pay", `{"seconds":5}`, "error: ", "quorate task resolve "+payment)
		m.expect(session, "refund", rejected, "error: ", "rejected by")
		m.approve(request)
		m.expect(session, "refund", pending, "ran refund")
		m.expect(session, "refund", used, "error: ", "may have been used")
		m.approve(m.request(session, "refund", used))
		m.expect(session, "refund", used, "ran refund")
	})
}

func TestMCPErasedCallDoesNotAnswerTheNext(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		session := m.connect(0, nil)
		for range 2 {
			request := m.request(session, "refund", `{"amount":500}`)
			m.approve(request)
			m.expect(session, "refund", `{"amount":500}`, "ran refund")
			m.ok(m.Admin.Erase(t.Context(), request, "request 7"))
		}
	})
}

func TestMCPFailedCallIsNotRetried(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		m.expect(m.connect(0, nil), "search", `{"fail":true}`, "error: ")
		call := m.awaitActions("search", "failed")[0].TaskID
		m.ok(m.Admin.Bulk(t.Context(), api.TaskFilter{Action: "crm"}, api.BulkRequest{Verb: api.BulkRetry}, nil))
		m.awaitActions("search", "failed")
		m.ExpectCode("bad_state", nodetest.Err(m.Admin.Retry(t.Context(), call)))
	})
}

func TestMCPCancelledHandlerIsRefused(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		m.ok(m.Admin.PutCredential(t.Context(), api.NewCredential{Name: "crm", MCP: true, Origin: m.NewHost().Serve(m.handler()),
			Header: "Authorization: Bearer @-", Secret: upstreamSecret, Allow: []string{"* /mcp"}, While: api.WhileTask, Replace: true}))
		cancelled := m.hold(0, "personal").TaskID
		session := m.connect(1, nil)
		m.expect(session, "export", `{}`, "error: ", "needs a basis")
		m.ok(m.Admin.Cancel(t.Context(), cancelled, ""))
		m.expect(session, "export", `{}`, "error: ")
		m.Advance(2 * time.Second)
		m.expect(session, "export", `{}`, "error: ", "must hold a task")

		next := m.hold(0, "public").TaskID // only the header tells the two handlers apart
		m.expect(session, "export", `{}`, "error: ", "needs a basis", cancelled)
		m.post(1, rawCall("export"), "X-Quorate-Task", cancelled)
		if got := m.receivedWith("export"); got != 0 {
			t.Errorf("the server has received %d exports, want none", got)
		}
		m.expect(session, "search", `{}`, "ran search")
		m.post(1, rawCall("export"), "X-Quorate-Task", next)
		m.expectRuns("search", "export")
	})
}

func TestMCPRevokedLeaseKeepsItsClassesUntilItsHolderReports(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		session := m.connect(1, nil)
		held := m.hold(0, "personal")
		m.ok(m.Admin.Cancel(t.Context(), held.TaskID, ""))
		m.Advance(2 * time.Second)
		m.expect(session, "export", `{}`, "error: ", "needs a basis")
		m.ok(m.Nodes[0].Settle(t.Context(), "b1", []api.Settlement{{TaskID: held.TaskID, Epoch: held.Epoch, Verdict: api.VerdictComplete}}))
		m.expect(session, "export", `{}`, "ran export")

		m.Nodes[0].MustSettle("b1", m.hold(0, "personal"), api.VerdictComplete)
		m.Advance(2 * time.Second)
		m.expect(session, "export", `{}`, "ran export")
	})
}

func TestMCPRevokedLeaseCountsForARestrictedCredential(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		m.ok(m.Admin.PutCredential(t.Context(), api.NewCredential{Name: "crm", DataClasses: []string{"public"}}))
		m.ok(m.Admin.Cancel(t.Context(), m.hold(0, "personal").TaskID, ""))
		m.Advance(2 * time.Second)
		m.hold(0, "public")
		m.expect(m.connect(1, nil), "search", `{}`, "error: ", "has the class personal")
	})
}

func TestMCPRetriedTaskDoesNotPayAgain(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		m.ok(m.Admin.PutFleet(t.Context(), api.Fleet{FleetID: api.DefaultFleet, AutoApprove: []string{"crm:pay"}}))
		held := m.hold(0, "public")
		session := m.connect(1, nil)
		m.expect(session, "pay", `{}`, "ran pay")
		payment := m.awaitActions("pay", "completed")[0].TaskID
		for node := range 3 {
			m.Nodes[0].MustSettle("b1", held, api.VerdictRelease)
			held = m.Nodes[0].MustLease("b1")
			m.expect(m.connect(node, nil), "pay", `{}`, "error: ", "has had its effect", payment)
		}
		m.expect(session, "pay", `{}`, "error: ", "has had its effect") // as a step's retry does
		m.expectRuns("pay")
		m.expect(session, "pay", `{"instalment":2}`, "ran pay")

		m.hold(0, "public")
		m.expect(session, "pay", `{}`, "error: ", "X-Quorate-Task")
	})
}

func TestMCPApprovalDoesNotOutlastASalvage(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		session := m.connect(0, nil)
		request := m.request(session, "refund", `{"amount":500}`)
		m.approve(request)
		m.Advance(time.Second)
		id, err := ledger.ParseTaskID(request)
		m.ok(id, err)
		router := m.Nodes[0].Router()
		salvage := lineage.Salvage{ClusterID: router.ID.ClusterID, Shard: id.Shard(), Shards: 5, LastTerm: 1}
		command, err := ledger.DecodeCommand(salvage.Commands()[0])
		m.ok(command, err)
		m.TransferLeader(id.Shard(), m.Nodes[1])
		m.ok(nil, m.Nodes[1].Router().Do(t.Context(), id.Shard(), []ledger.Command{command})[0].Err)
		m.expect(session, "refund", `{"amount":500}`, "error: ", "may have been used")
	})
}

func TestMCPManyRevokedLeasesBlockOnlyPayments(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		m.ok(m.Admin.PutFleet(t.Context(), api.Fleet{FleetID: api.DefaultFleet, AutoApprove: []string{"crm:pay"}}))
		for range 70 {
			m.ok(m.Admin.Cancel(t.Context(), m.hold(0, "public").TaskID, ""))
		}
		m.Advance(2 * time.Second)
		m.hold(0, "public")
		session := m.connect(1, nil)
		m.expect(session, "export", `{}`, "ran export")
		m.expect(session, "pay", `{}`, "error: ", "X-Quorate-Task")
	})
}
