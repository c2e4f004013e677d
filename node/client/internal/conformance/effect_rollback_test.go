//go:build e2e && !race

package conformance_test

import (
	"encoding/json"

	"github.com/quorate/quorate/node/api"
)

// effectAsRollback undoes a task with an effect, whose first attempt is in doubt.
func effectAsRollback(f *fixture) {
	f.startBoth(f.direct())
	admin := f.cluster.admin
	order, err := admin.Submit(f.Context(), api.TaskSpec{Action: "job", Target: f.target, Input: json.RawMessage(`{"item":"order"}`), Rollback: json.RawMessage(`{"action":"pay"}`)})
	must(f.T, err)
	f.finish(f.next("task"), 1)
	_, err = admin.Rollback(f.Context(), order.TaskID, "ann", "")
	must(f.T, err)
	refund := f.next("effect")
	f.equal("the refund's input", refund.Item, "order")
	f.contains("the refund's context", string(f.task(refund.ID).Context), order.TaskID)
	refund.send("throw", "error")
	verifier := f.next("verify")
	f.equal("the verifier's key", verifier.Key, refund.Key)
	verifier.send("happened", "receipt")
	eventually(f.T, "the rollback to finish", func() bool { return f.task(order.TaskID).State == "rolled_back" })
	f.expect(refund.ID, "receipt", 1)
}
