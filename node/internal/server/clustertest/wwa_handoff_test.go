//go:build integration

package clustertest_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestOnlyCompletedCompletesAHandoff(t *testing.T) {
	for status, want := range map[string]string{
		"completed": "completed", "failed": "failed", "not_done": "failed", "timeout": "failed", "partial": "failed",
		"released": "ready", "": "running", "error": "running",
	} {
		nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
			c.Register("sender", "review:*")
			id := c.Submit(api.TaskSpec{Action: "review", Target: "web", Description: "do not merge", RetryPolicy: &api.RetryPolicy{MaxRetries: new(int)}})
			c.Lease("sender")
			c.Register("receiver", "review:*")
			c.Post("/wwa/v1/handoff/receiver/request", `{"handoff_id":"h","task_id":"`+id+`","sender":{"agent_id":"sender"},"context":{"task_description":"half done"}}`)
			_, body := c.Post("/wwa/v1/handoff/sender/response", `{"handoff_id":"h","status":"accepted","receiver":{"agent_id":"receiver"}}`)
			if !strings.Contains(body, "do not merge") || !strings.Contains(body, "half done") {
				t.Fatalf("the receiver got %s", body)
			}
			code, body := c.Post("/wwa/v1/handoff/sender/complete", fmt.Sprintf(`{"handoff_id":"h","status":%q}`, status))
			if got := c.Task(id).State; got != want || (code == http.StatusOK) == (want == "running") {
				t.Errorf("status %q: task is %s, want %s; response %d %s", status, got, want, code, body)
			}
		})
	}
}

func TestCompletionReadsResultOrResults(t *testing.T) {
	for fields, want := range map[string]string{
		`"results":{"ok":true}`: "completed", `"result":{"ok":true}`: "completed", `"result":{"ok":true},"results":null`: "completed",
		`"result":{"ok":false},"results":{"ok":true}`: "running",
	} {
		nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
			c.Register("sender", "review:*")
			id := c.Submit(api.TaskSpec{Action: "review", Target: "web", Gate: []byte(`{"expression":"result.ok"}`)})
			c.Lease("sender")
			c.Register("receiver", "review:*")
			c.Post("/wwa/v1/handoff/receiver/request", `{"handoff_id":"h","task_id":"`+id+`","sender":{"agent_id":"sender"},"context":{"task_description":"half done"}}`)
			c.Post("/wwa/v1/handoff/sender/response", `{"handoff_id":"h","status":"accepted","receiver":{"agent_id":"receiver"}}`)
			code, body := c.Post("/wwa/v1/handoff/sender/complete", `{"handoff_id":"h","status":"completed",`+fields+`}`)
			if got := c.Task(id).State; got != want || (code == http.StatusOK) == (want == "running") {
				t.Errorf("%s: task is %s, want %s; response %d %s", fields, got, want, code, body)
			}
		})
	}
}
