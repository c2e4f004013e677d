//go:build integration

package catalog_test

import (
	"context"
	"encoding/json"
	"fmt"
	"html"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/egress/proxy"
	"github.com/quorate/quorate/node/internal/server/a2a"
)

func rpc(path, method string, params any) request {
	return request{"POST", path, encode(map[string]any{"jsonrpc": "2.0", "id": 1, "method": method, "params": params}),
		[]string{"Content-Type", "application/json", "Accept", "application/json, text/event-stream"}}
}

// rpcSucceeded reports whether a JSON-RPC response has a result that is not a tool's error.
func rpcSucceeded(response string) bool {
	return strings.Contains(response, `"result":`) && !strings.Contains(response, `"isError":true`)
}

// mcpRequests returns, for each tool and resource that the server lists, requests that name the fixture's objects.
func (f *fixture) mcpRequests(agent string) map[string][]request {
	var listed struct {
		Result struct {
			Tools []struct {
				Name        string
				InputSchema struct{ Properties map[string]any }
			}
			Resources         []struct{ URI string }
			ResourceTemplates []struct{ URITemplate string }
		}
	}
	for _, method := range []string{"tools/list", "resources/list", "resources/templates/list"} {
		_, response := f.do(f.admin, rpc("/mcp", method, struct{}{}))
		if err := json.NewDecoder(strings.NewReader(response[max(strings.Index(response, "{"), 0):])).Decode(&listed); err != nil {
			f.t.Fatalf("%s: %v: %s", method, err, response)
		}
	}
	if len(listed.Result.Tools) == 0 || len(listed.Result.Resources) == 0 {
		f.t.Fatalf("the server lists %+v", listed)
	}
	all := map[string][]request{}
	for _, tool := range listed.Result.Tools {
		for _, values := range f.variants(agent) {
			maps.DeleteFunc(values, func(name string, _ any) bool { return tool.InputSchema.Properties[name] == nil })
			if values["paths"] = f.values["paths"]; tool.InputSchema.Properties["paths"] == nil {
				delete(values, "paths")
			}
			if tool.Name == "await_task" {
				values["task_id"] = f.names[0] // finished
			}
			if tool.Name == "find_tasks" {
				values = map[string]any{"search": "pay"}
			}
			if values["key"] != nil {
				values["key"] = tool.Name
			}
			all[tool.Name] = append(all[tool.Name], rpc("/mcp", "tools/call", map[string]any{"name": tool.Name, "arguments": values}))
		}
	}
	for _, r := range listed.Result.Resources {
		all[r.URI] = []request{rpc("/mcp", "resources/read", map[string]any{"uri": r.URI})}
	}
	for _, r := range listed.Result.ResourceTemplates {
		for _, name := range f.names {
			all[r.URITemplate] = append(all[r.URITemplate], rpc("/mcp", "resources/read", map[string]any{"uri": pathParameter.ReplaceAllString(r.URITemplate, name)}))
		}
	}
	return all
}

// a2aRequests returns, for each A2A method, requests that name the fixture's objects.
func (f *fixture) a2aRequests(string) map[string][]request {
	all := map[string][]request{"card": {{method: "GET", path: "/.well-known/agent-card.json"}}}
	for _, method := range a2a.Methods() {
		for _, tenant := range []string{f.fleet, ""} {
			for _, task := range append([]string{""}, f.names[:3]...) {
				id := task
				if strings.Contains(method, "Push") {
					id = f.values["name"].(string)
				}
				all[method] = append(all[method], rpc("/a2a", method, map[string]any{
					"tenant": tenant, "id": id, "taskId": task, "url": f.mock, "includeArtifacts": true, "configuration": map[string]any{"returnImmediately": true},
					"message": map[string]any{"messageId": method, "taskId": task, "role": "ROLE_USER", "parts": []any{map[string]any{"text": "hello"}}, "metadata": map[string]any{"skill": "pay:card"}},
				}))
			}
		}
	}
	return all
}

var rpcProtocols = map[string]func(f *fixture, agent string) map[string][]request{"MCP": (*fixture).mcpRequests, "A2A": (*fixture).a2aRequests}

func TestRPCIsolatesFleets(t *testing.T) {
	againstOutsiders(t, func(t *testing.T, g *guard) {
		for _, protocol := range slices.Sorted(maps.Keys(rpcProtocols)) {
			all := rpcProtocols[protocol](g.fixture, g.outsiders[0].agent)
			for _, name := range slices.Sorted(maps.Keys(all)) {
				for _, x := range g.outsiders {
					for _, r := range all[name] {
						g.try(x, r)
					}
				}
				g.unchanged(name)
			}
		}
	})
}

func TestRPCServesOwnFleet(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		count := 0
		for protocol, requests := range rpcProtocols {
			for name := range requests(s.newFixture(strings.ToLower(protocol)), "") {
				count++
				f := s.newFixture(fmt.Sprint("rpc", count))
				token := s.Token(api.NewToken{Name: "ann", Roles: []string{api.RoleAgent}, FleetID: f.fleet})
				if name == "hand_off" { // a task has one open offer at most
					s.must(token, "", fmt.Sprintf("POST /v1/handoff/%s/withdraw", f.values["handoff_id"]), `{"agent_id":%q}`, f.agent)
				}
				last := ""
				if !slices.ContainsFunc(requests(f, f.agent)[name], func(r request) bool {
					_, last = s.do(token, r)
					return rpcSucceeded(last) || name == "card" && strings.Contains(last, `"skills"`)
				}) {
					t.Errorf("%s %s never succeeded: %.300s", protocol, name, last)
				}
			}
		}
	})
}

var consoleLink = regexp.MustCompile(`(href|method="post" action)="(/ui/[^"#]*)`)

var bulkProgress = regexp.MustCompile(`name="progress" value="([^"]*)`)

// crawlConsole returns the pages that the fleet's admin can reach in the console, and their forms.
func (f *fixture) crawlConsole() (pages, forms []request) {
	fields := url.Values{"id": f.names[:5], "as": {"completed"}, "evidence": {"e"}, "fleet_id": {f.fleet}, "skip_irreversible": {"on"},
		"name": {"go"}, "can": {"pay:card"}, "question": {"ask"}, "text:": {"yes"}}
	header := []string{"Content-Type", "application/x-www-form-urlencoded"}
	pages = []request{{method: "GET", path: "/ui/"}}
	seen := map[string]bool{"/ui/": true, "/ui/signout": true}
	for i := 0; i < len(pages); i++ {
		status, page := f.do(f.admin, pages[i])
		if status != http.StatusOK || strings.Contains(page, "fleet_not_yours") || strings.Contains(page, "restricted to fleet") {
			f.t.Errorf("the fleet's admin cannot use %s: status %d", pages[i].path, status)
		}
		for _, m := range consoleLink.FindAllStringSubmatch(page, -1) {
			path := html.UnescapeString(m[2])
			if m[1] != "href" && strings.HasPrefix(path, "/ui/bulk") {
				path = "/ui/bulk"
			}
			switch {
			case seen[path] || strings.Count(path, "&") > 1 || strings.Contains(path, secret) || strings.Contains(path, "."):
			case m[1] == "href":
				pages = append(pages, request{method: "GET", path: path})
			case path == "/ui/bulk":
				confirmed := url.QueryEscape(html.UnescapeString(bulkProgress.FindStringSubmatch(page)[1]))
				for _, filter := range []string{"", "&fleet=" + f.fleet} {
					forms = append(forms, request{"POST", path, "do=cancel&progress=" + confirmed + filter, header})
				}
			default:
				forms = append(forms, request{"POST", path, fields.Encode(), header})
			}
			seen[path] = true
		}
	}
	return pages, forms
}

func TestConsoleIsolatesFleets(t *testing.T) {
	againstOutsiders(t, func(t *testing.T, g *guard) {
		pages, forms := g.crawlConsole()
		if len(pages) < 15 || len(forms) < 6 {
			t.Fatalf("the crawl found only %v and %v", pages, forms)
		}
		for _, name := range g.names {
			pages = append(pages, request{method: "GET", path: "/ui/tasks?q=" + name})
		}
		for seq := range 10 {
			pages = append(pages, request{method: "GET", path: fmt.Sprintf("/ui/proof?shard=1&seq=%d", seq+1)})
		}
		for _, r := range slices.Concat(pages, forms) {
			g.do(g.AdminToken, pages[0]) // fills the console's caches with all fleets' data
			for _, x := range g.outsiders {
				g.try(x, r)
			}
		}
		g.unchanged("the console")

		for _, r := range forms {
			want := http.StatusSeeOther
			if r.path == "/ui/bulk" {
				want = http.StatusOK
			}
			if status, _ := g.do(g.admin, r); status != want && status != http.StatusConflict {
				t.Errorf("the fleet's admin: %v: status %d", r, status)
			}
		}
		g.ownWrites = true
	})
}

func TestStreamsIsolateFleets(t *testing.T) {
	againstOutsiders(t, func(t *testing.T, g *guard) {
		// use submits tasks and then works for a second. It returns the accepted and the received tasks.
		use := func(token, agent string, framed bool, specs ...api.TaskSpec) (accepted int, received []string) {
			cl := g.Client(client.Config{Token: token, Lines: framed})
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			submitter := cl.Submitter()
			defer submitter.Close()
			for _, spec := range specs {
				if v, err := submitter.Submit(ctx, []api.TaskSpec{spec}); err == nil && v[0].Error == nil {
					accepted++
				}
			}
			_ = cl.Work(ctx, g.Manifest(agent, "charge:*"), func(_ context.Context, task *client.Task) (any, error) { // most tokens are rejected
				received = append(received, task.TaskID)
				return nil, nil
			})
			return accepted, received
		}
		specs := []api.TaskSpec{{Action: "a", Target: "b", FleetID: g.fleet}, {Action: "a", Target: "b", After: g.names[:1]}, {Action: "a", Target: "b", ParentTaskID: g.names[0]}}
		for _, framed := range []bool{false, true} {
			for _, x := range g.outsiders {
				for _, agent := range []string{x.agent, g.agent} {
					if accepted, received := use(x.token, agent, framed, specs...); accepted > 0 || len(received) > 0 {
						t.Errorf("%s as %s, framed %v: submitted %d tasks and received %v", x.name, agent, framed, accepted, received)
					}
				}
			}
			g.unchanged("a stream")
		}
		for _, framed := range []bool{false, true} {
			own := append(specs, api.TaskSpec{Action: "charge", Target: "b"})
			if accepted, received := use(g.admin, "streamer", framed, own...); accepted != len(own) || len(received) == 0 {
				t.Errorf("the fleet's token, framed %v: submitted %d tasks and received %v", framed, accepted, received)
			}
		}
		g.ownWrites = true
	})
}

func TestProxyAndMetricsIsolateFleets(t *testing.T) {
	againstOutsiders(t, func(t *testing.T, g *guard) {
		call := func(agent, task string) request {
			return request{"GET", fmt.Sprint(proxy.Prefix, g.values["name"], "/data"), "", []string{"X-Quorate-Agent", agent, "X-Quorate-Task", task}}
		}
		for _, x := range g.outsiders {
			for _, r := range []request{call(x.agent, ""), call(g.agent, ""), call(x.agent, g.names[1]), call(g.agent, g.names[1]), {method: "GET", path: "/metrics"}} {
				if status := g.try(x, r); status != http.StatusForbidden && status != http.StatusNotFound {
					t.Errorf("%s: %v: status %d", x.name, r, status)
				}
			}
			for _, path := range []string{"/llms.txt", "/llms-full.txt", "/wwa/llms.txt", "/readyz"} {
				g.try(x, request{method: "GET", path: path})
			}
		}
		g.unchanged("the proxy")
		if status, response := g.do(g.admin, call(g.agent, g.names[1])); status != http.StatusOK || g.upstream.Load() != 1 {
			t.Errorf("the fleet's token: %d %s; the credential was used %d times, want once", status, response, g.upstream.Load())
		}
		g.ownWrites = true
	})
}
