package node

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/authority"
)

// model is an MCP client.
type model struct {
	t *testing.T
	*sdk.ClientSession
}

type withToken struct {
	next  http.RoundTripper
	token string
}

func (w withToken) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+w.token)
	return w.next.RoundTrip(r)
}

// pinned returns an HTTP client that trusts the cluster's CA.
func (c *guarded) pinned(i int) *http.Client {
	c.t.Helper()
	conf, err := authority.Pin(c.nodes[i].cfg.ring.Authority())
	if err != nil {
		c.t.Fatal(err)
	}
	tr := &http.Transport{TLSClientConfig: conf}
	c.t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr}
}

func (c *guarded) model(i int, token string) *model { return c.modelOf(i, token, nil) }

func (c *guarded) modelOf(i int, token string, opts *sdk.ClientSessionOptions) *model {
	c.t.Helper()
	ctx, cancel := context.WithCancel(c.t.Context())
	c.t.Cleanup(cancel)
	s, err := sdk.NewClient(&sdk.Implementation{Name: "test", Version: "1"}, nil).Connect(ctx,
		&sdk.StreamableClientTransport{Endpoint: "https://" + c.nodes[i].APIAddr() + "/mcp", HTTPClient: &http.Client{Transport: withToken{c.pinned(i).Transport, token}}, DisableStandaloneSSE: true}, opts)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = s.Close() })
	return &model{c.t, s}
}

// call calls a tool and returns its structured result. An error result has the field "code".
func (m *model) call(name, args string) map[string]any {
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

func word(v any) string {
	s, _ := v.(string)
	return s
}

// One MCP client submits a task. Another claims it, continues on a second node after the first
// stops, and completes it.
func TestMCPTaskLifecycle(t *testing.T) {
	t.Parallel()
	c := startGuarded(t, 3)
	_, bots := c.as(0, api.NewToken{Name: "bots", Roles: []string{api.RoleAgent}})
	_, eyes := c.as(0, api.NewToken{Name: "eyes", Roles: []string{api.RoleViewer}})
	a, b, onlooker := c.model(0, bots.Token), c.model(1, bots.Token), c.model(2, eyes.Token)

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
	held := word(got["lease"])
	if word(got["do"]) != "review:backend" || held == "" {
		t.Fatalf("%v", got)
	}
	if until, err := time.Parse(time.RFC3339, word(got["until"])); err != nil || time.Until(until) < 10*time.Minute {
		t.Errorf("held until %v: a build takes longer", got["until"])
	}
	if again := a.call("claim_task", `{"me":"b"}`); word(again["lease"]) != held || again["again"] != true {
		t.Errorf("who hung up is told again: %v", again)
	}
	if err := c.nodes[1].Close(); err != nil { // the node on which the task was claimed
		t.Fatal(err)
	}
	if x := a.call("report_progress", `{"lease":"`+held+`","note":"half","checkpoint":{"files":3}}`); x["until"] == nil {
		t.Errorf("%v", x)
	}
	if x := a.call("claim_task", `{"me":"b"}`); x["next"] == nil {
		t.Errorf("who is at work on one task is given it again instead of another: %v", x)
	}
	if x := a.call("finish_task", `{"lease":"`+held+`","outcome":"done","result":{"ok":true}}`); x["state"] != "completed" {
		t.Errorf("%v", x)
	}
	if x := onlooker.call("await_task", `{"task_id":"`+word(task["task_id"])+`"}`); x["state"] != "completed" || x["result"] == nil {
		t.Errorf("%v", x)
	}

	if x := a.call("report_pitfall", `{"me":"a","about":"git","trap":"push rejected","cure":"git pull --rebase"}`); x["id"] == nil {
		t.Errorf("%v", x)
	}
	if x := onlooker.call("find_pitfalls", `{"about":"git push rejected"}`); !strings.Contains(mustJSON(t, x), "--rebase") {
		t.Errorf("%v", x)
	}

	for what, x := range map[string]struct{ tool, args, want string }{
		"without the role":    {"submit_task", `{"do":"a:b","key":"k"}`, "role_missing"},
		"an unknown argument": {"status", `{"task":"x"}`, ""},
		"no task":             {"await_task", `{"task_id":"nope"}`, "bad_task_id"},
	} {
		r := onlooker.call(x.tool, x.args)
		if code := word(r["code"]); code == "" || x.want != "" && code != x.want {
			t.Errorf("%s: %v, want %s", what, r, x.want)
		}
	}
	if r := a.call("finish_task", `{"lease":"`+held+`x","outcome":"done"}`); word(r["code"]) == "" {
		t.Errorf("another's lease: %v", r)
	}
}

// MCP clients can declare effects that need approval, and reserve files.
func TestMCPEffectsAndReservations(t *testing.T) {
	t.Parallel()
	c := startGuarded(t, 1)
	_, bots := c.as(0, api.NewToken{Name: "bots", Roles: []string{api.RoleAgent}})
	boss, _ := c.as(0, api.NewToken{Name: "boss", Roles: []string{api.RoleApprover}})
	m := c.model(0, bots.Token)
	deploy := func(me string) map[string]any {
		return m.call("declare_effect", `{"me":"`+me+`","do":"deploy:web","key":"v7","input":{"version":7}}`)
	}
	x := deploy("a")
	if x["decision"] != "wait" {
		t.Fatalf("%v", x)
	}
	if s := m.call("status", "{}"); !strings.Contains(strings.Join(strings.Fields(mustJSON(t, s)), ""), word(x["task_id"])) {
		t.Errorf("nobody is told that a person has to look: %v", s)
	}
	if _, err := boss.Approve(t.Context(), word(x["task_id"]), api.Judgement{}); err != nil {
		t.Fatal(err)
	}
	if x = deploy("a"); x["decision"] != "go" {
		t.Fatalf("%v", x)
	}
	if y := deploy("b"); y["decision"] != "in_progress" {
		t.Errorf("%v", y)
	}
	if y := m.call("finish_task", `{"lease":"`+word(x["lease"])+`","outcome":"done","result":{"at":"now"}}`); y["state"] != "completed" {
		t.Errorf("%v", y)
	}
	if y := deploy("b"); y["decision"] != "done" || y["result"] == nil {
		t.Errorf("%v", y)
	}

	r, err := m.CallTool(t.Context(), &sdk.CallToolParams{Name: "claim_task", Arguments: json.RawMessage(`{"me":"new"}`)})
	if said := mustJSON(t, r); err != nil || !r.IsError || !strings.Contains(said, "can=[") || strings.Contains(said, "/v1/") {
		t.Errorf("a model is told how to go on by HTTP: %s, %v", said, err)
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
	c.eventually("b's turn", func() error {
		if y := m.call("reserve_files", `{"me":"b","repo":"https://example.org/team/web","paths":["src/main.go"]}`); y["until"] == nil {
			return errors.New(mustJSON(t, y))
		}
		return nil
	})
}

// hand_off transfers the caller's current task without a lease argument, so it also works if a hook
// claimed the task.
func TestMCPHandoff(t *testing.T) {
	t.Parallel()
	c := startGuarded(t, 1)
	_, bots := c.as(0, api.NewToken{Name: "bots", Roles: []string{api.RoleAgent}})
	m := c.model(0, bots.Token)
	m.call("submit_task", `{"do":"review:backend","key":"k"}`)
	if x := m.call("hand_off", `{"me":"a","summary":"half of it"}`); word(x["code"]) != "bad_parameter" {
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
	if x := m.call("claim_task", `{"me":"b","wait":20}`); !strings.Contains(mustJSON(t, x["handoff"]), "half of it") {
		t.Errorf("%v", x)
	}
}

func mustJSON(t *testing.T, v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
