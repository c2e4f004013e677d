//go:build integration

package clustertest_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// afterRestore runs a test in the verification period, once a verifier's "no" counts for new work.
func afterRestore(t *testing.T, test func(*testing.T, *nodetest.Cluster)) {
	approve := func(c *node.Config) { c.AutoApprove = []string{"pay:*"} }
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Config: approve}, func(t *testing.T, c *nodetest.Cluster) {
		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		c.Advance(61 * time.Second)
		test(t, c)
	})
}

// declareNewPayment returns the ID of an action that awaits its first verification.
func declareNewPayment(c *nodetest.Cluster, key string) string {
	payment := api.TaskSpec{Action: "pay", Target: "bank", Guarantee: "exactly_once", IdempotencyKey: key, Verify: []byte(`{"action":"find","target":"bank"}`)}
	v, err := c.Admin.Declare(c.T().Context(), api.ActionRequest{AgentID: "clerk", TaskSpec: payment})
	c.ExpectCode("", err)
	c.AwaitState(v.TaskID, "unknown")
	return v.TaskID
}

func TestFirstVerificationIsInDoubtOnlyIfItIsStuck(t *testing.T) {
	afterRestore(t, func(t *testing.T, c *nodetest.Cluster) {
		declareNewPayment(c, "new")
		for _, want := range []bool{false, true} {
			doctor, err := c.Admin.Doctor(t.Context())
			c.ExpectCode("", err)
			if got := strings.Contains(fmt.Sprint(doctor), "--state unknown"); got != want {
				t.Errorf("the doctor reports a task in doubt: %v, want %v", got, want)
			}
			status, page := c.Running()[0].Fetch(http.MethodGet, "/ui/", "", "")
			if got := strings.Contains(page, "h-doubt"); got != want || status != http.StatusOK {
				t.Errorf("the console has status %d and reports a task in doubt: %v, want %v", status, got, want)
			}
			c.Advance(3 * time.Minute)
		}
	})
}

func TestFirstVerificationIsNoAttemptOfATransaction(t *testing.T) {
	afterRestore(t, func(t *testing.T, c *nodetest.Cluster) {
		post := func(verb, id string, wantStatus int, want string) {
			t.Helper()
			status, body := c.Post("/wwa/v1/transaction/"+verb, `{"transaction_id":"`+id+`"}`)
			if status != wantStatus || !strings.Contains(body, want) {
				t.Errorf("%s: got %d %.300s, want %d and %s", verb, status, body, wantStatus, want)
			}
		}
		answerNo := func() {
			verification := call(t, c, "claim_task", `"me":"auditor","can":["find:bank"],"wait":5`, "lease")
			call(t, c, "finish_task", `"lease":"`+verification.Lease+`","outcome":"done","result":false`, "completed")
		}
		during := declareNewPayment(c, "during")
		post("commit", during, http.StatusUnprocessableEntity, "has not started")
		post("rollback", during, http.StatusOK, during)
		answerNo()
		if state := c.Task(during).State; state != "cancelled" {
			t.Errorf("a transaction that was rolled back during its verification is %s, want cancelled", state)
		}

		after := declareNewPayment(c, "after")
		answerNo()
		c.AwaitState(after, "ready")
		post("commit", after, http.StatusUnprocessableEntity, "has not started")
		for range 2 {
			post("rollback", after, http.StatusOK, `"task_state":"cancelled"`)
		}
	})
}

func TestFirstVerificationKeepsAToolCallWaiting(t *testing.T) {
	afterRestore(t, func(t *testing.T, c *nodetest.Cluster) {
		call(t, c, "await_task", `"task_id":"`+declareNewPayment(c, "new")+`"`, "call await_task again")
	})
}
