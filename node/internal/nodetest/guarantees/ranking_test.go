package guarantees_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// Agents are ranked with reasons, which include their self-reported state. A stuck agent gets no
// work until it reports that it is healthy.
func TestAgentsRankWithReasons(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n, at := c.Nodes[1], "/v1/agents"
		for _, id := range []string{"calm", "busy", "stuck"} {
			if s := n.FetchJSON("POST", at+"/register", `{"manifest_version":"1.0.0","agent_id":"`+id+`","capabilities":["build:spfx"]}`, nil); s != 200 {
				t.Fatal(s)
			}
			state := map[string]string{"calm": "healthy"}[id]
			if state == "" {
				state = id
			}
			var ack api.HeartbeatAck
			if s := n.FetchJSON("POST", at+"/"+id+"/heartbeat", `{"load":0.2,"current_tasks":1,"state":"`+state+`","timestamp":"2026-06-20T12:00:00Z"}`, &ack); s != 200 || ack.State != state {
				t.Fatalf("%d %+v", s, ack)
			}
		}
		var p api.AgentPage
		n.FetchJSON("GET", at+"?action=build&target=spfx", "", &p)
		if p.Recommended != "calm" || len(p.Agents) != 3 || p.Agents[1].Says != "busy" || p.Agents[2].State != api.AgentDraining || p.Agents[2].Says != "stuck" || len(p.Agents[2].Available) > 0 {
			t.Fatalf("%+v", p)
		}
		for i, want := range []string{"load 0.20", "reports being busy", "it is draining"} {
			if r := p.Agents[i].Rank; r == nil || !strings.Contains(r.Why, want) {
				t.Errorf("%s: %+v, want %s", p.Agents[i].AgentID, r, want)
			}
		}
		n.FetchJSON("POST", at+"/stuck/heartbeat", `{"state":"healthy"}`, nil)
		var a api.Agent
		if n.FetchJSON("GET", at+"/stuck", "", &a); a.State != api.AgentHealthy || a.Says != "" {
			t.Errorf("%+v", a)
		}
		if s := n.FetchJSON("POST", at+"/calm/heartbeat", `{"state":"asleep"}`, nil); s != 400 {
			t.Error(s)
		}
	})
}

// The trust API returns the measured values, the measuring node and the start time.
func TestTrust(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		get := func(path string, status int, v any) {
			t.Helper()
			if got := n.FetchJSON("GET", path, "", v); got != status {
				t.Fatalf("%s: status %d, want %d", path, got, status)
			}
		}
		n.MustRegister("good", "do:it")
		n.MustRegister("new", "other:work")
		for i := range api.ProvenLeases {
			id := n.MustSubmit(api.TaskSpec{Action: "do", Target: "it", IdempotencyKey: fmt.Sprint(i)})
			if v := n.MustSettle("good", n.MustLease("good"), "complete"); v.Error != nil || v.TaskID != id {
				t.Fatalf("%+v", v)
			}
		}
		var one api.Trust
		get("/v1/trust/good", 200, &one)
		if one.Tier != "high" || one.Completed != api.ProvenLeases || one.Trust <= .95 || one.MeasuredBy != n.ID || one.MeasuredFrom.IsZero() {
			t.Errorf("%+v", one)
		}
		for _, x := range []struct{ query, want string }{{"", "[good new]"}, {"?tier=high", "[good]"}, {"?tier=unproven", "[new]"}, {"?tier=low", "[]"}, {"?limit=1", "[good]"}} {
			var p api.TrustPage
			get("/v1/trust"+x.query, 200, &p)
			ids := []string{}
			for _, a := range p.Trust {
				ids = append(ids, a.AgentID)
			}
			if fmt.Sprint(ids) != x.want {
				t.Errorf("%s: %v", x.query, ids)
			}
			if x.query == "?limit=1" {
				var rest api.TrustPage
				if get("/v1/trust?cursor="+p.NextCursor, 200, &rest); len(rest.Trust) != 1 || rest.Trust[0].AgentID != "new" || rest.NextCursor != "" {
					t.Errorf("the second page: %+v", rest)
				}
			}
		}
		var e api.Error
		if get("/v1/trust/nobody", 404, &e); e.Code != "agent_not_registered" || e.Layer != 3 {
			t.Errorf("%+v", e)
		}
		if get("/v1/trust?tier=golden", 422, &e); e.Code != "unknown_tier" {
			t.Errorf("%+v", e)
		}
	})
}
