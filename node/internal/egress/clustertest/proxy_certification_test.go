//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/agenttest"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const testCases = 12

// certify tests an agent whose handler calls a credential, and returns the number of cases that it has solved.
// during is called with the test's fleet.
func certify(c *nodetest.Cluster, token string, m api.Manifest, credential string, during func(fleet string)) (correct int) {
	t, worker := c.T(), c.Nodes[0].ClientWith(token)
	c.ExpectCode("", nodetest.Err(worker.Register(t.Context(), m)))
	ctx, stop := context.WithCancel(t.Context())
	stopped := make(chan error, 1)
	go func() {
		stopped <- worker.Work(ctx, m, func(context.Context, *client.Task) (any, error) {
			status, _ := c.Nodes[len(c.Nodes)-1].Fetch("GET", "/v1/proxy/"+credential+"/MARKED", token, "")
			return status == http.StatusOK, nil
		})
	}()
	c.Advance(time.Second)
	run := func(ctx context.Context, to agenttest.CaseRun) (agenttest.CaseResults, error) {
		during(to.FleetID)
		for i := range testCases {
			id := c.Submit(api.TaskSpec{FleetID: to.FleetID, Action: to.Action, Target: to.Target, Input: json.RawMessage(fmt.Sprint(i))})
			if string(c.AwaitState(id, "completed").Result) == "true" {
				correct++
			}
		}
		return agenttest.CaseResults{Cases: testCases, Correct: correct}, nil
	}
	c.ExpectCode("", nodetest.Err(agenttest.Run(ctx, agenttest.Config{Client: c.Admin, AgentID: m.AgentID, Cases: &agenttest.Cases{Run: run}})))
	stop()
	c.ExpectCode("", <-stopped)
	return correct
}

func TestAgentTestBelongsToTheAgentsFleet(t *testing.T) {
	for name, x := range map[string]struct {
		fleet      api.Fleet
		tokenFleet string
		owner      string // of the credential
		declared   bool   // the class comes from the handler's declaration
		want       int
	}{
		"default class":            {fleet: api.Fleet{DefaultDataClass: "internal"}, want: testCases},
		"declared class":           {declared: true, want: testCases},
		"closed fleet":             {fleet: api.Fleet{DefaultDataClass: "internal", Closed: true}, tokenFleet: "pay", owner: "pay", want: testCases},
		"forbidden class":          {fleet: api.Fleet{DefaultDataClass: "personal"}},
		"another fleet":            {fleet: api.Fleet{DefaultDataClass: "internal"}, tokenFleet: "pay", owner: "web"},
		"pool of the owning fleet": {fleet: api.Fleet{DefaultDataClass: "internal", Pools: []string{"gpu"}}, tokenFleet: "gpu", owner: "pay"},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Nodes: 3, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
				ctx := t.Context()
				credential, _ := modelCredential(c, "models", x.owner)
				credential.While = api.WhileTask
				credential.DataClasses = []string{"public", "internal"}
				c.ExpectCode("", nodetest.Err(c.Admin.PutCredential(ctx, credential)))
				token := c.Token(api.NewToken{Name: "workers", Roles: []string{api.RoleAgent}, FleetID: x.tokenFleet})
				m := c.Manifest("ada", "do:it")
				if x.tokenFleet == "" {
					m.FleetID = "pay"
				}
				c.ExpectCode("", nodetest.Err(c.Nodes[0].ClientWith(token).Register(ctx, m)))
				x.fleet.FleetID = "pay"
				c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(ctx, x.fleet)))
				if x.declared {
					declare(c, "ada", `{"data_classification":"internal"}`)
				}
				outsider := c.ClientIn("", "outsider", api.RoleAgent)
				submitter := c.ClientIn("", "submitter", api.RoleSubmitter)
				got := certify(c, token, m, "models", func(fleet string) {
					c.ExpectCode("invalid_task", nodetest.Err(submitter.Submit(ctx, api.TaskSpec{FleetID: fleet, Action: "do", Target: "it"})))
					if x.fleet.Closed {
						c.ExpectCode("invalid_task", nodetest.Err(outsider.Submit(ctx, api.TaskSpec{FleetID: fleet, Action: "do", Target: "it"})))
					}
				})
				if got != x.want {
					t.Fatalf("%d cases are solved, want %d", got, x.want)
				}
				c.Eventually("the costs of the agent's fleet", func() error {
					v, err := c.Admin.Costs(ctx, api.CostFilter{FleetID: "pay"})
					if err != nil || int(v.Total.Calls) != x.want {
						return fmt.Errorf("%d calls, want %d: %w", v.Total.Calls, x.want, err)
					}
					return nil
				})
			})
		})
	}
}

// declare stores the compliance options of an agent's first capability.
func declare(c *nodetest.Cluster, agent, compliance string) {
	c.T().Helper()
	a, err := c.Admin.Agent(c.T().Context(), agent)
	c.ExpectCode("", err)
	can := a.Capabilities[0]
	body := fmt.Sprintf(`{"agent_id":%q,"declarations":[{"action":%q,"target":%q,"compliance":%s}]}`, agent, can.Action, can.Target, compliance)
	if status, text := c.Nodes[0].Fetch("POST", "/v1/declarations", c.AdminToken, body); status != http.StatusOK || strings.Contains(text, "warnings") {
		c.T().Fatalf("declaring %s: %d %v", compliance, status, text)
	}
}
