//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable"
)

func TestBacklogSpendsItsBudgetOnToolCalls(t *testing.T) {
	inBothEras(t, func(t *testing.T, m *crm) {
		const backlog, perMinute = 30, 10
		m.allowCalls(perMinute)
		m.advanceToNextMinute()
		startDurable(t, m.Nodes[0].ClientWith(m.token), m.Go, func(ctx context.Context, _ any) (int, error) {
			p, err := durable.Proxy(ctx, "crm")
			if err != nil {
				return 0, err
			}
			transport := &mcp.StreamableClientTransport{Endpoint: p.BaseURL + "/mcp", HTTPClient: p.HTTPClient}
			session, err := mcp.NewClient(&mcp.Implementation{Name: "agent", Version: "1"}, nil).Connect(ctx, transport, &mcp.ClientSessionOptions{ProtocolVersion: m.era})
			if err != nil {
				return 0, err
			}
			defer session.Close()
			return durable.Do(ctx, "search", func(ctx context.Context) (int, error) {
				result, err := session.CallTool(ctx, &mcp.CallToolParams{Name: "search"})
				if err == nil && result.IsError {
					err = errors.New("the tool failed")
				}
				return 1, err
			})
		})
		var tasks []string
		for range backlog {
			tasks = append(tasks, m.Submit(stepsTask))
		}
		for want := perMinute; want <= backlog; want += perMinute {
			m.Advance(50 * time.Second)
			if got := m.receivedWith("tools/call"); got != want {
				t.Fatalf("minute %d: got %d tool calls in all, want %d", want/perMinute, got, want)
			}
			m.advanceToNextMinute()
		}
		for _, task := range tasks {
			m.AwaitState(task, "completed")
		}
		if opened, closed := m.receivedWith(`"initialize"`), m.receivedWith("DELETE"); closed != opened {
			t.Errorf("the server has opened %d sessions, and closed %d", opened, closed)
		}
	})
}

func rawRequest(method string) string {
	return `{"jsonrpc":"2.0","id":1,"method":"` + method + `"}`
}

// forwards reports whether a request reaches the server.
func (m *crm) forwards(method, body string, header ...string) bool {
	before := m.receivedWith("")
	m.Nodes[1].Fetch(method, "/v1/proxy/crm/mcp", m.token, body, append(header, "Accept", "application/json, text/event-stream")...)
	return m.receivedWith("") > before
}

func TestSpentBudgetAdmitsOnlyATasksHandshake(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		m.allowCalls(1)
		m.advanceToNextMinute()
		held := m.hold(0, "public")
		ofTask := []string{"X-Quorate-Task", held.TaskID}
		ofSession := []string{"X-Quorate-Task", held.TaskID, "Mcp-Session-Id", "s"}
		expect := func(want bool, method, body string, header ...string) {
			t.Helper()
			if got := m.forwards(method, body, header...); got != want {
				t.Errorf("%s %s with %q: forwarded: %t, want %t", method, body, header, got, want)
			}
		}
		expect(true, http.MethodPost, rawCall("search"), ofTask...)

		for method := range strings.FieldsSeq("initialize server/discover ping logging/setLevel tools/list prompts/list resources/list resources/templates/list") {
			expect(true, http.MethodPost, rawRequest(method), ofTask...)
		}
		expect(true, http.MethodDelete, "", ofSession...)

		for _, work := range []string{
			rawCall("search"), rawRequest("resources/read"), rawRequest("prompts/get"), rawRequest("completion/complete"),
			fmt.Sprintf("[%s,%s]", rawRequest("initialize"), rawCall("search")),
			rawRequest("initialize") + "\n" + rawCall("search"),
			`{"jsonrpc":"2.0","id":1,"method":"tools/call","method":"initialize","params":{"name":"search"}}`,
			`{"jsonrpc":"2.0","id":1,"method":"initialize","Method":"tools/call","params":{"name":"search"}}`,
		} {
			expect(false, http.MethodPost, work, ofTask...)
		}
		expect(false, http.MethodPost, rawCall("search"), append(ofTask, "Mcp-Method", "initialize")...)
		expect(false, http.MethodPost, rawRequest("initialize"), append(ofTask, "Mcp-Method", "tools/call")...)
		expect(false, http.MethodDelete, rawCall("search"), ofSession...)

		m.allowCalls(100)
		m.ok(m.Admin.PauseTasks(t.Context(), searchPause))
		expect(false, http.MethodPost, rawCall("search"), ofTask...)
		expect(false, http.MethodPost, rawCall("delete_customer"), ofTask...)
		m.allowCalls(1)

		m.Nodes[0].MustSettle("b1", held, api.VerdictComplete)
		m.Advance(5 * time.Second)
		expect(true, http.MethodDelete, "", ofSession...) // a suspended handler closes its client after the lease has ended
		expect(false, http.MethodPost, rawRequest("initialize"), ofTask...)
		expect(false, http.MethodPost, rawRequest("initialize"))
	})
}
