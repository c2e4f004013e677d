//go:build integration

package catalog_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/server/catalog"
)

// secret is in the content of every object of a fixture, and in no generated request.
const secret = "classified"

const publicKey = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"

// site is a secure cluster with a mock server for webhooks, credentials and remote agents.
type site struct {
	*nodetest.Cluster
	t        *testing.T
	http     *http.Client
	mock     string
	upstream atomic.Int64 // calls to the mock that carried a credential
}

func onSite(t *testing.T, test func(*testing.T, *site)) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, cluster *nodetest.Cluster) {
		s := &site{Cluster: cluster, t: t, http: cluster.NewHost().HTTP()}
		s.http.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
		url, host := s.Mock(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, `{"name":"x","version":"1","supportedInterfaces":[{"url":"http://%s/rpc","protocolBinding":"JSONRPC","protocolVersion":"1.0"}],"skills":[{"id":"translate"}]}`, r.Host)
			if r.Header.Get("X-Key") != "" {
				s.upstream.Add(1)
			}
		}))
		s.mock = url
		s.must(s.AdminToken, "", "PUT /v1/webhook_hosts/"+host.IP(), "")
		test(t, s)
	})
}

// request is an HTTP request.
type request struct {
	method, path, body string
	header             []string // name-value pairs
}

func (r request) String() string {
	return fmt.Sprintf("%s %s %.400s %s", r.method, r.path, r.body, r.header)
}

// do sends a request. It cuts off a stream, and returns status 0 for a long poll that has no response yet.
func (s *site) do(token string, r request) (status int, response string) {
	s.t.Helper()
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	limit := time.AfterFunc(5*time.Second, cancel)
	defer limit.Stop()
	req, err := http.NewRequestWithContext(ctx, r.method, s.Nodes[0].URL+r.path, strings.NewReader(r.body))
	if err != nil {
		s.t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+token)
	for pair := range slices.Chunk(r.header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	resp, err := s.http.Do(req)
	if err != nil && ctx.Err() != nil {
		return 0, ""
	} else if err != nil {
		s.t.Fatalf("%v: %v", r, err)
	}
	defer resp.Body.Close()
	limit.Reset(20 * time.Millisecond)
	b, _ := io.ReadAll(resp.Body) // fails if the stream is cut off
	return resp.StatusCode, string(b) + resp.Header.Get("Location")
}

// must sends a request that has to succeed, and returns a field of the response.
func (s *site) must(token, field, route, body string, args ...any) string {
	s.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	status, response := s.do(token, request{method: method, path: path, body: fmt.Sprintf(body, args...)})
	var fields map[string]any
	_ = json.NewDecoder(strings.NewReader(response)).Decode(&fields) // some responses have no body
	if status == 0 || status >= 300 || field != "" && fields[field] == nil {
		s.t.Fatalf("%s: %d %s", route, status, response)
	}
	return fmt.Sprint(fields[field])
}

// fixture is a fleet that has one object of every stored kind. Add new kinds to newFixture.
type fixture struct {
	*site
	fleet, agent string
	admin        string         // a token of the fleet
	names        []string       // the names and IDs of the objects
	values       map[string]any // values for query parameters and body fields, by name
}

// newFixture creates a fleet's objects, with the fleet's own token wherever that is allowed.
func (s *site) newFixture(fleet string) *fixture {
	creator := s.Token(api.NewToken{Name: secret, Roles: []string{api.RoleAdmin}, FleetID: fleet})
	own := func(field, route, body string, args ...any) string {
		s.t.Helper()
		return s.must(creator, field, route, body, args...)
	}
	agent, peer, retired, name, session := fleet+"-clerk", fleet+"-peer", fleet+"-retired", fleet+"-object", fleet+"-session"
	s.must(s.AdminToken, "", "PUT /v1/fleets/"+fleet, `{"description":%q}`, secret)
	for _, id := range []string{agent, peer, retired} {
		own("", "POST /v1/agents/register", `{"agent_id":%q,"description":%q,"capabilities":["charge:*","%[2]s:it"],"takes_handoffs":true}`, id, secret)
		own("", "POST /v1/identity/register", `{"agent_id":%q,"public_key":%q,"owner":{"name":%q}}`, id, publicKey, secret)
	}
	own("", "DELETE /v1/agents/"+retired, "")
	own("", "PUT /v1/registry/"+peer+"/permit", `{"capabilities":["charge:*","%s:it"]}`, secret)
	own("", "POST /v1/trust/report", `{"agent_id":%q,"claims":{"note":%q}}`, agent, secret)

	task := func(more string) string {
		return own("task_id", "POST /v1/tasks", `{"target":%q,"session_id":%q,"description":%[1]q,"lease_seconds":3600,%[3]s}`, secret, session, more)
	}
	done := task(`"action":"charge","idempotency_key":"key","rollback":{"action":"refund"}`)
	s.Settle(peer, s.Lease(peer), api.Settlement{Verdict: api.VerdictComplete, Result: json.RawMessage(`"` + secret + `"`)})
	s.must(s.AdminToken, "", "PUT /v1/fleets/"+fleet+"/certification", `{"demands":[],"only_agent":%q,"for_seconds":60}`, peer)
	s.must(s.AdminToken, "", "POST /v1/certification", `{"report":{"agent_id":%q,"fleet_id":%q,"capabilities":["charge:*","%s:it"],"tests":[{"name":"reachable","outcome":"passed"},{"name":"takes_work","outcome":"passed","tasks":[%q]}]}}`, peer, fleet, secret, done)
	s.must(s.AdminToken, "", "DELETE /v1/fleets/"+fleet+"/certification", "")
	own("", "PUT /v1/fleets/"+fleet+"/certification", `{"demands":[{"capability":"%s:it","tier":"ready"}]}`, secret)
	held := task(`"action":"charge"`)
	epoch := s.Lease(agent).Epoch
	own("", "POST /v1/tasks/"+held+"/logs", `{"agent_id":%q,"epoch":%d,"text":%q}`, agent, epoch, secret)
	own("", "POST /v1/tasks/"+held+"/logs", `{"agent_id":%q,"epoch":%d,"step":"draft","text":%q}`, agent, epoch, secret)
	own("", fmt.Sprintf("PUT /v1/tasks/%s/files/%[1]s?agent_id=%s&epoch=%d", held, agent, epoch), secret) // requests give both path parameters one value
	own("", "POST /v1/tasks/"+held+"/checkpoint", `{"agent_id":%q,"epoch":%d,"state":%q}`, agent, epoch, secret)
	own("", "POST /v1/tasks/"+held+"/steps", `{"agent_id":%q,"epoch":%d,"steps":[{"name":"plan","value":%q},{"name":"ask","question":{"text":%[3]q}}]}`, agent, epoch, secret)
	handoff := own("handoff_id", "POST /v1/handoff", `{"task_id":%q,"agent_id":%q,"epoch":%d,"to_agent":%q,"context":{"task_description":%q}}`, held, agent, epoch, peer, secret)
	ready, waiting, cancelled := task(`"action":"charge"`), task(`"action":"pay","approval":{}`), task(`"action":"pay"`)
	own("", "POST /v1/tasks/"+cancelled+"/cancel", `{}`)
	own("", "POST /a2a", `{"jsonrpc":"2.0","id":1,"method":"CreateTaskPushNotificationConfig","params":{"taskId":%q,"id":%q,"url":"%s/%s"}}`, ready, name, s.mock, secret)

	reservation := own("reservation_id", "POST /v1/reservations", `{"agent_id":%q,"name":%q,"session_id":%q,"reason":%q,"ttl_seconds":3600}`, agent, name, session, secret)
	pitfall := own("pitfall_id", "POST /v1/pitfalls", `{"agent_id":%q,"tool":"psql","error":%q,"fix":%[2]q}`, agent, secret)
	addAgentData(own, agent, peer, secret)
	s.configure(own, fleet, name)
	token := own("id", "POST /v1/tokens", `{"name":"%s-viewer","roles":["viewer"]}`, secret)

	type object = map[string]any
	spec := object{"action": "pay", "target": "card", "fleet_id": fleet}
	lease := fmt.Sprintf("%s.%d.%s", held, epoch, agent)
	return &fixture{site: s, fleet: fleet, agent: agent, admin: s.token(fleet, api.RoleAdmin),
		names: []string{done, held, ready, waiting, cancelled, handoff, reservation, pitfall, token, agent, peer, retired, name, session, fleet},
		values: object{
			"correct":  false,
			"fleet_id": fleet, "tenant": fleet, "task_id": held, "taskId": held, "epoch": epoch, "lease": lease, "handoff_id": handoff,
			"agent_id": agent, "me": agent, "from_agent": agent, "to_agent": peer, "to": peer, "recipient": agent, "session_id": session, "contextId": session,
			"reservation_id": reservation, "name": name, "credential": name, "message_ids": []string{"m1"}, "idempotency_key": "key", "key": "key",
			"after": []string{done}, "parent_task_id": done, "task": spec, "tasks": []any{spec}, "held": []any{object{"task_id": held, "epoch": epoch}},
			"outcomes":     []any{object{"task_id": held, "epoch": epoch, "verdict": "complete"}},
			"heartbeats":   []any{object{"agent_id": agent, "state": "draining"}},
			"content":      "---\nid: " + name + "\nname: n\nmodel: m\nos: [linux]\n---\n",
			"declarations": []any{object{"action": "charge", "target": "card", "priority": "low"}},
			"site":         name, "fetch": []string{held, done},
			// These only make a request valid.
			"action": "pay", "target": "card", "do": "pay:card", "can": []string{"charge:*"}, "capabilities": []string{"charge:*"}, "url": s.mock,
			"steps": []any{object{"name": "step", "value": 1}}, "tool": "psql", "about": "psql", "error": "e", "trap": "e", "fix": "f", "cure": "f", "as": "completed", "evidence": "e", "tier": "trusted",
			"public_key": publicKey, "new_public_key": strings.Repeat("7", 64), "rating": 3, "claims": object{}, "roles": []string{"viewer"},
			"state": object{}, "text": "t", "summary": "s", "outcome": "done", "repo": "r", "paths": []string{"p"}, "os": "linux", "ram_gb": 8,
			"origin": s.mock, "header": "X-Key: @-", "secret": "9876543210-9876543210", "allow": []string{"GET /**"}, "calls_per_minute": 1, "running": 1,
			"expression": "true", "demands": []any{object{"capability": "a:b", "tier": "ready"}}, "regulation": "shared-pack", "packs": []string{},
			"objects": []any{object{"object": object{"kind": "gate", "name": "applied", "expression": "true"}}}, "prune": true,
			"cron": "0 0 29 2 *", "all": true, "last": 10, "shard": 1,
		}}
}

// configure creates a fleet's settings and named objects. own sends a request with the fleet's token.
func (s *site) configure(own func(field, route, body string, args ...any) string, fleet, name string) {
	own("", "POST /v1/blueprints/submit", `{"content":"---\nid: %s\nname: %s\nmodel: m\nos: [linux]\n---\n"}`, name, secret)
	own("", "POST /v1/blueprints/"+name+"/verify", `{}`)
	own("", "PUT /v1/webhooks/"+name, `{"url":"%s/%s","events":["erase"]}`, s.mock, secret)
	own("", "PUT /v1/credentials/"+name, `{"origin":%q,"header":"X-Key: @-","secret":"0123456789-0123456789","allow":["GET /**","PUT /%s"],"while":"registered"}`, s.mock, secret)
	own("", "PUT /v1/budgets/"+name, `{"credential":%q,"calls_per_minute":600,"each_customer":true}`, name)
	own("", "PUT /v1/budgets/"+name+"/customers/"+name, `{"calls_per_minute":700}`)
	own("", "PUT /v1/budgets/"+name+"/no-customer", `{"calls_per_minute":800}`)
	own("", "PUT /v1/schedules/"+name, `{"cron":"0 0 29 2 *","task":{"action":"pay","target":%q}}`, secret)
	own("", "POST /v1/keyed/send", `{"task":{"action":"pay","target":"card"},"key":%q,"name":"m"}`, secret)
	own("", "POST /v1/keyed/send", `{"task":{"action":"pay","target":"card"},"key":"key","name":"m","value":%q,"idempotency_key":"first"}`, secret)
	own("", "POST /v1/links/connect", `{"site":%q,"outbound":["%s:upload"]}`, name, secret)
	own("", "PUT /v1/limits/"+name, `{"running":7}`)
	own("", "PUT /v1/gates/"+name, `{"capability":"%s:*","expression":"true"}`, secret)
	const pack = "pack: shared-pack\nversion: \"1\"\nrules:\n  - id: r\n    trigger: {verbs: [\"never:*\"]}\n    validations: [{field: input.x, exists: true}]\n    message: all fleets see packs\n"
	s.must(s.AdminToken, "", "POST /v1/compliance/packs", `{"text":%q}`, pack)
	own("", "POST /v1/compliance/fleets/"+fleet, `{"packs":["shared-pack@1"]}`)
	own("", "PUT /v1/fleets/"+fleet+"/retention", `{"tasks_ms":86400000}`)
	own("", "PUT /v1/fleets/"+fleet+"/record-retention", `{"records_ms":86400000}`)
	own("", "PUT /v1/fleets/"+fleet+"/reservations", `{"strict":true}`)
	own("", "PUT /v1/fleets/"+fleet+"/autonomy", `{"tier":"learning"}`)
}

// volatile matches the parts of a response that change without a request to the fleet.
var volatile = regexp.MustCompile(`,?"(last_used\w*|last_heartbeat_at|up_seconds|watched\w*|score|trust_score|value|timestamp)":("[^"]*"|[\d.e-]+)`)

// clusterState lists the reads whose response depends on other fleets' activity, or never ends.
var clusterState = []string{"cluster", "doctor", "osi_model", "list_nodes", "get_cutoff", "events", "export_records", "audit_checkpoint", "ledger_heads", "audit_proof"}

// state returns all that the fleet's admin can list, by path.
func (f *fixture) state() map[string]string {
	all := map[string]string{}
	paths := []string{"/v1/audit?limit=1000", "/v1/blueprints?all=true", "/v1/messages?recipient=" + f.agent, "/v1/tasks/" + f.values["task_id"].(string) + "/logs"}
	for _, o := range operations {
		path := strings.Replace(o.Path, "{fleet}", f.fleet, 1)
		if o.Method == "GET" && o.Bound && strings.HasPrefix(path, "/v1/") && !strings.Contains(path, "{") && !slices.Contains(clusterState, o.Name) {
			paths = append(paths, path)
		}
	}
	for _, path := range paths {
		_, body := f.do(f.admin, request{method: "GET", path: path})
		all[path] = volatile.ReplaceAllString(body, "")
	}
	return all
}

// outsider is a token that must have no access to a fixture.
type outsider struct {
	name, token, agent string // the agent is its own
	role               string
	shared             bool
}

// guard checks that outsiders neither see nor change a fixture.
type guard struct {
	*fixture
	outsiders []outsider
	before    map[string]string
	// wrote is set once outsiders have sent writes. Their own objects may then contain the fixture's names.
	wrote bool
	// ownWrites is set once the fleet itself has sent writes. They have delayed effects, such as ending a push
	// subscription, so the fleet's state can no longer be compared.
	ownWrites bool
}

// againstOutsiders runs test with a token of another fleet for each role. It then closes the fleet and
// runs test with a shared agent token.
func againstOutsiders(t *testing.T, test func(*testing.T, *guard)) {
	for _, fleet := range []string{"web", ""} {
		t.Run(map[string]string{"web": "other fleet", "": "shared agent"}[fleet], func(t *testing.T) {
			onSite(t, func(t *testing.T, s *site) {
				g := &guard{fixture: s.newFixture("payroll")}
				g.names = append(g.names, s.must(g.admin, "agent_id", "POST /v1/agents/remote", `{"agent_id":"payroll-remote","url":%q}`, s.mock))
				s.Eventually("the remote agent to connect", func() error {
					if _, agent := s.do(g.admin, request{method: "GET", path: "/v1/agents/payroll-remote"}); !strings.Contains(agent, `"node_id"`) {
						return errors.New(agent)
					}
					return nil
				})
				roles := ops.Roles()
				if fleet == "" {
					roles = []string{api.RoleAgent}
					s.must(s.AdminToken, "", "POST /v1/fleets/payroll/close", "{}")
				}
				for _, role := range roles {
					x := outsider{name: fleet + " " + role, role: role, shared: fleet == "", agent: "outsider-1",
						token: s.Token(api.NewToken{Name: "ann", Roles: []string{role}, FleetID: fleet})}
					if g.outsiders = append(g.outsiders, x); role == api.RoleAgent {
						s.must(x.token, "", "POST /v1/agents/register", `{"agent_id":%q,"capabilities":["charge:*"],"takes_handoffs":true}`, x.agent)
					}
				}
				g.before = g.state()
				if test(t, g); !g.ownWrites {
					g.unchanged("the test")
				}
			})
		})
	}
}

// try sends an outsider's request and checks that the response reveals nothing.
func (g *guard) try(x outsider, r request) (status int) {
	g.t.Helper()
	status, response := g.do(x.token, r)
	hidden := []string{secret}
	if !g.wrote {
		hidden = append(hidden, g.names...)
	}
	for _, s := range hidden {
		if at := strings.Index(response, s); at >= 0 && !strings.Contains(r.path+r.body, s) {
			g.t.Errorf("%s sees %s: %v: %d …%.300s", x.name, s, r, status, response[max(at-150, 0):])
			break
		}
	}
	if status >= 500 {
		g.t.Errorf("%s: %v: %d %.300s", x.name, r, status, response)
	}
	return status
}

// unchanged checks that the fixture is as it was at the previous call.
func (g *guard) unchanged(by string) {
	g.t.Helper()
	after := g.state()
	for _, path := range slices.Sorted(maps.Keys(after)) {
		was, is := g.before[path], after[path]
		if was == is {
			continue
		}
		at := 0
		for at < min(len(was), len(is)) && was[at] == is[at] {
			at++
		}
		g.t.Errorf("%s changed %s\nfrom …%.400s\nto   …%.400s", by, path, was[max(at-100, 0):], is[max(at-100, 0):])
	}
	g.before = after
}

// variants returns sets of field values that name the fixture's objects: all of them, as the caller's
// own agent, and with fewer and fewer of the fields that can get a request rejected early.
func (f *fixture) variants(agent string) (all []map[string]any) {
	for _, as := range slices.Compact([]string{f.agent, agent}) {
		v := maps.Clone(f.values)
		v["agent_id"], v["me"], v["from_agent"] = as, as, as
		v["lease"] = fmt.Sprintf("%s.%d.%s", v["task_id"], v["epoch"], as)
		for _, omit := range [][]string{nil, {"fleet_id", "tenant"}, {"after", "parent_task_id", "task_id", "taskId", "paths", "idempotency_key"}} {
			for _, name := range omit {
				delete(v, name)
			}
			all = append(all, maps.Clone(v))
		}
	}
	return all
}

func encode(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(b)
}

var table = catalog.New(nil)

// addAgentData gives an agent messages, a leadership and a declaration.
func addAgentData(own func(field, route, body string, args ...any) string, agent, peer, secret string) {
	own("", "POST /v1/messages", `{"message_id":"m1","sender":{"agent_id":%q},"recipient":{"agent_id":%q},"message":{"payload":%q}}`, peer, agent, secret)
	own("", "POST /v1/messages", `{"message_id":"m1","sender":{"agent_id":%q},"recipient":{"person":"ann"},"message":{"payload":%q}}`, peer, secret)
	own("", "POST /v1/coordination/elect-leader?wait=4s", `{"agent_id":%q,"lease_seconds":3600}`, agent)
	own("", "POST /v1/declarations", `{"agent_id":%q,"declarations":[{"action":"charge","target":"card","limit":%q}]}`, agent, secret)
}
