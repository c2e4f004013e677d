//go:build integration

package clustertest_test

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// CancelTree cancels a task and its descendants, across shards and through finished tasks, and
// nothing else.
func TestCancelTree(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[1]
		n.MustRegister("w1", "mid:x")
		child := func(parent, action string, after ...string) string {
			return n.MustSubmit(api.TaskSpec{Action: action, Target: "x", ParentTaskID: parent, After: after, SessionID: "s"})
		}
		root, other := child("", "top"), child("", "top")
		mid := child(root, "mid")
		n.MustSettle("w1", n.MustLease("w1"), "complete")
		leaf, deep := child(mid, "leaf"), ""
		deep = child(leaf, "leaf", leaf)
		beside := child(other, "leaf")
		v, err := n.CancelTree(t.Context(), root, "ann", "enough")
		if err != nil || v.Cancelled != 3 || v.More || len(v.InDoubt) > 0 {
			t.Errorf("%+v, %v", v, err)
		}
		for id, want := range map[string]string{root: "cancelled", mid: "completed", leaf: "cancelled", deep: "cancelled", other: "ready", beside: "ready"} {
			if got := n.MustTask(id); got.State != want {
				t.Errorf("%s:%s is %s (%s), want %s", got.Action, got.Target, got.State, got.LastError, want)
			}
		}
		if v, err = c.ClientOf(n).CancelSession(t.Context(), "s", api.SessionCancel{}); err != nil || v.Cancelled != 2 {
			t.Errorf("the session: %+v, %v", v, err)
		}
		if v, err = n.CancelSession(t.Context(), "s", api.SessionCancel{By: "ann"}); err != nil || v.Cancelled != 0 {
			t.Errorf("the session again: %+v, %v", v, err)
		}
		if _, err = n.CancelSession(t.Context(), "", api.SessionCancel{By: "ann"}); nodetest.Code(err) != "invalid_task" {
			t.Errorf("no session: %v", err)
		}
	})
}

// CancelSession stops at its limit and continues when called again.
func TestCancelMany(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		n.MustSubmitMany(tasks.MaxCancel+100, api.TaskSpec{Action: "vet", Target: "go", SessionID: "s"})
		for _, want := range []api.Cancelled{{Cancelled: tasks.MaxCancel, More: true}, {Cancelled: 100}} {
			if v, err := n.CancelSession(t.Context(), "s", api.SessionCancel{By: "ann"}); err != nil || fmt.Sprint(v) != fmt.Sprint(want) {
				t.Errorf("%+v, %v; want %+v", v, err, want)
			}
		}
	})
}

// A task that failed because of a dependency can be retried only after that dependency, and then
// waits for it.
func TestRetryWaitsForDependency(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		n.MustRegister("w1", "build:x")
		never := 0
		build := n.MustSubmit(api.TaskSpec{Action: "build", Target: "x", RetryPolicy: &api.RetryPolicy{MaxRetries: &never}})
		test := n.MustSubmit(api.TaskSpec{Action: "test", Target: "x", After: []string{build}})
		n.MustSettle("w1", n.MustLease("w1"), "fail")
		c.AwaitState(test, "failed")
		if _, err := n.Retry(t.Context(), test, "ann"); nodetest.Code(err) != "dependency_not_completed" {
			t.Errorf("its build is still failed: %v", err)
		}
		for _, id := range []string{build, test} {
			if _, err := n.Retry(t.Context(), id, "ann"); err != nil {
				t.Fatal(err)
			}
		}
		if got := n.MustTask(test); got.State != "submitted" {
			t.Errorf("it is %s while its build runs again", got.State)
		}
		n.MustSettle("w1", n.MustLease("w1"), "complete")
		c.AwaitState(test, "ready")
	})
}
