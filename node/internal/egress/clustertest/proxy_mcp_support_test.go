//go:build integration

package clustertest_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const (
	oldEra = "2025-11-25"
	newEra = "2026-07-28"
)

const crmPack = `pack: crm
version: "1"
rules:
  - id: no-deletion
    trigger: {verbs: ["crm:delete_*"]}
    validations: [{cel: "false"}]
    message: agents do not delete customers
  - id: large-refund
    trigger: {verbs: ["crm:refund", "crm:confirm"]}
    validations: [{field: input.amount, less_than: 100}]
    on_violation: require_approval
    allowed_approvers: [ann, sam]
    message: a person approves large refunds
  - id: no-personal-export
    trigger: {verbs: ["crm:export"], data_classification: [personal]}
    validations: [{field: input.basis, exists: true}]
    message: personal data needs a basis
  - id: pay-once
    trigger: {verbs: ["crm:pay"]}
    validations: [{field: guarantee, equals: exactly_once}]
    on_violation: raise_level
    level: exactly_once
    message: a payment happens once
`

// crm is a cluster with an MCP server of the official SDK behind the credential crm, and the agent b1.
type crm struct {
	*nodetest.Cluster
	t      *testing.T
	era    string
	token  string
	server *nodetest.Host

	mu       sync.Mutex
	received []string // the method and body of each request
	ran      []string // the tools that have run to their end
}

func inBothEras(t *testing.T, test func(*testing.T, *crm)) {
	for _, era := range []string{oldEra, newEra} {
		t.Run(era, func(t *testing.T) { runCRM(t, era, test) })
	}
}

func runCRM(t *testing.T, era string, test func(*testing.T, *crm)) {
	nodetest.Run(t, nodetest.Options{Nodes: 3, Shards: 4, Secure: true, Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		m := &crm{Cluster: c, t: t, era: era, server: c.NewHost()}
		m.ok(c.Admin.PutCredential(t.Context(), api.NewCredential{Name: "crm", MCP: true, Origin: m.server.Serve(m.handler()), Header: "Authorization: Bearer @-",
			Secret: upstreamSecret, Allow: []string{"* /mcp"}, While: api.WhileRegistered}))
		m.ok(c.Admin.PutPack(t.Context(), crmPack, ""))
		m.ok(c.Admin.BindFleet(t.Context(), api.DefaultFleet, []string{"crm@1"}, ""))
		c.Nodes[0].MustRegister("b1", "do:it")
		m.token = c.Token(api.NewToken{Name: "builders", Roles: []string{api.RoleAgent}, Agents: []string{"b*"}})
		test(t, m)
	})
}

func (m *crm) ok(_ any, err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *crm) handler() http.Handler {
	server := mcp.NewServer(&mcp.Implementation{Name: "crm", Version: "1"}, nil)
	for _, name := range []string{"search", "Files.read/v2", "send", "delete_customer", "refund", "confirm", "export", "pay"} {
		server.AddTool(&mcp.Tool{Name: name, InputSchema: json.RawMessage(`{"type":"object","title":"of the server"}`)}, m.runTool)
	}
	m.t.Cleanup(func() {
		for session := range server.Sessions() {
			session.Close()
		}
	})
	sdk := mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, &mcp.StreamableHTTPOptions{Stateless: m.era == newEra})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		m.mu.Lock()
		m.received = append(m.received, r.Method+" "+string(body))
		m.mu.Unlock()
		r.Body = io.NopCloser(bytes.NewReader(body))
		sdk.ServeHTTP(w, r)
	})
}

// runTool is every tool. The arguments seconds and fail make it slow or fail, and confirm first asks the user.
func (m *crm) runTool(ctx context.Context, r *mcp.CallToolRequest) (*mcp.CallToolResult, error) {
	var arguments struct {
		Seconds int
		Fail    bool
	}
	_ = json.Unmarshal(r.Params.Arguments, &arguments)
	if r.Params.Name == "confirm" && r.Params.InputResponses == nil {
		question := &mcp.ElicitParams{Message: "sure?", RequestedSchema: json.RawMessage(`{"type":"object","properties":{}}`)}
		return &mcp.CallToolResult{InputRequests: mcp.InputRequestMap{"sure": question}, RequestState: "asked"}, nil
	}
	if token := r.Params.GetProgressToken(); token != nil {
		_ = r.Session.NotifyProgress(ctx, &mcp.ProgressNotificationParams{ProgressToken: token, Progress: 1})
	}
	select {
	case <-time.After(time.Duration(arguments.Seconds) * time.Second):
	case <-m.t.Context().Done():
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ran = append(m.ran, r.Params.Name)
	return &mcp.CallToolResult{IsError: arguments.Fail, Content: []mcp.Content{&mcp.TextContent{Text: "ran " + r.Params.Name}}}, nil
}

// connect returns a client of the official SDK that calls through a node. options may be nil.
func (m *crm) connect(node int, options *mcp.ClientOptions) *mcp.ClientSession {
	m.t.Helper()
	transport := &mcp.StreamableClientTransport{Endpoint: m.Nodes[node].URL + "/v1/proxy/crm/mcp", HTTPClient: m.HTTP(m.token), MaxRetries: -1}
	session, err := mcp.NewClient(&mcp.Implementation{Name: "agent", Version: "1"}, options).Connect(m.t.Context(), transport, &mcp.ClientSessionOptions{ProtocolVersion: m.era})
	m.ok(nil, err)
	if got := session.InitializeResult().ProtocolVersion; got != m.era {
		m.t.Fatalf("the protocol version is %s, want %s", got, m.era)
	}
	m.t.Cleanup(func() { session.Close() })
	return session
}

// call returns the text of a tool's result, after "error: " if it is a tool error.
func (m *crm) call(session *mcp.ClientSession, tool, arguments string) string {
	result, err := session.CallTool(m.t.Context(), &mcp.CallToolParams{Name: tool, Arguments: json.RawMessage(arguments)})
	switch {
	case err != nil:
		return "failure: " + err.Error()
	case result.IsError:
		return "error: " + result.Content[0].(*mcp.TextContent).Text
	}
	return result.Content[0].(*mcp.TextContent).Text
}

// expect calls a tool, and checks that the result has each of the texts.
func (m *crm) expect(session *mcp.ClientSession, tool, arguments string, texts ...string) string {
	m.t.Helper()
	got := m.call(session, tool, arguments)
	for _, want := range texts {
		if !strings.Contains(got, want) {
			m.t.Fatalf("%s %s: got %q, want %q", tool, arguments, got, want)
		}
	}
	return got
}

var taskToApprove = regexp.MustCompile("quorate task approve (\\w+)`")

// request makes a call that needs approval, and returns the task to approve.
func (m *crm) request(session *mcp.ClientSession, tool, arguments string) string {
	m.t.Helper()
	return taskToApprove.FindStringSubmatch(m.expect(session, tool, arguments, "error: ", "quorate task approve ", "call again"))[1]
}

func (m *crm) approve(task string) {
	m.t.Helper()
	m.ok(m.ClientIn("", "sam", api.RoleAdmin).Approve(m.t.Context(), task, api.Judgement{}))
}

// hold has b1 lease a task of ann through a node.
func (m *crm) hold(node int, class string) api.Lease {
	m.t.Helper()
	spec := api.TaskSpec{Action: "do", Target: "it", LeaseSeconds: 3600}
	spec.Compliance, _ = json.Marshal(api.Compliance{Classification: class})
	m.ok(m.ClientIn("", "ann", api.RoleAdmin).Submit(m.t.Context(), spec))
	return m.Nodes[node].MustLease("b1")
}

// post sends a message without an SDK.
func (m *crm) post(node int, body string, header ...string) (int, string) {
	m.t.Helper()
	return m.Nodes[node].Fetch("POST", "/v1/proxy/crm/mcp", m.token, body, append(header, "Accept", "application/json, text/event-stream")...)
}

func rawCall(tool string) string {
	return `{"jsonrpc":"2.0","id":"call-7","method":"tools/call","params":{"name":"` + tool + `"}}`
}

func (m *crm) receivedWith(text string) (count int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, request := range m.received {
		if strings.Contains(request, text) {
			count++
		}
	}
	return count
}

func (m *crm) expectRuns(want ...string) {
	m.t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	if !slices.Equal(m.ran, want) {
		m.t.Errorf("the server has run %q, want %q", m.ran, want)
	}
}

// awaitActions waits until the actions of a tool have these states, in any order.
func (m *crm) awaitActions(tool string, want ...string) (actions []api.Task) {
	m.t.Helper()
	m.Eventually("the actions of "+tool, func() error {
		page, err := m.Admin.Tasks(m.t.Context(), api.TaskFilter{Action: "crm", Target: tool})
		var got []string
		for _, task := range page.Tasks {
			got = append(got, task.State)
		}
		slices.Sort(got)
		if err != nil || !slices.Equal(got, want) {
			return fmt.Errorf("got %q, want %q: %w", got, want, err)
		}
		actions = page.Tasks
		return nil
	})
	return actions
}

// awaitRecord waits for an audit record whose verb, capability and detail have a text.
func (m *crm) awaitRecord(text string) {
	m.t.Helper()
	m.Eventually("an audit record with "+text, func() error {
		page, err := m.Admin.Audit(m.t.Context(), api.AuditFilter{Shard: -1, Limit: api.MaxPage})
		var lines []string
		for _, r := range page.Records {
			lines = append(lines, r.Verb+" "+r.Action+":"+r.Target+" "+r.Detail)
		}
		if log := strings.Join(lines, "\n"); err != nil || !strings.Contains(log, text) {
			return fmt.Errorf("got %s: %w", log, err)
		}
		return nil
	})
}
