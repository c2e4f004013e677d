//go:build e2e && !race

package conformance_test

import (
	"context"
	"encoding/json"
	"syscall"
	"time"

	"github.com/quorate/quorate/node/api"
)

func fanOut(f *fixture) {
	w := f.flow(op{Do: "map", Name: "read", Kind: "task", Items: []string{"a", "bad", "c"}}, body)
	for range 3 {
		if c := f.next("task"); c.Item == "bad" {
			c.send("throw", "permanent")
		} else {
			f.equal("parent", f.task(c.ID).ParentTaskID, w.id)
			c.send("return", c.Item)
		}
	}
	f.replay()
	w.completes(`[["a","error failed","c"],"body"]`)
	w.has("read/0:child:done read/1:child:failed read/2:child:done")

	w = f.flow(child("doomed", "task"))
	f.next("task").send("throw", "permanent")
	w.fails(1, "doomed", "broken")
}

func cancelledChildren(f *fixture) {
	free := child("free", "task")
	free.Detached = true
	w := f.flow(op{Do: "all", Of: []op{child("bound", "task"), free}})
	calls := map[string]*call{}
	for range 2 {
		c := f.next("task")
		calls[c.Item] = c
	}
	calls["bound"].block("await_stop")
	f.equal("the parent", f.client.do("cancel", w.id), "cancelled")
	f.contains("reason", calls["bound"].value(), "cancelled")
	calls["bound"].send("return", "too late")
	f.await(calls["bound"].ID, "cancelled")
	f.finish(calls["free"], 1)

	w = f.flow(child("kid", "task").caught())
	c := f.next("task")
	f.equal("the child", f.client.do("cancel", c.ID), "cancelled")
	c.send("return", "too late")
	w.completes(`["error cancelled"]`)
}

func effectsAsChildren(f *fixture) {
	pay := child("pay", "effect")
	pay.Key = f.target
	w := f.flow(pay, body)
	c := f.next("effect")
	f.equal("key", c.Key, pay.Key)
	c.send("throw", "error")
	f.next("verify").send("happened", "receipt")
	f.replay()
	w.completes(`["receipt","body"]`)
	f.flow(pay).completes(`["receipt"]`) // another parent finds it by its key

	w = f.flowOf("flow_effect", step("charge").caught(), sleep("settle", 2))
	f.at("charge").send("throw", "error") // a second try could charge again
	w.completes(`["error",null]`)
	f.equal("runs of an effect's handler", w.runs(), 1)
}

// The worker has one slot.
func sleeps(f *fixture) {
	long := f.flow(sleep("hour", 3600))
	long.suspended("hour")
	w := f.flow(step("before"), sleep("nap", 1.5), child("kid", "task"), step("after"))
	f.pass("before")
	c := f.next("task")
	nap := w.step("nap")
	f.equal("the sleep lasts", nap.State == api.StepDone && nap.At.Sub(nap.OpenedAt) >= 1490*time.Millisecond, true)
	w.suspended("kid")
	c.send("return", "kid")
	f.pass("after")
	f.equal("attempts", w.completes(`["before",null,"kid","after"]`).Attempts, 1)
	f.equal("runs of a sleeping handler", long.runs(), 1)
}

func signals(f *fixture) {
	w := f.flow(step("gate"), signal("go"), signal("go"), signal("go"), op{Do: "signal", Name: "never", Seconds: 0.2, Catch: true})
	gate := f.at("gate")
	for _, s := range [][2]string{{"first", "k1"}, {"first", "k1"}, {"second", "k2"}} {
		f.equal("an early signal", w.send("signal", "go", s[0], s[1]), "sent")
	}
	gate.send("return", "gate")
	w.suspended("go#3")
	f.equal("a late signal", w.send("signal", "go", map[string]int{"n": 3}), "sent")
	f.equal("attempts", w.completes(`["gate","first","second",{"n":3},"error timed_out"]`).Attempts, 1)
	f.equal("a signal to a finished task", w.send("signal", "go", 4), "error task_finished")
	w.has("gate:value:done go#1:signal:done go#2:signal:done go#3:signal:done never#1:signal:failed")

	f.flow(op{Do: "signal", Name: "never", Seconds: 0.01}).fails(1, "never")
}

func questions(f *fixture) {
	w := f.flow(op{Do: "nest", Name: "tool", Of: []op{step("quote"), {Do: "ask", Name: "budget", Item: "How much?", To: "app", Schema: json.RawMessage(`{"type":"integer"}`)}}},
		op{Do: "ask", Name: "sign", Item: "Sign?", To: "ann"}, op{Do: "ask", Name: "late", Item: "Anybody?", Seconds: 0.2, Catch: true})
	f.pass("quote")
	w.suspended("tool/budget") // although the function of a step is waiting
	f.equal("text", w.step("tool/budget").Question.Text, "How much?")
	f.equal("a wrong type", w.send("answer", "tool/budget", "plenty"), "error invalid_answer")
	f.equal("the answer", w.send("answer", "tool/budget", 500), "sent")
	w.step("sign")
	f.equal("a second answer", w.send("answer", "tool/budget", 600), "error already_answered")
	f.equal("another's question", w.send("answer", "sign", true), "error not_addressee")
	_, err := f.cluster.admin.Signal(f.Context(), w.id, api.SignalRequest{Name: "sign", Value: json.RawMessage("true"), Key: "once"})
	must(f.T, err)
	w.completes(`[["quote",500],true,"error timed_out"]`)
}

// The first signal arrives after its race is lost. The next race gets it, and a replay agrees with both.
func races(f *fixture) {
	race := func(seconds float64) op {
		return op{Do: "first", Name: "race", Of: []op{signal("go"), sleep("late", seconds)}}
	}
	w := f.flow(race(0.05), step("gate"), race(3600), op{Do: "first", Name: "work", Of: []op{sleep("slow", 3600), child("kid", "task")}}, body)
	gate := f.at("gate")
	f.equal("signal", w.send("signal", "go", "now"), "sent")
	gate.send("return", "gate")
	f.echo("task", 1)
	f.replay()
	w.completes(`[["late",null],"gate",["go","now"],["kid","kid"],"body"]`)
	f.equal("the saved winners", string(w.step("race").Value)+string(w.step("race~2").Value), `"late""go#1"`)
}

func limits(f *fixture) {
	a := f.begin(submission{Kind: "limited", Item: "acme"})
	limit, err := f.cluster.admin.Limit(f.Context(), "", "limited:"+f.target)
	must(f.T, err)
	f.equal("the limit", [4]int{limit.RunningEach, limit.StartsEach, limit.Starts, int(limit.PerSeconds)}, [4]int{1, 1000, 0, 60})
	w := f.flow(op{Do: "call", Name: "kid", Kind: "limited", Item: "acme"})
	w.suspended("kid")
	b := f.begin(submission{Kind: "limited", Item: "other"}) // the earlier child is not next
	f.finish(b, 1)
	f.finish(a, 1)
	f.echo("task", 1)
	w.completes(`["acme"]`)
}

func schedules(f *fixture) {
	env, ref := append(f.direct(), "CRON=* * * * * *", "ZONE=Europe/Berlin"), api.ScheduleRef{Name: "tick:" + f.target}
	worker := f.startWorker(env)
	eventually(f.T, "a scheduled task to complete", func() bool {
		page, err := f.cluster.admin.Tasks(f.Context(), api.TaskFilter{Action: "tick", Target: f.target, States: []string{"completed"}})
		return err == nil && len(page.Tasks) > 0
	})
	f.atEnd(func(ctx context.Context) error { return f.cluster.admin.RemoveSchedule(ctx, "", ref.Name) })
	_, err := f.cluster.admin.PauseSchedule(f.Context(), ref)
	must(f.T, err)
	must(f.T, worker.cmd.Process.Signal(syscall.SIGTERM))
	worker.awaitExit(0)
	f.startBoth(env)
	f.finish(f.begin(job), 1)
	s, err := f.cluster.admin.Schedule(f.Context(), "", ref.Name)
	must(f.T, err)
	f.equal("zone", s.Zone, "Europe/Berlin")
	f.equal("paused after a restart", s.Paused != nil && *s.Paused, true)
}

func malformedDeclarations(f *fixture) {
	for value, env := range map[string][]string{"ten/m": {"LIMIT=ten/m"}, "61": {"CRON=61 * * * *", "ZONE=UTC"}, "Mars/Olympus": {"CRON=0 0 * * *", "ZONE=Mars/Olympus"}} {
		worker := f.startWorker(append(f.direct(), env...))
		receive(f.T, "the worker to exit", worker.exited)
		f.equal("it succeeds", worker.cmd.ProcessState.Success(), false)
		f.contains("output", worker.printed(), value)
	}
}
