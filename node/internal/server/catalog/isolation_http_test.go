//go:build integration

package catalog_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/server/wwa"
)

// operations lists the routes of /v1 and /wwa, reads first.
var operations = func() []ops.Operation {
	all := slices.Concat(table.All, wwa.Table(table))
	rank := map[string]int{"GET": -1}
	slices.SortStableFunc(all, func(a, b ops.Operation) int { return cmp.Compare(rank[a.Method], rank[b.Method]) })
	return all
}()

var pathParameter = regexp.MustCompile(`\{\w+\}`)

// requests returns requests for o that name the fixture's objects: each object in the path, each
// query parameter alone, and each variant of the body.
func (f *fixture) requests(o *ops.Operation, agent string) (all []request) {
	paths, queries := []string{o.Path}, []string{""}
	if parameter := pathParameter.FindString(o.Path); parameter != "" {
		names, ok := map[string][]string{"{fleet}": {f.fleet, "*"}, "{capability}": {"charge:card"},
			"{n}": {"1", "3", "5", "6", "7"}, "{name}": {f.values["name"].(string), "shared-pack@1"}}[parameter]
		if paths = nil; !ok {
			names = append(slices.Clone(f.names), "ann")
		}
		for _, name := range names {
			paths = append(paths, pathParameter.ReplaceAllString(o.Path, name))
		}
	}
	parameters := o.Query
	if o.Loose && o.Method == "GET" {
		parameters = []ops.Parameter{{Name: "fleet_id"}, {Name: "recipient"}}
	}
	for _, q := range parameters {
		if v, ok := f.values[q.Name]; ok && q.Name != "state" && q.Name != "after" {
			queries = append(queries, "?"+url.Values{q.Name: {fmt.Sprint(v)}}.Encode())
		}
	}
	switch o.Name {
	case "events":
		queries = []string{"?from=start", "?from=start&fleet_id=" + f.fleet, "?from=start&agent_id=" + f.agent}
	case "get_keyed", "keyed_values", "keyed_reply":
		key := "?capability=pay:card&key=key"
		if o.Name == "keyed_reply" {
			key += "&message=" + (&ledger.KeySend{IdempotencyKey: "first"}).MessageID().String()
		}
		queries = []string{key, key + "&fleet_id=" + f.fleet}
	case "list_schedule_times":
		queries = []string{"?skipped=true", "?skipped=true&fleet_id=" + f.fleet}
	case "put_file":
		queries = []string{fmt.Sprintf("?agent_id=%s&epoch=%d", f.agent, f.values["epoch"]), fmt.Sprintf("?agent_id=%s&epoch=%d", agent, f.values["epoch"])}
	case "audit_proof":
		for seq := 1; seq <= 40; seq++ {
			queries = append(queries, fmt.Sprintf("?shard=%d&seq=%d", seq%2, seq))
		}
	}
	bodies := f.bodies(o, agent)
	for _, path := range paths {
		for _, query := range queries {
			for _, body := range bodies {
				all = append(all, request{method: o.Method, path: path + query, body: body})
			}
		}
	}
	return all
}

// bodies returns the distinct bodies that the fixture's variants give for o.
func (f *fixture) bodies(o *ops.Operation, agent string) (all []string) {
	if o.In == nil {
		return []string{""}
	}
	if o.Name == "bulk_tasks" {
		return f.bulkBodies()
	}
	for _, values := range f.variants(agent) {
		body := map[string]any{}
		sender := map[string]any{"agent_id": values["agent_id"]}
		if o.In.Kind() != reflect.Struct { // /wwa ignores unknown fields
			body = values
			delete(body, "state")
			maps.Copy(body, map[string]any{"sender": sender, "receiver": map[string]any{"agent_id": f.values["to_agent"]}, "recipient": map[string]any{"agent_id": f.agent}})
			switch o.Name {
			case "wwa_post_handoff_id_complete":
				body["status"] = "completed"
			case "wwa_post_compliance_validate", "wwa_post_compliance_check_compliance":
				body["action"] = sender
			case "wwa_post_actions":
				body = map[string]any{"action_id": "document", "fleet_id": values["fleet_id"], "action": map[string]any{"verb": "a", "target": "b"}}
			case "wwa_post_trust_report": // stores the whole body
				body = sender
			}
		} else {
			for _, field := range text.Fields(o.In) {
				for _, v := range []any{values[field.Key], map[string]any{"sender": sender, "recipient": map[string]any{"agent_id": f.agent}}[field.Key]} {
					if v != nil && json.Unmarshal([]byte(encode(v)), reflect.New(field.Type).Interface()) == nil || field.Key == "capabilities" && v != nil {
						body[field.Key] = v
					}
				}
			}
		}
		if o.Name == "delete_keyed" {
			body["capability"] = "pay:card"
		}
		if o.Name == "send_keyed_batch" {
			body["messages"] = []any{map[string]any{"task": values["task"], "key": "key", "name": "m"}}
		}
		if o.Name == "readdress_question" {
			body["name"] = "ask"
		}
		if o.Name == "save_steps_batch" {
			body["tasks"] = []any{map[string]any{"task_id": f.values["task_id"], "agent_id": values["agent_id"], "epoch": values["epoch"],
				"steps": []any{map[string]any{"name": "plan", "value": 1}}}}
		}
		if b := encode(body); !slices.Contains(all, b) {
			all = append(all, b)
		}
	}
	return all
}

// bulkBodies returns a dry run and a real run of each bulk operation, with the cutoff of the fixture's own fleet.
func (f *fixture) bulkBodies() (all []string) {
	cutoff := f.must(f.admin, "cutoff", "POST /v1/task-bulk", `{"verb":"cancel","all":true,"dry_run":true}`)
	for _, verb := range []string{"cancel", "retry", "dismiss", "purge"} {
		for _, dryRun := range []bool{true, false} {
			all = append(all, encode(map[string]any{"verb": verb, "all": true, "dry_run": dryRun, "cutoff": cutoff}))
		}
	}
	return all
}

// No route shows a fleet's data to an outsider, or lets an outsider change it.
func TestRoutesIsolateFleets(t *testing.T) {
	againstOutsiders(t, func(t *testing.T, g *guard) {
		run := func(o *ops.Operation, outsiders []outsider) {
			for _, x := range outsiders {
				requests, allowed := g.requests(o, x.agent), (o.Bound || x.shared) && slices.Contains(ops.RolesOf(o), x.role)
				if !allowed {
					requests = requests[:1]
				}
				for _, r := range requests {
					if status := g.try(x, r); !allowed && status != http.StatusForbidden {
						t.Errorf("%s: %v: status %d, want 403", x.name, r, status)
					}
				}
			}
		}
		for _, o := range operations {
			g.wrote = o.Method != "GET"
			if run(&o, g.outsiders); g.wrote {
				g.unchanged(o.Name)
			}
		}
		for _, o := range operations { // a write may have opened a way to read
			if o.Method == "GET" {
				run(&o, g.outsiders[len(g.outsiders)-1:])
			}
		}
	})
}

// The same requests work for the fleet's own token, so their rejection above is due to the fleet.
// If this fails for a new operation, add the object or the field values that it needs to newFixture.
func TestRoutesServeOwnFleet(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		f := s.newFixture("fleet")
		for i, o := range operations {
			if !o.Bound {
				if o.Scope != ops.Operate && o.Scope != ops.Join && o.Name != "verify_ledger" {
					t.Errorf("%s is refused to a fleet's tokens; confine it to the fleet instead", o.Name)
				}
				continue
			}
			if f.serves(&o) == nil {
				continue
			}
			f = s.newFixture(fmt.Sprint("fleet", i)) // an earlier write may have removed the object
			if strings.HasPrefix(o.Name, "wwa_post_handoff") && !strings.HasSuffix(o.Name, "request") && !strings.HasSuffix(o.Name, "response") {
				s.must(f.admin, "", fmt.Sprintf("POST /v1/handoff/%s/accept", f.values["handoff_id"]), `{"agent_id":%q}`, f.values["to_agent"])
			}
			if responses := f.serves(&o); responses != nil {
				t.Errorf("%s never succeeded: %v", o.Name, responses)
			}
		}
	})
}

// serves sends the requests for o with the fleet's own token. It returns nil as soon as one succeeds
// or conflicts with the object's state, and otherwise the responses by status.
func (f *fixture) serves(o *ops.Operation) map[int]string {
	responses := map[int]string{}
	for _, r := range f.requests(o, f.values["to_agent"].(string)) {
		status, response := f.do(f.admin, r)
		if status/100 == 2 || status == http.StatusConflict {
			return nil
		}
		responses[status] = fmt.Sprintf("%.250s\n", response)
	}
	return responses
}
