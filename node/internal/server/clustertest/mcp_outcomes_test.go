//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var oneNode = nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) { cfg.AutoApprove = []string{"*"} }}

type handle struct {
	TaskID string `json:"task_id"`
	Lease  string `json:"lease"`
}

// call calls a tool with the members of its argument object, and checks its result for substrings.
func call(t *testing.T, c *nodetest.Cluster, tool, args string, want ...string) handle {
	t.Helper()
	_, body := c.Post("/mcp", fmt.Sprintf(`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":%q,"arguments":{%s}}}`, tool, args))
	_, data, _ := strings.Cut(body, "data: ")
	var response struct {
		Result struct{ StructuredContent handle }
	}
	if err := json.Unmarshal([]byte(data), &response); err != nil {
		t.Fatalf("%s: %v: %s", tool, err, body)
	}
	for _, w := range want {
		if !strings.Contains(data, w) {
			t.Errorf("%s {%s}: no %s in %s", tool, args, w, data)
		}
	}
	return response.Result.StructuredContent
}

func TestClaimReturnsTheWholeTask(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Submit(api.TaskSpec{Action: "review", Target: "web", Description: "do not merge", Input: []byte(`{"pr":7}`),
			Context: []byte(`{"team":"web"}`), SessionID: "sprint", IdempotencyKey: "pr-7"})
		const claim = `"me":"worker","can":["review:*"],"wait":5`
		whole := []string{id, "do not merge", `{"pr":7}`, `{"team":"web"}`, "sprint", "pr-7", `"attempt":1`}
		call(t, c, "claim_task", claim, whole...)
		h := call(t, c, "claim_task", claim, append(whole, `"again":true`)...)
		call(t, c, "report_progress", `"lease":"`+h.Lease+`","checkpoint":{"files":3}`, "until")
		call(t, c, "finish_task", `"lease":"`+h.Lease+`","outcome":"release","retry_after_seconds":20`, "returns to the queue")
		call(t, c, "claim_task", claim, "no task is available")
		c.Advance(20 * time.Second)
		h = call(t, c, "claim_task", claim, append(whole, `{"files":3}`)...)

		const successor = `"me":"successor","can":["review:*"],"wait":5`
		call(t, c, "claim_task", successor, "no task is available")
		call(t, c, "hand_off", `"lease":"`+h.Lease+`","to":"successor","summary":"use TOKEN=abc"`, "state")
		call(t, c, "claim_task", successor, append(whole, "use TOKEN=[redacted]")...)
	})
}

func TestEffectRepeatsOnlyWhenNotDone(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		for i, x := range []struct{ report, says, then string }{
			{`"outcome":"done"`, "completed", "done"},
			{`"outcome":"failed"`, "do not do it again", "unknown"},
			{`"outcome":"unknown"`, "do not do it again", "unknown"},
			{`"outcome":"release"`, "do not do it again", "unknown"},
			{`"outcome":"not_done"`, "call declare_effect", "go"},
			{`"outcome":"release","not_done":true`, "call declare_effect", "go"},
			{`"outcome":"done","not_done":true`, `"isError":true`, "in_progress"},
			{`"outcome":"timeout"`, "bad_parameter", "in_progress"},
			{`"result":{}`, "bad_parameter", "in_progress"},
		} {
			effect := fmt.Sprintf(`"do":"deploy:web","key":"v%d"`, i)
			h := call(t, c, "declare_effect", `"me":"first",`+effect, `"decision":"go"`)
			call(t, c, "finish_task", `"lease":"`+h.Lease+`",`+x.report, x.says)
			c.Advance(3 * time.Second)
			call(t, c, "declare_effect", `"me":"second",`+effect, `"decision":"`+x.then+`"`)
			if id := c.Task(h.TaskID).VerifyTaskID; id != "" {
				t.Errorf("%s: nobody asked for verify task %s", x.report, id)
			}
		}
	})
}

func TestVerifierOfAnEffect(t *testing.T) {
	declare := func(t *testing.T, c *nodetest.Cluster, args, want string) {
		t.Helper()
		h := call(t, c, "declare_effect", `"me":"worker","do":"deploy:web",`+args, `"decision":"go"`)
		if got := string(c.Task(h.TaskID).Verify); got != want {
			t.Errorf("%s: verifier %s, want %s", args, got, want)
		}
	}
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("generalist", "*:*")
		declare(t, c, `"key":"a"`, `{"person":"*"}`)
		declare(t, c, `"key":"b","verify_by":"operator"`, `{"person":"operator"}`)
		declare(t, c, `"key":"c","verify":"probe:site"`, `{"action":"probe","target":"site"}`)
		c.Register("checker", "check:*")
		declare(t, c, `"key":"d"`, `{"action":"check"}`)
		declare(t, c, `"key":"b"`, `{"person":"operator"}`)
		call(t, c, "declare_effect", `"me":"worker","do":"deploy:db","key":"a"`, "idempotency_key_reused")
	})
	upgrading := oneNode
	upgrading.MaxFormat = func(string) uint8 { return ledger.Format2 }
	nodetest.Run(t, upgrading, func(t *testing.T, c *nodetest.Cluster) { declare(t, c, `"key":"a"`, `{"action":"check"}`) })
}

func TestAttemptTimeoutMakesAnEffectUnknown(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		const limit = `"attempt_timeout_seconds":5`
		call(t, c, "submit_task", `"do":"pay:bank","key":"a","verify_by":"operator",`+limit, "task_id")
		claimed := call(t, c, "claim_task", `"me":"worker","can":["pay:*"],"wait":5`, limit, "exactly_once")
		declared := call(t, c, "declare_effect", `"me":"worker","do":"pay:bank","key":"b",`+limit, limit)
		c.Advance(10 * time.Second)
		for _, h := range []handle{claimed, declared} {
			call(t, c, "await_task", `"task_id":"`+h.TaskID+`"`, `"state":"unknown"`, "do not do it again")
		}
	})
}

func TestSubmitWithAffinity(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		h := call(t, c, "submit_task", `"do":"chat:reply","key":"a","affinity":"chat-7","affinity_wait_seconds":2.5`, "task_id")
		if task := c.Task(h.TaskID); task.Affinity != "chat-7" || task.AffinityWaitSeconds != 2.5 {
			t.Errorf("stored %+v", task.TaskSpec)
		}
		call(t, c, "claim_task", `"me":"worker","can":["chat:*"],"wait":5`, `"affinity":"chat-7"`)
		call(t, c, "claim_task", `"me":"worker"`, `"affinity":"chat-7"`, `"again":true`)
		call(t, c, "submit_task", `"do":"chat:reply","key":"b","affinity_wait_seconds":1`, "requires affinity")
	})
}
