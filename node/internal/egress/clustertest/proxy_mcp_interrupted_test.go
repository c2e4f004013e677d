package clustertest_test

import (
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
