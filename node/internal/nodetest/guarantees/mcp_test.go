package guarantees_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// postMCP sends one request in the newest protocol version, with or without the tasks extension, and
// returns the response.
func postMCP(c *nodetest.Cluster, i int, token, method, name, params string, tasks bool) string {
	c.T().Helper()
	can := "{}"
	if tasks {
		can = `{"extensions":{"io.modelcontextprotocol/tasks":{}}}`
	}
	body := `{"jsonrpc":"2.0","id":1,"method":"` + method + `","params":{"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":` + can + `},` + params + `}}`
	_, response := c.Nodes[i].Fetch("POST", "/mcp", token, body, "Accept", "application/json, text/event-stream",
		"MCP-Protocol-Version", "2026-07-28", "Mcp-Method", method, "Mcp-Name", name)
	if _, data, ok := strings.Cut(response, "data: "); ok {
		return data
	}
	return response
}

// A client that declares the tasks extension gets a task handle, which works on any node.
func TestMCPTasksExtension(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		bots, token := c.Nodes[0].ClientAs(api.NewToken{Name: "bots", Roles: []string{api.RoleAgent}})
		submit := func(key string, tasks bool) (handle struct {
			Result struct{ ResultType, TaskID, Status string }
		}) {
			got := postMCP(c, 0, token.Token, "tools/call", "submit_task", `"name":"submit_task","arguments":{"do":"review:backend","key":"`+key+`"}`, tasks)
			if err := json.Unmarshal([]byte(got), &handle); err != nil || tasks != (handle.Result.ResultType == "task") {
				t.Fatalf("%s: %v", got, err)
			}
			return handle
		}
		submit("none", false)
		id := submit("a", true).Result.TaskID
		get := func(id string) string { return postMCP(c, 1, token.Token, "tasks/get", id, `"taskId":"`+id+`"`, true) }
		if got := get(id); !strings.Contains(got, `"status":"working"`) || !strings.Contains(got, `"resultType":"complete"`) || strings.Contains(got, `"result":{"content"`) {
			t.Error(got)
		}
		if _, err := bots.Register(t.Context(), api.Manifest{AgentID: "b", Capabilities: []api.Capability{{Action: "review", Target: "*"}}}); err != nil {
			t.Fatal(err)
		}
		got, err := bots.Lease(t.Context(), api.LeaseRequest{AgentID: "b", Max: 2, WaitSeconds: 60})
		for err == nil && len(got.Tasks) < 2 {
			var more api.Leases
			more, err = bots.Lease(t.Context(), api.LeaseRequest{AgentID: "b", Max: 1, WaitSeconds: 60})
			got.Tasks = append(got.Tasks, more.Tasks...)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, x := range got.Tasks {
			if _, err := bots.Settle(t.Context(), "b", []api.Settlement{{TaskID: x.TaskID, Epoch: x.Epoch, Verdict: "complete", Result: json.RawMessage(`{"ok":true}`)}}); err != nil {
				t.Fatal(err)
			}
		}
		if got := get(id); !strings.Contains(got, `"status":"completed"`) || !strings.Contains(got, `"result":{"ok":true}`) {
			t.Error(got)
		}
		gone := submit("b", true).Result.TaskID
		if got := postMCP(c, 2, token.Token, "tasks/cancel", gone, `"taskId":"`+gone+`"`, true); !strings.Contains(got, `"resultType":"complete"`) {
			t.Error(got)
		}
		if got := get(gone); !strings.Contains(got, `"status":"cancelled"`) {
			t.Error(got)
		}
		for what, x := range map[string]struct{ got, want string }{
			"without the extension": {postMCP(c, 0, token.Token, "tasks/get", id, `"taskId":"`+id+`"`, false), "-32021"},
			"no task":               {get("nope"), "-32602"},
			"another's name":        {postMCP(c, 0, token.Token, "tasks/get", gone, `"taskId":"`+id+`"`, true), "-32020"},
			"a method of before":    {postMCP(c, 0, token.Token, "tasks/list", "", `"x":1`, true), "-32601"},
		} {
			if !strings.Contains(x.got, x.want) {
				t.Errorf("%s: %s, want %s", what, x.got, x.want)
			}
		}
	})
}
