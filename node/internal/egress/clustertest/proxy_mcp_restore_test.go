//go:build integration

package clustertest_test

import (
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
)

func TestMCPRestoredTaskRepeatsNoExactlyOnceCall(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		const paid, unpaid = `{"amount":1}`, `{"amount":2}`
		m.ok(m.Admin.PutFleet(t.Context(), api.Fleet{FleetID: api.DefaultFleet, AutoApprove: []string{"crm:pay"}}))
		task := m.Nodes[0].MustSubmit(api.TaskSpec{Action: "do", Target: "it"})
		backup := m.Backup()
		m.resume(task)
		m.expect(m.connect(0, nil), "pay", paid, "ran pay")

		m.Restore(node.RestoreConfig{Backup: backup, ClusterKey: m.Key()})
		m.resume(task)
		session := m.connect(1, nil)
		resolve := func(arguments, outcome string) {
			m.expect(session, "pay", arguments, "error: ", "quorate task resolve")
			page, err := m.Admin.Tasks(t.Context(), api.TaskFilter{States: []string{"unknown"}})
			if err != nil || len(page.Tasks) != 1 {
				t.Fatalf("got %d unknown tasks and %v, want the call", len(page.Tasks), err)
			}
			m.ok(m.Admin.Resolve(t.Context(), page.Tasks[0].TaskID, api.Resolution{As: outcome, Evidence: "the statement"}))
		}
		resolve(paid, "completed")
		m.expect(session, "pay", paid, "error: ", "has had its effect")
		resolve(unpaid, "not-done")
		m.expect(session, "pay", unpaid, "ran pay")
		m.expectRuns("pay", "pay")
	})
}
