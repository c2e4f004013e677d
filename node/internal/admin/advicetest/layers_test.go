//go:build e2e

package advicetest_test

import (
	"strings"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
)

// failingLayers follows the advice for the recent failures of each layer.
func failingLayers(o *operator) {
	held := o.start(job)
	o.ok(o.Admin.AppendLog(o.ctx, held.TaskID, api.LogPiece{AgentID: held.agent, Epoch: held.Epoch, Text: "out of memory\n", Last: true}))
	held.fail()
	o.warned("attempts")
	o.follow("task why").shows("L1 execution")
	o.follow("task logs").shows("out of memory")

	for range 3 {
		o.Nodes[0].Fetch("GET", "/v1/tasks", "revoked", "")
	}
	o.warned("access")
	o.follow("token list")

	held = o.start(job)
	_, err := o.Admin.Offer(o.ctx, api.Offer{TaskID: held.TaskID, AgentID: held.agent, Epoch: held.Epoch, ToAgent: "absent"})
	o.ExpectCode("unknown_receiver", err)
	o.warned("handoff")
	o.follow("task why").shows("there is no agent absent")
	o.follow("agent list").shows(held.agent)
	held.complete("1")
	o.cured("attempts")

	o.ok(o.Admin.Heartbeat(o.ctx, held.agent, api.Heartbeat{State: api.AgentStuck}))
	o.warned("stuck agents")
	o.follow("agent list").shows("reports being stuck")
	o.ok(o.Admin.Heartbeat(o.ctx, held.agent, api.Heartbeat{State: api.AgentHealthy}))
	o.cured("stuck agents")

	gated := api.TaskSpec{Action: "write", Target: "doc", Gate: []byte(`{"expression":"result == 2"}`), RetryPolicy: &api.RetryPolicy{MaxRetries: new(0)}}
	o.start(gated).complete("17")
	o.warned("quality gates")
	o.follow("task why").shows("L6 verification")
	o.follow("task get").shows("17")

	o.ok(o.Admin.PutSchedule(o.ctx, api.Schedule{Name: "sweep", Cron: "@every 10s", Task: api.TaskSpec{Action: "sweep", Target: "floor"}}))
	for range 3 {
		o.Advance(10 * time.Second)
		o.take("sweep", "floor").fail()
	}
	o.warned("schedules")
	o.follow("task why").shows("declined")

	text, _ := node.ExamplePackNamed("gdpr-basics")
	pack := must(o.Admin.PutPack(o.ctx, string(text), ""))(o.t)
	o.ok(o.Admin.BindFleet(o.ctx, "eu", []string{pack.Name}, ""))
	const task = `{"fleet_id":"eu","action":"export","target":"crm"}`
	o.Nodes[0].Fetch("POST", "/v1/tasks", o.AdminToken, task)
	o.warned("submissions")
	o.write("task.json", task)
	if out, _ := o.shell.run(o.Cluster, o.command("compliance validate", "FILE", "task.json"), nil); !strings.Contains(out, "no data class") {
		o.t.Errorf("the verdicts omit the cause:\n%s", out)
	}
}
