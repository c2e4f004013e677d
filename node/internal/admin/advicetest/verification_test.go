//go:build e2e

package advicetest_test

import (
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func init() {
	options := nodetest.Options{Nodes: 1, Config: func(c *node.Config) { c.AutoApprove = []string{"run:*"} }}
	taskCases = append(taskCases, adviceCase{"verification after a restore", options, verificationAfterRestore})
}

func verificationAfterRestore(o *operator) {
	pay := func(key string) string {
		id := o.Submit(api.TaskSpec{Action: "run", Target: "job", Guarantee: "exactly_once", IdempotencyKey: key,
			Verify: []byte(`{"action":"find","target":"job"}`)})
		o.AwaitState(id, "unknown")
		return id
	}
	backup := o.Backup()
	o.Restore(node.RestoreConfig{Backup: backup})
	o.Advance(61 * time.Second)
	o.run("quorate cluster verification").shows("until")

	lost := pay("lost")
	o.take("find", "job").fail()
	o.why(lost).shows("the verifier ended in state failed")
	o.confirm("task retry")
	o.take("find", "job").complete("true")
	o.AwaitState(lost, "completed")
	o.run("quorate ledger log --verb verified --detail 'says yes'").shows(lost)

	waiting := pay("new")
	o.take("find", "job").complete("null")
	o.why(waiting).shows("did not resolve it")
	o.follow("cluster verification").shows("was ended")
	o.AwaitState(waiting, "ready")

	o.Restore(node.RestoreConfig{Backup: backup})
	waiting = pay("new")
	o.doctor("lost history")
	o.follow("cluster verification")
	o.AwaitState(waiting, "ready")
}
