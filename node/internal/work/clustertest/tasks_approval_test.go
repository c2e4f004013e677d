//go:build integration

package clustertest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/problem"
)

// An agent does not get a task that it approved, and its lease requests add no refusals to the
// audit log.
func TestApproverDoesNotGetTheTask(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[0].MustRegister("a1", "deploy:web")
		id := c.Nodes[0].MustSubmit(deployAction("", "k1").TaskSpec)
		c.AwaitState(id, "awaiting_approval")
		if _, err := c.Nodes[0].Approve(t.Context(), id, api.Judgement{By: "a1"}); err != nil {
			t.Fatal(err)
		}
		if ls, err := c.Nodes[1].Lease(t.Context(), api.LeaseRequest{AgentID: "a1", WaitSeconds: 2}); err != nil || len(ls.Tasks) > 0 {
			t.Fatalf("%v %+v", err, ls)
		}
		if p, err := c.Nodes[0].Audit(t.Context(), api.AuditFilter{Shard: -1, Verb: "refused", Limit: 10}); err != nil || len(p.Records) > 0 {
			t.Errorf("%v, %d refusals", err, len(p.Records))
		}
		c.Eventually("why", func() error {
			w, err := c.Nodes[0].Why(t.Context(), id)
			if err == nil && !strings.Contains(strings.Join(w.Details, "\n"), "a1 could, but approved it") {
				err = fmt.Errorf("%+v", w)
			}
			return err
		})
		c.Nodes[2].MustRegister("a2", "deploy:web")
		if l := c.Nodes[2].MustLease("a2"); l.TaskID != id {
			t.Fatalf("%+v", l)
		}
	})
}

// deployWithCommand returns an action that declares the command it runs.
func deployWithCommand(t *testing.T, key string, command ...string) api.ActionRequest {
	a := deployAction("me", key)
	if len(command) > 0 {
		b, err := (api.Performance{Command: command}).In(nil)
		if err != nil {
			t.Fatal(err)
		}
		a.Context = b
	}
	return a
}

// An approval covers one specific command.
func TestApprovalCoversOneCommand(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		approve := func(id, by, digest string) {
			t.Helper()
			if _, err := n.Approve(t.Context(), id, api.Judgement{By: by, Digest: digest}); err != nil {
				t.Fatal(err)
			}
		}
		fifty, other := deployWithCommand(t, "d", "./deploy.sh", "50"), deployWithCommand(t, "d", "./deploy.sh", "99")
		v := n.ExpectDecision(fifty, api.DecisionWait)
		approve(v.TaskID, "ann", v.RequestDigest)
		for _, again := range []api.ActionRequest{other, deployWithCommand(t, "d")} {
			if v := n.ExpectDecision(again, api.DecisionRefused); v.Error.Code != "idempotency_key_reused" || !strings.Contains(v.Error.Detail, "the command differs") {
				t.Errorf("another command under the key: %v", v.Error)
			}
		}
		n.ExpectDecision(fifty, api.DecisionGo)

		// Older wrappers declare no command. An action approved that way needs another approval once it
		// declares one.
		old := n.ExpectDecision(deployWithCommand(t, "e"), api.DecisionWait)
		approve(old.TaskID, "ann", old.RequestDigest)
		said := deployWithCommand(t, "e", "./deploy.sh", "50")
		v = n.ExpectDecision(said, api.DecisionWait)
		if v.TaskID != old.TaskID || v.RequestDigest == old.RequestDigest {
			t.Errorf("%+v, was %+v", v, old)
		}
		if _, err := n.Approve(t.Context(), v.TaskID, api.Judgement{By: "ann", Digest: old.RequestDigest}); problem.From(err).Code != "digest_mismatch" {
			t.Errorf("approval with the old digest: %v", err)
		}
		approve(v.TaskID, "ann", v.RequestDigest)
		v = n.ExpectDecision(said, api.DecisionGo)
		n.MustSettle("me", api.Lease{TaskID: v.TaskID, Epoch: v.Epoch}, "complete")
		for _, again := range []api.ActionRequest{said, deployWithCommand(t, "e")} { // a finished action is replayed even without its command
			if v := n.ExpectDecision(again, api.DecisionDone); string(v.Result) != `"r"` {
				t.Errorf("%+v", v)
			}
		}
		n.ExpectDecision(deployWithCommand(t, "e", "./deploy.sh", "99"), api.DecisionRefused)
	})
}
