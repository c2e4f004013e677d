package mcpwire

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

func toolCall(params string) string {
	return `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":` + params + `}`
}

var accepted = map[string]Kind{
	toolCall(`{"name":"a.b/C","arguments":{"x":{"k":1},"y":{"k":"\":"}}}`):                 ToolCall,
	toolCall(`{"name":"a","arguments":null,"_meta":{},"requestState":"s"}`):                ToolCall,
	`{"jsonrpc":"2.0","id":"x","m\u0065thod":"tools\/call","params":{"name":"a"}}`:         ToolCall,
	` {"jsonrpc":"2.0","id":-1,"method":"tools/list"} `:                                    Request,
	`{"jsonrpc":"2.0","id":1,"method":"subscriptions/listen"}`:                             Signal,
	`{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":1}}`:        Signal,
	`{"jsonrpc":"2.0","id":1,"result":{"method":"tools/call"}}`:                            Signal,
	`{"jsonrpc":"2.0","id":null,"error":{"code":-32700,"message":"it is not valid JSON"}}`: Signal,
}

var refused = map[string]string{
	``:                                       "one JSON value",
	`null`:                                   "not a JSON object",
	`[` + toolCall(`{"name":"a"}`) + `]`:     "batches",
	toolCall(`{"name":"a"}`) + `{}`:          "one JSON value",
	toolCall("{\"name\":\"\xff\"}"):          "one JSON value",
	toolCall(`{"name":"a","n\u0061me":"b"}`): "twice",
	toolCall(`{"name":"a","arguments":{"to":[{"n":1,"n" :2}]}}`):     "twice",
	toolCall(`{"name":"a","Name":"b"}`):                              `"Name"`,
	toolCall(`{"name":"a","argumentſ":{}}`):                          `"argumentſ"`,
	toolCall(`{"name":"a","arguments":"{}"}`):                        "not an object",
	toolCall(`{"name":["a"]}`):                                       "no name",
	toolCall(`["a",{}]`):                                             "no name",
	`{"jsonrpc":"2.0","method":"tools/call","params":{"name":"a"}}`:  "no id",
	`{"jsonrpc":"2.0","id":null,"method":"tools/call"}`:              "neither",
	`{"jsonrpc":"2.0","id":1,"method":"ping","Method":"tools/call"}`: `"Method"`,
	`{"jsonrpc":"2.0","id":1,"result":{},"METHOD":"tools/call"}`:     `"METHOD"`,
	`{"jsonrpc":"2.0","id":1,"result":{},"method":"ping"}`:           `"result"`,
	`{"jsonrpc":"2.0","id":1,"method":"Tools/Call"}`:                 "unknown",
	`{"jsonrpc":"2.0","id":1,"method":null}`:                         "unknown",
	`{"jsonrpc":"2.0","method":"notifications/run"}`:                 "unknown",
	`{"jsonrpc":"2.0","id":1,"method":"notifications/initialized"}`:  "unknown",
	`{"jsonrpc":"2.0","id":1}`:                                       "exactly one",
	`{"id":1,"method":"ping"}`:                                       "jsonrpc",
}

func TestParse(t *testing.T) {
	for body, want := range accepted {
		if m, err := Parse([]byte(body)); err != nil || m.Kind != want {
			t.Errorf("%s: got kind %d and %v, want kind %d", body, m.Kind, err, want)
		}
	}
	for body, want := range refused {
		if _, err := Parse([]byte(body)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", body, err, want)
		}
	}
}

func TestKeyLimit(t *testing.T) {
	const enclosingKeys = 6
	for keys, fits := range map[int]bool{MaxKeys - enclosingKeys: true, MaxKeys - enclosingKeys + 1: false} {
		var arguments []string
		for i := range keys {
			arguments = append(arguments, fmt.Sprintf(`"%d":0`, i))
		}
		if _, err := Parse([]byte(toolCall(`{"name":"a","arguments":{` + strings.Join(arguments, ",") + `}}`))); (err == nil) != fits {
			t.Errorf("%d arguments: got %v, want accepted = %t", keys, err, fits)
		}
	}
}

func TestCheckHeaders(t *testing.T) {
	m := Message{Method: "tools/call", Name: "grüßen"}
	for _, x := range []struct {
		name   string
		values []string
		ok     bool
	}{
		{"Mcp-Method", []string{"tools/call"}, true},
		{"Mcp-Name", []string{"=?base64?Z3LDvMOfZW4=?="}, true},
		{"Content-Type", []string{"application/json; charset=UTF-8"}, true},
		{"Mcp-Method", []string{"ping"}, false},
		{"Mcp-Method", []string{"tools/call", "ping"}, false},
		{"Mcp_name", []string{"other"}, false},
		{"Content-Encoding", []string{"gzip"}, false},
		{"Content-Type", []string{"application/json; charset=utf-7"}, false},
		{"Content-Type", []string{"application/x-www-form-urlencoded"}, false},
		{"Content-Type", nil, false},
	} {
		h := http.Header{"Content-Type": {"application/json"}}
		h[x.name] = x.values
		if err := m.CheckHeaders(h); (err == nil) != x.ok {
			t.Errorf("%s %q: got %v, want accepted = %t", x.name, x.values, err, x.ok)
		}
	}
}

// A lenient parser, which ignores case and takes the last of two keys, finds the same call in every accepted message.
func FuzzParse(f *testing.F) {
	for body := range accepted {
		f.Add([]byte(body))
	}
	for body := range refused {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		m, err := Parse(body)
		if err != nil {
			return
		}
		var message struct {
			Method string
			Params json.RawMessage
		}
		if err := json.Unmarshal(body, &message); err != nil || message.Method != m.Method || (m.Kind == ToolCall) != (m.Method == "tools/call") {
			t.Fatalf("got %+v, but the lenient parser has %q and %v", m, message.Method, err)
		}
		if m.Kind != ToolCall {
			return
		}
		var params struct {
			Name      string
			Arguments *json.RawMessage
		}
		err = json.Unmarshal(message.Params, &params)
		arguments := "{}"
		if params.Arguments != nil {
			arguments = string(*params.Arguments)
		}
		if err != nil || params.Name != m.Name || arguments != string(m.Arguments) {
			t.Fatalf("got %q with %s, but the lenient parser has %q with %s and %v", m.Name, m.Arguments, params.Name, arguments, err)
		}
	})
}
