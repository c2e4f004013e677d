//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// mcpSession is an MCP client.
type mcpSession struct {
	t *testing.T
	*sdk.ClientSession
}

func connectMCP(c *nodetest.Cluster, i int, token string) *mcpSession {
	return connectMCPWith(c, i, token, nil)
}

func connectMCPWith(c *nodetest.Cluster, i int, token string, opts *sdk.ClientSessionOptions) *mcpSession {
	c.T().Helper()
	ctx, cancel := context.WithCancel(c.T().Context())
	c.T().Cleanup(cancel)
	s, err := sdk.NewClient(&sdk.Implementation{Name: "test", Version: "1"}, nil).Connect(ctx,
		&sdk.StreamableClientTransport{Endpoint: c.Nodes[i].URL + "/mcp", HTTPClient: c.HTTP(token), DisableStandaloneSSE: true}, opts)
	if err != nil {
		c.T().Fatal(err)
	}
	c.T().Cleanup(func() { _ = s.Close() })
	return &mcpSession{c.T(), s}
}

// call calls a tool and returns its structured result. An error result has the field "code".
func (m *mcpSession) call(name, args string) map[string]any {
	m.t.Helper()
	r, err := m.CallTool(m.t.Context(), &sdk.CallToolParams{Name: name, Arguments: json.RawMessage(args)})
	if err != nil {
		m.t.Fatalf("%s: %v", name, err)
	}
	b, err := json.Marshal(r.StructuredContent)
	if err != nil {
		m.t.Fatal(err)
	}
	out := map[string]any{}
	if err := json.Unmarshal(b, &out); err != nil {
		m.t.Fatalf("%s: %s: %v", name, b, err)
	}
	if r.IsError != (out["code"] != nil) {
		m.t.Errorf("%s: an error %t, and %s", name, r.IsError, b)
	}
	return out
}

func stringOf(v any) string {
	s, _ := v.(string)
	return s
}

// One MCP client submits a task. Another claims it, continues on a second node after the first
// stops, and completes it.
func TestMCPTaskLifecycle(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		_, bots := c.Nodes[0].ClientAs(api.NewToken{Name: "bots", Roles: []string{api.RoleAgent}})
		_, eyes := c.Nodes[0].ClientAs(api.NewToken{Name: "eyes", Roles: []string{api.RoleViewer}})
		a, b, viewer := connectMCP(c, 0, bots.Token), connectMCP(c, 1, bots.Token), connectMCP(c, 2, eyes.Token)

		list, err := a.ListTools(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		all, err := json.Marshal(list.Tools)
		if err != nil || len(all)/4 > 2500 || len(list.Tools) < 11 {
			t.Errorf("%d tools in about %d tokens, %v", len(list.Tools), len(all)/4, err)
		}

		task := a.call("submit_task", `{"do":"review:backend","key":"pr-7","input":{"pr":7}}`)
		if again := b.call("submit_task", `{"do":"review:backend","key":"pr-7","input":{"pr":7}}`); again["task_id"] != task["task_id"] {
			t.Errorf("%v, then %v", task, again)
		}
		got := b.call("claim_task", `{"me":"b","can":["review:*"],"wait":20}`)
		held := stringOf(got["lease"])
		if stringOf(got["do"]) != "review:backend" || held == "" {
			t.Fatalf("%v", got)
		}
		if until, err := time.Parse(time.RFC3339, stringOf(got["until"])); err != nil || time.Until(until) < 10*time.Minute {
			t.Errorf("the lease ends at %v, too soon for a build", got["until"])
		}
		if again := a.call("claim_task", `{"me":"b"}`); stringOf(again["lease"]) != held || again["again"] != true {
			t.Errorf("repeated claim: %v", again)
		}
		c.Nodes[1].Stop() // the node on which the task was claimed
		if x := a.call("report_progress", `{"lease":"`+held+`","note":"half","checkpoint":{"files":3}}`); x["until"] == nil {
			t.Errorf("%v", x)
		}
		if x := a.call("claim_task", `{"me":"b"}`); x["next"] == nil {
			t.Errorf("a started task was returned again: %v", x)
		}
		if x := a.call("finish_task", `{"lease":"`+held+`","outcome":"done","result":{"ok":true}}`); x["state"] != "completed" {
			t.Errorf("%v", x)
		}
		if x := viewer.call("await_task", `{"task_id":"`+stringOf(task["task_id"])+`"}`); x["state"] != "completed" || x["result"] == nil {
			t.Errorf("%v", x)
		}

		if x := a.call("report_pitfall", `{"me":"a","about":"git","trap":"push rejected","cure":"git pull --rebase"}`); x["id"] == nil {
			t.Errorf("%v", x)
		}
		if x := viewer.call("find_pitfalls", `{"about":"git push rejected"}`); !strings.Contains(jsonText(t, x), "--rebase") {
			t.Errorf("%v", x)
		}

		for what, x := range map[string]struct{ tool, args, want string }{
			"without the role":    {"submit_task", `{"do":"a:b","key":"k"}`, "role_missing"},
			"an unknown argument": {"status", `{"task":"x"}`, ""},
			"no task":             {"await_task", `{"task_id":"nope"}`, "bad_task_id"},
		} {
			r := viewer.call(x.tool, x.args)
			if code := stringOf(r["code"]); code == "" || x.want != "" && code != x.want {
				t.Errorf("%s: %v, want %s", what, r, x.want)
			}
		}
		if r := a.call("finish_task", `{"lease":"`+held+`x","outcome":"done"}`); stringOf(r["code"]) == "" {
			t.Errorf("invalid lease: %v", r)
		}
	})
}

// MCP clients can declare effects that need approval, and reserve files.
func TestMCPEffectsAndReservations(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		_, bots := c.Nodes[0].ClientAs(api.NewToken{Name: "bots", Roles: []string{api.RoleAgent}})
		boss, _ := c.Nodes[0].ClientAs(api.NewToken{Name: "boss", Roles: []string{api.RoleApprover}})
		m := connectMCP(c, 0, bots.Token)
		deploy := func(me string) map[string]any {
			return m.call("declare_effect", `{"me":"`+me+`","do":"deploy:web","key":"v7","input":{"version":7}}`)
		}
		x := deploy("a")
		if x["decision"] != "wait" {
			t.Fatalf("%v", x)
		}
		if s := m.call("status", "{}"); !strings.Contains(strings.Join(strings.Fields(jsonText(t, s)), ""), stringOf(x["task_id"])) {
			t.Errorf("status lacks the pending approval: %v", s)
		}
		if _, err := boss.Approve(t.Context(), stringOf(x["task_id"]), api.Judgement{}); err != nil {
			t.Fatal(err)
		}
		if x = deploy("a"); x["decision"] != "go" {
			t.Fatalf("%v", x)
		}
		if y := deploy("b"); y["decision"] != "in_progress" {
			t.Errorf("%v", y)
		}
		if y := m.call("finish_task", `{"lease":"`+stringOf(x["lease"])+`","outcome":"done","result":{"at":"now"}}`); y["state"] != "completed" {
			t.Errorf("%v", y)
		}
		if y := deploy("b"); y["decision"] != "done" || y["result"] == nil {
			t.Errorf("%v", y)
		}

		r, err := m.CallTool(t.Context(), &sdk.CallToolParams{Name: "claim_task", Arguments: json.RawMessage(`{"me":"new"}`)})
		if said := jsonText(t, r); err != nil || !r.IsError || !strings.Contains(said, "can=[") || strings.Contains(said, "/v1/") {
			t.Errorf("the error should name tool arguments, not HTTP routes: %s, %v", said, err)
		}

		const files = `"repo":"git@example.org:team/web.git","paths":["src/*.go"]`
		if y := m.call("reserve_files", `{"me":"a",`+files+`,"why":"renames"}`); y["until"] == nil {
			t.Errorf("%v", y)
		}
		if y := m.call("reserve_files", `{"me":"b","repo":"https://example.org/team/web","paths":["./src/main.go"]}`); y["held"] == nil {
			t.Errorf("%v", y)
		}
		if y := m.call("release_files", `{"me":"a"}`); y["released"] != 1.0 {
			t.Errorf("%v", y)
		}
		c.Eventually("b's turn", func() error {
			if y := m.call("reserve_files", `{"me":"b","repo":"https://example.org/team/web","paths":["src/main.go"]}`); y["until"] == nil {
				return errors.New(jsonText(t, y))
			}
			return nil
		})
	})
}

// hand_off transfers the caller's current task without a lease argument, so it also works if a hook
// claimed the task.
func TestMCPHandoff(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		_, bots := c.Nodes[0].ClientAs(api.NewToken{Name: "bots", Roles: []string{api.RoleAgent}})
		m := connectMCP(c, 0, bots.Token)
		m.call("submit_task", `{"do":"review:backend","key":"k"}`)
		if x := m.call("hand_off", `{"me":"a","summary":"half of it"}`); stringOf(x["code"]) != "bad_parameter" {
			t.Errorf("%v", x)
		}
		if x := m.call("claim_task", `{"me":"a","can":["review:*"],"wait":20}`); x["lease"] == nil {
			t.Fatalf("%v", x)
		}
		if x := m.call("claim_task", `{"me":"b","can":["review:*"]}`); x["next"] == nil {
			t.Errorf("%v", x)
		}
		if x := m.call("hand_off", `{"me":"a","to":"b","summary":"half of it"}`); x["state"] == nil {
			t.Errorf("%v", x)
		}
		if x := m.call("claim_task", `{"me":"b","wait":20}`); !strings.Contains(jsonText(t, x["handoff"]), "half of it") {
			t.Errorf("%v", x)
		}
	})
}

func jsonText(t *testing.T, v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestMCPFindsTasks(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		c.Submit(api.TaskSpec{Action: "review", Target: "backend", IdempotencyKey: "pr-7"})
		viewer := connectMCP(c, 0, c.Token(api.NewToken{Name: "eyes", Roles: []string{api.RoleViewer}}))
		for arguments, want := range map[string]any{`{"search":"pr-7","since":"1999-01-01T00:00:00Z"}`: 1.0, `{"search":"pr-7","state":"dead_letter"}`: nil} {
			if found := viewer.call("find_tasks", arguments); found["count"] != want || found["tasks"] == nil {
				t.Errorf("find_tasks %s: %v, want the count %v", arguments, found, want)
			}
		}
	})
}
