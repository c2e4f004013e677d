package node

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// asks sends a plain HTTP request, decodes the response into v and returns the status.
func asks(t *testing.T, method, url, body string, v any, header ...string) int {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	if v != nil {
		if err := json.Unmarshal(b, v); err != nil {
			t.Fatalf("%s %s: %d %s: %v", method, url, resp.StatusCode, b, err)
		}
	}
	return resp.StatusCode
}

// Agents are ranked with reasons, which include their self-reported state. A stuck agent gets no
// work until it reports that it is healthy.
func TestAgentsRankWithReasons(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, nil)
	at := "http://" + c.nodes[1].APIAddr() + "/v1/agents"
	for _, id := range []string{"calm", "busy", "stuck"} {
		if s := asks(t, "POST", at+"/register", `{"manifest_version":"1.0.0","agent_id":"`+id+`","capabilities":["build:spfx"]}`, nil); s != 200 {
			t.Fatal(s)
		}
		state := map[string]string{"calm": "healthy"}[id]
		if state == "" {
			state = id
		}
		var ack api.HeartbeatAck
		if s := asks(t, "POST", at+"/"+id+"/heartbeat", `{"load":0.2,"current_tasks":1,"state":"`+state+`","timestamp":"2026-06-20T12:00:00Z"}`, &ack); s != 200 || ack.State != state {
			t.Fatalf("%d %+v", s, ack)
		}
	}
	var p api.AgentPage
	asks(t, "GET", at+"?action=build&target=spfx", "", &p)
	if p.Recommended != "calm" || len(p.Agents) != 3 || p.Agents[1].Says != "busy" || p.Agents[2].State != api.AgentDraining || p.Agents[2].Says != "stuck" || len(p.Agents[2].Available) > 0 {
		t.Fatalf("%+v", p)
	}
	for i, want := range []string{"load 0.20", "reports being busy", "it is draining"} {
		if r := p.Agents[i].Rank; r == nil || !strings.Contains(r.Why, want) {
			t.Errorf("%s: %+v, want %s", p.Agents[i].AgentID, r, want)
		}
	}
	asks(t, "POST", at+"/stuck/heartbeat", `{"state":"healthy"}`, nil)
	var a api.Agent
	if asks(t, "GET", at+"/stuck", "", &a); a.State != api.AgentHealthy || a.Says != "" {
		t.Errorf("%+v", a)
	}
	if s := asks(t, "POST", at+"/calm/heartbeat", `{"state":"asleep"}`, nil); s != 400 {
		t.Error(s)
	}
}
