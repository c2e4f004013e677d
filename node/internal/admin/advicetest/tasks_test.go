//go:build e2e

package advicetest_test

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var taskCases = []adviceCase{
	{"no agent", secure, noAgent},
	{"long waits", single, longWaits},
	{"dead letters", single, deadLetters},
	{"older format", nodetest.Options{Nodes: 1, MaxFormat: func(string) uint8 { return 4 }}, olderFormat},
	{"failed workflow", single, failedWorkflow},
	{"unknown outcome", single, unknownOutcome},
	{"rollback", single, rollback},
	{"rollback of a child", single, rollbackOfAChild},
	{"retried rollback", single, retriedRollback},
	{"blocked undo", single, blockedUndo},
	{"suspended", single, suspended},
	{"history", single, history},
	{"changed code", single, changedCode},
	{"quality check", single, qualityCheck},
	{"pauses", secure, pauses},
	{"missing limit", single, missingLimit},
	{"autonomy", single, autonomy},
	{"long backoff", single, longBackoff},
	{"failing layers", secure, failingLayers},
}

var (
	job      = api.TaskSpec{Action: "run", Target: "job"}
	webJob   = api.TaskSpec{FleetID: "web", Action: "run", Target: "job"}
	partStep = api.StepRequest{Name: "part", Task: &api.TaskSpec{Action: "run", Target: "part"}}
	planStep = api.StepRequest{Name: "plan", Value: []byte("1")}
	undoStep = api.StepRequest{Name: "plan" + api.UndoSuffix, Undo: true, Task: &api.TaskSpec{Action: "undo", Target: "plan"}}
)

// attempt is a task that a worker holds.
type attempt struct {
	api.Lease
	o     *operator
	agent string
}

func (o *operator) take(action, target string) attempt {
	o.t.Helper()
	agent := action + "-" + target
	o.Register(agent, action+":"+target)
	return attempt{o.Lease(agent), o, agent}
}

func (o *operator) start(spec api.TaskSpec, steps ...api.StepRequest) attempt {
	o.t.Helper()
	id := o.Submit(spec)
	if o.Task(id).State == "awaiting_approval" {
		o.run("quorate task approve " + id)
	}
	return o.take(spec.Action, spec.Target).save(steps...)
}

func (a attempt) save(steps ...api.StepRequest) attempt {
	a.o.t.Helper()
	for _, s := range steps {
		a.o.ok(a.o.Admin.SaveSteps(a.o.ctx, a.TaskID, api.StepsRequest{AgentID: a.agent, Epoch: a.Epoch, Steps: []api.StepRequest{s}}))
	}
	return a
}

func (a attempt) suspend(names ...string) string {
	a.o.t.Helper()
	a.o.ok(a.o.Admin.Suspend(a.o.ctx, a.TaskID, api.SuspendRequest{AgentID: a.agent, Epoch: a.Epoch, Names: names, Need: 1}))
	return a.TaskID
}

func (a attempt) settle(s api.Settlement) string {
	a.o.t.Helper()
	if v := a.o.Settle(a.agent, a.Lease, s); v.Error != nil {
		a.o.t.Fatal(v.Error)
	}
	a.o.Advance(time.Second) // its parent and children react
	return a.TaskID
}

func (a attempt) complete(result string) string {
	return a.settle(api.Settlement{Verdict: api.VerdictComplete, Result: []byte(result)})
}

func (a attempt) fail() string {
	return a.settle(api.Settlement{Verdict: api.VerdictFail, Error: "declined", NoRetry: true, NotDone: true})
}

// completes checks that a worker gets the job and can complete it.
func (o *operator) completes(id string) {
	o.t.Helper()
	o.take("run", "job").complete("1")
	o.AwaitState(id, "completed")
}

func short(id string) string { return id[len(id)-api.ShortIDLength:] }

func noAgent(o *operator) {
	o.run("quorate fleet put web --closed")
	o.Register("shared", "run:job")
	id := o.Submit(webJob)
	o.warned("execution")
	o.until = func() bool { return o.Task(id).State == "completed" }
	o.follow("agent run", "NAME", "w", "COMMAND", "echo 1")
	o.cured("execution")
}

func longWaits(o *operator) {
	held := o.start(api.TaskSpec{Action: "edit", Target: "doc", LeaseSeconds: 3600})
	o.ok(o.Admin.Offer(o.ctx, api.Offer{TaskID: held.TaskID, AgentID: held.agent, Epoch: held.Epoch, ToPerson: "bob", AnswerWithin: 7200}))
	o.Register("gone", "other:job")
	ready := o.Submit(webJob)
	risky := api.TaskSpec{FleetID: "web", Action: "pay", Target: "bill", Approval: []byte(`{"approvers":1}`)}
	first, second := o.Submit(risky), o.Submit(risky)
	for range 122 {
		o.Advance(30 * time.Second)
		o.ok(o.Nodes[0].Heartbeat(o.ctx, held.agent, api.Heartbeat{}))
		o.ok(o.Admin.Renew(o.ctx, held.TaskID, api.Claim{AgentID: held.agent, Epoch: held.Epoch}))
	}

	o.warned("agents")
	o.follow("agent list").shows("gone")
	o.warned("handoff")
	o.follow("handoff inbox").shows("bob")
	o.warned("waiting tasks")
	o.follow("task why").shows("no worker can do")
	o.completes(ready)
	o.warned("approvals")
	o.follow("task list").shows(short(first))
	o.follow("task approve", "ID", first)
	o.why(second)
	o.follow("task approve")
	o.AwaitState(second, "ready")
	o.cured("approvals")
}

func deadLetters(o *operator) {
	web, other := o.start(webJob).fail(), o.start(job).fail()
	o.warned("dead letters")
	o.follow("task list --dead-letters --fleet web").shows("declined")
	o.confirm("task retry --dead-letters --fleet web")
	o.completes(web)
	o.AwaitState(other, "failed")
	o.confirm("task dismiss --dead-letters --fleet default")
	o.cured("dead letters")

	o.why(o.start(job).fail())
	o.follow("task dismiss")
	o.cured("dead letters")
}

func olderFormat(o *operator) {
	id := o.start(job, planStep).fail()
	o.warned("dead letters")
	o.follow("task list").shows(short(id))
	o.follow("task why", "ID", id)
	o.follow("task retry")
	o.completes(id)
	o.cured("dead letters")
}

func failedWorkflow(o *operator) {
	parent := o.start(job, partStep)
	part := o.take("run", "part").fail()
	o.ok(o.Admin.SaveSteps(o.ctx, parent.TaskID, api.StepsRequest{AgentID: parent.agent, Epoch: parent.Epoch, Uncaught: []string{"part"}}))
	parent.fail()
	o.why(part)
	o.follow("task why")
	o.follow("task retry")
	parent = o.take("run", "job").save(partStep)
	o.AwaitState(o.take("run", "part").complete("1"), "completed")
	parent.complete("1")
	o.cured("dead letters")

	detached := partStep
	detached.Detached = true
	o.start(job, detached).complete("1")
	o.why(o.take("run", "part").fail())
	o.follow("task steps").shows("part")
}

func unknownOutcome(o *operator) {
	effect := api.TaskSpec{Action: "run", Target: "job", Guarantee: "exactly_once", LeaseSeconds: 10, IdempotencyKey: "silent"}
	effect.Verify = []byte(`{"person":"operator"}`)
	id := o.start(effect).TaskID
	o.warned("in doubt")
	o.follow("task list").shows(short(id))
	o.follow("task why", "ID", id)
	o.follow("task resolve", "OUTCOME", "completed", "TEXT", "paid")
	o.AwaitState(id, "completed")

	effect.IdempotencyKey = "gated"
	effect.Gate = []byte(`{"expression":"result == 2"}`)
	id = o.start(effect).complete("1")
	o.why(id).shows("quality gate")
	o.follow("task resolve", "TEXT", "reviewed")
	o.AwaitState(id, "completed")
	o.cured("in doubt")
}

func rollback(o *operator) {
	id := o.start(job, planStep, undoStep).fail()
	o.why(id)
	o.follow("task why").shows("no worker can do undo:plan")
	o.take("undo", "plan").fail()
	o.warned("rollbacks")
	o.follow("task list").shows(short(id))
	o.follow("task why", "ID", id)
	o.follow("task why").shows("rollback of another task")
	o.follow("task why").shows("rollback stopped")
	o.follow("task retry")
	o.take("undo", "plan").complete("1")
	o.AwaitState(id, "rolled_back")
	o.cured("rollbacks")
	o.why(id)
	o.follow("task retry")
	o.completes(id)

	undone := job
	undone.Rollback = []byte(`{"action":"undo","target":"job","on_failure":"task"}`)
	id = o.start(undone).fail()
	o.take("undo", "job").fail()
	o.warned("rollbacks")
	o.follow("task why", "ID", id)
	o.follow("task resolve", "TEXT", "undone")
	o.cured("rollbacks")
}

func retriedRollback(o *operator) {
	undone := job
	undone.Rollback = []byte(`{"action":"undo","target":"job","on_failure":"task"}`)
	id := o.start(undone).fail()
	o.take("undo", "job").fail()
	o.why(id)
	o.follow("task retry")
	o.take("undo", "job").complete("1")
	o.AwaitState(id, "rolled_back")
}

func rollbackOfAChild(o *operator) {
	parent := o.start(job, partStep)
	o.take("run", "part").save(planStep, undoStep).complete("1")
	o.why(parent.fail()).shows("rollback of a child")
	o.follow("task why").shows("undo:plan")

	parent = o.start(job, planStep, undoStep, partStep)
	o.take("run", "part").save(planStep, undoStep)
	o.why(parent.fail()).shows("to end")
	o.follow("task why").shows("undo")
}

func suspended(o *operator) {
	o.why(o.start(job, partStep).suspend("part"))
	o.follow("task why").shows("no worker can do run:part")

	asking := o.start(job)
	var names []string
	for i := range 11 {
		names = append(names, fmt.Sprintf("ann's $%d", i))
		asking.save(api.StepRequest{Name: names[i], Question: &api.Question{Text: "Pay?"}})
	}
	o.why(asking.suspend(names...))
	o.follow("task steps").shows(names[10])
	o.follow("task answer", "VALUE", "yes")
	o.completes(asking.TaskID)
}

func history(o *operator) {
	o.write("pack.yaml", "pack: p\nversion: 1\nrules:\n- {id: r, message: forbidden, trigger: {verbs: ['run:part']}, validations: [{field: input.a, exists: true}]}")
	o.run("quorate compliance put pack.yaml")
	o.ok(o.Admin.BindFleet(o.ctx, api.DefaultFleet, []string{"p@1"}, ""))
	a := o.start(job, partStep)
	o.ok(o.Admin.Signal(o.ctx, a.TaskID, api.SignalRequest{Name: "paid", Value: []byte("4711")}))
	o.why(a.complete("1"))
	o.follow("task steps " + a.TaskID + " shows their").shows("4711")
	o.follow("task steps " + a.TaskID + " shows why").shows("forbidden")
}

func changedCode(o *operator) {
	for _, from := range []string{" (waiting for a worker", "or run the changed step"} {
		id := o.start(job, planStep).settle(api.Settlement{Verdict: api.VerdictFail, Error: "step_differs: plan", NoRetry: true, Unreadable: true})
		o.warned("worker code")
		o.follow("task why").shows(from)
		o.advice = o.advice[strings.Index(o.advice, from):]
		o.follow("task retry", "NAME", "plan")
		o.completes(id)
		o.cured("worker code")
	}
}

func qualityCheck(o *operator) {
	checked := job
	checked.Gate = []byte(`{"check":{"action":"review","max_retries":0}}`)
	id := o.start(checked).complete("1")
	o.take("review", "job").fail()
	o.why(id)
	o.follow("task retry")
	for range 20 {
		o.take("review", "job").complete(`{"passed":true}`)
		o.start(checked).complete("1")
	}
	o.AwaitState(id, "completed")
	o.warned("quality gates")
	o.follow("gate list").shows("review-job")
}

func pauses(o *operator) {
	o.run("quorate fleet put web")
	for _, pause := range []string{"pause --fleet web --capability 'run:*'", "pause --task ", "fleet disable web"} {
		id := o.Submit(webJob)
		cure := "resume"
		switch pause {
		case "pause --task ":
			pause += id
		case "fleet disable web":
			cure = "fleet enable web"
		}
		o.run("quorate " + pause)
		o.warned("pauses")
		o.follow("pause --list").shows("paused")
		o.follow(cure)
		o.cured("pauses")
		o.run("quorate " + pause)
		o.why(id)
		o.follow(cure)
		o.completes(id)
	}
}

func missingLimit(o *operator) {
	o.run("quorate submit run:job --fleet web --limit export")
	o.warned("limits")
	o.follow("limit set")
	o.take("run", "job").complete("1")
	o.cured("limits")
}

func autonomy(o *operator) {
	o.run("quorate agent autonomy --tier trusted")
	o.warned("autonomy")
	o.follow("agent autonomy")
	o.cured("autonomy")
	o.Register("run-job", "run:job")
	id := o.Submit(job)
	o.warned("execution")
	o.follow("task why").shows("run-job could")
	o.follow("task approve")
	o.completes(id)
}
