//go:build e2e

package advicetest_test

import "github.com/quorate/quorate/node/api"

// blockedUndo fails a workflow whose undo covers one child that a duplicate shares, and one of its own.
func blockedUndo(o *operator) {
	item := func(name, key string) api.StepRequest {
		return api.StepRequest{Name: name, Task: &api.TaskSpec{Action: "run", Target: "part", IdempotencyKey: key}}
	}
	order := o.start(job, undoStep, item("plan/0", "shared"), item("plan/1", "own"))
	o.take("run", "part").complete("1")
	o.take("run", "part").complete("1")
	o.start(api.TaskSpec{Action: "run", Target: "duplicate"}, item("plan/0", "shared")).complete("1")
	id := order.fail()
	o.warned("rollbacks")
	o.why(id).shows("undo that step by hand")
	o.follow("task resolve", "TEXT", "undone")
	o.AwaitState(id, "rolled_back")
	o.cured("rollbacks")
}
