//go:build integration

package clustertest_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// start sends a text message with further fields, and does not wait for its task.
func (p *a2aCaller) start(id, fields string) nodetest.Object {
	return p.call("SendMessage", `{"message":{"messageId":"`+id+`","role":"ROLE_USER","parts":[{"text":"hi"}]`+fields+`},"configuration":{"returnImmediately":true}}`)
}

func TestSkillOfAMessage(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		p := newA2ACaller(c, 1, "")
		expect := func(id, fields, want string) {
			t.Helper()
			x := p.start(id, fields)
			if got := x.At("task.metadata.skill") + x.At("task.status.message.parts.0.text") + x.At("error.message"); !strings.HasSuffix(got, want) {
				t.Errorf("message %s: got %q, want %q", id, got, want)
			}
		}
		expect("1", "", "no agent is registered yet")
		c.Nodes[0].MustRegister("echo", "echo:*")
		expect("2", "", "echo:default")
		expect("3", `,"metadata":{"skill":"echo:*"}`, "echo:default")
		expect("4", `,"metadata":{"skill":"echo:*","target":"x"}`, "echo:x")
		expect("5", `,"metadata":{"skill":"tasks"}`, "echo:default")
		c.Nodes[0].MustRegister("critic", "review:go")
		expect("2", "", "echo:default") // resent
		expect("6", "", "the skills are echo:*, review:go")
		expect("6", `,"metadata":{"skill":"review"}`, "the skills are echo:*, review:go")
		expect("7", `,"contextId":"talk","metadata":{"skill":"review:go"}`, "review:go")
		expect("8", `,"contextId":"talk"`, "review:go")
		alone := c.Submit(api.TaskSpec{Action: "echo", Target: "alone"})
		expect("9", `,"contextId":"`+alone+`"`, "echo:alone")
		if x := p.call("ListTasks", `{"contextId":"`+alone+`","status":"TASK_STATE_UNSPECIFIED"}`); x.At("totalSize") != "2" {
			t.Errorf("the context of a task without a session: %v", x)
		}
		c.ExpectCode("invalid_fleet", nodetest.Err(c.Admin.PutFleet(t.Context(), api.Fleet{FleetID: "default", DefaultSkill: "review"})))
		c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(t.Context(), api.Fleet{FleetID: "default", DefaultSkill: "review:go"})))
		expect("10", "", "review:go")

		x := p.call("SendMessage", `{"message":{"messageId":"11","role":"ROLE_USER","parts":[{"text":"hi"}],"metadata":{"skill":"reveiw:go"}}}`)
		if !strings.HasPrefix(x.At("task.status.message.parts.0.text"), "No agent has the skill reveiw:go; the skills are echo:*, review:go.") {
			t.Errorf("a blocking message with a misspelt skill: %v", x)
		}
	})
}

// A task arrives over A2A and goes to a remote agent. Its trace context and both its parts get there, and the agent's progress comes back.
func TestTraceAndProgressCrossA2A(t *testing.T) {
	const trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		var received, says atomic.Value
		says.Store("reading")
		url, _ := c.Mock(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			b, _ := io.ReadAll(r.Body)
			task := fmt.Sprintf(`{"id":"r","status":{"state":"TASK_STATE_WORKING","message":{"parts":[{"text":%q}]}}}`, says.Load())
			switch {
			case r.Method == http.MethodGet:
				fmt.Fprintf(w, `{"name":"x","version":"1","supportedInterfaces":[{"url":"http://%s/rpc","protocolBinding":"JSONRPC","protocolVersion":"1.0"}],"skills":[{"id":"review"}]}`, r.Host)
			case strings.Contains(string(b), `"SendMessage"`):
				received.Store(r.Header.Get("Traceparent") + " " + r.Header.Get("Tracestate") + " " + string(b))
				fmt.Fprintf(w, `{"result":{"task":%s}}`, task)
			default:
				fmt.Fprintf(w, `{"result":%s}`, task)
			}
		}))
		c.ExpectCode("", nodetest.Err(c.Admin.AddRemoteAgent(t.Context(), api.NewRemoteAgent{AgentID: "far", URL: url})))
		pushes := c.NewReceiver()
		c.ExpectCode("", nodetest.Err(c.Leader(0).AllowHost(t.Context(), pushes.Host.IP(), "test")))
		c.Advance(time.Second) // followers check their local copy of the allowlist
		var sent nodetest.Object
		c.Nodes[1].FetchJSON("POST", "/a2a", `{"jsonrpc":"2.0","id":1,"method":"SendMessage","params":{"message":{"messageId":"m","role":"ROLE_USER",`+
			`"parts":[{"text":"only review"},{"data":{"pr":7}}]},"configuration":{"returnImmediately":true,"taskPushNotificationConfig":{"url":"`+pushes.URL+`"}}}}`,
			&sent, "Traceparent", trace, "Tracestate", "a=1")
		next := newA2ACaller(c, 2, "").updates("SubscribeToTask", `{"id":"`+sent.At("result.task.id")+`"}`)
		for _, want := range []string{"reading", "writing"} {
			says.Store(want)
			for u := next(); u.At("statusUpdate.status.message.parts.0.text")+u.At("task.status.message.parts.0.text") != want; u = next() {
				if u == nil {
					t.Fatal("the stream has ended")
				}
			}
		}
		c.Eventually("a push with the progress", func() error {
			if got := pushes.Deliveries(); len(got) == 0 || got[len(got)-1].At("task.status.message.parts.0.text") != "writing" {
				return fmt.Errorf("got %v", got)
			}
			return nil
		})
		if got := received.Load().(string); !strings.HasPrefix(got, trace+" a=1 ") || !strings.Contains(got, "only review") || !strings.Contains(got, `{"pr":7}`) {
			t.Errorf("the remote agent got %s", got)
		}
	})
}
