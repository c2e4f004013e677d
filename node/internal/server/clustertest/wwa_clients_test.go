//go:build integration

package clustertest_test

import (
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// publishedClient sends the requests of the publishedClient WWA clients.
type publishedClient struct {
	t *testing.T
	n *nodetest.Node
}

// request sends a request, checks its status and returns the response.
func (p publishedClient) request(status int, method, path, body string, header ...string) map[string]any {
	p.t.Helper()
	got := map[string]any{}
	into := any(&got)
	if status == 204 {
		into = nil
	}
	if s := p.n.FetchJSON(method, "/wwa"+path, body, into, header...); s != status {
		p.t.Fatalf("%s %s: %d %v, want %d", method, path, s, got, status)
	}
	return got
}

func (p publishedClient) expectFields(got map[string]any, want string) {
	p.t.Helper()
	for _, f := range strings.Fields(want) {
		name, value, _ := strings.Cut(f, "=")
		if v, ok := got[name]; !ok || value != "" && fmt.Sprint(v) != value {
			p.t.Errorf("field %s is %v, want %s; response: %v", name, got[name], value, got)
		}
	}
}

// The manifest client registers, sends heartbeats, queries and deregisters.
func TestPublishedManifestClient(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		p := publishedClient{t, c.Nodes[2]}
		p.expectFields(p.request(201, "POST", "/v1/agents/register", `{"manifest_version": "1.0.0", "agent_id": "hermes-spfx-builder", "capabilities": [{"action": "build", "target": "spfx", "success_rate": 0.94, "avg_duration_seconds": 180, "mood": "good"}], "tools": ["node", "gulp", "npm"], "endpoint": {"address": "agent://spfx-builder:8782", "protocol": "acp"}, "status": {"state": "healthy", "load": 0.0, "current_tasks": 0, "max_tasks": 3}, "x": [1], "identity_sig": "ed25519:ab", "identity_verified": true}`),
			"agent_id=hermes-spfx-builder status=active")
		p.expectFields(p.request(200, "POST", "/v1/agents/hermes-spfx-builder/heartbeat", `{"load": 0.67, "current_tasks": 2, "state": "degraded", "timestamp": "2026-06-20T12:00:00Z"}`), "agent_id status=degraded")
		found := p.request(200, "GET", "/v1/agents?action=build&target=spfx&made_up=1", "")
		p.expectFields(found, "count=1 recommended=hermes-spfx-builder")
		a := found["agents"].([]any)[0].(map[string]any)
		p.expectFields(a, "manifest_version=1.0.0 x=[1] identity_verified=false endpoint rank")
		p.expectFields(a["status"].(map[string]any), "state=degraded load=0.67 current_tasks=2 max_tasks=3")
		p.expectFields(a["capabilities"].([]any)[0].(map[string]any), "action=build success_rate=0.94 avg_duration_seconds=180 mood=good")
		p.expectFields(p.request(201, "POST", "/v1/agents/register", "manifest_version: \"1.0.0-draft\"\nagent_id: \"hermes-research-basic\"\ncapabilities:\n  - action: \"research\"\n    target: \"general\"\n    success_rate: 0.85\n"), "status=active")
		p.request(204, "DELETE", "/v1/agents/hermes-research-basic", "")
		p.expectFields(p.request(404, "GET", "/v1/agents/hermes-research-basic", ""), "detail layer")
		p.expectFields(p.request(200, "POST", "/v1/heartbeat", `{"load":0.1}`, "X-Agent-ID", "hermes-spfx-builder"), "agent_id=hermes-spfx-builder")
		p.expectFields(p.request(200, "POST", "/v1/coordination/heartbeat", `{"acp_version": "1.0", "agent_id": "hermes-spfx-builder", "status": "busy", "load": 0.9, "current_tasks": [{"id": "t", "status": "running"}]}`), "status=busy")
		var peers []map[string]any
		if p.n.FetchJSON("GET", "/wwa/v1/peers?capability=build:spfx", "", &peers); len(peers) != 1 {
			t.Fatal(peers)
		}
		p.expectFields(peers[0], "agent_id=hermes-spfx-builder availability=busy load=0.9 capabilities=[build:spfx]")
		p.expectFields(p.request(404, "GET", "/v1/nowhere", ""), "detail")
		p.expectFields(p.request(200, "GET", "/v1/health", ""), "status=ok version timestamp")
		if doc := p.request(200, "GET", "/v1/openapi.json", ""); len(doc["paths"].(map[string]any)) < 25 {
			t.Error(doc)
		}
		if s := p.n.FetchJSON("GET", "/wwa/llms.txt", "", nil); s != 200 {
			t.Error(s)
		}
		p.compliance(c.Nodes[2])
	})
}

// The identity client signs JSON with spaces after commas and colons, and expects keys as plain
// hex.
func TestPublishedIdentityClient(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		p := publishedClient{t, c.Nodes[0]}
		old, next := newSigningKey(t), newSigningKey(t)
		p.expectFields(p.request(201, "POST", "/v1/identity/register", `{"agent_id": "alice-builder-01", "public_key": "`+old.public+`", "identity_version": "1.0.0", "owner": {"name": "Alice Engineer", "email": "alice@example.org"}}`),
			"agent_id=alice-builder-01 status=active registered_at public_key="+old.public)
		p.expectFields(p.request(409, "POST", "/v1/identity/register", `{"agent_id": "alice-builder-01", "public_key": "`+next.public+`"}`), "detail")
		got := p.request(200, "GET", "/v1/identity/alice-builder-01", "")
		p.expectFields(got, "status=active created_at expires_at=<nil> public_key="+old.public)
		sign := func(k signingKey, text string) string {
			return "ed25519:" + hex.EncodeToString(ed25519.Sign(k.private, []byte(text)))
		}
		message := `{"agent_id": "alice-builder-01", "payload": {"load": 0.3, "type": "heartbeat"}, "timestamp": "` + time.Now().UTC().Format(time.RFC3339) + `"}`
		p.expectFields(p.request(200, "POST", "/v1/identity/verify", `{"agent_id": "alice-builder-01", "message": `+message+`, "signature": "`+sign(old, message)+`"}`), "valid=true status=active verified_at")
		p.expectFields(p.request(200, "POST", "/v1/identity/verify", `{"agent_id": "alice-builder-01", "message": `+message+`, "signature": "`+sign(next, message)+`"}`), "valid=false reason=signature_mismatch")
		rotation := fmt.Sprintf(`{"agent_id": "alice-builder-01", "payload": {"new_public_key": "%s", "type": "key_rotation"}, "timestamp": %d}`, next.public, time.Now().Unix())
		p.expectFields(p.request(403, "POST", "/v1/identity/alice-builder-01/rotate", `{"new_public_key": "`+next.public+`", "old_public_key": "`+old.public+`"}`), "detail")
		p.expectFields(p.request(200, "POST", "/v1/identity/alice-builder-01/rotate", `{"new_public_key": "`+next.public+`", "signed_by": "`+sign(old, rotation)+`", "rotation_message": `+rotation+`}`), "status=rotating old_key_expires")
		revocation := fmt.Sprintf(`{"agent_id": "alice-builder-01", "payload": {"reason": "compromised", "type": "revocation"}, "timestamp": %d}`, time.Now().Unix())
		p.expectFields(p.request(200, "POST", "/v1/identity/alice-builder-01/revoke", `{"reason": "compromised", "signed_by": "`+sign(next, revocation)+`"}`),
			"status=revoked revoked_at reason=compromised pending_tasks_reassigned=true")
		// The reference agent registers with a single request, and deregisters.
		p.request(201, "POST", "/v1/identity", `{"identity_version":"1.1.0","agent_id":"ref-agent-1","public_key":"ed25519:`+next.public+`","did":"did:wwa:ref-agent-1","created_at":"2026-06-20T12:00:00Z","owner":{"name":"WWA"},"endpoint":"http://0.0.0.0:8787","capabilities":["handoff"],"manifest_url":"http://0.0.0.0:8787/manifest.yaml"}`)
		p.expectFields(p.request(200, "GET", "/v1/registry/ref-agent-1", ""), "capabilities=[handoff:*]")
		p.request(204, "DELETE", "/v1/identity/ref-agent-1", "")
		p.request(204, "DELETE", "/v1/identity/ref-agent-1", "")
	})
}

// The registry client registers an agent with its key, then finds, restricts, suspends and revokes
// it.
func TestPublishedRegistryClient(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		p := publishedClient{t, c.Nodes[1]}
		k := newSigningKey(t)
		body := `"agent_id": "deploy-bot-v2", "capabilities": ["deploy:staging", "deploy:production"], "owner": "admin@example.com", "public_key": "ed25519:` + k.public + `"`
		sig := hex.EncodeToString(ed25519.Sign(k.private, []byte("{"+body+"}")))
		p.expectFields(p.request(201, "POST", "/v1/registry/register", `{`+body+`, "signature": "ed25519:`+sig+`"}`), "agent_id=deploy-bot-v2 status=active registered_at signature_valid=true")
		p.expectFields(p.request(201, "POST", "/v1/registry/register", `{`+body+`, "signature": "ed25519:sig..."}`), "status=active signature_valid=false")
		p.expectFields(p.request(422, "POST", "/v1/registry/register", `{"agent_id": "x", "capabilities": [], "public_key": "`+k.public+`"}`), "detail")
		p.expectFields(p.request(404, "GET", "/v1/identity/x", ""), "detail") // the rejected request stored nothing
		p.expectFields(p.request(200, "GET", "/v1/registry/deploy-bot-v2", ""), "status=active owner=admin@example.com capabilities registered_at public_key=ed25519:"+k.public)
		found := func(query string) int { return len(p.request(200, "GET", "/v1/registry"+query, "")["agents"].([]any)) }
		if found("?capability=deploy%3Astaging&status=active") != 1 || found("?capability=build:x") != 0 || found("") != 1 {
			t.Error("unexpected registry list")
		}
		p.expectFields(p.request(200, "POST", "/v1/registry/deploy-bot-v2/capabilities", `{"capabilities": ["deploy:staging", "monitor:health"], "signature": "ed25519:sig"}`), "updated_at")

		// The permit limits the agent's tasks, whatever it declares.
		var e api.Entry
		if s := c.Nodes[0].FetchJSON("PUT", "/v1/registry/deploy-bot-v2/permit", `{"capabilities":["monitor:*"]}`, &e); s != 200 {
			t.Fatal(s, e)
		}
		if fmt.Sprint(e.Capabilities, e.Available, e.Authorised) != "[deploy:staging monitor:health] [monitor:health] [monitor:*]" {
			t.Errorf("%+v", e)
		}
		c.Nodes[0].MustSubmit(api.TaskSpec{Action: "deploy", Target: "staging"})
		may := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "monitor", Target: "health"})
		if l := c.Nodes[2].MustLease("deploy-bot-v2"); l.TaskID != may {
			t.Errorf("%+v", l)
		}

		p.expectFields(p.request(200, "POST", "/v1/registry/deploy-bot-v2/suspend", `{"reason": "security review", "initiated_by": "admin@example.com"}`), "agent_id status=suspended suspended_at")
		p.expectFields(p.request(200, "POST", "/v1/registry/deploy-bot-v2/unsuspend", `{}`), "status=active")
		p.expectFields(p.request(200, "POST", "/v1/registry/deploy-bot-v2/revoke", `{"reason": "compromised", "initiated_by": "admin@example.com", "reassign_pending": true}`), "status=revoked revoked_at pending_tasks_reassigned")
		if trail := p.request(200, "GET", "/v1/registry/deploy-bot-v2/audit", "")["entries"].([]any); len(trail) < 5 {
			t.Error(trail)
		} else {
			p.expectFields(trail[len(trail)-1].(map[string]any), "agent_id=deploy-bot-v2")
		}
	})
}

// The trust client's self-reports do not affect scores, and agents can rate only those they have
// worked with.
func TestPublishedTrustClient(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		p := publishedClient{t, c.Nodes[0]}
		c.Nodes[1].MustRegister("builder-01", "do:it")
		c.Nodes[1].MustRegister("reviewer-02", "do:it")
		got := p.request(200, "GET", "/v1/trust/reviewer-02", "")
		p.expectFields(got, "agent_id=reviewer-02 score=0.6 tier=reliable parts")
		p.expectFields(got["signals"].(map[string]any), "success_rate=0.6 pitfalls_contributed=<nil> skills_published=<nil> skills_avg_reuse=<nil> peer_rating=<nil> uptime")
		p.expectFields(p.request(200, "POST", "/v1/trust/report", `{"agent_id": "reviewer-02", "success_rate": 0.94, "pitfalls_contributed": 3, "skills_published": 2}`), "status=ok score=0.6")
		p.expectFields(p.request(200, "GET", "/v1/trust/reviewer-02", "")["claims"].(map[string]any), "success_rate=0.94 skills_published=2")
		const rate = `{"from_agent": "builder-01", "to_agent": "reviewer-02", "rating": 4.5}`
		p.expectFields(p.request(409, "POST", "/v1/trust/rate", rate), "detail code=no_shared_work")
		id := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "do", Target: "it", SessionID: "s"})
		other := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "do", Target: "it", SessionID: "s"})
		for _, agent := range []string{"builder-01", "reviewer-02"} {
			l := c.Nodes[1].MustLease(agent)
			if v := c.Nodes[1].MustSettle(agent, l, "complete"); v.Error != nil || l.TaskID != id && l.TaskID != other {
				t.Fatalf("%+v", v)
			}
		}
		p.expectFields(p.request(200, "POST", "/v1/trust/rate", rate), "status=ok rating=4.5")
		p.expectFields(p.request(422, "POST", "/v1/trust/rate", `{"from_agent": "builder-01", "to_agent": "reviewer-02", "rating": 9}`), "detail")
		got = p.request(200, "GET", "/v1/trust/reviewer-02", "")
		p.expectFields(got["signals"].(map[string]any), "peer_rating=4.5")
		if got["score"].(float64) <= .6 {
			t.Error(got)
		}
		var list []map[string]any
		if p.n.FetchJSON("GET", "/wwa/v1/trust?tier=reliable", "", &list); len(list) != 2 {
			t.Error(list)
		}
		if p.n.FetchJSON("GET", "/wwa/v1/trust?tier=untrusted", "", &list); len(list) != 0 {
			t.Error(list)
		}
		if p.n.FetchJSON("GET", "/wwa/v1/trust/reviewer-02/history", "", &list); len(list) != 1 || list[0]["date"] != time.Now().UTC().Format(time.DateOnly) {
			t.Error(list)
		}
		p.expectFields(p.request(200, "POST", "/v1/pitfalls", `{"agent_id": "builder-01", "tool": "git", "error": "rebase stops in an editor", "fix": "GIT_EDITOR=true", "session_id": "s"}`), "status=ok agent_id=builder-01 tool=git")
		p.expectFields(p.request(200, "GET", "/v1/pitfalls?tool=git&limit=10000", ""), "count=1 pitfalls")
		p.expectFields(p.request(201, "POST", "/v1/messages", `{"version":"1.0","message_id":"7b7f0f0e-0c6b-4f0e-9a37-1d6f0a2f8d11","sender":{"agent_id":"builder-01","identity_sig":""},"recipient":{"agent_id":"reviewer-02","channel":"x"},"ttl_seconds":3600,"message":{"type":"event","intent":"notify","payload":{"n":1}},"new":1}`), "message_id status=queued")
		if p.n.FetchJSON("GET", "/wwa/v1/messages?recipient=reviewer-02&since=2026-01-01T00:00:00Z&limit=10", "", &list); len(list) != 1 {
			t.Error(list)
		}
	})
}

// The handoff client transfers, reports on and completes a task without using leases.
func TestPublishedHandoffClient(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		p := publishedClient{t, c.Nodes[0]}
		for _, id := range []string{"builder-01", "reviewer-02"} {
			p.request(201, "POST", "/v1/agents/register", `{"manifest_version": "1.0.0", "agent_id": "`+id+`", "capabilities": [{"action": "review", "target": "report"}], "tools": ["terminal", "file", "web"]}`)
		}
		p.expectFields(p.request(200, "POST", "/v1/coordination/distribute-work", `{"fleet_id": "f", "tasks": [{"action": "review", "target": "report"}]}`), "status=ok tasks")
		took := p.request(200, "POST", "/v1/coordination/steal-work", `{"agent_id": "builder-01"}`)["stolen_tasks"].([]any)
		if len(took) != 1 {
			t.Fatal(took)
		}
		task := took[0].(map[string]any)["task_id"].(string)
		p.expectFields(p.request(200, "POST", "/v1/coordination/elect-leader", `{"acp_version": "1.0", "message_type": "election_request", "fleet_id": "f", "candidate_id": "builder-01", "term": 1}`), "fleet_id=f term")
		const uuid = "7b7f0f0e-0c6b-4f0e-9a37-1d6f0a2f8d11"
		offer := `{"handoff_id": "` + uuid + `", "task_id": "` + task + `", "sender": {"agent_id": "builder-01", "session_id": "sess-1", "identity_sig": "ed25519:placeholder-signature"}, "context": {"task_description": "Review the report", "workspace_path": "/projects/audit", "state_snapshot": {"files_modified": ["report.md"], "branch": "main", "last_commit": "abc123"}, "agent_memory": {"key_decisions": ["Use ISO 27001 mapping"], "discovered_pitfalls": [], "pending_items": ["Attach appendix"]}, "tools_required": ["terminal", "file", "web"], "constraints": {"max_turns": 30, "deadline": "` + time.Now().Add(2*time.Hour).UTC().Format(time.RFC3339) + `", "compliance_level": "standard"}}, "quality_checklist": ["Audit trail is complete"]}`
		h := p.request(201, "POST", "/v1/handoff/reviewer-02/request", offer, "X-Agent-ID", "builder-01")
		p.expectFields(h, "handoff_id status=delivered queued_at")
		id := h["handoff_id"].(string)
		p.expectFields(p.request(200, "POST", "/v1/handoff/reviewer-02/status", `{"handoff_id": "`+uuid+`", "sender_agent_id": "builder-01"}`), "status=delivered")
		p.expectFields(p.request(200, "POST", "/v1/handoff/builder-01/response", `{"handoff_id": "`+uuid+`", "status": "accepted", "receiver": {"agent_id": "reviewer-02", "session_id": "sess-2", "identity_sig": "ed25519:placeholder-signature"}, "estimated_completion": "`+time.Now().Add(time.Hour).UTC().Format(time.RFC3339)+`", "queries": ["Which template?"], "receiver_context": {"available_tools": ["terminal", "file", "web"], "model": "m", "max_context_tokens": 131072}}`, "X-Agent-ID", "reviewer-02"),
			"status=accepted handoff_id="+id)
		p.expectFields(p.request(200, "POST", "/v1/handoff/builder-01/progress", `{"handoff_id": "`+id+`", "receiver_agent_id": "reviewer-02", "progress": {"percent_complete": 0.3, "pitfalls_found": [], "timestamp": "2026-06-20T12:00:00Z"}}`), "acknowledged=true")
		p.expectFields(p.request(200, "POST", "/v1/handoff/reviewer-02/status", `{"handoff_id": "`+id+`", "sender_agent_id": "builder-01"}`)["progress"].(map[string]any), "percent_complete=0.3")
		p.expectFields(p.request(200, "POST", "/v1/handoff/builder-01/complete", `{"handoff_id": "`+id+`", "receiver_agent_id": "reviewer-02", "status": "completed", "results": {"review_passed": true}, "timestamp": "2026-06-20T12:00:00Z"}`), "status=completed chain_closed=true")
		p.expectFields(p.request(200, "POST", "/v1/handoff/reviewer-02/status", `{"handoff_id": "`+id+`", "sender_agent_id": "builder-01"}`), "status=completed results=map[review_passed:true]")
		p.expectFields(p.request(409, "POST", "/v1/handoff/reviewer-02/request", offer), "detail")
		p.expectFields(p.request(404, "POST", "/v1/handoff/builder-01/response", `{"handoff_id": "00000000-0000-4000-8000-000000000000", "status": "rejected", "reason": "missing_tools: browser not available", "receiver": {"agent_id": "reviewer-02"}}`), "detail")
	})
}

// signingKey is an agent's key pair.
type signingKey struct {
	public  string
	private ed25519.PrivateKey
}

func newSigningKey(t *testing.T) signingKey {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return signingKey{hex.EncodeToString(public), private}
}
