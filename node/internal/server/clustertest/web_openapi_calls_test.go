//go:build integration

package clustertest_test

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func (d *openAPIChecker) agents() {
	d.call(200, "register_agent", "POST /v1/agents/register", `{"agent_id":"a","capabilities":["do:it",{"action":"look","target":"*","confidence":0.5}]}`)
	d.call(400, "register_agent", "POST /v1/agents/register", `{"agent_id":7}`)
	d.call(200, "declare_handlers", "POST /v1/declarations", `{"agent_id":"a","declarations":[{"action":"do","target":"it","limit":"missing"}]}`)
	d.call(200, "list_declarations", "GET /v1/declarations", "")
	d.call(204, "remove_declaration", "DELETE /v1/declarations/do:it", "")
	d.call(200, "heartbeat", "POST /v1/agents/a/heartbeat", `{"load":0.5}`)
	d.call(200, "list_agents", "GET /v1/agents?action=do&target=it", "")
	d.call(200, "get_agent", "GET /v1/agents/a", "")
	d.call(404, "get_agent", "GET /v1/agents/nobody", "")
	d.call(200, "list_trust", "GET /v1/trust", "")
	d.call(200, "trust", "GET /v1/trust/a", "")
	d.call(200, "register_agent", "POST /v1/agents/register", `{"agent_id":"gone","capabilities":["x:y"]}`)
	d.call(200, "session", "POST /v1/agents/gone/session", "{}") // closing a session marks its agent as lost
	d.call(204, "deregister_agent", "DELETE /v1/agents/gone", "")
	d.sites()
}

func (d *openAPIChecker) sites() {
	const ref = `{"site":"shop","fleet_id":"shop","identity":{"cluster_id":"c1"}`
	d.call(200, "add_site", "POST /v1/sites", `{"name":"shop","pools":["hq"]}`)
	d.call(200, "replace_site", "POST /v1/sites/shop/replace", "")
	d.call(200, "create_site_token", "POST /v1/sites/shop/tokens", `{"keep_old":true}`)
	d.call(200, "list_sites", "GET /v1/sites", "")
	d.call(204, "remove_site", "DELETE /v1/sites/shop", "")
	const own = `{"site":"here"`
	d.call(200, "link_connect", "POST /v1/links/connect", own+`,"outbound":["store:*"]}`)
	d.call(204, "link_status", "POST /v1/links/status", own+`,"generation":1}`)
	d.call(200, "link_lease", "POST /v1/links/lease", own+`,"max":1}`)
	d.call(200, "link_exchange", "POST /v1/links/exchange", own+`,"fetch":["none"]}`)
	d.call(200, "link_compare", "POST /v1/links/compare", own+`}`)
	d.call(404, "link_compare", "POST /v1/links/compare", ref+`}`)
	d.call(204, "remove_site", "DELETE /v1/sites/here", "")
}

func (d *openAPIChecker) tasks() {
	one := `{"action":"do","target":"it","input":{"n":1},"idempotency_key":"k","description":"first"}`
	d.call(201, "submit", "POST /v1/tasks", one)
	d.call(200, "submit", "POST /v1/tasks", one)
	d.call(422, "submit", "POST /v1/tasks", strings.Replace(one, `"n":1`, `"n":2`, 1))
	d.call(200, "submit", "POST /v1/tasks", "["+one+`,{"action":"do","target":"it","after":["t0001g00000000000000000000"]}]`)
	d.call(200, "submit", "POST /v1/tasks", one+"\n", "Content-Type", "application/x-ndjson")
	d.call(200, "count_tasks", "GET /v1/task-count?group_by=cause", "")
	d.call(200, "list_tasks", "GET /v1/tasks?state=ready", "")
	d.call(200, "get_task", "GET /v1/tasks/{task_id}", "")
	d.call(200, "why", "GET /v1/tasks/{task_id}/why", "")
	d.call(200, "lease", "POST /v1/leases", `{"agent_id":"a","wait_seconds":10}`)
	held := `{"agent_id":"a","epoch":{epoch}`
	d.call(200, "start", "POST /v1/tasks/{task_id}/start", held+`}`)
	d.call(200, "renew_leases", "POST /v1/leases/renew", `{"agent_id":"a","leases":[{"task_id":"{task_id}","epoch":{epoch}},{"task_id":"none","epoch":1}]}`)
	d.call(200, "renew", "POST /v1/tasks/{task_id}/renew", held+`}`)
	d.call(200, "progress", "POST /v1/tasks/{task_id}/progress", held+`,"progress":"half"}`)
	d.call(200, "append_log", "POST /v1/tasks/{task_id}/logs", held+`,"text":"begun\n"}`)
	d.call(200, "task_log", "GET /v1/tasks/{task_id}/logs", "")
	d.call(200, "task_stream", "GET /v1/tasks/{task_id}/stream", "")
	d.call(200, "create_ticket", "POST /v1/tasks/{task_id}/tickets", `{"origin":"https://app.example.com"}`)
	d.call(200, "put_file", "PUT /v1/tasks/{task_id}/files/a.bin?agent_id=a&epoch={epoch}", "content", "Content-Type", "application/octet-stream")
	d.call(200, "get_file", "GET /v1/tasks/{task_id}/files/a.bin", "")
	d.call(200, "save_checkpoint", "POST /v1/tasks/{task_id}/checkpoint", held+`,"state":{"at":1}}`)
	d.call(200, "save_snapshot", "POST /v1/tasks/{task_id}/snapshot", held+`,"state":{"was":0}}`)
	d.call(200, "save_steps", "POST /v1/tasks/{task_id}/steps", held+`,"steps":[{"name":"plan","value":[1]},{"name":"go on","question":{"text":"Go on?"},"due_in_seconds":60}]}`)
	d.call(200, "save_steps_batch", "POST /v1/steps", `{"tasks":[`+held+`,"task_id":"{task_id}","steps":[{"name":"read","error":"gone"}]}]}`)
	d.call(200, "create_callback", "POST /v1/tasks/{task_id}/callbacks", held+`,"name":"encode"}`)
	d.call(200, "save_steps", "POST /v1/tasks/{task_id}/steps", held+`,"steps":[{"name":"encode/!callback","value":{"ticket":"{ticket}"}}]}`)
	d.call(200, "probe_callback", "GET /v1/callback?ticket={ticket}", "")
	d.call(200, "call_back", "POST /v1/callback?ticket={ticket}", `{"status":"done"}`)
	d.call(404, "call_back", "POST /v1/callback?ticket=wrong", "")
	d.call(200, "readdress_question", "POST /v1/tasks/{task_id}/readdress", `{"name":"go on","to":"ann"}`)
	d.call(200, "list_questions", "GET /v1/questions", "")
	d.call(200, "signal", "POST /v1/tasks/{task_id}/signals", `{"name":"go on","value":true,"by":"ann"}`)
	d.call(200, "task_values", "GET /v1/tasks/{task_id}/values", "")
	d.call(200, "list_steps", "GET /v1/tasks/{task_id}/steps", "")
	d.call(200, "suspend", "POST /v1/tasks/{task_id}/suspend", held+`,"names":["go on"]}`)
	d.call(200, "lease", "POST /v1/leases", `{"agent_id":"a","wait_seconds":10}`)
	d.call(200, "get_task", "GET /v1/tasks/{task_id}", "")
	d.call(200, "complete", "POST /v1/tasks/{task_id}/complete", held+`,"result":[1]}`)
	d.call(409, "renew", "POST /v1/tasks/{task_id}/renew", held+`}`)
	d.call(200, "judge_task", "POST /v1/tasks/{task_id}/verdict", `{"correct":false,"eval_set":"sha256:01"}`)
	d.call(204, "withdraw_verdict", "DELETE /v1/tasks/{task_id}/verdict", "")
	d.call(200, "agent_evidence", "GET /v1/agents/a/evidence", "")
	d.call(200, "erase", "POST /v1/tasks/{task_id}/erase", `{"reason":"asked"}`)
	d.call(201, "submit", "POST /v1/tasks", `{"action":"do","target":"it","retry_policy":{"max_retries":0}}`)
	d.call(200, "lease", "POST /v1/leases", `{"agent_id":"a","wait_seconds":10}`)
	d.call(200, "continue", "POST /v1/tasks/{task_id}/continue", held+`,"input":2}`)
	d.call(200, "lease", "POST /v1/leases", `{"agent_id":"a","wait_seconds":10}`)
	d.call(200, "release_task", "POST /v1/tasks/{task_id}/release", held+`}`)
	d.call(200, "lease", "POST /v1/leases", `{"agent_id":"a","wait_seconds":10}`)
	d.call(200, "fail", "POST /v1/tasks/{task_id}/fail", held+`,"error":"no"}`)
	d.call(200, "bulk_tasks", "POST /v1/task-bulk?state=failed", `{"verb":"retry","dry_run":true}`)
	d.call(200, "dismiss", "POST /v1/tasks/{task_id}/dismiss", "{}")
	d.call(200, "retry", "POST /v1/tasks/{task_id}/retry", "{}")
	d.call(200, "lease", "POST /v1/leases", `{"agent_id":"a","wait_seconds":10}`)
	d.call(200, "settle", "POST /v1/leases/settle", `{"agent_id":"a","outcomes":[{"task_id":"{task_id}","epoch":{epoch},"verdict":"complete"},{"task_id":"{task_id}","epoch":1,"verdict":"complete"}]}`)
	d.call(201, "submit", "POST /v1/tasks", `{"action":"nobody","target":"it"}`)
	d.call(200, "cancel", "POST /v1/tasks/{task_id}/cancel", "{}")
	d.call(200, "fork", "POST /v1/tasks/{task_id}/fork", "{}")
	d.call(200, "cancel_tree", "POST /v1/tasks/{task_id}/cancel_tree", "{}")
	d.call(200, "cancel_session", "POST /v1/sessions/none/cancel", "{}")
}

func (d *openAPIChecker) actions() {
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

func (d *openAPIChecker) rules() {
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

func (d *openAPIChecker) audit() {
	d.call(200, "list_records", "GET /v1/audit?limit=3", "")
	d.call(200, "export_records", "GET /v1/audit/export?verb=submit", "")
	d.call(200, "create_report", "POST /v1/compliance/reports", `{"period":"2026"}`)
	d.call(200, "audit_checkpoint", "GET /v1/audit/checkpoint", "")
	d.call(200, "audit_keys", "GET /v1/audit/keys", "")
	d.call(200, "audit_proof", "GET /v1/audit/proof?shard=0&seq=1", "")
	d.call(200, "ledger_heads", "GET /v1/audit/heads", "")
	d.call(200, "verify_ledger", "GET /v1/audit/verify", "")
	d.call(200, "archive_records", "POST /v1/audit/archive", "{}")
	d.call(200, "archived_records", "GET /v1/audit/archive", "")
	d.call(200, "backup", "GET /v1/backup/1", "")
	d.call(200, "create_backup_cut", "POST /v1/backups/cuts", "")
	cut := d.last["cut_id"].(string)
	d.call(204, "renew_backup_cut", "POST /v1/backups/cuts/"+cut+"/renew", "")
	d.call(204, "delete_backup_cut", "DELETE /v1/backups/cuts/"+cut, "")
	d.call(204, "record_backup", "POST /v1/backups", `{"started_at":"2026-01-01T00:00:00Z","file":"a.qbk","bytes":1}`)
	d.call(200, "events", "GET /v1/events?from=start", "")
}

func (d *openAPIChecker) tokens() {
	d.call(200, "create_token", "POST /v1/tokens", `{"name":"ann","roles":["viewer"],"ttl_seconds":60}`)
	d.call(204, "revoke_token", "DELETE /v1/tokens/{id}", "")
	d.call(200, "create_token", "POST /v1/tokens", `{"name":"ann","roles":["agent"],"agents":["a-*"]}`)
	d.call(200, "list_tokens", "GET /v1/tokens", "")
	d.call(422, "create_token", "POST /v1/tokens", `{"name":"ann","roles":["king"]}`)
}

func (d *openAPIChecker) identities() {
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

func (d *openAPIChecker) certificates() {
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
func (d *openAPIChecker) keys() {
	c := nodetest.Start(d.t, nodetest.Options{Nodes: 1, Shards: 2, Secure: true})
	c.AwaitPlacement()
	d.base, d.web = c.Nodes[0].URL, c.HTTP("")
	_, admin := c.Nodes[0].ClientAs(api.NewToken{Name: "ann", Roles: []string{api.RoleAdmin}})
	by := []string{"Authorization", "Bearer " + admin.Token}
	d.call(200, "add_node", "POST /v1/nodes", `{"node_id":"n2"}`, by...)
	d.call(200, "invite_node", "POST /v1/nodes/n2/invite", "", by...)
	var in struct {
		Token string `json:"t"`
	}
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(fmt.Sprint(d.last["token"]), "qrj_"))
	if err = errors.Join(err, json.Unmarshal(b, &in)); err != nil {
		d.t.Fatal(err)
	}
	d.call(200, "enrol_node", "POST /v1/nodes/enrol", "", "Authorization", "Bearer "+in.Token)
	d.call(200, "key_rotation", "GET /v1/cluster/key", "", by...)
	d.call(200, "rotate_key", "POST /v1/cluster/key", "", by...)
	c.Eventually("the key rotation", func() error {
		r, err := c.Nodes[0].KeyRotation(d.t.Context())
		if err == nil && r.Stage != api.KeyDone {
			err = fmt.Errorf("%+v", r)
		}
		return err
	})
	d.call(200, "rotate_key_to", "PUT /v1/cluster/key", fmt.Sprintf(`{"cluster_key":%q}`, node.NewClusterKey()), by...)
	const key = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"
	d.call(200, "register_identity", "POST /v1/identity/register", `{"agent_id":"k1","public_key":"`+key+`"}`, by...)
	d.call(200, "rotate_identity", "POST /v1/identity/k1/rotate", `{"new_public_key":"`+strings.Repeat("7", 64)+`"}`, by...)
	d.call(200, "revoke_identity", "POST /v1/identity/k1/revoke", `{"reason":"lost"}`, by...)
}

func (d *openAPIChecker) cluster() {
	d.call(200, "cluster", "GET /v1/cluster", "")
	d.call(200, "doctor", "GET /v1/doctor", "")
	d.call(200, "list_nodes", "GET /v1/nodes", "")
	d.call(200, "set_growth", "PUT /v1/cluster/growth", `{"max_task_shards":16}`)
	d.call(200, "set_replication", "PUT /v1/cluster/replication", `{"factor":3}`)
	d.call(409, "set_replication", "PUT /v1/cluster/replication", `{"factor":5}`)
	d.call(200, "verification_period", "GET /v1/cluster/verification", "")
	d.call(200, "end_verification_period", "POST /v1/cluster/verification/end", "")
	d.call(200, "release_format", "POST /v1/cluster/format/release", "")
	d.call(200, "maintain_node", "POST /v1/nodes/n1/maintenance", "{}")
	d.call(200, "promote_node", "POST /v1/nodes/n1/promote", "{}")
	d.call(200, "add_node", "POST /v1/nodes", `{"node_id":"n2"}`)
	d.call(409, "promote_node", "POST /v1/nodes/n2/promote", "{}")
	d.call(409, "drain_node", "POST /v1/nodes/n1/drain", "{}")
	d.call(200, "remove_node", "POST /v1/nodes/n2/remove", "{}")
	d.call(200, "add_node", "POST /v1/nodes", `{"node_id":"n3"}`)
	d.call(200, "join", "POST /v1/nodes/join", `{"cluster_id":"`+d.c.Nodes[0].Router().ID.ClusterID.String()+`","raft_id":"77","node_id":"n3","peer_addr":"`+d.c.NewHost().IP()+`:7701"}`)
}

// handoffs covers the handoff operations.

func (d *openAPIChecker) handoffs() {
	d.call(200, "register_agent", "POST /v1/agents/register", `{"agent_id":"b","capabilities":["do:it"]}`)
	d.call(201, "submit", "POST /v1/tasks", `{"action":"do","target":"it"}`)
	d.call(200, "lease", "POST /v1/leases", `{"agent_id":"a","wait_seconds":10}`)
	offer := `{"task_id":"{task_id}","agent_id":"a","epoch":{epoch},"to_agent":"b","context":{"state_snapshot":{"branch":"main"},"agent_memory":{"pending_items":["step 3",{"n":1}]},"constraints":{"max_turns":9}}}`
	d.call(200, "offer_handoff", "POST /v1/handoff", offer)
	d.call(409, "offer_handoff", "POST /v1/handoff", offer)
	d.call(200, "get_handoff", "GET /v1/handoff/{handoff_id}", "")
	d.call(200, "list_handoffs", "GET /v1/handoff?agent_id=b", "")
	d.call(200, "inbox", "GET /v1/agents/b/inbox", "")
	d.call(200, "withdraw_handoff", "POST /v1/handoff/{handoff_id}/withdraw", `{"agent_id":"a"}`)
	d.call(409, "accept_handoff", "POST /v1/handoff/{handoff_id}/accept", `{"agent_id":"b"}`)
	d.call(200, "offer_handoff", "POST /v1/handoff", offer)
	d.call(200, "refuse_handoff", "POST /v1/handoff/{handoff_id}/refuse", `{"agent_id":"b","reason":"busy"}`)
	d.call(409, "withdraw_handoff", "POST /v1/handoff/{handoff_id}/withdraw", `{"agent_id":"a"}`)
	d.call(409, "refuse_handoff", "POST /v1/handoff/{handoff_id}/refuse", `{"agent_id":"c"}`)
	d.call(200, "offer_handoff", "POST /v1/handoff", offer)
	d.call(200, "accept_handoff", "POST /v1/handoff/{handoff_id}/accept", `{"agent_id":"b"}`)
	d.call(200, "get_task", "GET /v1/tasks/{task_id}", "")
	d.call(200, "complete", "POST /v1/tasks/{task_id}/complete", `{"agent_id":"b","epoch":{epoch}}`)
}

func (d *openAPIChecker) collaboration() {
	d.call(200, "heartbeats", "POST /v1/agents/heartbeats", `{"heartbeats":[{"agent_id":"a","load":0.5},{"agent_id":"nobody"}]}`)
	d.call(200, "put_budget", "PUT /v1/budgets/calls", `{"calls_per_minute":60}`)
	d.call(200, "put_budget", "PUT /v1/budgets/calls", `{"calls_per_minute":60,"fleet_id":"default","each_customer":true}`)
	d.call(200, "put_budget_override", "PUT /v1/budgets/calls/customers/cus_81", `{"money_per_month":200}`)
	d.call(200, "get_customer_budget", "GET /v1/budgets/calls/customers/cus_81", "")
	d.call(204, "remove_budget_override", "DELETE /v1/budgets/calls/customers/cus_81", "")
	d.call(200, "put_no_customer_override", "PUT /v1/budgets/calls/no-customer", `{"calls_at_once":0}`)
	d.call(200, "get_no_customer_budget", "GET /v1/budgets/calls/no-customer", "")
	d.call(204, "remove_no_customer_override", "DELETE /v1/budgets/calls/no-customer", "")
	d.call(200, "list_budgets", "GET /v1/budgets", "")
	d.call(200, "get_built_in_price", "GET /v1/prices?model=gpt-5", "")
	d.call(200, "list_charges", "GET /v1/charges", "")
	d.call(404, "correct_costs", "PUT /v1/costs", `{"credential":"k","model":"m","money":1,"reason":"invoice"}`)
	d.call(404, "adjust_charge", "PUT /v1/charges/1", `{"money":1,"reason":"invoice"}`)
	d.call(200, "list_costs", "GET /v1/costs", "")
	d.call(204, "remove_budget", "DELETE /v1/budgets/calls", "")
	d.call(200, "put_limit", "PUT /v1/limits/export:data", `{"running_each":2,"starts":10,"per_seconds":60}`)
	d.call(200, "get_limit", "GET /v1/limits/export:data", "")
	d.call(200, "list_limits", "GET /v1/limits", "")
	d.call(204, "remove_limit", "DELETE /v1/limits/export:data", "")
	d.call(200, "put_gate", "PUT /v1/gates/tests", `{"capability":"write:*","expression":"result.tests > 0"}`)
	d.call(200, "apply", "POST /v1/apply", `{"objects":[{"object":{"kind":"gate","name":"tests","expression":"true"}}]}`)
	d.call(200, "export", "GET /v1/export", "")
	d.call(200, "put_schedule", "PUT /v1/schedules/nightly", `{"cron":"30 2 * * *","zone":"Europe/Berlin","task":{"action":"export","target":"all"}}`)
	d.call(200, "pause_schedule", "POST /v1/schedules/nightly/pause", "")
	d.call(200, "resume_schedule", "POST /v1/schedules/nightly/resume", `{"fleet_id":"default"}`)
	d.call(200, "trigger_schedule", "POST /v1/schedules/nightly/trigger", "")
	d.call(200, "dismiss_schedule_times", "POST /v1/schedules/nightly/dismiss", "")
	d.call(200, "list_schedule_times", "GET /v1/schedules/nightly/times?skipped=true", "")
	d.call(200, "get_schedule", "GET /v1/schedules/nightly", "")
	d.call(200, "list_schedules", "GET /v1/schedules", "")
	d.call(204, "remove_schedule", "DELETE /v1/schedules/nightly", "")
	d.call(200, "list_gates", "GET /v1/gates", "")
	d.call(204, "remove_gate", "DELETE /v1/gates/tests", "")
	d.call(200, "osi_model", "GET /v1/osi-model", "")
	d.call(200, "osi_layer", "GET /v1/osi-model/layer/6", "")
	d.call(404, "osi_layer", "GET /v1/osi-model/layer/8", "")
	d.call(200, "osi_dependencies", "GET /v1/osi-model/dependencies", "")
	d.blueprints()
	d.call(200, "report_pitfall", "POST /v1/pitfalls", `{"tool":"git","error":"push rejected","fix":"pull first","agent_id":"a"}`)
	d.call(200, "find_pitfalls", "GET /v1/pitfalls?keyword=push", "")
	d.call(204, "remove_pitfall", "DELETE /v1/pitfalls/{pitfall_id}", "")
	d.call(200, "send_message", "POST /v1/messages", `{"sender":{"agent_id":"a"},"recipient":{"agent_id":"b"},"message":{"type":"event","intent":"notify","payload":{"text":"hello"}}}`)
	d.call(200, "list_messages", "GET /v1/messages?recipient=b", "")
	d.call(204, "read_messages", "POST /v1/messages/read", `{"recipient":"b","message_ids":["{message_id}"]}`)
	d.call(200, "reserve", "POST /v1/reservations", `{"agent_id":"a","name":"deploy:staging"}`)
	d.call(200, "list_reservations", "GET /v1/reservations", "")
	d.call(200, "get_reservation", "GET /v1/reservations/{reservation_id}", "")
	d.call(200, "renew_reservation", "POST /v1/reservations/{reservation_id}/renew", `{"ttl_seconds":60}`)
	d.call(200, "get_cutoff", "GET /v1/cutoff", "")
	d.call(204, "release", "DELETE /v1/reservations/{reservation_id}", "")
	d.call(200, "release_all", "DELETE /v1/reservations?agent_id=a", "")
	d.call(200, "set_reservation_rule", "PUT /v1/fleets/f/reservations", `{"strict":true}`)
	d.call(200, "reservation_rule", "GET /v1/fleets/f/reservations", "")
	d.call(204, "remove_reservation_rule", "DELETE /v1/fleets/f/reservations", "")
	d.call(200, "stand_for_leader", "POST /v1/coordination/elect-leader?wait=10s", `{"agent_id":"a"}`)
	d.call(200, "fleet_heartbeat", "POST /v1/coordination/heartbeat", `{"agent_id":"a"}`)
	d.call(200, "list_leaders", "GET /v1/coordination/leaders", "")
	d.call(200, "distribute_work", "POST /v1/coordination/distribute-work", `{"agent_id":"a","term":{term},"tasks":[{"action":"nobody","target":"it"}]}`)
	d.call(200, "steal_work", "POST /v1/coordination/steal-work", `{"agent_id":"a"}`)
	d.call(200, "resign", "POST /v1/coordination/resign", `{"agent_id":"a"}`)
}

func (d *openAPIChecker) blueprints() {
	d.call(200, "submit_blueprint", "POST /v1/blueprints/submit", `{"content":"---\nid: b1\nname: b\nmodel: m\nos: [linux]\n---\nHow."}`)
	d.call(200, "verify_blueprint", "POST /v1/blueprints/b1/verify", `{"verified_system":"a machine"}`)
	d.call(409, "submit_blueprint", "POST /v1/blueprints/submit", `{"content":"---\nid: b1\nname: b\nmodel: m\nos: [linux]\n---\nOther."}`)
	d.call(200, "list_blueprints", "GET /v1/blueprints?all=true", "")
	d.call(200, "blueprint_version", "GET /v1/blueprints/version", "")
	d.call(200, "get_blueprint", "GET /v1/blueprints/b1", "")
	d.call(404, "get_blueprint", "GET /v1/blueprints/..%2Fb1", "")
	d.call(200, "match_blueprints", "POST /v1/blueprints/match", `{"os":"linux","ram_gb":16,"gpu":"","disk_gb":10}`)
	d.call(422, "match_blueprints", "POST /v1/blueprints/match", `{"os":"linux","ram_gb":-4}`)
	d.call(422, "match_blueprints", "POST /v1/blueprints/match", `{"os":"linux","ram_gb":4,"disk_gb":-0.1}`)
	d.call(204, "remove_blueprint", "DELETE /v1/blueprints/b1", "")
}

// egress covers webhooks, remote agents, credentials and autonomy.

func (d *openAPIChecker) egress() {
	e := d.c.NewReceiver()
	agent := e.Host.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"name":"x","version":"1","supportedInterfaces":[{"url":"http://%s/rpc","protocolBinding":"JSONRPC","protocolVersion":"1.0"}],"skills":[{"id":"translate"}]}`, r.Host)
	}))
	d.call(403, "put_webhook", "PUT /v1/webhooks/w", `{"url":"`+e.URL+`"}`)
	d.call(200, "allow_host", "PUT /v1/webhook_hosts/"+e.Host.IP(), "")
	d.call(200, "put_webhook", "PUT /v1/webhooks/w", `{"url":"`+e.URL+`","events":["complete"],"states":["completed"]}`)
	d.call(200, "test_webhook", "POST /v1/webhooks/w/test", "")
	d.call(200, "list_failed_events", "GET /v1/webhooks/w/failed", "")
	d.call(200, "redeliver_events", "POST /v1/webhooks/w/redeliver", `{"all":true}`)
	d.call(200, "discard_events", "POST /v1/webhooks/w/discard", `{"all":true}`)
	d.call(404, "discard_events", "POST /v1/webhooks/w/discard", `{"event_ids":["1-1"]}`)
	d.call(200, "list_webhooks", "GET /v1/webhooks", "")
	d.call(204, "remove_webhook", "DELETE /v1/webhooks/w", "")
	d.call(404, "remove_webhook", "DELETE /v1/webhooks/w", "")
	d.call(200, "add_remote_agent", "POST /v1/agents/remote", `{"url":"`+agent+`","agent_id":"elsewhere","token":"hers"}`)
	d.call(204, "deregister_agent", "DELETE /v1/agents/elsewhere", "")
	d.call(204, "forbid_host", "DELETE /v1/webhook_hosts/"+e.Host.IP(), "")
	d.call(200, "list_credentials", "GET /v1/credentials", "")
	d.call(404, "get_model_price", "GET /v1/credentials/none/price?model=gpt-5", "")
	d.call(200, "set_autonomy", "PUT /v1/fleets/f/autonomy", `{"tier":"trusted"}`)
	d.call(200, "get_autonomy", "GET /v1/fleets/f/autonomy", "")
	d.call(204, "remove_autonomy", "DELETE /v1/fleets/f/autonomy", "")
	d.call(200, "put_fleet", "PUT /v1/fleets/team", `{"weight":2,"pools":["gpu"],"quota":{"max_waiting_tasks":10}}`)
	d.call(200, "close_fleet", "POST /v1/fleets/team/close", `{"dry_run":true}`)
	d.call(200, "get_fleet", "GET /v1/fleets/team", "")
	d.call(200, "list_fleets", "GET /v1/fleets", "")
	d.call(204, "remove_fleet", "DELETE /v1/fleets/team", "")
	d.call(200, "disable_fleet", "POST /v1/fleets/gone/disable", "")
	d.call(200, "enable_fleet", "POST /v1/fleets/gone/enable", "")
	d.call(200, "pause", "POST /v1/pause", `{"fleet_id":"gone"}`)
	d.call(200, "list_pauses", "GET /v1/pauses", "")
	d.call(200, "resume", "POST /v1/resume", `{"fleet_id":"gone"}`)
	d.call(200, "list_objects", "GET /v1/objects", "")
	d.call(200, "offboard", "POST /v1/offboard", `{"name":"nobody"}`)
	d.call(200, "purge_fleet", "POST /v1/fleets/gone/purge", "")
	d.call(200, "put_fleet_settings", "PUT /v1/fleet-settings", `{}`)
	d.call(200, "get_fleet_settings", "GET /v1/fleet-settings", "")
}

func (d *openAPIChecker) keyed() {
	const message, key = `{"task":{"action":"chat","target":"user"},"key":"k","name":"m"}`, "?capability=chat:user&key=k"
	d.call(200, "send_keyed", "POST /v1/keyed/send", message)
	d.call(200, "get_keyed", "GET /v1/keyed"+key, "")
	d.call(200, "list_keyed", "GET /v1/keyed/list", "")
	d.call(200, "keyed_values", "GET /v1/keyed/values"+key, "")
	d.call(200, "cancel", "POST /v1/tasks/{open_task_id}/cancel", "{}")
	d.call(200, "keyed_reply", "GET /v1/keyed/reply"+key+"&message={message}&outcome=true", "")
	d.call(200, "delete_keyed", "POST /v1/keyed/delete", `{"capability":"chat:user","key":"k"}`)
	d.call(200, "send_keyed_batch", "POST /v1/keyed/sends", `{"messages":[`+message+`,{}]}`)
}
