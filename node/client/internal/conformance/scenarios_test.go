//go:build e2e && !race

package conformance_test

import (
	"encoding/json"
	"strconv"
	"strings"
	"syscall"

	"github.com/quorate/quorate/node/api"
)

var scenarios = map[string]func(*fixture){
	"tasks": func(f *fixture) {
		f.startBoth(f.direct())
		for _, step := range []func(*fixture){keys, outcomes, checkpointsAndLogs, slots, cancellation, reservations, attemptTimeout} {
			step(f)
		}
	},
	"effects": func(f *fixture) {
		declaredEffects(f)
		verifiedEffects(f)
		unverifiedEffects(f)
	},
	"effect as a rollback": effectAsRollback,

	"revisions":               revisions,
	"revisions in the runner": revisionsInTheRunner,

	"callbacks":                    callbacks,
	"callback without a URL":       inTurn(nil, callbackWithoutPublicURL),
	"callback with an invalid URL": inTurn([]string{"QUORATE_PUBLIC_URL=quorate.example.com"}, callbackWithoutPublicURL),

	"customers": customers,

	"lost lease beside an action": lostLeaseBesideAnAction,
	"doubt outlasts rejections":   doubtOutlastsRejections,

	"replicas":       replicas,
	"lost responses": lostResponses,
	"nginx":          behindNginx,
	"untrusted":      untrustedServers,

	"steps":               inTurn(nil, repeatedNames, stepRetries, uncaughtErrors, retryNeedsChoice, changedCode, badValues, concurrentNames),
	"step crashes":        stepsSurvive,
	"lost step responses": lostStepResponses,
	"children":            inTurn(nil, fanOut, cancelledChildren, effectsAsChildren),
	"waits":               inTurn([]string{"SLOTS=1"}, sleeps, signals, questions, races),
	"streams and files":   inTurn(nil, streams, files),
	"progress tickets":    progressTickets,
	"limits":              inTurn([]string{"LIMIT=1000/m"}, limits),
	"replays":             inTurn(nil, savedOrder, changedQuestion, variedArguments, provenSwap, variedLoop, insertedPayment, unwrappedPayment, handledFailure, failedStepOfEffect, continuation),
	"deploys":             deploys,
	"edited workflows":    editedWorkflows,
	"test runner":         testRunner,
	"schedules": func(f *fixture) {
		schedules(f)
		malformedDeclarations(f)
	},
}

var job = submission{Kind: "task", Item: "Größe"}

func keys(f *fixture) {
	s := submission{Kind: "task", Item: "a", Key: f.target}
	c := f.begin(s)
	f.equal("key", c.Key, s.Key)
	f.equal("wait with a timeout", f.client.do("peek", c.ID), "error timeout")
	f.finish(c, 1)
	f.equal("same key", f.client.do("submit", s), c.ID)
	s.Item = "b"
	f.equal("same key, other input", f.client.do("submit", s), "error idempotency_key_reused")
}

func outcomes(f *fixture) {
	for thrown, attempts := range map[string]int{"error": 2, "not_done": 2, "release": 1} {
		f.begin(job).send("throw", thrown)
		f.finish(f.next("task"), attempts)
	}
	for _, end := range [][2]string{{"throw", "permanent"}, {"unencodable"}, {"return", strings.Repeat("x", 1<<20)}} {
		c := f.begin(job)
		c.send(end[0], end[1])
		f.expect(c.ID, "error failed", 1)
	}
	v, err := f.cluster.admin.Submit(f.Context(), api.TaskSpec{Action: "job", Target: f.target, Input: json.RawMessage(`{"item":7}`)})
	must(f.T, err)
	f.expect(v.TaskID, "error failed", 1)
	f.contains("error", f.task(v.TaskID).LastError, "invalid input")
}

func checkpointsAndLogs(f *fixture) {
	c := f.begin(job)
	c.do("log", "één")
	c.do("save", "first")
	c.do("save", "second")
	c.do("log", "één")
	c.send("throw", "error")
	c = f.next("task")
	f.equal("checkpoint", c.Checkpoint, "second")
	c.do("save", "third")
	c.do("log", "two")
	f.finish(c, 2)
	f.equal("log", f.client.do("logs", c.ID), "één\néén\ntwo\n")

	c = f.begin(job)
	c.do("log", strings.Repeat("é", api.MaxLogBytes))
	f.finish(c, 1)
	f.equal("long log", f.client.do("logs", c.ID), strings.Repeat("é", api.MaxLogBytes/2-1)+"\n")
}

// The worker has two slots. A handler that waits for a child frees its own.
func slots(f *fixture) {
	a, b := f.begin(job), f.begin(job)
	third := f.client.do("submit", job)
	f.equal("wait for a third task", f.client.do("peek", third), "error timeout")
	f.equal("its state", f.task(third).State, "ready")
	f.equal("its cancellation", f.client.do("cancel", third), "cancelled")
	a.send("child", "child")
	f.finish(f.next("task"), 1)
	f.equal("the child's result", a.value(), "done ✓")
	f.finish(a, 1)
	f.finish(b, 1)
	f.equal("cancellation of a completed task", f.client.do("cancel", b.ID), "completed")
}

func cancellation(f *fixture) {
	c := f.begin(submission{Kind: "task", Lease: 3600})
	c.block("await_stop")
	f.equal("state", f.client.do("cancel", c.ID), "cancelled")
	f.contains("reason", c.value(), "cancelled")
	c.send("return", "too late")
	f.equal("result", f.client.do("result", c.ID), "error cancelled")
}

func reservations(f *fixture) {
	a, b := f.begin(job), f.begin(job)
	first, _ := strconv.Atoi(a.do("reserve", f.target))
	b.send("reserve", f.target)
	eventually(f.T, "the second request to be queued", func() bool {
		page, err := f.cluster.admin.Reservations(f.Context(), api.ReservationFilter{TaskID: b.ID, State: api.ReservationWaiting})
		return err == nil && len(page.Reservations) == 1
	})
	a.do("return", "") // leaves the block, but not the handler
	second, _ := strconv.Atoi(b.value())
	f.equal("the epoch rises", 0 < first && first < second, true)
	b.do("return", "")
	f.finish(a, 1)
	f.finish(b, 1)
}

// Handlers that hang lose their tasks and their slots.
func attemptTimeout(f *fixture) {
	s := submission{Kind: "task", Timeout: 3}
	for _, id := range []string{f.client.do("submit", s), f.client.do("submit", s)} {
		defer f.expect(id, "done", 2)
	}
	for _, op := range []string{"hang", "hang", "return", "return"} {
		f.next("task").send(op, "done")
	}
}

func verifiedEffects(f *fixture) {
	for _, end := range [][2]string{{"throw", "error"}, {"throw", "permanent"}, {"throw", "release"}} {
		c := f.begin(submission{Kind: "effect", Item: strings.Repeat(end[1], 10_000)}) // the two longer ones exceed a hook's context
		c.send(end[0], end[1])
		v := f.next("verify")
		f.equal("the verifier's input", v.Item, c.Item)
		f.equal("the verifier's key", v.Key, c.Key)
		v.send("happened", "receipt")
		f.equal("result", f.client.do("result", c.ID), "receipt")
	}
	payment := submission{Kind: "effect", Item: "order"}
	f.begin(payment).send("throw", "error")
	f.next("verify").send("absent", nil)
	f.next("effect").send("throw", "not_done")
	f.finish(f.next("effect"), 3)

	c := f.begin(payment)
	c.send("unencodable", nil)
	f.expect(c.ID, `{"result_not_encodable":true}`, 1)
	c = f.begin(payment)
	c.send("return", strings.Repeat("x", 1<<20))
	f.expect(c.ID, `{"result_too_large":true}`, 1)
}

// declaredEffects starts the scenario's worker, whose declaration turns later plain submissions into effects.
func declaredEffects(f *fixture) {
	submit := func(guarantee string) string {
		v, err := f.cluster.admin.Submit(f.Context(), api.TaskSpec{Action: "pay", Target: f.target, Guarantee: guarantee, Input: json.RawMessage(`{"item":""}`)})
		must(f.T, err)
		return v.TaskID
	}
	undeclared := submit("")
	f.startBoth(f.direct())
	f.expect(undeclared, "error failed", 1) // at_least_once must not reach an effect's handler
	for _, guarantee := range []string{"", "at_least_once"} {
		id := submit(guarantee)
		f.equal("guarantee", f.task(id).Guarantee, "exactly_once")
		f.next("effect").send("throw", "error")
		f.next("verify").send("happened", "receipt")
		f.expect(id, "receipt", 1)
	}
}

func unverifiedEffects(f *fixture) {
	id := f.client.do("submit", submission{Kind: "unverified"})
	f.equal("state", f.task(id).State, "awaiting_approval")
	_, err := f.cluster.admin.Approve(f.Context(), id, api.Judgement{})
	must(f.T, err)
	f.next("effect").send("throw", "error")
	eventually(f.T, "the outcome to be unknown", func() bool { return f.client.do("peek", id) == "error unknown" })
	_, err = f.cluster.admin.Resolve(f.Context(), id, api.Resolution{As: "completed", Evidence: "statement", Result: json.RawMessage(`"found"`)})
	must(f.T, err)
	f.expect(id, "found", 1)
}

// Replicas of one program hand tasks over, are redeployed and crash.
func replicas(f *fixture) {
	f.startBoth(f.direct())
	long := submission{Kind: "task", Lease: 3600}
	c := f.begin(long)
	f.equal("accepted without a receiver", c.do("hand_off", "the rest"), "false")
	f.startWorker(f.direct())
	eventually(f.T, "a second agent ID", func() bool {
		page, err := f.cluster.admin.Agents(f.Context(), api.AgentFilter{Action: "job", Target: f.target})
		return err == nil && len(page.Agents) == 2
	})
	c.do("save", "half")
	f.equal("accepted", c.do("hand_off", "the rest"), "true")
	c.send("return", "discarded")
	c = f.next("task")
	f.equal("notes", c.Handoff, "the rest")
	f.equal("checkpoint", c.Checkpoint, "half")

	c.block("await_stop")
	must(f.T, c.process.cmd.Process.Signal(syscall.SIGTERM))
	f.contains("reason", c.value(), "stopped")
	c.send("return", "incomplete")
	c.process.awaitExit(0)
	_, err := f.cluster.admin.Agent(f.Context(), c.Agent)
	f.equal("the stopped agent is deregistered", err != nil, true)

	c = f.next("task")
	c.block("hang")
	must(f.T, c.process.cmd.Process.Signal(syscall.SIGTERM))
	c.process.awaitExit(0)
	f.startWorker(append(f.direct(), unproxied))
	f.finish(f.next("task"), 1)

	must(f.T, f.begin(long).process.cmd.Process.Kill())
	f.startWorker(f.direct())
	f.finish(f.next("task"), 2)
}
