package node

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// CancelTree cancels a task and its descendants, across shards and through finished tasks, and
// nothing else.
func TestCancelTree(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, nil)
	n := c.nodes[1]
	c.register(n, "w1", "mid:x")
	child := func(parent, action string, after ...string) string {
		return c.submit(n, api.TaskSpec{Action: action, Target: "x", ParentTaskID: parent, After: after, SessionID: "s"})
	}
	root, other := child("", "top"), child("", "top")
	mid := child(root, "mid")
	c.settle(n, "w1", c.lease(n, "w1", 30), "complete")
	leaf, deep := child(mid, "leaf"), ""
	deep = child(leaf, "leaf", leaf)
	beside := child(other, "leaf")
	v, err := n.CancelTree(t.Context(), root, "ann", "enough")
	if err != nil || v.Cancelled != 3 || v.More || len(v.InDoubt) > 0 {
		t.Errorf("%+v, %v", v, err)
	}
	for id, want := range map[string]string{root: "cancelled", mid: "completed", leaf: "cancelled", deep: "cancelled", other: "ready", beside: "ready"} {
		if got := c.task(n, id); got.State != want {
			t.Errorf("%s:%s is %s (%s), want %s", got.Action, got.Target, got.State, got.LastError, want)
		}
	}
	if v, err = clientOf(t, n).CancelSession(t.Context(), "s", api.SessionCancel{}); err != nil || v.Cancelled != 2 {
		t.Errorf("the session: %+v, %v", v, err)
	}
	if v, err = n.CancelSession(t.Context(), "s", api.SessionCancel{By: "ann"}); err != nil || v.Cancelled != 0 {
		t.Errorf("the session again: %+v, %v", v, err)
	}
	if _, err = n.CancelSession(t.Context(), "", api.SessionCancel{By: "ann"}); code(err) != "invalid_task" {
		t.Errorf("no session: %v", err)
	}
}

// CancelSession stops at its limit and continues when called again.
func TestCancelMany(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, nil)
	n := c.nodes[0]
	c.submitMany(n, tasks.MaxCancel+100, api.TaskSpec{Action: "vet", Target: "go", SessionID: "s"})
	for _, want := range []api.Cancelled{{Cancelled: tasks.MaxCancel, More: true}, {Cancelled: 100}} {
		if v, err := n.CancelSession(t.Context(), "s", api.SessionCancel{By: "ann"}); err != nil || fmt.Sprint(v) != fmt.Sprint(want) {
			t.Errorf("%+v, %v; want %+v", v, err, want)
		}
	}
}

// A task that failed because of a dependency can be retried only after that dependency, and then
// waits for it.
func TestRetryWaitsForDependency(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, nil)
	n := c.nodes[0]
	c.register(n, "w1", "build:x")
	never := 0
	build := c.submit(n, api.TaskSpec{Action: "build", Target: "x", RetryPolicy: &api.RetryPolicy{MaxRetries: &never}})
	test := c.submit(n, api.TaskSpec{Action: "test", Target: "x", After: []string{build}})
	c.settle(n, "w1", c.lease(n, "w1", 30), "fail")
	c.inState(test, "failed")
	if _, err := n.Retry(t.Context(), test, "ann"); code(err) != "dependency_not_completed" {
		t.Errorf("its build is still failed: %v", err)
	}
	for _, id := range []string{build, test} {
		if _, err := n.Retry(t.Context(), id, "ann"); err != nil {
			t.Fatal(err)
		}
	}
	if got := c.task(n, test); got.State != "submitted" {
		t.Errorf("it is %s while its build runs again", got.State)
	}
	c.settle(n, "w1", c.lease(n, "w1", 30), "complete")
	c.inState(test, "ready")
}
