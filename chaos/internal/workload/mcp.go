package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/api"
)

const mcpTimeout = 15 * time.Second

// Bearer adds a token to every request.
type Bearer struct {
	*http.Transport
	Token string
}

// RoundTrip implements [http.RoundTripper].
func (b Bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+b.Token)
	return b.Transport.RoundTrip(r)
}

// mcpAgent calls tools with the official MCP client, and fails over between nodes.
type mcpAgent struct {
	http    *http.Client
	urls    []string
	next    int
	session *mcp.ClientSession
}

// runMCP claims and finishes one task at a time, as a model would.
func (w *Workload) runMCP(ctx context.Context) {
	m := &mcpAgent{http: w.httpClient(mcpTimeout), urls: w.admin.URLs()}
	m.http.Transport = Bearer{m.http.Transport.(*http.Transport), w.agentToken}
	defer m.http.CloseIdleConnections()
	defer m.disconnect()
	args := map[string]any{"me": poolMCP, "can": []string{action + ":" + poolMCP}, "wait": 1}
	for Sleep(ctx, pollInterval) {
		var claim struct {
			Lease string `json:"lease"`
			Input input  `json:"input"`
		}
		if m.call(ctx, "claim_task", args, &claim) != nil {
			continue
		}
		delete(args, "can")
		if claim.Lease == "" {
			w.returnLostClaims(ctx, m)
			continue
		}
		result, err := w.call(ctx, attempt{Key: claim.Input.Key, Agent: poolMCP})
		finish := map[string]any{"lease": claim.Lease, "outcome": "done", "result": result}
		if err != nil {
			finish = map[string]any{"lease": claim.Lease, "outcome": "failed", "error": err.Error()}
		}
		_ = m.call(ctx, "finish_task", finish, new(any)) // the cluster rejects this if the lease has ended
	}
}

// returnLostClaims ends the attempts whose claim_task response was lost. Otherwise their leases would last
// 15 minutes, which is longer than a run can wait.
func (w *Workload) returnLostClaims(ctx context.Context, m *mcpAgent) {
	page, _ := w.agent.Tasks(ctx, api.TaskFilter{AgentID: poolMCP, States: []string{"running"}}) // on failure, the next idle poll tries again
	for _, t := range page.Tasks {
		_ = m.call(ctx, "finish_task", map[string]any{"lease": fmt.Sprintf("%s.%d.%s", t.TaskID, t.Epoch, poolMCP), "outcome": "unknown"}, new(any))
	}
}

// call retries a tool call until it succeeds or fails with a permanent error.
func (m *mcpAgent) call(ctx context.Context, tool string, args map[string]any, out any) error {
	for {
		r, err := m.callOnce(ctx, tool, args)
		if err == nil && len(r.Content) > 0 {
			problem, _ := r.StructuredContent.(map[string]any)
			switch text, ok := r.Content[0].(*mcp.TextContent); {
			case ok && !r.IsError:
				return json.Unmarshal([]byte(text.Text), out)
			case ok && problem["retry"] == string(api.RetryNo):
				return errors.New(text.Text)
			}
		}
		m.disconnect()
		if !Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
}

func (m *mcpAgent) callOnce(ctx context.Context, tool string, args map[string]any) (r *mcp.CallToolResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, mcpTimeout)
	defer cancel()
	if m.session == nil {
		m.next++
		transport := &mcp.StreamableClientTransport{Endpoint: m.urls[m.next%len(m.urls)] + "/mcp", HTTPClient: m.http, MaxRetries: -1, DisableStandaloneSSE: true}
		if m.session, err = mcp.NewClient(&mcp.Implementation{Name: "chaos", Version: "1"}, nil).Connect(ctx, transport, nil); err != nil {
			return nil, err
		}
	}
	return m.session.CallTool(ctx, &mcp.CallToolParams{Name: tool, Arguments: args})
}

func (m *mcpAgent) disconnect() {
	if m.session != nil {
		_ = m.session.Close() // the session's node may be down
		m.session = nil
	}
}
