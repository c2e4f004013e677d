package scriptmodel

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

// vendors holds the same conversation in each API's format.
var vendors = []struct{ path, body, tool, limit string }{
	{"/claude/v1/messages", `{"stream":true,"tools":[{"name":"Bash"}],"messages":[{"role":"user","content":"Fix it"},
		{"role":"assistant","content":[{"type":"tool_use","name":"run","input":{}}]},
		{"role":"user","content":[{"type":"tool_result","content":[{"type":"text","text":"{}"}]}]}]}`,
		`"name":"Bash"`, "rate_limit_error"},
	{"/codex/v1/responses", `{"tools":[{"name":"exec_command"}],"input":[{"role":"user","content":[{"text":"Fix it"}]},
		{"type":"function_call","name":"run","arguments":"{}"},{"type":"function_call_output","output":"{}"}]}`,
		`"name":"exec_command"`, "usage_limit_reached"},
	{"/gemini/v1beta/models/m:streamGenerateContent", `{"tools":[{"functionDeclarations":[{"name":"run_shell_command"}]}],
		"contents":[{"role":"user","parts":[{"text":"Fix it"}]},{"role":"model","parts":[{"functionCall":{"name":"run","args":{}}}]},
		{"role":"user","parts":[{"functionResponse":{"name":"run","response":{}}}]}]}`,
		`"name":"run_shell_command"`, "PerDay"},
}

func TestOneScriptServesAllVendors(t *testing.T) {
	for _, v := range vendors {
		var seen []Request
		post := func(body string, reply Reply, status int, want string) {
			s := Server{Script: func(_ context.Context, r Request) Reply { seen = append(seen, r); return reply }}
			w := httptest.NewRecorder()
			s.ServeHTTP(w, httptest.NewRequest(http.MethodPost, v.path, strings.NewReader(body)))
			if w.Code != status || !strings.Contains(w.Body.String(), want) {
				t.Errorf("%s: got %d %s, want %d with %s", v.path, w.Code, w.Body, status, want)
			}
		}
		post(`{}`, Reply{}, http.StatusOK, `"{}"`)
		post(`{`, Reply{}, http.StatusBadRequest, "JSON")
		if len(seen) > 0 {
			t.Errorf("%s: the script saw an auxiliary or a malformed request", v.path)
		}
		post(v.body, Reply{Shell: "ls"}, http.StatusOK, v.tool)
		post(v.body, Reply{LimitSeconds: 60}, http.StatusTooManyRequests, v.limit)
		want := []Message{{User, "Fix it"}, {Call, "run {}"}, {Result, "{}"}}
		if len(seen) != 2 || !slices.Equal(seen[0].Messages, want) || !strings.HasPrefix(v.path, "/"+seen[0].Account+"/") {
			t.Errorf("%s: the script saw %+v", v.path, seen)
		}
	}
}
