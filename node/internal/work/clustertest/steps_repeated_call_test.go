//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// A workflow calls a child that is being undone for another one, and reads its steps when that undo has finished.
func TestHolderSeesNoFailureOfACallThatItWillRepeat(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		shared := child("cashier", "1")
		shared.Task.IdempotencyKey = "order-7"
		first := start(c)
		first.call(shared)
		cashier := take(c, "cashier", "run:part")
		cashier.save(value("hold", "1"))
		cashier.save(api.StepRequest{Name: "hold" + api.UndoSuffix, Undo: true, Task: &api.TaskSpec{Action: "undo", Target: "part"}})
		first.cancel()
		undo := take(c, "undoer", "undo:part")

		c.Submit(job)
		second := take(c, "b", "run:job")
		second.call(shared)
		undo.complete("1")
		c.AwaitState(cashier.TaskID, "rolled_back")
		c.Advance(time.Second)
		expect(t, "the step of the undone child", second.steps()["cashier"].State, api.StepOpen)

		expect(t, "the task that waits for it", second.suspend(1, "cashier"), "ready")
		second.Lease = c.Lease(second.agent)
		second.call(shared)
		take(c, "next", "run:part").complete(`"paid"`)
		expect(t, "the repeated call", string(second.await("cashier").Value), `"paid"`)
	})
}
