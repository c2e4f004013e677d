//go:build integration

package clustertest_test

import (
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// read returns the text of a resource, or the error message.
func (m *mcpSession) read(uri string) string {
	m.t.Helper()
	r, err := m.ReadResource(m.t.Context(), &sdk.ReadResourceParams{URI: uri})
	if err != nil {
		return err.Error()
	}
	if len(r.Contents) != 1 || r.Contents[0].URI != uri {
		m.t.Fatalf("%s: %+v", uri, r.Contents)
	}
	return r.Contents[0].Text
}

// Clients of both protocol versions can read the fleet, tasks and inboxes as resources, within the
// scope of their tokens.
func TestMCPResources(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		_, bots := c.Nodes[0].ClientAs(api.NewToken{Name: "bot", Roles: []string{api.RoleAgent}, Agents: []string{"bot*"}})
		for _, era := range []string{"2025-06-18", "2026-07-28"} {
			m := connectMCPWith(c, 0, bots.Token, &sdk.ClientSessionOptions{ProtocolVersion: era})
			if got := m.InitializeResult().ProtocolVersion; got != era {
				t.Errorf("speaks %s, not %s", got, era)
			}
			list, err := m.ListResources(t.Context(), nil)
			if err != nil || len(list.Resources) != 2 {
				t.Errorf("%s: %+v, %v", era, list, err)
			}
			templates, err := m.ListResourceTemplates(t.Context(), nil)
			if err != nil || len(templates.ResourceTemplates) != 2 {
				t.Errorf("%s: %+v, %v", era, templates, err)
			}
			task := stringOf(m.call("submit_task", `{"do":"review:backend","key":"pr-7"}`)["task_id"])
			for uri, want := range map[string]string{
				"quorate://fleet":             `"agents":`,
				"quorate://inbox":             `"seen":`,
				"quorate://inbox/bot-1":       `"seen":`,
				"quorate://inbox/other":       "agent_not_yours",
				"quorate://task/" + task:      `"action":"review"`,
				"quorate://task/nope":         "bad_task_id",
				"quorate://task/" + task[:20]: "bad_task_id",
				"quorate://else":              "Resource not found",
			} {
				if got := m.read(uri); !strings.Contains(got, want) {
					t.Errorf("%s: %s is %s, want %s", era, uri, got, want)
				}
			}
		}
	})
}
