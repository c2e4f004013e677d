//go:build integration

package catalog_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/server/catalog"
)

// mark is in every object of fleet pay, and in no request of fleet web.
const mark = "MARKED"

// tenants is a cluster in which fleet pay has one of everything.
type tenants struct {
	*nodetest.Cluster
	t   *testing.T
	web *http.Client
	ids []string // the objects of fleet pay, for path parameters
}

func (c *tenants) send(token, method, path, body string) (int, string) {
	c.t.Helper()
	limit := time.Minute
	if strings.HasPrefix(path, "/v1/events") {
		limit = 20 * time.Millisecond // the stream never ends
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), limit)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, c.Nodes[0].URL+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+token)
	resp, err := c.web.Do(r)
	if err != nil {
		c.t.Fatalf("%s %s: %v", method, path, err)
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(resp.Body) // a stream is cut off
	return resp.StatusCode, string(b)
}

// admin sends a request that must succeed, and returns the named field of the response.
func (c *tenants) admin(field, method, path, body string, args ...any) string {
	c.t.Helper()
	status, response := c.send(c.AdminToken, method, path, fmt.Sprintf(body, args...))
	var fields map[string]any
	if status >= 300 || json.Unmarshal([]byte(response), &fields) != nil || field != "" && fields[field] == nil {
		c.t.Fatalf("%s %s: %d %s", method, path, status, response)
	}
	return fmt.Sprint(fields[field])
}

func newTenants(t *testing.T, cluster *nodetest.Cluster) *tenants {
	c := &tenants{Cluster: cluster, t: t, web: cluster.NewHost().HTTP()}
	hook, _ := c.Mock(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for agent, fleet := range map[string]string{"pay-1": "pay", "pay-2": "pay", "web-1": "web"} {
		c.admin("", "POST", "/v1/agents/register", `{"agent_id":%q,"fleet_id":%q,"capabilities":["charge:card"],"takes_handoffs":true,"heartbeat_seconds":300}`, agent, fleet)
	}
	task := func(more string) string {
		return c.admin("task_id", "POST", "/v1/tasks", `{"fleet_id":"pay","target":"card","session_id":"checkout","description":%q,"lease_seconds":3600,%s}`, mark, more)
	}
	done := task(`"action":"charge","rollback":{"action":"refund"}`)
	c.Settle("pay-1", c.Lease("pay-1"), api.Settlement{Verdict: api.VerdictComplete})
	held := task(`"action":"charge"`)
	epoch := c.Lease("pay-1").Epoch
	waiting, cancelled := task(`"action":"pay","approval":{}`), task(`"action":"pay"`)
	c.admin("", "POST", "/v1/tasks/"+cancelled+"/cancel", `{}`)
	handoff := c.admin("handoff_id", "POST", "/v1/handoff", `{"task_id":%q,"agent_id":"pay-1","epoch":%d,"to_agent":"web-1","context":{"task_description":%q}}`, held, epoch, mark)
	reservation := c.admin("reservation_id", "POST", "/v1/reservations", `{"fleet_id":"pay","agent_id":"pay-1","name":"db","session_id":"checkout","reason":%q,"ttl_seconds":3600}`, mark)
	c.admin("", "POST", "/v1/reservations", `{"fleet_id":"pay","agent_id":"pay-2","name":"cache","session_id":"idle","reason":%q,"ttl_seconds":3600}`, mark)
	pitfall := c.admin("pitfall_id", "POST", "/v1/pitfalls", `{"fleet_id":"pay","agent_id":"pay-1","tool":"psql","error":%q,"fix":%[1]q}`, mark)
	for _, to := range []string{`"agent_id":"pay-1"`, `"person":"boss"`} {
		c.admin("", "POST", "/v1/messages", `{"message_id":"m1","sender":{"agent_id":"pay-2"},"recipient":{%s},"message":{"payload":%q}}`, to, mark)
	}
	c.admin("", "PUT", "/v1/webhooks/db", `{"fleet_id":"pay","url":"%s/%s","events":["erase"]}`, hook, mark)
	c.admin("", "PUT", "/v1/fleets/pay/retention", `{"tasks_ms":86400000}`)
	c.admin("", "PUT", "/v1/fleets/pay/autonomy", `{"tier":"learning"}`)

	c.ids = []string{done, held, waiting, cancelled, handoff, reservation, pitfall, "pay-1", "boss", "checkout", "idle", "db", "pay", "*"}
	return c
}

// A fleet's token reaches its own inbox and those of its fleet's agents, and sends only as itself
// or as an agent that it may run.
func TestInboxesOfOtherFleets(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, cluster *nodetest.Cluster) {
		c := newTenants(t, cluster)
		expect := func(want int, token, method, path, body string) {
			t.Helper()
			if status, response := c.send(token, method, path, body); status != want || strings.Contains(response, mark) {
				t.Errorf("%s %s %s: %d %s, want %d", method, path, body, status, response, want)
			}
		}
		token := func(role string, agents ...string) string {
			return c.Token(api.NewToken{Name: "ann", Roles: []string{role}, FleetID: "web", Agents: agents})
		}
		viewer, submitter, admin, named := token(api.RoleViewer), token(api.RoleSubmitter), token(api.RoleAdmin), token(api.RoleSubmitter, "*-1")
		for who, want := range map[string]int{"pay-1": 404, "boss": 404, "nobody": 404, "ann": 200, "web-1": 200} {
			for _, token := range []string{viewer, submitter, admin, named} {
				expect(want, token, "GET", "/v1/agents/"+who+"/inbox", "") // web-1 has an offer from fleet pay
				expect(want, token, "GET", "/v1/messages?recipient="+who, "")
			}
			expect(max(want, 204), submitter, "POST", "/v1/messages/read", `{"recipient":"`+who+`","message_ids":["m1"]}`)
		}
		for sender, want := range map[string][3]int{ // as submitter, admin and named
			`"person":"ann"`: {200, 200, 200}, `"person":"boss"`: {403, 403, 403},
			`"agent_id":"pay-1"`: {403, 403, 403}, `"agent_id":"nobody-1"`: {403, 403, 403}, `"agent_id":"web-1"`: {403, 200, 200},
		} {
			for i, token := range []string{submitter, admin, named} {
				expect(want[i], token, "POST", "/v1/messages", `{"sender":{`+sender+`},"recipient":{"person":"joe"},"message":{}}`)
			}
		}
	})
}

// A token that names agents acts only as those agents, and as no other person.
func TestTokenActsOnlyAsItsAgents(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, cluster *nodetest.Cluster) {
		c := newTenants(t, cluster)
		token := c.Token(api.NewToken{Name: "ann", Roles: []string{api.RoleAgent}, Agents: []string{"web-*"}})
		handoff, reservation := "/v1/handoff/"+c.ids[4], "/v1/reservations/"+c.ids[5]
		for _, r := range []struct {
			method, path, body string
			status             int
		}{
			{"POST", "/v1/handoff", `{"agent_id":"pay-1"}`, 403},
			{"POST", handoff + "/accept", `{"agent_id":"pay-2"}`, 403},
			{"POST", handoff + "/accept", `{"person":"boss"}`, 403},
			{"POST", handoff + "/accept", `{"agent_id":"web-1"}`, 200},
			{"GET", "/v1/agents/pay-1/inbox", "", 403},
			{"GET", "/v1/agents/ann/inbox", "", 200},
			{"POST", "/v1/coordination/steal-work", `{"target_agent":"pay-1"}`, 403},
			{"POST", "/v1/coordination/elect-leader", `{"candidate_id":"pay-1"}`, 403},
			{"POST", "/v1/leases/settle", `{"agent_id":"web-1","outcomes":[{"agent_id":"pay-1"}]}`, 403},
			{"POST", "/v1/leases/renew", `{"agent_id":"pay-1","leases":[]}`, 403},
			{"POST", reservation + "/renew", "", 403},
			{"DELETE", reservation, "", 403},
			{"DELETE", "/v1/reservations/malformed", "", 404},
		} {
			if status, response := c.send(token, r.method, r.path, r.body); status != r.status {
				t.Errorf("%s %s %s: %d %s, want %d", r.method, r.path, r.body, status, response, r.status)
			}
		}
	})
}

// The node has the service that each operation's handler asks for.
func TestEveryOperationFindsItsService(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, cluster *nodetest.Cluster) {
		c := &tenants{Cluster: cluster, t: t, web: cluster.NewHost().HTTP()}
		for _, o := range catalog.New(nil).All {
			if status, response := c.send(c.AdminToken, o.Method, pathParameter.ReplaceAllString(o.Path, "0"), "{}"); status == http.StatusInternalServerError {
				t.Errorf("%s: %s", o.Name, response)
			}
		}
	})
}
