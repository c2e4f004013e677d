//go:build integration

package clustertest_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const (
	eventStream = "text/event-stream"
	paidResult  = `"result":{"content":[{"type":"text","text":"paid"}]}`
	oldHandle   = `"result":{"task":{"taskId":"JOB","status":"working"}}`
	newHandle   = `"result":{"resultType":"task","taskId":"JOB","status":"working"}`
)

func rpcMessage(members string) string { return `{"jsonrpc":"2.0","id":"call-7",` + members + `}` }

// scriptedCRM has a server whose handler the test replaces. Payments need no approval.
type scriptedCRM struct {
	*crm
	script atomic.Pointer[http.HandlerFunc]
}

func runScriptedCRM(t *testing.T, test func(*testing.T, *scriptedCRM)) {
	runCRM(t, oldEra, func(t *testing.T, m *crm) {
		s := &scriptedCRM{crm: m}
		origin := m.NewHost().Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			(*s.script.Load())(w, r)
		}))
		m.ok(m.Admin.PutCredential(t.Context(), api.NewCredential{Name: "crm", MCP: true, Origin: origin, Header: "Authorization: Bearer @-",
			Secret: upstreamSecret, Allow: []string{"* /mcp"}, While: api.WhileRegistered, Replace: true}))
		m.ok(m.Admin.PutFleet(t.Context(), api.Fleet{FleetID: api.DefaultFleet, AutoApprove: []string{"crm:pay"}}))
		test(t, s)
	})
}

func (s *scriptedCRM) serve(h http.HandlerFunc) { s.script.Store(&h) }

func (s *scriptedCRM) answer(status int, contentType, body string) {
	s.serve(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", contentType)
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	})
}

// exchange checks that the server's response to a request arrives unchanged.
func (s *scriptedCRM) exchange(node int, request string, status int, response string) {
	s.t.Helper()
	s.answer(status, "application/json", response)
	if gotStatus, got := s.post(node, request); gotStatus != status || got != response {
		s.t.Errorf("%s: got %d %s, want %d %s", request, gotStatus, got, status, response)
	}
}

func (s *scriptedCRM) listen(node int, header ...string) (int, string) {
	return s.Nodes[node].Fetch("GET", "/v1/proxy/crm/mcp", s.token, "", append(header, "Accept", eventStream)...)
}

func (s *scriptedCRM) expectLatest(name, state string) api.Task {
	s.t.Helper()
	page, err := s.Admin.Tasks(s.t.Context(), api.TaskFilter{Action: "crm", Last: 1})
	s.ok(nil, err)
	if got := page.Tasks[0]; got.State != state || got.DeadLetter {
		s.t.Errorf("%s: the action is %s (%s, dead letter = %t), want %s", name, got.State, got.LastError, got.DeadLetter, state)
	}
	return page.Tasks[0]
}

func numberedCall(tool string, number int) string {
	return rpcMessage(fmt.Sprintf(`"method":"tools/call","params":{"name":%q,"arguments":{"number":%d}}`, tool, number))
}

func jobRequest(method, job string) string {
	return rpcMessage(fmt.Sprintf(`"method":%q,"params":{"taskId":%q}`, method, job))
}

func TestMCPJobSettlesItsActionAtAnyNode(t *testing.T) {
	runScriptedCRM(t, func(t *testing.T, s *scriptedCRM) {
		for i, x := range []struct{ handle, method, response, want string }{
			{oldHandle, "tasks/get", `"result":{"taskId":"JOB","status":"input_required"}`, "running"},
			{oldHandle, "tasks/get", `"result":{"taskId":"JOB","status":"failed"}`, "failed"},
			{oldHandle, "tasks/get", `"result":{"taskId":"JOB","status":"completed"}`, "completed"},
			{oldHandle, "tasks/result", paidResult, "completed"},
			{oldHandle, "tasks/result", `"result":{"isError":true}`, "failed"},
			{oldHandle, "tasks/result", `"error":{"code":7}`, "failed"},
			{oldHandle, "tasks/result", `"error":{"code":-32603}`, "unknown"},
			{oldHandle, "tasks/cancel", `"result":{"taskId":"JOB","status":"cancelled"}`, "unknown"},
			{oldHandle, "tasks/cancel", `"error":{"code":-32602}`, "running"},
			{oldHandle, "GET", `"method":"notifications/tasks/status","params":{"taskId":"JOB","status":"failed"}`, "failed"},
			{oldHandle, "GET", `"result":{"_meta":{"io.modelcontextprotocol/related-task":{"taskId":"JOB"}}}`, "completed"},
			{newHandle, "tasks/get", `"result":{"taskId":"JOB","status":"completed",` + paidResult + `}`, "completed"},
			{newHandle, "tasks/get", `"result":{"taskId":"JOB","status":"completed","result":{"isError":true}}`, "failed"},
			{newHandle, "tasks/get", `"error":{"code":-32603}`, "running"},
			{newHandle, "tasks/get", `"error":{"code":-32602}`, "unknown"},
			{newHandle, "tasks/cancel", `"result":{"resultType":"complete"}`, "running"},
			{newHandle, "subscriptions/listen", `"method":"notifications/tasks","params":{"taskId":"JOB","status":"completed","result":{}}`, "completed"},
		} {
			job := fmt.Sprint("job-", i)
			response := rpcMessage(strings.ReplaceAll(x.response, "JOB", job))
			s.exchange(0, numberedCall("pay", i), 200, rpcMessage(strings.ReplaceAll(x.handle, "JOB", job)))
			s.expectLatest(x.handle, "running")
			s.answer(200, eventStream, "data: "+response+"\n\n")
			switch x.method {
			case "GET":
				s.listen(1)
			case "subscriptions/listen":
				s.post(1, jobRequest(x.method, job))
			default:
				s.exchange(i%3, jobRequest(x.method, job), 200, response)
			}
			state := strings.Replace(x.want, "failed", "unknown", 1) // a failure may follow the effect of an exactly_once call
			if got := s.expectLatest(x.method+" "+response, state).LastError; strings.Contains(got, "task failed") != (x.want == "failed") {
				t.Errorf("%s %s: got the error %q, want the outcome %s", x.method, response, got, x.want)
			}
		}
		if _, body := s.post(2, numberedCall("pay", 0)); !strings.Contains(body, "in progress") {
			t.Errorf("repeating a running job: got %s, want a refusal", body)
		}
	})
}

func TestMCPJobOutlastsItsNodeWhileItIsPolled(t *testing.T) {
	if testing.Short() {
		t.Skip("slow") // simulates an hour
	}
	runScriptedCRM(t, func(t *testing.T, s *scriptedCRM) {
		for _, tool := range []string{"search", "send", "pay"} {
			s.exchange(0, rawCall(tool), 200, rpcMessage(strings.ReplaceAll(newHandle, "JOB", tool)))
		}
		for shard := range uint32(5) {
			s.TransferLeader(shard, s.Nodes[0])
		}
		s.Nodes[0].Kill()
		poll := func(job, status string) {
			s.Nodes[1].MustRegister("b1", "do:it")
			s.exchange(1, jobRequest("tasks/get", job), 200, rpcMessage(fmt.Sprintf(`"result":{"taskId":%q,"status":%q}`, job, status)))
		}
		s.Advance(31 * time.Minute)
		poll("search", "working")
		s.Advance(31 * time.Minute)
		s.awaitActions("search", "running")
		s.awaitActions("pay", "unknown")
		if got := s.awaitActions("send", "failed")[0]; got.DeadLetter || !strings.Contains(got.LastError, "outcome is unknown") {
			t.Errorf("an abandoned job: got %q and dead letter = %t, want an unknown outcome and false", got.LastError, got.DeadLetter)
		}
		for _, tool := range []string{"search", "pay"} {
			poll(tool, "completed")
			s.awaitActions(tool, "completed")
		}
	})
}

func TestMCPJobOutlastsItsCallingTask(t *testing.T) {
	runScriptedCRM(t, func(t *testing.T, s *scriptedCRM) {
		creator := s.hold(0, "personal")
		for _, tool := range []string{"search", "send"} {
			s.exchange(1, numberedCall(tool, 1), 200, rpcMessage(strings.ReplaceAll(oldHandle, "JOB", tool)))
		}
		s.Nodes[0].MustSettle("b1", creator, api.VerdictComplete)
		s.ok(s.Admin.Cancel(t.Context(), s.awaitActions("send", "running")[0].TaskID, ""))
		s.ExpectCode("bad_state", nodetest.Err(s.Admin.Erase(t.Context(), creator.TaskID, "request 7")))
		for tool, want := range map[string]string{"search": "failed", "send": "cancelled"} {
			s.exchange(2, jobRequest("tasks/result", tool), 200, rpcMessage(`"result":{"isError":true}`))
			s.awaitActions(tool, want)
		}
		s.ok(s.Admin.Erase(t.Context(), creator.TaskID, "request 7"))
		if got := s.awaitActions("search", "failed")[0]; !got.Erased || len(got.Input) > 0 {
			t.Errorf("got %+v, want an erased action", got)
		}
	})
}

func TestMCPFailedPollDoesNotClaimThatNoToolRan(t *testing.T) {
	runScriptedCRM(t, func(t *testing.T, s *scriptedCRM) {
		s.answer(503, "text/plain", "down")
		for method, want := range map[string]string{"ping": "outage", "tasks/get": ""} {
			response, err := s.HTTP(s.token).Post(s.Nodes[0].URL+"/v1/proxy/crm/mcp", "application/json", strings.NewReader(jobRequest(method, "a")))
			s.ok(nil, err)
			response.Body.Close()
			if got := response.Header.Get("Quorate-Wait"); got != want {
				t.Errorf("%s: Quorate-Wait is %q, want %q", method, got, want)
			}
		}
	})
}

func TestMCPErrorBeforeExecutionKeepsTheApproval(t *testing.T) {
	runScriptedCRM(t, func(t *testing.T, s *scriptedCRM) {
		_, refusal := s.post(0, rpcMessage(`"method":"tools/call","params":{"name":"refund","task":{}}`))
		if !strings.Contains(refusal, `"error":{"code":-32000`) {
			t.Errorf("a call that expects a task handle: got %s, want a JSON-RPC error", refusal)
		}
		s.approve(taskToApprove.FindStringSubmatch(refusal)[1])
		for _, x := range [][2]string{{"refund", "failed"}, {"pay", "unknown"}} {
			tool, afterFailure := x[0], x[1]
			s.exchange(0, rawCall(tool), 400, "no such session")
			s.exchange(1, rawCall(tool), 400, "")
			s.exchange(2, rawCall(tool), 400, rpcMessage(`"error":{"code":-32000}`))
			for _, code := range []string{"-32700", "-32600", "-32601", "-32020", "-32021", "-32022", "-32042"} {
				s.exchange(1, rawCall(tool), 200, rpcMessage(`"error":{"code":`+code+`}`))
				s.expectLatest(tool+" "+code, "ready")
			}
			s.exchange(1, rawCall(tool), 200, rpcMessage(`"error":{"code":-32602}`))
			s.expectLatest("an error that can follow execution", afterFailure)
		}
		s.answer(504, "application/json", `{"error":{"code":504}}`)
		s.post(1, numberedCall("pay", 2))
		if got := s.expectLatest("a gateway's timeout", "unknown").LastError; !strings.Contains(got, "outcome is unknown") {
			t.Errorf("a gateway's timeout: got the error %q, want an unknown outcome", got)
		}
	})
}

func TestMCPProxyResumesAStreamThatTheServerCloses(t *testing.T) {
	runScriptedCRM(t, func(t *testing.T, s *scriptedCRM) {
		s.serve(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", eventStream)
			fmt.Fprint(w, map[string]string{
				"POST s ": "id: 1\nretry: 3000\ndata:\n\n",
				"GET s 1": "id: 2\ndata:\n\nid: 3\ndata: {\"truncated",
				"GET s 2": ": " + upstreamSecret + "\nid: 3\ndata: " + rpcMessage(paidResult) + "\n\n",
			}[r.Method+" "+r.Header.Get("Mcp-Session-Id")+" "+r.Header.Get("Last-Event-ID")])
		})
		began := time.Now()
		_, body := s.post(0, rawCall("pay"), "Mcp-Session-Id", "s")
		if !strings.Contains(body, "paid") || strings.Contains(body, "truncated") || strings.Contains(body, upstreamSecret) {
			t.Errorf("got %q, want the result, without the truncated event and the secret", body)
		}
		if took := time.Since(began); took < 6*time.Second {
			t.Errorf("two reconnections took %s, want the server's 3 s for each", took)
		}
		s.expectLatest("resumed", "completed")

		for status, want := range map[int]int64{404: 1, 503: 5} {
			var tries atomic.Int64
			s.serve(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Content-Type", eventStream)
				if r.Method == "GET" {
					tries.Add(1)
					w.WriteHeader(status)
				}
				fmt.Fprint(w, "id: 1\ndata:\n\n")
			})
			s.post(0, numberedCall("pay", status))
			s.expectLatest(fmt.Sprint("GET has status ", status), "unknown")
			if tries.Load() != want {
				t.Errorf("status %d: got %d tries, want %d", status, tries.Load(), want)
			}
		}
	})
}

// interrupt starts a call at the first node, and leaves after the first event. It returns the event's ID.
func (s *scriptedCRM) interrupt(tool string, before func()) string {
	s.serve(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", eventStream)
		if r.Header.Get("Last-Event-ID") == "a~1" {
			fmt.Fprint(w, "id: a~2\ndata: "+rpcMessage(paidResult)+"\n\n")
			return
		}
		if r.Method == "GET" {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		fmt.Fprint(w, "id: a~1\ndata:\n\n")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})
	response, err := s.HTTP(s.token).Post(s.Nodes[0].URL+"/v1/proxy/crm/mcp", "application/json", strings.NewReader(rawCall(tool)))
	s.ok(nil, err)
	defer response.Body.Close()
	line, err := bufio.NewReader(response.Body).ReadString('\n')
	s.ok(nil, err)
	before()
	return strings.TrimSpace(strings.TrimPrefix(line, "id:"))
}

func TestMCPClientResumesACallAtAnotherNode(t *testing.T) {
	runScriptedCRM(t, func(t *testing.T, s *scriptedCRM) {
		resume := func(name, id string) {
			s.Advance(10 * time.Second)
			if status, body := s.listen(1, "Last-Event-ID", id); !strings.Contains(body, "paid") {
				t.Errorf("%s: got %d %s, want the result", name, status, body)
			}
			s.expectLatest(name, "completed")
		}
		id := s.interrupt("search", func() {})
		s.listen(2, "Last-Event-ID", id, "Mcp-Session-Id", "another")
		s.expectLatest("the same event ID in another session", "running")
		resume("after a disconnection", id)
		resume("a second time", id)

		id = s.interrupt("pay", func() {})
		script := *s.script.Load()
		s.answer(404, "text/plain", "no such session")
		s.listen(2, "Last-Event-ID", id) // does not mean that the call was rejected
		s.Advance(2 * time.Minute)
		s.expectLatest("abandoned", "unknown")
		s.serve(script)
		resume("late", id)

		resume("after a node's failure", s.interrupt("send", s.Nodes[0].Kill))
	})
}

func TestMCPServerReachesTheClientOutsideACall(t *testing.T) {
	runScriptedCRM(t, func(t *testing.T, s *scriptedCRM) {
		server := mcp.NewServer(&mcp.Implementation{Name: "crm", Version: "1"}, nil)
		s.ok(s.Admin.PutCredential(t.Context(), api.NewCredential{Name: "crm", MCP: true, Header: "Authorization: Bearer @-", Secret: upstreamSecret,
			Origin: s.NewHost().Serve(mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, nil)),
			Allow:  []string{"* /mcp"}, While: api.WhileRegistered, Replace: true}))
		s.connect(1, nil)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		answered := 0
		for session := range server.Sessions() {
			defer session.Close()
			//lint:ignore SA1019 servers of earlier revisions still request roots
			s.ok(session.ListRoots(ctx, nil))
			answered++
		}
		began := time.Now()
		s.Nodes[1].Stop()
		if took := time.Since(began); answered != 1 || took > 20*time.Second {
			t.Errorf("%d clients answered and the node stopped in %s, want 1 and no wait for the idle stream", answered, took)
		}
	})
}

func TestMCPGetIsOnlyForAllowedStreams(t *testing.T) {
	runScriptedCRM(t, func(t *testing.T, s *scriptedCRM) {
		s.answer(200, "application/json", `["Jo Doe"]`)
		if status, body := s.listen(0); status != 405 || strings.Contains(body, "Jo Doe") {
			t.Errorf("a document: got %d %s, want 405", status, body)
		}
		s.answer(200, eventStream, ":\n\n")
		s.ok(s.Admin.PutCredential(t.Context(), api.NewCredential{Name: "crm", Allow: []string{"POST /mcp"}}))
		if status, body := s.listen(0); status != 405 || !strings.Contains(body, "does not allow GET") {
			t.Errorf("without a rule for GET: got %d %s, want 405 with the reason", status, body)
		}
	})
}

func TestMCPListOmitsToolsThatAreAlwaysDenied(t *testing.T) {
	runScriptedCRM(t, func(t *testing.T, s *scriptedCRM) {
		s.hold(0, "personal")
		const kept = `{"name":"refund"},{"name":"export"},{"name":"pay"}`
		list := rpcMessage(`"result":{"tools":[{"name":"delete_customer"},` + kept + `],"nextCursor":"2"}`)
		for contentType, body := range map[string]string{"application/json": list, eventStream: "data: " + list + "\r\n\r\n"} {
			s.answer(200, contentType, body)
			if _, got := s.post(1, rpcMessage(`"method":"tools/list"`)); !strings.Contains(got, "["+kept+"]") || !strings.Contains(got, `"nextCursor":"2"`) {
				t.Errorf("%s: got %s, want the tools %s and the cursor", contentType, got, kept)
			}
		}
	})
}
