//go:build integration

package clustertest_test

import (
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// privateCases holds a step's name, its value, and the value that a ticket reads if that differs.
var privateCases = []struct{ name, value, shown string }{
	{"tool/a/!context", `{"changes":["secret"]}`, `""`},
	{"tool/a/!context~2", `{"changes":["secret"]}`, `""`},
	{"tool/a/!part/0f", `"c2VjcmV0"`, `""`},
	{"shop/guardrail/tool/a/b~2/!context", `{"changes":["secret"]}`, `""`},
	{"!part/0f", `"c2VjcmV0"`, `""`},
	{"tool/b", `{"result":[12345678901234567890,"x"],"changes":["secret"],"!private":["changes"]}`, `{"result":[12345678901234567890,"x"]}`},
	{"!tool:c", `{"result":{"output":1,"changes":["secret"]},"!private":["result.changes","result.output.x","absent.x"]}`, `{"result":{"output":1}}`},
	{"deep", `{"a":{"b":{"c":{"d":{"e":"secret"},"f":1}}},"!private":["a.b.c.d.e"]}`, `{"a":{"b":{"c":{"f":1}}}}`},
	{"graph.invoke:39200d1e8a8dbbb6/tool/c1@0123456789abcdef0123", `{"result":["msgpack","c2VjcmV0"],"size":8}`, `""`},
	{"chat/graph.stream:39200d1e8a8dbbb6~2/tool/@0123456789abcdef0123", `{"result":["msgpack","c2VjcmV0"]}`, `""`},
	{"graph.invoke:39200d1e8a8dbbb6/tool/c1@0123456789abcdef0123/!part:0123456789abcdef", `"c2VjcmV0"`, `""`},
	{"graph.invoke:39200d1e8a8dbbb6/!part:0123456789abcdef", `"c2VjcmV0"`, `""`},
	{"graph.invoke:39200d1e8a8dbbb6/!rest:0123456789abcdef", `"cmVzdWx0"`, ""},
	{"graph.invoke:39200d1e8a8dbbb6/tool/c1@0123456789abcdef0123/draft", `"mine"`, ""},
	{"graph.invoke:39200d1e8a8dbbb6/tool/c1@2", `{"result":"saved by TypeScript"}`, ""},
	{"tool/c1@0123456789abcdef0123", `"mine"`, ""},
	{"!part:0123456789abcdef", `"mine"`, ""},
	{"tool/a", `"Done!"`, ""},
	{"tool/own", `{"result":"Hi!","changes":["mine"]}`, ""},
	{"tool/a/context", `{"z":"Hi!","a":{"!private":["b"],"b":1}}`, ""},
	{"tool/a/!contextual", `{"!private":true}`, ""},
	{"!context", `"mine"`, ""},
	{"chat/!context~2", `"mine"`, ""},
	{"wow!context", `["!private"]`, ""},
	{"part/0f", `"cmVzdWx0"`, ""},
}

// valuesIn returns the values in the step events of a response, by the step's name.
func valuesIn(t *testing.T, events string) map[string]string {
	t.Helper()
	values := map[string]string{}
	for _, event := range strings.Split(events, "event: step\ndata: ")[1:] {
		line, _, _ := strings.Cut(event, "\n")
		var step api.Step
		if err := json.Unmarshal([]byte(line), &step); err != nil {
			t.Fatalf("event %s: %v", line, err)
		}
		values[step.Name] = string(step.Value)
	}
	return values
}

func TestTicketReadsNoSavedToolState(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		h := hold(c)
		for _, x := range privateCases {
			h.step(api.StepRequest{Name: x.name, Value: json.RawMessage(x.value)})
		}
		h.save("answer", "Hello!")
		h.complete()
		path := "/v1/tasks/" + h.id + "/stream"
		ticket := h.ticket(c.Admin, api.TicketRequest{})
		gateway := c.StartNode()
		c.Eventually("the gateway to be ready", func() error { return nodetest.Err(h.only(gateway).Task(t.Context(), h.id, 0)) })
		for _, n := range c.Nodes {
			body, err := io.ReadAll(h.open("GET", n.URL+path+"?ticket="+ticket.Ticket).Body)
			if err != nil || !strings.Contains(string(body), `{"step":"answer","text":"Hello!"}`) {
				t.Errorf("%s: a ticket reads %s, %v; want the answer's text", n.ID, body, err)
			}
			_, whole := n.Fetch("GET", path, c.AdminToken, "")
			byTicket := valuesIn(t, string(body))
			byToken := valuesIn(t, whole)
			for _, x := range privateCases {
				want := x.shown
				if want == "" {
					want = x.value
				}
				if byTicket[x.name] != want {
					t.Errorf("%s: a ticket reads step %q as %s, want %s", n.ID, x.name, byTicket[x.name], want)
				}
				if byToken[x.name] != x.value {
					t.Errorf("%s: a token reads step %q as %s, want %s", n.ID, x.name, byToken[x.name], x.value)
				}
			}
		}
	})
}
