//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestTraceContextCrossesMCP(t *testing.T) {
	const header, meta = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", "00-1af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		m := connectMCP(c, 0, "")
		for do, x := range map[string][2]string{"a:header": {`{}`, header + " h=1"}, "a:meta": {`{"traceparent":"` + meta + `","tracestate":"m=1"}`, meta + " m=1"}} {
			c.Nodes[0].Fetch("POST", "/mcp", "", `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"submit_task","arguments":{"do":"`+do+`","key":"`+do+`"},"_meta":`+x[0]+`}}`,
				"Accept", "application/json, text/event-stream", "Content-Type", "application/json", "Traceparent", header, "Tracestate", "h=1")
			if got := m.call("claim_task", `{"me":"`+do[2:]+`","can":["`+do+`"],"wait":5}`); stringOf(got["traceparent"])+" "+stringOf(got["tracestate"]) != x[1] || got["context"] != nil {
				t.Errorf("%s: %v", do, got)
			}
		}
	})
}

func TestProgressCrossesMCP(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		agent := connectMCP(c, 0, "")
		task := `{"task_id":"` + stringOf(agent.call("submit_task", `{"do":"a:b","key":"k"}`)["task_id"]) + `"}`
		lease := stringOf(agent.call("claim_task", `{"me":"w","can":["a:b"],"wait":5}`)["lease"])
		agent.call("report_progress", `{"lease":"`+lease+`","note":"half"}`)
		for _, tool := range []string{"status", "await_task"} {
			if got := agent.call(tool, task); got["progress"] != "half" {
				t.Errorf("%s: %v", tool, got)
			}
		}
		notes := make(chan string, 8)
		waiter, err := sdk.NewClient(&sdk.Implementation{Name: "test", Version: "1"}, &sdk.ClientOptions{
			ProgressNotificationHandler: func(_ context.Context, r *sdk.ProgressNotificationClientRequest) { notes <- r.Params.Message },
		}).Connect(t.Context(), &sdk.StreamableClientTransport{Endpoint: c.Nodes[0].URL + "/mcp", HTTPClient: c.HTTP(""), DisableStandaloneSSE: true}, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer waiter.Close()
		go func() {
			defer close(notes)
			if _, err := waiter.CallTool(t.Context(), &sdk.CallToolParams{Name: "await_task", Arguments: json.RawMessage(task), Meta: sdk.Meta{"progressToken": "p"}}); err != nil {
				t.Error(err)
			}
		}()
		first := <-notes
		agent.call("report_progress", `{"lease":"`+lease+`","note":"nearly"}`)
		if second := <-notes; first != "half" || second != "nearly" {
			t.Errorf("notifications %q and %q", first, second)
		}
		agent.call("finish_task", `{"lease":"`+lease+`","outcome":"done"}`)
		if extra, open := <-notes; open {
			t.Errorf("a further notification: %q", extra)
		}
	})
}
