package guarantees_test

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/quorate/quorate/node/internal/nodetest"
)

func callA2A(t *testing.T, n *nodetest.Node, method, params string) (response nodetest.Object) {
	t.Helper()
	request := `{"jsonrpc":"2.0","id":1,"method":"` + method + `","params":` + params + `}`
	status, body := n.Fetch(http.MethodPost, "/a2a", "", request, "A2A-Version", "1.0")
	if err := json.Unmarshal([]byte(body), &response); err != nil || response.At("error.code") != "" {
		t.Fatalf("%s: %d %s", method, status, body)
	}
	return response
}

func TestA2AMessageBecomesATask(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("reviewer", "review:backend")
		message := `{"messageId":"m1","role":"ROLE_USER","parts":[{"text":"review this"}],"metadata":{"skill":"review:backend"}}`
		sent := callA2A(t, c.Nodes[0], "SendMessage", `{"message":`+message+`,"configuration":{"returnImmediately":true}}`)
		l := c.Lease("reviewer")
		if id := sent.At("result.task.id"); l.TaskID != id {
			t.Fatalf("leased %s, want the message's task %s", l.TaskID, id)
		}
		c.Nodes[1].MustComplete("reviewer", l, `"approved"`)

		task := callA2A(t, c.Nodes[2], "GetTask", `{"id":"`+l.TaskID+`"}`)
		if task.At("result.status.state") != "TASK_STATE_COMPLETED" || task.At("result.artifacts.0.parts.0.text") != "approved" {
			t.Errorf("got %v, want a completed task with the text approved", task)
		}
	})
}
