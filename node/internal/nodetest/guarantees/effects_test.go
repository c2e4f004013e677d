package guarantees_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/problem"
)

func autoApproveDeploys(cfg *node.Config) { cfg.AutoApprove = []string{"deploy:*"} }

func deployAction(agent, key string) api.ActionRequest {
	return api.ActionRequest{AgentID: agent, TaskSpec: api.TaskSpec{Action: "deploy", Target: "web", Guarantee: "atp-3", IdempotencyKey: key,
		Verify: json.RawMessage(`{"action":"check"}`), LeaseSeconds: 300}}
}

func TestActionProtocol(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Config: autoApproveDeploys}, func(t *testing.T, c *nodetest.Cluster) {
		a := deployAction("a1", "k1")
		go1 := c.Nodes[0].ExpectDecision(a, api.DecisionGo)
		if again := c.Nodes[1].ExpectDecision(a, api.DecisionGo); again.Epoch != go1.Epoch || !again.Replayed {
			t.Errorf("again %+v, first %+v", again, go1)
		}
		other := a
		other.InstanceID = "another process"
		c.Nodes[2].ExpectDecision(other, api.DecisionInProgress)
		c.Nodes[2].ExpectDecision(deployAction("a2", "k1"), api.DecisionInProgress)
		changed := a
		changed.Input = json.RawMessage(`1`)
		if v := c.Nodes[2].ExpectDecision(changed, api.DecisionRefused); v.Error.Code != "idempotency_key_reused" || v.Error.Status != 422 {
			t.Errorf("%v", v.Error)
		}
		l := api.Lease{TaskID: go1.TaskID, Epoch: go1.Epoch}
		if v := c.Nodes[1].MustSettle("a1", api.Lease{TaskID: l.TaskID, Epoch: l.Epoch + 1}, "complete"); v.Error == nil || v.Error.Code != "stale_lease" {
			t.Errorf("invalid epoch: %+v", v)
		}
		if v := c.Nodes[1].MustSettle("a1", l, "complete"); v.Error != nil || v.State != "completed" {
			t.Fatalf("%+v", v)
		}
		if v := c.Nodes[2].MustSettle("a1", l, "complete"); v.Error != nil || !v.Replayed {
			t.Errorf("confirmed again: %+v", v)
		}
		vs, err := c.Nodes[0].Settle(t.Context(), "a1", []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: "complete", Result: []byte(`"other"`)}})
		if err != nil || vs[0].Error == nil || vs[0].Error.Code != "result_differs" || vs[0].Error.Layer != 7 {
			t.Errorf("confirmed with another result: %v %+v", err, vs)
		}
		if v := c.Nodes[2].ExpectDecision(deployAction("a2", "k1"), api.DecisionDone); string(v.Result) != `"r"` || !v.Replayed {
			t.Errorf("%+v", v)
		}
	})
}

// An action whose agent disappears becomes unknown, never ready. Its verify task resolves it.
func TestUnknownOutcomeIsVerified(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Config: autoApproveDeploys}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[0].MustRegister("checker", "check:web")
		a := deployAction("a1", "k1")
		a.LeaseSeconds = 0.3
		a.Verify = json.RawMessage(`{"action":"check","lease_seconds":600}`) // the default would be the action's short lease
		go1 := c.Nodes[0].ExpectDecision(a, api.DecisionGo)
		l := c.Nodes[1].MustLease("checker")
		if l.ParentTaskID != go1.TaskID {
			t.Fatalf("the checker got %+v", l)
		}
		c.AwaitState(go1.TaskID, "unknown")
		if v := c.Nodes[1].ExpectDecision(deployAction("a2", "k1"), api.DecisionRefused); v.Error.Code != "idempotency_key_reused" { // lease_seconds differs
			t.Errorf("%v", v.Error)
		}
		if v := c.Nodes[1].ExpectDecision(a, api.DecisionUnknown); v.Error.Status != 409 || v.Epoch != go1.Epoch {
			t.Errorf("%+v", v)
		}
		if _, err := c.Nodes[0].Renew(t.Context(), go1.TaskID, api.Claim{AgentID: "a1", Epoch: go1.Epoch}); problem.From(err).Code != "task_in_doubt" {
			t.Errorf("renewed in doubt: %v", err)
		}
		if _, err := c.Nodes[0].Retry(t.Context(), go1.TaskID, "ann"); problem.From(err).Code != "bad_state" {
			t.Errorf("retried in doubt: %v", err)
		}
		vs, err := c.Nodes[1].Settle(t.Context(), "checker", []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: "complete", Result: []byte(`{"happened":true,"result":{"v":2}}`)}})
		if err != nil || vs[0].Error != nil {
			t.Fatal(err, vs)
		}
		if x := c.AwaitState(go1.TaskID, "completed"); string(x.Result) != `{"v":2}` {
			t.Errorf("result %s", x.Result)
		}
		if v := c.Nodes[0].MustSettle("a1", api.Lease{TaskID: go1.TaskID, Epoch: go1.Epoch}, "complete"); v.Error == nil {
			t.Errorf("confirmed after it was settled: %+v", v)
		}
	})
}

func TestApprovalSurvivesRestart(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		a := deployAction("a1", "k1")
		a.Approval = json.RawMessage(`{"approvers":2}`)
		v := c.Nodes[0].ExpectDecision(a, api.DecisionWait)
		judge := func(n *nodetest.Node, by, digest, code string) {
			t.Helper()
			_, err := n.Approve(t.Context(), v.TaskID, api.Judgement{By: by, Digest: digest})
			if e := problem.FromOrNil(err); code == "" && e != nil || code != "" && (e == nil || e.Code != code || e.Layer != 7) {
				t.Fatalf("approved by %s: %v, want %q", by, err, code)
			}
		}
		judge(c.Nodes[0], "test", v.RequestDigest, "self_approval")
		judge(c.Nodes[0], "a1", v.RequestDigest, "self_approval")
		judge(c.Nodes[0], "ann", fmt.Sprintf("%064x", 0), "digest_mismatch")
		judge(c.Nodes[0], "ann", fmt.Sprintf("%064x", 1), "digest_mismatch")
		judge(c.Nodes[0], "ann", "x", "bad_digest")
		judge(c.Nodes[1], "ann", v.RequestDigest, "")
		judge(c.Nodes[2], "ann", v.RequestDigest, "already_approved")
		page, err := c.Nodes[1].Tasks(t.Context(), api.TaskFilter{States: []string{"awaiting_approval"}})
		if err != nil || len(page.Tasks) != 1 || len(page.Tasks[0].ApprovedBy) != 1 {
			t.Fatalf("inbox: %v %+v", err, page)
		}
		c.MoveLeaders(1, 2)
		c.RestartAll()
		judge(c.Nodes[2], "ann", v.RequestDigest, "already_approved")
		waiting := a
		waiting.WaitSeconds = 60
		got := make(chan api.ActionVerdict, 1)
		go func() {
			vs, err := c.Nodes[0].Declare(t.Context(), []api.ActionRequest{waiting}, "test")
			if err != nil {
				vs = []api.ActionVerdict{{Decision: err.Error()}}
			}
			got <- vs[0]
		}()
		judge(c.Nodes[1], "ben", v.RequestDigest, "")
		if v := <-got; v.Decision != api.DecisionGo {
			t.Fatalf("decision %s (%v), want go", v.Decision, v.Error)
		}
		judge(c.Nodes[1], "cid", v.RequestDigest, "bad_state")
	})
}

// An at_least_once step that is running during a session rollback is not canceled. It is undone
// after it finishes.
func TestRunningStepIsUndone(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[0].MustRegister("w", "deploy:web")
		c.Nodes[1].MustRegister("u", "undo:web")
		id := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "deploy", Target: "web", SessionID: "sess", Guarantee: "at_least_once", LeaseSeconds: 60,
			Rollback: json.RawMessage(`{"action":"undo"}`)})
		step := c.Nodes[2].MustLease("w")
		if step.TaskID != id {
			t.Fatalf("%+v", step)
		}
		c.AwaitState(id, "running")
		saga, err := c.Nodes[1].RollbackSession(t.Context(), "sess", api.SessionRollback{By: "ann", Reason: "wrong"})
		if err != nil || len(saga.Steps) != 1 {
			t.Fatalf("%v %+v", err, saga)
		}
		if x := c.Nodes[0].MustTask(id); x.State != "running" {
			t.Fatalf("the running step became %s", x.State)
		}
		if v := c.Nodes[2].MustSettle("w", step, "complete"); v.Error != nil {
			t.Fatal(v.Error)
		}
		undo := c.Nodes[1].MustLease("u")
		if undo.ParentTaskID != id {
			t.Fatalf("%+v", undo)
		}
		c.Nodes[1].MustSettle("u", undo, "complete")
		c.AwaitState(id, "rolled_back")
		c.AwaitState(saga.TaskID, "rolled_back")
	})
}
