//go:build integration

package clustertest_test

import (
	"encoding/json"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestFleetAdminManagesItsRemoteAgents(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, web, s := t.Context(), c.ClientIn("web", "root", api.RoleAdmin), newMockA2AAgent(c)
		s.all("TASK_STATE_COMPLETED")
		remote := func(id, fleet string) api.NewRemoteAgent {
			return api.NewRemoteAgent{URL: s.URL, AgentID: id, FleetID: fleet, Token: "hers", Dedicated: fleet != "", Can: []string{id + ":*"}}
		}
		c.ExpectCode("host_not_listed", nodetest.Err(web.AddRemoteAgent(ctx, remote("own", ""))))
		c.ExpectCode("", nodetest.Err(c.Admin.AllowHost(ctx, s.host.IP())))
		c.ExpectCode("", nodetest.Err(web.AddRemoteAgent(ctx, remote("own", ""))))
		c.ExpectCode("", nodetest.Err(c.Admin.AddRemoteAgent(ctx, remote("assigned", "web"))))
		c.ExpectCode("", nodetest.Err(c.Admin.AddRemoteAgent(ctx, remote("foreign", "pay"))))
		c.Register("shared", "build:go")
		for id, code := range map[string]string{"assigned": "managed_by_cluster", "foreign": "agent_of_other_fleet", "shared": "agent_of_other_fleet"} {
			c.ExpectCode(code, nodetest.Err(web.AddRemoteAgent(ctx, remote(id, ""))))
			c.ExpectCode(code, web.Deregister(ctx, id))
		}

		if a, err := c.Admin.Agent(ctx, "own"); err != nil || a.FleetID != "web" || !a.Dedicated {
			t.Errorf("%+v, %v", a, err)
		}
		c.AwaitState(c.Submit(api.TaskSpec{Action: "own", Target: "it", FleetID: "web", Input: json.RawMessage(`"hello"`)}), "completed")
		c.ExpectCode("", web.Deregister(ctx, "own"))
	})
}
