//go:build integration

package clustertest_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/goccy/go-yaml"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// speaker sends messages of the published shapes in one encoding, through each node in turn.
type speaker struct {
	t     *testing.T
	c     *nodetest.Cluster
	yaml  bool
	fleet string // of the tokens; empty without authentication
	token string
	sent  int
}

// inEverySetting runs test with JSON and YAML, on one open node and on a secure cluster with a fleet's token.
func inEverySetting(t *testing.T, test func(s *speaker)) {
	for name, options := range map[string]nodetest.Options{"open": {Nodes: 1}, "secure": {Shards: 4, Secure: true}} {
		for _, encoding := range []string{"json", "yaml"} {
			t.Run(name+"/"+encoding, func(t *testing.T) {
				nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
					s := &speaker{t: t, c: c, yaml: encoding == "yaml"}
					if options.Secure {
						s.fleet = "mill"
						s.token = c.Token(api.NewToken{Name: "crew", Roles: []string{api.RoleAgent}, FleetID: s.fleet})
					}
					test(s)
				})
			})
		}
	}
}

// say sends a request such as "POST /path" with a JSON body, and checks the status and that the response has each part.
func (s *speaker) say(status int, request, body string, parts ...string) (fields map[string]any) {
	s.t.Helper()
	published := !strings.Contains(request, "/v1/tasks/") && !strings.HasSuffix(request, "/resign") // the others are JSON only
	if s.yaml && published && body != "" {
		b, err := yaml.JSONToYAML([]byte(body))
		if err != nil {
			s.t.Fatal(err)
		}
		body = "# a comment\n" + string(b)
	}
	method, path, _ := strings.Cut(request, " ")
	s.sent++
	got, response := s.c.Nodes[s.sent%len(s.c.Nodes)].Fetch(method, path, s.token, body)
	if got != status {
		s.t.Fatalf("%s: status %d, want %d: %s", request, got, status, response)
	}
	for _, part := range parts {
		if !strings.Contains(response, part) {
			s.t.Errorf("%s: the response lacks %s: %s", request, part, response)
		}
	}
	_ = json.Unmarshal([]byte(response), &fields) // nil for a list
	return fields
}

func (s *speaker) register(agents ...string) {
	for _, id := range agents {
		s.say(201, "POST /wwa/v1/agents/register", `{"manifest_version":"1.0.0","agent_id":"`+id+`","capabilities":[{"action":"bake","target":"rye"}],"tools":["oven"]}`)
	}
}

func firstOf(list any) map[string]any { return list.([]any)[0].(map[string]any) }

func TestManifestMessages(t *testing.T) {
	inEverySetting(t, func(s *speaker) {
		for base, created := range map[string]int{"": 200, "/wwa": 201} {
			s.say(created, "POST "+base+"/v1/agents/register", `{"manifest_version":"1.0.0-draft","agent_id":"baker","agent_type":"own","fleet_id":"mill",
				"capabilities":[{"action":"bake","target":"Rye","description":"Bakes","tools_used":["oven"],"success_rate":0.9,"avg_duration_seconds":20,"max_concurrent":2}],
				"resources":{"min_tokens_per_task":1,"max_tokens_per_task":9,"preferred_model":"m","required_tools":["bowl"],"required_skills":["kneading"]},
				"endpoint":{"protocol":"acp","address":"agent://baker:1","health_check":"agent://baker:1/health"},
				"status":{"state":"healthy","load":0.5,"current_tasks":1,"max_tasks":4,"uptime_seconds":7,"last_heartbeat":"2020-01-01T00:00:00Z","trust_score":0.99},
				"metrics":{"tasks_completed":5,"tasks_failed":1,"avg_completion_seconds":3,"pitfalls_reported":1,"skills_published":1,"peer_rating":4.5}}`)
			s.say(created, "POST "+base+"/v1/agents/register", `{"manifest_version":"1.0.0-draft","agent_id":"taster","capabilities":[{"action":"taste","target":"any","success_rate":0.8}]}`)
			s.say(200, "POST "+base+"/v1/agents/baker/heartbeat", `{"load":0.25,"current_tasks":1,"state":"healthy","timestamp":"2020-01-01T00:00:00Z"}`)
			s.say(200, "POST "+base+"/v1/agents/baker/heartbeat", `{"load":0.25,"current_tasks":1,"status":"healthy"}`)
			for _, c := range [][2]string{{"bake", "Rye"}, {"bake", "rye"}, {"BAKE", "RYE"}} {
				s.say(200, "GET "+base+"/v1/agents?action="+c[0]+"&target="+c[1], "", `"count":1`, `"recommended":"baker"`, `"success":0.9`)
				s.say(200, "GET "+base+"/v1/registry?capability="+c[0]+":"+c[1], "", `"baker"`)
				s.say(200, "GET /wwa/v1/peers?capability="+c[0]+":"+c[1], "", `"baker"`)
			}
			s.say(200, "GET "+base+"/v1/trust/baker", "", `"score":0.6`)
			s.say(200, "POST "+base+"/v1/trust/report", map[string]string{"": `{"agent_id":"baker","claims":{"success_rate":1}}`, "/wwa": `{"agent_id":"baker","success_rate":1}`}[base])
			s.say(204, "DELETE "+base+"/v1/agents/baker", "")
		}
	})
}

func TestCoordinationMessages(t *testing.T) {
	for name, base := range map[string]string{"native": "POST /v1/coordination/", "published": "POST /wwa/v1/coordination/"} {
		t.Run(name, func(t *testing.T) {
			inEverySetting(t, func(s *speaker) {
				s.register("chief", "busy", "idle")
				const head = `{"acp_version":"1.0.0-draft","timestamp":"2020-01-01T00:00:00Z",`
				fleet := `"fleet_id":"` + s.fleet + `",`
				s.say(200, base+"heartbeat", `{"agent_id":"busy","status":"busy","load":0.9,"current_tasks":["t-1"],"last_completed":"t-0","token_budget_remaining":5,"timestamp":"2020-01-01T00:00:00Z"}`)
				s.say(200, base+"heartbeat", head+fleet+`"message_type":"heartbeat","agent_id":"busy","status":"healthy","load":0.9,"token_budget_remaining":5,
					"current_tasks":[{"id":"t-1","status":"IN_PROGRESS","started_at":"2020-01-01T00:00:00Z"}],"capabilities":[{"action":"bake","target":"rye","success_rate":0.9}]}`)
				term := s.say(200, base+"elect-leader?wait=30s", head+fleet+`"message_type":"election_request","candidate_id":"chief","term":9}`, `"leader_id":"chief"`)["term"].(float64)

				assign := head + `"message_type":"task_assign","task_id":"t-2","from_agent":"chief","to_agent":"busy","task":{"action":"bake","target":"rye","description":"A loaf",
					"context":{"oven":"left"},"deadline":"2099-01-01T00:00:00Z","priority":"high","idempotency_key":"t-2-a"}}`
				id := firstOf(s.say(200, base+"distribute-work", assign)["tasks"])["task_id"].(string)
				s.say(200, base+"distribute-work", assign, id, `"idempotent_replayed":true`)
				s.say(200, "GET /v1/tasks/"+id, "", `"affinity":"agent:busy"`, `"priority":"high"`, `"oven":"left"`)
				s.say(422, base+"distribute-work", `{"to_agent":"busy","task":{"target":"rye"}}`, "action is required")

				stolen := s.say(200, base+"steal-work", head+`"message_type":"work_steal","from_agent":"idle","from_agent_load":0,"target_agent":"busy","target_agent_load":0.9,"stolen_tasks":["t-2"]}`, id)
				lease := firstOf(stolen[map[string]string{"native": "tasks", "published": "stolen_tasks"}[name]])
				s.say(200, "POST /v1/tasks/"+id+"/complete", fmt.Sprintf(`{"agent_id":"idle","epoch":%.0f}`, lease["epoch"]), "completed")

				batch := func(fields string, term float64) string {
					return fmt.Sprintf(`{%s"term":%.0f,"tasks":[{"action":"mill","target":"rye"}]}`, fields, term)
				}
				s.say(200, base+"distribute-work", batch(`"agent_id":"chief",`, term))
				s.say(200, base+"distribute-work", batch("", term))
				if name == "native" {
					s.say(409, base+"distribute-work", `{"agent_id":"idle","tasks":[{"action":"mill","target":"rye"}]}`, "not_the_leader")
				}
				s.say(409, base+"distribute-work", batch(`"agent_id":"idle",`, term), "not_the_leader")
				s.say(409, base+"distribute-work", batch(`"agent_id":"chief",`, 0), "not_the_leader")
				s.say(200, "POST /v1/coordination/resign", `{"agent_id":"chief"}`)
				for _, sender := range []string{`"agent_id":"chief",`, `"from_agent":"chief",`, ""} {
					s.say(409, base+"distribute-work", batch(sender, term), "not_the_leader")
				}
			})
		})
	}
}

func handoffRequest(handoff, task, sender string) string {
	return fmt.Sprintf(`{"handoff_id":%q,"task_id":%q,"sender":{"agent_id":%q,"session_id":"s-1","identity_sig":"ed25519:00"},
		"context":{"task_description":"Finish the loaf","workspace_path":"/kitchen","state_snapshot":{"files_modified":["a.md"],"branch":"b","last_commit":"c"},
		"agent_memory":{"key_decisions":["Use rye"],"discovered_pitfalls":["The oven is slow"],"pending_items":["Slice"]},"tools_required":["oven"],
		"constraints":{"max_turns":3,"deadline":"1999-01-01T00:00:00Z","compliance_level":"standard"}},"quality_checklist":["It is cool"]}`, handoff, task, sender)
}

func handoffResponse(handoff, status, receiver string) string {
	return fmt.Sprintf(`{"handoff_id":%q,"status":%q,"receiver":{"agent_id":%q,"session_id":"s-2","identity_sig":"ed25519:00"},"estimated_completion":"2099-01-01T00:00:00Z",
		"queries":["Which knife?"],"receiver_context":{"available_tools":["knife"],"model":"m","max_context_tokens":9000}}`, handoff, status, receiver)
}

func TestHandoffMessagesWithOwnIDs(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	for _, registered := range []bool{false, true} {
		t.Run(fmt.Sprint("registered=", registered), func(t *testing.T) {
			inEverySetting(t, func(s *speaker) {
				const task, base = "6f1d7a52-0c1e-4d0b-9a53-2b7c1e9d4a10", "POST /wwa/v1/handoff/"
				if registered {
					s.register("ann", "bob", "cy")
				}
				inbox := func(agent string, parts ...string) {
					if registered || s.fleet == "" { // a fleet's token reads only the inboxes of its registered agents
						s.say(200, "GET /wwa/v1/messages?recipient="+agent, "", parts...)
					}
				}
				status := func(handoff string, parts ...string) {
					s.say(200, base+"bob/status", `{"handoff_id":"`+handoff+`","sender_agent_id":"ann"}`, parts...)
				}
				s.say(413, base+"bob/request", strings.Replace(handoffRequest("h-0", task, "ann"), "Slice", strings.Repeat("x", 70_000), 1), `"status":"rejected"`, `"reason":"context_overflow"`)
				s.say(200, "GET /v1/tasks", "", `"tasks":[]`)

				s.say(201, base+"cy/request", handoffRequest("h-1", task, "ann"), `"status":"delivered"`)
				s.say(200, base+"ann/response", `{"handoff_id":"h-1","status":"rejected","reason":"missing_tools: no knife","receiver":{"agent_id":"cy"}}`, `"status":"rejected"`)
				id := s.say(201, base+"bob/request", handoffRequest("h-2", task, "ann"), `"handoff_id":"h-2"`)["task_id"].(string)
				s.say(201, base+"bob/request", handoffRequest("h-2", task, "ann"), id)
				s.say(409, base+"cy/request", handoffRequest("h-3", task, "ann"), `"status":"duplicate"`, id)
				inbox("bob", `"intent":"handoff"`, `"handoff_id":"h-2"`, task, "The oven is slow", "It is cool")

				s.say(202, base+"ann/response", handoffResponse("h-2", "queued", "bob"), `"status":"queued"`)
				accepted := s.say(200, base+"ann/response", handoffResponse("h-2", "accepted", "bob"), `"status":"accepted"`)
				if e := accepted["queries_error"]; e != nil {
					s.t.Errorf("the queries were not sent: %v", e)
				}
				inbox("ann", `"intent":"query"`, "Which knife?")
				s.say(409, base+"bob/request", handoffRequest("h-2", task, "ann"), `"status":"duplicate"`, id)
				s.c.Advance(40 * time.Second)
				s.say(200, base+"ann/progress", `{"handoff_id":"h-2","receiver_agent_id":"bob","progress":{"percent_complete":0.5,"pitfalls_found":[],"timestamp":"2020-01-01T00:00:00Z"}}`, `"acknowledged":true`)
				status("h-2", `"status":"in_progress"`, `"percent_complete":0.5`)

				s.say(201, base+"cy/request", handoffRequest("h-4", task, "bob"))
				s.say(200, base+"bob/response", handoffResponse("h-4", "accepted", "cy"))
				s.say(200, base+"bob/complete", `{"handoff_id":"h-4","receiver_agent_id":"cy","status":"completed","results":{"slices":12},"timestamp":"2020-01-01T00:00:00Z"}`, `"chain_closed":true`)
				status("h-2", `"status":"completed"`, `"slices":12`)
				status("h-4", `"status":"completed"`)
				status("h-1", `"status":"rejected"`)
				s.say(409, base+"bob/request", handoffRequest("h-5", task, "ann"), `"status":"already_done"`, `"slices":12`)
				s.say(404, base+"bob/status", `{"handoff_id":"h-5"}`)
				if s.fleet != "" {
					s.token = s.c.Token(api.NewToken{Name: "other", Roles: []string{api.RoleAgent}, FleetID: "other"})
					s.say(404, base+"bob/status", `{"handoff_id":"h-2"}`)
				}
			})
		})
	}
}

func TestMessagesDefaultToTheirSender(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 3, Shards: 4, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		token := c.Token(api.NewToken{Name: "chief", Roles: []string{api.RoleAgent, api.RoleSubmitter}, Agents: []string{"chief"}})
		m := c.Manifest("chief", "bake:rye")
		m.FleetID = "bakery"
		c.ExpectCode("", nodetest.Err(c.Nodes[0].ClientWith(token).Register(t.Context(), m)))
		for _, x := range [][3]string{
			{"coordination/heartbeat", `{}`, `"agent_id":"chief"`},
			{"coordination/elect-leader?wait=30s", `{}`, `"leader_id":"chief"`},
			{"coordination/distribute-work", `{"from_agent":"chief","term":1,"task":{"action":"bake","target":"rye"}}`, `"task_id"`},
			{"transaction/create-transaction", `{"idempotency_key":"k","action":"send:mail"}`, `"decision":"go"`},
			{"transaction/commit", `{"idempotency_key":"k"}`, `"status":"COMPLETED"`},
			{"handoff/bob/request", handoffRequest("h-1", "job-7", "chief"), `"handoff_id":"h-1"`},
			{"coordination/elect-leader?wait=30s", `{"fleet_id":"bakery"}`, `"leader_id":"chief"`},
			{"coordination/distribute-work", `{"from_agent":"chief","term":1,"task":{"action":"bake","target":"rye"}}`, `"task_id"`},
			{"coordination/steal-work", `{}`, `"fleet_id":"bakery"`},
		} {
			if status, body := c.Nodes[0].Fetch("POST", "/wwa/v1/"+x[0], token, x[1]); status >= 300 || !strings.Contains(body, x[2]) {
				t.Errorf("%s: got %d %s, want %s", x[0], status, body, x[2])
			}
		}
		if page, err := c.Admin.Tasks(t.Context(), api.TaskFilter{FleetID: "bakery"}); err != nil || len(page.Tasks) != 4 {
			t.Errorf("got %d tasks in the sender's fleet and %v, want 4", len(page.Tasks), err)
		}
	})
}

func TestHandoffByKeyFindsTheHeldTask(t *testing.T) {
	inEverySetting(t, func(s *speaker) {
		s.register("ann", "bob")
		fleet := cmp.Or(s.fleet, "bakery")
		assigned := s.say(200, "POST /wwa/v1/coordination/distribute-work", `{"fleet_id":"`+fleet+`","task_id":"t-2","task":{"action":"bake","target":"rye"}}`)
		id := firstOf(assigned["tasks"])["task_id"].(string)
		s.say(200, "POST /wwa/v1/coordination/steal-work", `{"from_agent":"ann"}`, id)
		request := strings.NewReplacer("1999", "2099", `["oven"]`, "[]").Replace(handoffRequest("h-1", "t-2", "ann"))
		s.say(201, "POST /wwa/v1/handoff/bob/request", request, id)
	})
}

func TestFailedHandoffCanBeOfferedAgain(t *testing.T) {
	inEverySetting(t, func(s *speaker) {
		const base = "POST /wwa/v1/handoff/"
		for _, step := range [][2]string{{"h-1", "failed"}, {"h-2", "completed"}} {
			handoff, outcome := step[0], step[1]
			s.say(201, base+"bob/request", handoffRequest(handoff, "job-7", "ann"))
			s.say(200, base+"ann/response", handoffResponse(handoff, "accepted", "bob"))
			s.say(200, base+"ann/complete", fmt.Sprintf(`{"handoff_id":%q,"status":%q}`, handoff, outcome))
			s.say(200, base+"bob/status", `{"handoff_id":"`+handoff+`"}`, `"status":"`+outcome+`"`)
		}
	})
}

func TestRoutesListedAsAbsentAreAbsent(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/reference/wwa.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := regexp.MustCompile("(?m)^\\| `(GET|POST) (/v1/[A-Za-z/-]+)`").FindAllStringSubmatch(string(page), -1)
	if len(rows) == 0 {
		t.Fatal("the page lists no absent route")
	}
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		s := &speaker{t: t, c: c}
		for _, row := range rows {
			s.say(404, row[1]+" /wwa"+row[2], "")
		}
	})
}

func TestTrustIsOneNumber(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s := &speaker{t: t, c: c}
		c.Register("failing", "bake:rye")
		for range 4 {
			c.Submit(api.TaskSpec{Action: "bake", Target: "rye", RetryPolicy: &api.RetryPolicy{MaxRetries: new(int)}})
			c.Settle("failing", c.Lease("failing"), api.Settlement{Verdict: api.VerdictFail, Error: "burnt"})
		}
		c.Register("new", "bake:rye")
		c.Advance(10 * time.Second)
		for _, a := range s.say(200, "GET /v1/agents?action=bake&target=rye", "")["agents"].([]any) {
			agent := a.(map[string]any)
			score := s.say(200, fmt.Sprint("GET /v1/trust/", agent["agent_id"]), "")["score"]
			if ranked := agent["rank"].(map[string]any)["trust"]; ranked != score {
				t.Errorf("%s ranks with trust %v, want its score %v", agent["agent_id"], ranked, score)
			}
		}
		c.Register("first", "bake:rye")
		s.say(200, "POST /v1/coordination/elect-leader?wait=30s", `{"agent_id":"first"}`, `"leader_id":"first"`)
		s.say(200, "POST /v1/coordination/elect-leader", `{"agent_id":"failing"}`)
		s.say(200, "POST /v1/coordination/elect-leader", `{"agent_id":"new"}`)
		s.say(200, "POST /v1/coordination/resign", `{"agent_id":"first"}`, `"leader_id":"new"`)
	})
}

func TestDissentIsRecordedOnce(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		decide := func(n *nodetest.Node, agent string, choice, want int) {
			body := fmt.Sprintf(`{"action":"decide","target":"indent","idempotency_key":"indent","input":%d}`, choice)
			if status, response := n.Fetch("POST", "/v1/tasks", "", body, "X-Quorate-Actor", agent); status != want {
				t.Fatalf("%s chooses %d: status %d, want %d: %s", agent, choice, status, want, response)
			}
		}
		dissenters := func() (agents []string) {
			var page api.RecordPage
			c.Nodes[0].FetchJSON("GET", "/v1/audit?verb=refused&limit=1000", "", &page)
			for _, r := range page.Records {
				if r.Code != "idempotency_key_reused" || !strings.Contains(r.Detail, "input differs") {
					t.Errorf("unexpected record %+v", r)
				}
				agents = append(agents, r.AgentID)
			}
			return agents
		}
		decide(c.Nodes[0], "ann", 2, 201)
		for _, n := range c.Nodes {
			decide(n, "ann", 2, 200)
			decide(n, "bob", 4, 422)
			decide(n, "bob", 8, 422)
			decide(n, "cy", 4, 422)
		}
		if got := fmt.Sprint(dissenters()); got != "[bob bob cy]" {
			t.Errorf("the dissenters are %s, want [bob bob cy]", got)
		}
		for choice := range 110 {
			decide(c.Nodes[0], "dee", 10+choice, 422)
		}
		if got := len(dissenters()); got != 100 {
			t.Errorf("%d records, want the limit of 100", got)
		}
	})
}
