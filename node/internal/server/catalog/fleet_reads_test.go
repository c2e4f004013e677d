//go:build integration

package catalog_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func (s *site) token(fleet, role string) string {
	return s.Token(api.NewToken{Name: fleet + role, Roles: []string{role}, FleetID: fleet})
}

// expect checks a response's status and that its body contains a text, and returns the body.
func (s *site) expect(status int, contains, token, route, body string, args ...any) string {
	s.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	got, response := s.do(token, request{method: method, path: path, body: fmt.Sprintf(body, args...)})
	if got != status || !strings.Contains(response, contains) {
		s.t.Errorf("%s: %d %.500s\nwant %d with %s", route, got, response, status, contains)
	}
	return response
}

// Every node reports the same counts for a fleet, whichever node leads its shards.
func TestStatusCountsOwnFleet(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		tokens := map[string]string{}
		for fleet, tasks := range map[string]int{"web": 4, "pay": 7} {
			tokens[fleet] = c.Token(api.NewToken{Name: fleet, Roles: []string{api.RoleAdmin}, FleetID: fleet})
			for range tasks {
				c.Submit(api.TaskSpec{FleetID: fleet, Action: fleet, Target: "it"})
			}
			if _, err := c.Nodes[0].ClientWith(tokens[fleet]).Register(ctx, c.Manifest(fleet+"-1", fleet+":it")); err != nil {
				t.Fatal(err)
			}
			c.Settle(fleet+"-1", c.Lease(fleet+"-1"), api.Settlement{Verdict: api.VerdictComplete})
			c.Lease(fleet + "-1")
		}
		c.Submit(api.TaskSpec{FleetID: "pay", Action: "nobody", Target: "it"})
		if _, err := c.Admin.CloseFleet(ctx, api.CloseFleet{FleetID: "pay"}); err != nil {
			t.Fatal(err)
		}
		shared := c.Token(api.NewToken{Name: "shared", Roles: []string{api.RoleAgent}})
		for _, n := range c.Nodes {
			for _, token := range []string{tokens["web"], shared} {
				v, err := n.ClientWith(token).Cluster(ctx)
				if err != nil || !maps.Equal(v.Tasks, map[string]int{"completed": 1, "assigned": 1, "ready": 2}) || !maps.Equal(v.Agents, map[string]int{"healthy": 1}) ||
					len(v.Queue) != 1 || v.Queue[0].Queued != 2 || v.Queue[0].Workers != 1 || strings.Contains(encode(v.Nodes), "unreachable") {
					t.Errorf("%s: tasks %v, agents %v, queues %+v, nodes %+v, %v", n.ID, v.Tasks, v.Agents, v.Queue, v.Nodes, err)
				}
			}
			for fleet, warns := range map[string]bool{"web": false, "pay": true} {
				if d, err := n.ClientWith(tokens[fleet]).Doctor(ctx); err != nil || strings.Contains(encode(d), "nobody:it") != warns {
					t.Errorf("doctor of %s: %+v, %v", fleet, d, err)
				}
			}
			if page, err := n.ClientWith(shared).Tasks(ctx, api.TaskFilter{Last: 2}); err != nil || len(page.Tasks) != 2 || page.Tasks[0].FleetID != "web" {
				t.Errorf("the newest tasks of open fleets: %+v, %v", page, err)
			}
		}
	})
}

func TestLinksKeysAndSessionsStayInTheirFleet(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		pay, web := s.token("pay", api.RoleAgent), s.token("web", api.RoleAgent)
		const task = `{"action":"a","target":"b","session_id":"s",%s}`
		theirs := s.must(pay, "task_id", "POST /v1/tasks", task, `"idempotency_key":"k"`)
		mine := s.must(web, "task_id", "POST /v1/tasks", task, `"idempotency_key":"k"`)
		byID := s.must(web, "task_id", "POST /v1/tasks", task, `"idempotency_key":"`+theirs+`"`)
		if mine == theirs || byID == theirs {
			t.Fatal("an idempotency key found another fleet's task")
		}
		links := []string{`"after":["` + theirs + `"]`, `"parent_task_id":"` + theirs + `"`}
		for _, link := range links {
			s.expect(422, "dependency_missing", web, "POST /v1/tasks", task, link)
			s.expect(422, "dependency_missing", web, "POST /v1/actions", task, `"agent_id":"w",`+link)
			s.expect(201, "", pay, "POST /v1/tasks", task, link)
		}
		s.expect(200, `"cancelled":2`, web, "POST /v1/sessions/s/cancel", "{}")
		s.expect(200, `"state":"ready"`, pay, "GET /v1/tasks/"+theirs, "")

		linked := s.must(s.AdminToken, "task_id", "POST /v1/tasks", task, `"fleet_id":"web",`+links[1])
		s.expect(200, `"cancelled":2`, pay, "POST /v1/tasks/"+theirs+"/cancel_tree", "{}")
		s.expect(200, `"state":"ready"`, web, "GET /v1/tasks/"+linked, "")

		s.must(s.AdminToken, "", "POST /v1/fleets/pay/close", "{}")
		for _, link := range links {
			s.expect(422, "closed", s.AdminToken, "POST /v1/tasks", task, `"fleet_id":"web",`+link)
		}
	})
}

func TestPoolAgentReadsOnlyHeldTasks(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.must(s.AdminToken, "", "PUT /v1/fleets/gpu", "{}")
		s.must(s.AdminToken, "", "PUT /v1/fleets/pay", `{"closed":true,"pools":["gpu"]}`)
		pool := s.token("gpu", api.RoleAgent)
		s.must(pool, "", "POST /v1/agents/register", `{"agent_id":"g","capabilities":["a:b"]}`)
		id := s.Submit(api.TaskSpec{FleetID: "pay", Action: "a", Target: "b"})
		path, held := "/v1/tasks/"+id, "GET /v1/tasks?agent_id=g&state=assigned,running"
		s.expect(404, "", pool, "GET "+path, "")
		epoch := s.Lease("g").Epoch
		s.expect(200, id, pool, "GET "+path+"?wait=30s", "")
		s.expect(200, id, pool, held, "")
		for _, save := range []string{`/logs {"text":"t",`, `/checkpoint {"state":1,`, `/snapshot {"state":1,`} {
			suffix, body, _ := strings.Cut(save, " ")
			s.expect(200, "", pool, "POST "+path+suffix, body+`"agent_id":"g","epoch":%d}`, epoch)
		}
		viewer := s.token("gpu", api.RoleViewer)
		s.expect(404, "", viewer, "GET "+path, "")
		s.expect(200, `"tasks":[]`, viewer, held, "")
		s.expect(404, "", pool, "POST "+path+"/cancel", "{}")
		s.expect(200, "", pool, "POST "+path+"/complete", `{"agent_id":"g","epoch":%d}`, epoch)
		s.expect(404, "", pool, "GET "+path, "")
		s.expect(200, `"tasks":[]`, pool, "GET /v1/tasks?agent_id=g", "")
	})
}

func TestEventsOmitAdministrationWithoutAuditorRole(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		agent := s.token("web", api.RoleAgent)
		s.must(agent, "", "POST /v1/agents/register", `{"agent_id":"w","capabilities":["a:b"]}`)
		s.must(agent, "", "POST /v1/tasks", `{"action":"a","target":"b"}`)
		for _, fleet := range []string{"", "web"} {
			for role, audits := range map[string]bool{api.RoleViewer: false, api.RoleAgent: false, api.RoleAuditor: true} {
				events := s.expect(200, "event: submit", s.token(fleet, role), "GET /v1/events?from=start", "")
				if !strings.Contains(events, "event: agent_register") || strings.Contains(events, "token_put") != audits {
					t.Errorf("%s of fleet %q receives:\n%s", role, fleet, events)
				}
			}
		}
	})
}

func TestFleetExportAndReportVerify(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.Nodes[0].MustSubmitMany(proof.MilestoneEvery, api.TaskSpec{FleetID: "pay", Action: secret, Target: "it"})
		s.Submit(api.TaskSpec{FleetID: "web", Action: "erase", Target: "user", Compliance: []byte(`{"regulation_refs":["GDPR"]}`)})
		auditor := s.token("web", api.RoleAuditor)
		signed, keyText := s.expect(200, "", auditor, "GET /v1/audit/checkpoint", ""), s.expect(200, "", auditor, "GET /v1/audit/keys", "")
		export := s.expect(200, "withheld", auditor, "GET /v1/audit/export", "")
		keys, _ := proof.ReadKeys(keyText)
		cp, err := proof.Open([]byte(signed), keys, 0)
		if err != nil {
			t.Fatal(err)
		}
		if r, err := proof.VerifyFleet(strings.NewReader(export), &cp.Checkpoint, "web"); err != nil || r.Records != 2 || r.Withheld < proof.MilestoneEvery {
			t.Errorf("%+v, %v", r, err)
		}
		for _, disguised := range []string{export, strings.Replace(export, `,"fleet_id":"web"}`, "}", 1)} {
			if _, err := proof.Verify(strings.NewReader(disguised), &cp.Checkpoint); !errors.As(err, new(*proof.Fault)) {
				t.Errorf("a fleet export passes as a complete one: %v", err)
			}
		}

		var page bytes.Buffer
		config := node.ComplianceReport{Regulation: "gdpr", To: time.Now().Add(time.Hour), Proofs: 10, Checkpoint: []byte(signed), Keys: keyText, Dir: t.TempDir()}
		if _, err := node.WriteComplianceReport(&page, strings.NewReader(export), config); err != nil || !strings.Contains(page.String(), "fleet web") {
			t.Fatalf("%v: %s", err, &page)
		}
		if v, err := node.VerifyComplianceReport(&page, keys, 0); err != nil || v.Actions != 1 {
			t.Errorf("%+v, %v", v, err)
		}
		config.Fleet = "pay"
		if _, err := node.WriteComplianceReport(&page, strings.NewReader(export), config); err == nil {
			t.Error("the export of web gave an empty report for pay")
		}
	})
}

func TestAgentKeyKeepsItsFleet(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		pay, web := s.token("pay", api.RoleAdmin), s.token("web", api.RoleAdmin)
		const entry, manifest = `{"agent_id":%q,"public_key":"` + publicKey + `","capabilities":["a:b"]}`, `{"agent_id":%q,"capabilities":["a:b"]%s}`
		s.expect(200, "", pay, "POST /v1/registry/register", entry, "p")
		s.expect(200, "", pay, "POST /v1/identity/p/suspend", "{}") // also deregisters the agent
		s.expect(403, "agent_of_other_fleet", web, "POST /v1/agents/register", manifest, "p", "")
		s.expect(403, "agent_of_other_fleet", web, "POST /v1/registry/register", entry, "p")
		s.expect(404, "", web, "POST /v1/identity/p/unsuspend", "{}")
		s.expect(200, "", pay, "POST /v1/identity/p/unsuspend", "{}")
		s.expect(200, "identity_state", pay, "GET /wwa/v1/registry/p/audit", "")

		s.expect(200, "", s.AdminToken, "POST /v1/agents/register", manifest, "p", `,"fleet_id":"web","dedicated":true`)
		s.expect(204, "", web, "DELETE /v1/agents/p", "")
		s.expect(200, "", web, "GET /v1/identity/p", "")
		s.expect(404, "", pay, "GET /v1/identity/p", "")

		s.expect(200, "", s.AdminToken, "POST /v1/agents/register", manifest, "shared", `,"fleet_id":"pay"`)
		s.expect(403, "agent_not_dedicated", pay, "PUT /v1/registry/shared/permit", `{"capabilities":[]}`)
		s.expect(403, "agent_not_dedicated", pay, "POST /v1/identity/register", `{"agent_id":"shared","public_key":%q}`, publicKey)
	})
}

func TestFleetCannotChangeCommonBlueprint(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		const blueprint = `{"content":"---\nid: b\nname: b\nmodel: m\nos: [linux]\n---\n"}`
		web := s.token("web", api.RoleAdmin)
		s.expect(200, "", s.AdminToken, "POST /v1/blueprints/submit", blueprint)
		s.expect(200, "", web, "GET /v1/blueprints/b", "")
		s.expect(409, "blueprint_taken", web, "POST /v1/blueprints/submit", blueprint)
		s.expect(403, "fleet_not_yours", web, "POST /v1/blueprints/b/verify", "{}")
		s.expect(403, "fleet_not_yours", web, "DELETE /v1/blueprints/b", "")
	})
}

// A task that a fleet's token creates over any protocol lands in that fleet, with its data class.
func TestProtocolsCarryFleetAndDataClass(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		type object = map[string]any
		web := s.token("web", api.RoleAgent)
		requests := func(class any) map[string]request {
			return map[string]request{
				"submit":  rpc("/mcp", "tools/call", object{"name": "submit_task", "arguments": object{"do": "submit:it", "key": "1", "data_classification": class}}),
				"declare": rpc("/mcp", "tools/call", object{"name": "declare_effect", "arguments": object{"me": "w", "do": "declare:it", "key": "2", "data_classification": class}}),
				"a2a": rpc("/a2a", "SendMessage", object{"configuration": object{"returnImmediately": true}, "message": object{"messageId": "m", "role": "ROLE_USER",
					"parts": []any{object{"text": "hello"}}, "metadata": object{"skill": "a2a:it", "data_classification": class}}}),
				"wwa": {method: "POST", path: "/wwa/v1/coordination/distribute-work", body: encode(object{"data_classification": class, "tasks": []any{object{"action": "wwa", "target": "it"}}})},
			}
		}
		for _, r := range requests(7) {
			s.do(web, r)
		}
		s.expect(422, "differs", web, "POST /wwa/v1/coordination/distribute-work", `{"action":"a","target":"b","data_classification":"public","compliance":{"data_classification":"restricted"}}`)
		s.expect(200, `"tasks":[]`, s.AdminToken, "GET /v1/tasks", "")
		for action, r := range requests("confidential") {
			s.do(web, r)
			s.expect(200, `"data_classification":"confidential"`, s.AdminToken, "GET /v1/tasks?fleet_id=web&action="+action, "")
		}
	})
}
