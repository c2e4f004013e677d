package node

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/authority"
)

// described validates responses against /openapi.json.
type described struct {
	t       *testing.T
	c       *testCluster
	base    string
	web     *http.Client
	doc     map[string]any
	schemas *jsonschema.Compiler
	seen    map[string]bool // "operation status"
	last    map[string]any  // fields of earlier responses, for {name} placeholders
}

const docURL = "file:///openapi.json"

// newDescribed loads the document and forbids additional properties, to detect undocumented fields.
func newDescribed(t *testing.T, c *testCluster) *described {
	d := &described{t: t, c: c, base: "http://" + c.nodes[0].APIAddr(), web: http.DefaultClient, seen: map[string]bool{}, last: map[string]any{}}
	resp, err := http.Get(d.base + "/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	doc, err := jsonschema.UnmarshalJSON(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	d.doc = doc.(map[string]any)
	for name, s := range d.at("components", "schemas") {
		if s := s.(map[string]any); s["properties"] != nil {
			s["additionalProperties"] = false
		} else {
			t.Errorf("schema %s describes nothing", name)
		}
	}
	d.schemas = jsonschema.NewCompiler()
	d.schemas.DefaultDraft(jsonschema.Draft2020)
	d.schemas.AssertFormat()
	if err := d.schemas.AddResource(docURL, doc); err != nil {
		t.Fatal(err)
	}
	return d
}

func (d *described) at(path ...string) map[string]any {
	v := d.doc
	for _, p := range path {
		v, _ = v[p].(map[string]any)
	}
	return v
}

var placeholders = regexp.MustCompile(`\{(\w+)\}`)

// call sends "METHOD /path" with a body and validates the response. Names in braces are replaced by
// fields of earlier responses.
func (d *described) call(want int, operation, path, body string, header ...string) {
	d.t.Helper()
	method, path, _ := strings.Cut(path, " ")
	fill := func(s string) string {
		return placeholders.ReplaceAllStringFunc(s, func(n string) string {
			if v, ok := d.last[n[1:len(n)-1]]; ok {
				return fmt.Sprint(v)
			}
			return n
		})
	}
	ctx, cancel := context.WithTimeout(d.t.Context(), 3*time.Minute)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, d.base+fill(path), strings.NewReader(fill(body)))
	if err != nil {
		d.t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := d.web.Do(r)
	if err != nil {
		d.t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != want {
		b, _ := io.ReadAll(resp.Body)
		d.t.Errorf("%s: %s, want %d: %s", operation, resp.Status, want, b)
		return
	}
	d.check(operation, resp)
}

// check looks up the operation by ID, and the schema by status and media type.
func (d *described) check(operation string, resp *http.Response) {
	d.t.Helper()
	for path, ops := range d.at("paths") {
		for method, op := range ops.(map[string]any) {
			op := op.(map[string]any)
			if op["operationId"] != operation {
				continue
			}
			responses := op["responses"].(map[string]any)
			status := fmt.Sprint(resp.StatusCode)
			if responses[status] == nil && resp.StatusCode >= 400 {
				status = "4XX"
			}
			d.seen[operation+" "+status] = true
			said, ok := responses[status].(map[string]any)
			if !ok {
				d.t.Errorf("%s: nothing is said of %s", operation, resp.Status)
				return
			}
			d.body(operation, resp, said, strings.Join([]string{"#/paths", escaped(path), method, "responses", status, "content"}, "/"))
			return
		}
	}
	d.t.Errorf("there is no operation %s", operation)
}

func escaped(s string) string {
	return strings.NewReplacer("~", "~0", "/", "~1", "{", "%7B", "}", "%7D").Replace(s)
}

func (d *described) body(operation string, resp *http.Response, said map[string]any, at string) {
	d.t.Helper()
	media, _, _ := strings.Cut(resp.Header.Get("Content-Type"), ";")
	content, _ := said["content"].(map[string]any)
	if content[media] == nil {
		if b, _ := io.ReadAll(resp.Body); len(content) > 0 || len(b) > 0 {
			d.t.Errorf("%s: %s with %q is not described: %.200s", operation, resp.Status, media, b)
		}
		return
	}
	lines := bufio.NewReader(resp.Body)
	switch media {
	case "application/x-ndjson", "text/event-stream": // check only the first line, because some streams never end
		line, err := lines.ReadBytes('\n')
		if err != nil {
			d.t.Errorf("%s: %v", operation, err)
		}
		if media == "text/event-stream" {
			return
		}
		d.value(operation, line, at+"/"+escaped(media)+"/schema")
	case "application/json", "application/problem+json":
		b, err := io.ReadAll(lines)
		if err != nil {
			d.t.Errorf("%s: %v", operation, err)
		}
		d.value(operation, b, at+"/"+escaped(media)+"/schema")
	}
}

func (d *described) value(operation string, b []byte, at string) {
	d.t.Helper()
	v, err := jsonschema.UnmarshalJSON(bytes.NewReader(b))
	if err != nil {
		d.t.Errorf("%s: %v", operation, err)
		return
	}
	s, err := d.schemas.Compile(docURL + at)
	if err != nil {
		d.t.Fatal(err)
	}
	if err := s.Validate(v); err != nil {
		d.t.Errorf("%s: the answer is not as described: %v\n%s", operation, err, b)
	}
	if m, ok := v.(map[string]any); ok {
		for _, list := range []string{"tasks", "nodes"} {
			if l, ok := m[list].([]any); ok && len(l) > 0 {
				m, _ = l[0].(map[string]any)
			}
		}
		for k, x := range m {
			d.last[k] = x
		}
	}
}

// never lists the responses that a single node without a cluster key cannot return.
var never = map[string]bool{"drain_node 200": true, "put_credential 200": true, "get_credential 200": true, "remove_credential 204": true}

// Every operation responds as /openapi.json describes, with each documented success status.
func TestResponsesMatchOpenAPI(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, func(cfg *Config) { single(cfg); cfg.AutoApprove = []string{"auto:*"} })
	c.eventually("placement", c.placed)
	d := newDescribed(t, c)
	d.agents()
	d.tasks()
	d.handoffs()
	d.society()
	d.actions()
	d.rules()
	d.audit()
	d.tokens()
	d.identities()
	d.certificates()
	d.outside()
	d.cluster()
	d.keys()
	for path, ops := range d.at("paths") {
		for method, op := range ops.(map[string]any) {
			for status := range op.(map[string]any)["responses"].(map[string]any) {
				id := fmt.Sprint(op.(map[string]any)["operationId"], " ", status)
				if !d.seen[id] && !never[id] && status[0] == '2' {
					t.Errorf("%s %s never answered %s", method, path, id)
				}
			}
		}
	}
}

func (d *described) agents() {
	d.call(200, "register_agent", "POST /v1/agents/register", `{"agent_id":"a","capabilities":["do:it",{"action":"look","target":"*","confidence":0.5}]}`)
	d.call(400, "register_agent", "POST /v1/agents/register", `{"agent_id":7}`)
	d.call(200, "heartbeat", "POST /v1/agents/a/heartbeat", `{"load":0.5}`)
	d.call(200, "list_agents", "GET /v1/agents?action=do&target=it", "")
	d.call(200, "get_agent", "GET /v1/agents/a", "")
	d.call(404, "get_agent", "GET /v1/agents/nobody", "")
	d.call(200, "list_trust", "GET /v1/trust", "")
	d.call(200, "trust", "GET /v1/trust/a", "")
	d.call(200, "register_agent", "POST /v1/agents/register", `{"agent_id":"gone","capabilities":["x:y"]}`)
	d.call(200, "session", "POST /v1/agents/gone/session", "{}") // closing a session marks its agent as lost
	d.call(204, "deregister_agent", "DELETE /v1/agents/gone", "")
}

func (d *described) tasks() {
	one := `{"action":"do","target":"it","input":{"n":1},"idempotency_key":"k","description":"first"}`
	d.call(201, "submit", "POST /v1/tasks", one)
	d.call(200, "submit", "POST /v1/tasks", one)
	d.call(422, "submit", "POST /v1/tasks", strings.Replace(one, `"n":1`, `"n":2`, 1))
	d.call(200, "submit", "POST /v1/tasks", "["+one+`,{"action":"do","target":"it","after":["t0001g00000000000000000000"]}]`)
	d.call(200, "submit", "POST /v1/tasks", one+"\n", "Content-Type", "application/x-ndjson")
	d.call(200, "list_tasks", "GET /v1/tasks?state=ready", "")
	d.call(200, "get_task", "GET /v1/tasks/{task_id}", "")
	d.call(200, "why", "GET /v1/tasks/{task_id}/why", "")
	d.call(200, "lease", "POST /v1/leases", `{"agent_id":"a","wait_seconds":10}`)
	held := `{"agent_id":"a","epoch":{epoch}`
	d.call(200, "start", "POST /v1/tasks/{task_id}/start", held+`}`)
	d.call(200, "renew", "POST /v1/tasks/{task_id}/renew", held+`}`)
	d.call(200, "progress", "POST /v1/tasks/{task_id}/progress", held+`,"progress":"half"}`)
	d.call(200, "append_log", "POST /v1/tasks/{task_id}/logs", held+`,"text":"begun\n"}`)
	d.call(200, "task_log", "GET /v1/tasks/{task_id}/logs", "")
	d.call(200, "save_checkpoint", "POST /v1/tasks/{task_id}/checkpoint", held+`,"state":{"at":1}}`)
	d.call(200, "save_snapshot", "POST /v1/tasks/{task_id}/snapshot", held+`,"state":{"was":0}}`)
	d.call(200, "get_task", "GET /v1/tasks/{task_id}", "")
	d.call(200, "complete", "POST /v1/tasks/{task_id}/complete", held+`,"result":[1]}`)
	d.call(409, "renew", "POST /v1/tasks/{task_id}/renew", held+`}`)
	d.call(200, "erase", "POST /v1/tasks/{task_id}/erase", `{"reason":"asked"}`)
	d.call(201, "submit", "POST /v1/tasks", `{"action":"do","target":"it","retry_policy":{"max_retries":0}}`)
	d.call(200, "lease", "POST /v1/leases", `{"agent_id":"a","wait_seconds":10}`)
	d.call(200, "release_task", "POST /v1/tasks/{task_id}/release", held+`}`)
	d.call(200, "lease", "POST /v1/leases", `{"agent_id":"a","wait_seconds":10}`)
	d.call(200, "fail", "POST /v1/tasks/{task_id}/fail", held+`,"error":"no"}`)
	d.call(200, "retry", "POST /v1/tasks/{task_id}/retry", "{}")
	d.call(200, "lease", "POST /v1/leases", `{"agent_id":"a","wait_seconds":10}`)
	d.call(200, "settle", "POST /v1/leases/settle", `{"agent_id":"a","outcomes":[{"task_id":"{task_id}","epoch":{epoch},"verdict":"complete"},{"task_id":"{task_id}","epoch":1,"verdict":"complete"}]}`)
	d.call(201, "submit", "POST /v1/tasks", `{"action":"nobody","target":"it"}`)
	d.call(200, "cancel", "POST /v1/tasks/{task_id}/cancel", "{}")
	d.call(200, "cancel_tree", "POST /v1/tasks/{task_id}/cancel_tree", "{}")
	d.call(200, "cancel_session", "POST /v1/sessions/none/cancel", "{}")
}

func (d *described) actions() {
	act := func(action, key, more string) string {
		return `{"agent_id":"a","action":"` + action + `","target":"it","guarantee":"exactly_once","session_id":"s","verify":{"action":"look"},"rollback":{"action":"undo"},"idempotency_key":"` + key + `"` + more + `}`
	}
	d.call(201, "declare_action", "POST /v1/actions", act("auto", "1", ""))
	d.call(200, "declare_action", "POST /v1/actions", act("auto", "1", ""))
	d.call(200, "complete", "POST /v1/tasks/{task_id}/complete", `{"agent_id":"a","epoch":{epoch},"result":1}`)
	d.call(200, "declare_action", "POST /v1/actions", act("auto", "1", ""))
	d.call(200, "rollback", "POST /v1/tasks/{task_id}/rollback", "{}")
	d.call(200, "declare_action", "POST /v1/actions", "["+act("auto", "2", "")+`]`)
	d.call(202, "declare_action", "POST /v1/actions", act("ask", "3", ""))
	d.call(200, "approve", "POST /v1/tasks/{task_id}/approve", `{"by":"ann"}`)
	d.call(202, "declare_action", "POST /v1/actions", act("ask", "4", ""))
	d.call(200, "reject", "POST /v1/tasks/{task_id}/reject", `{"by":"ann"}`)
	d.call(201, "declare_action", "POST /v1/actions", act("auto", "5", ""))
	d.call(200, "fail", "POST /v1/tasks/{task_id}/fail", `{"agent_id":"a","epoch":{epoch},"error":"who knows","in_doubt":true}`)
	d.call(200, "resolve", "POST /v1/tasks/{task_id}/resolve", `{"as":"completed","evidence":"seen","by":"ann"}`)
	d.call(200, "rollback_session", "POST /v1/sessions/s/rollback", `{"by":"ann","skip_irreversible":true}`)
}

func (d *described) rules() {
	pack, err := json.Marshal(api.PackText{Text: "pack: p\nversion: \"1\"\nrules:\n  - id: r\n    trigger: {verbs: [\"never:*\"]}\n    validations: [{field: input.x, exists: true}]\n    message: no\n"})
	if err != nil {
		d.t.Fatal(err)
	}
	d.call(200, "put_pack", "POST /v1/compliance/packs", string(pack))
	d.call(200, "bind_fleet", "POST /v1/compliance/fleets/f", `{"packs":["p@1"]}`)
	d.call(200, "list_packs", "GET /v1/compliance/packs", "")
	d.call(200, "get_pack", "GET /v1/compliance/packs/p@1", "")
	d.call(200, "validate_intent", "POST /v1/compliance/validate", `{"task":{"action":"do","target":"it","fleet_id":"f"}}`)
	d.call(200, "bind_fleet", "POST /v1/compliance/fleets/f", `{"packs":[]}`)
	d.call(204, "remove_pack", "DELETE /v1/compliance/packs/p@1", "")
	d.call(200, "set_retention", "PUT /v1/fleets/f/retention", `{"tasks_ms":60000,"keys_ms":60000}`)
	d.call(200, "set_record_retention", "PUT /v1/fleets/f/record-retention", `{"records_ms":60000}`)
	d.call(200, "list_retentions", "GET /v1/retention", "")
	d.call(204, "remove_retention", "DELETE /v1/fleets/f/retention", "")
	d.call(204, "remove_record_retention", "DELETE /v1/fleets/f/record-retention", "")
}

func (d *described) audit() {
	d.call(200, "list_records", "GET /v1/audit?limit=3", "")
	d.call(200, "export_records", "GET /v1/audit/export?verb=submit", "")
	d.call(200, "audit_checkpoint", "GET /v1/audit/checkpoint", "")
	d.call(200, "audit_keys", "GET /v1/audit/keys", "")
	d.call(200, "audit_proof", "GET /v1/audit/proof?shard=0&seq=1", "")
	d.call(200, "ledger_heads", "GET /v1/audit/heads", "")
	d.call(200, "verify_ledger", "GET /v1/audit/verify", "")
	d.call(200, "archive_records", "POST /v1/audit/archive", "{}")
	d.call(200, "archived_records", "GET /v1/audit/archive", "")
	d.call(200, "backup", "GET /v1/backup/1", "")
	d.call(200, "events", "GET /v1/events?from=start", "")
}

func (d *described) tokens() {
	d.call(200, "create_token", "POST /v1/tokens", `{"name":"ann","roles":["viewer"],"ttl_seconds":60}`)
	d.call(204, "revoke_token", "DELETE /v1/tokens/{id}", "")
	d.call(200, "create_token", "POST /v1/tokens", `{"name":"ann","roles":["agent"],"agents":["a-*"]}`)
	d.call(200, "list_tokens", "GET /v1/tokens", "")
	d.call(422, "create_token", "POST /v1/tokens", `{"name":"ann","roles":["king"]}`)
}

func (d *described) identities() {
	const key = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"
	d.call(200, "register_identity", "POST /v1/identity/register", `{"agent_id":"k1","public_key":"`+key+`","owner":{"name":"ann"}}`)
	d.call(200, "get_identity", "GET /v1/identity/k1", "")
	d.call(200, "verify_signature", "POST /v1/identity/verify", `{"agent_id":"k1","message":{},"signature":""}`)
	d.call(200, "suspend_identity", "POST /v1/identity/k1/suspend", `{"reason":"odd"}`)
	d.call(200, "resume_identity", "POST /v1/identity/k1/unsuspend", "{}")
	d.call(403, "revoke_identity", "POST /v1/identity/k1/revoke", `{"reason":"lost"}`)
	d.call(200, "register_entry", "POST /v1/registry/register", `{"agent_id":"k2","public_key":"`+key+`","capabilities":["vet:go","lint"]}`)
	d.call(200, "list_entries", "GET /v1/registry", "")
	d.call(200, "get_entry", "GET /v1/registry/k2", "")
	d.call(200, "declare_capabilities", "PATCH /v1/registry/k2/capabilities", `{"capabilities":["vet:go"]}`)
	d.call(200, "permit_capabilities", "PUT /v1/registry/k2/permit", `{"capabilities":["vet:*"]}`)
	d.call(200, "trust_history", "GET /v1/trust/k2/history", "")
	d.call(200, "claim_trust", "POST /v1/trust/report", `{"agent_id":"k2","claims":{"success_rate":0.9}}`)
	d.call(200, "register_agent", "POST /v1/agents/register", `{"agent_id":"k3","capabilities":["rate:it"]}`)
	d.call(409, "rate_agent", "POST /v1/trust/rate", `{"from_agent":"k2","to_agent":"k3","rating":4.5}`)
	d.call(201, "submit", "POST /v1/tasks", `{"action":"rate","target":"it"}`, "X-Quorate-Actor", "k2")
	d.call(200, "lease", "POST /v1/leases", `{"agent_id":"k3","wait_seconds":10}`)
	d.call(200, "rate_agent", "POST /v1/trust/rate", `{"from_agent":"k2","to_agent":"k3","rating":4.5}`)
	d.call(200, "remove_permit", "DELETE /v1/registry/k2/permit", "")
}

func (d *described) certificates() {
	d.call(200, "set_fleet_certification", "PUT /v1/fleets/tried/certification", `{"demands":[],"only_agent":"k3","for_seconds":60}`)
	d.call(200, "get_fleet_certification", "GET /v1/fleets/tried/certification", "")
	d.call(201, "submit", "POST /v1/tasks", `{"fleet_id":"tried","action":"rate","target":"it"}`)
	d.call(200, "lease", "POST /v1/leases", `{"agent_id":"k3","wait_seconds":10}`)
	d.call(200, "complete", "POST /v1/tasks/{task_id}/complete", `{"agent_id":"k3","epoch":{epoch},"result":1}`)
	d.call(200, "certify_agent", "POST /v1/certification", `{"report":{"agent_id":"k3","fleet_id":"tried","capabilities":["rate:it"],"tests":[{"name":"reachable","outcome":"passed"},{"name":"takes_work","outcome":"passed","tasks":["{task_id}"]}]}}`)
	d.call(200, "list_certificates", "GET /v1/certification", "")
	d.call(200, "get_certificate", "GET /v1/certification/k3", "")
	d.call(204, "withdraw_certificate", "DELETE /v1/certification/k3", "")
	d.call(200, "verify_certification", "GET /v1/certification/verify/k3", "")
	d.call(204, "disconnect_agent", "POST /v1/agents/k3/disconnect", "")
	d.call(204, "remove_fleet_certification", "DELETE /v1/fleets/tried/certification", "")
}

// keys covers the operations that need a cluster key.
func (d *described) keys() {
	c := startGuarded(d.t, 1)
	c.eventually("placement", c.placed)
	conf, err := authority.Pin(c.nodes[0].cfg.ring.Authority())
	if err != nil {
		d.t.Fatal(err)
	}
	d.base, d.web = "https://"+c.nodes[0].APIAddr(), &http.Client{Transport: &http.Transport{TLSClientConfig: conf}}
	defer d.web.CloseIdleConnections()
	_, admin := c.as(0, api.NewToken{Name: "ann", Roles: []string{api.RoleAdmin}})
	by := []string{"Authorization", "Bearer " + admin.Token}
	d.call(200, "add_node", "POST /v1/nodes", `{"node_id":"n2"}`, by...)
	d.call(200, "invite_node", "POST /v1/nodes/n2/invite", "", by...)
	var in invitation
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(fmt.Sprint(d.last["token"]), invitePrefix))
	if err = errors.Join(err, json.Unmarshal(b, &in)); err != nil {
		d.t.Fatal(err)
	}
	d.call(200, "enrol_node", "POST /v1/nodes/enrol", "", "Authorization", "Bearer "+in.Token)
	d.call(200, "key_rotation", "GET /v1/cluster/key", "", by...)
	d.call(200, "rotate_key", "POST /v1/cluster/key", "", by...)
	c.throughRotation()
	d.call(200, "rotate_key_to", "PUT /v1/cluster/key", mustJSON(d.t, api.NextClusterKey{ClusterKey: string(NewClusterKey())}), by...)
	const key = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"
	d.call(200, "register_identity", "POST /v1/identity/register", `{"agent_id":"k1","public_key":"`+key+`"}`, by...)
	d.call(200, "rotate_identity", "POST /v1/identity/k1/rotate", `{"new_public_key":"`+strings.Repeat("7", 64)+`"}`, by...)
	d.call(200, "revoke_identity", "POST /v1/identity/k1/revoke", `{"reason":"lost"}`, by...)
}

func (d *described) cluster() {
	d.call(200, "cluster", "GET /v1/cluster", "")
	d.call(200, "doctor", "GET /v1/doctor", "")
	d.call(200, "list_nodes", "GET /v1/nodes", "")
	d.call(200, "maintain_node", "POST /v1/nodes/n1/maintenance", "{}")
	d.call(200, "promote_node", "POST /v1/nodes/n1/promote", "{}")
	d.call(200, "add_node", "POST /v1/nodes", `{"node_id":"n2"}`)
	d.call(409, "promote_node", "POST /v1/nodes/n2/promote", "{}")
	d.call(409, "drain_node", "POST /v1/nodes/n1/drain", "{}")
	d.call(200, "remove_node", "POST /v1/nodes/n2/remove", "{}")
	d.call(200, "add_node", "POST /v1/nodes", `{"node_id":"n3"}`)
	d.call(200, "join", "POST /v1/nodes/join", `{"cluster_id":"`+d.c.nodes[0].core.Load().ID.ClusterID.String()+`","raft_id":"77","node_id":"n3","peer_addr":"127.0.0.1:1"}`)
}
