//go:build e2e && !race

package conformance_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/quorate/quorate/node/api"
)

func ask(name, text string) op { return op{Do: "ask", Name: name, Item: text} }

// Only an event loop guarantees the order. Threads and goroutines get a head start, which their SDKs' own tests cover.
func savedOrder(f *fixture) {
	if f.sdk.name == "go" || f.sdk.name == "python" {
		return
	}
	w := f.flow(op{Do: "race", Of: []op{step("a"), step("b"), step("c")}}, body)
	calls := map[string]*call{}
	for range 3 {
		c := f.next("step")
		calls[c.Item] = c
	}
	for _, name := range []string{"b", "c", "a"} {
		calls[name].send("return", name)
		w.step(name)
	}
	f.replay()
	w.completes(`[["b","c","a"],"body"]`)
}

func changedQuestion(f *fixture) {
	w := f.flow(ask("ok", "Send the newsletter?"))
	w.suspended("ok")
	w.deploy(ask("ok", "Delete the account?").caught())
	w.send("answer", "ok", "yes")
	w.waitsForOtherCode()
}

// Outside strict mode, reordered calls keep their values, and a changed argument is reported.
func variedArguments(f *fixture) {
	named := func(name, item string) op { return op{Do: "step", Name: name, Item: item} }
	w := f.flow(named("bill", "x"), named("bill", "y"), named("now", "1"), body)
	f.pass("x", "y", "1")
	c := f.next("body")
	w.deploy(named("bill", "y"), named("bill", "x"), named("now", "2"))
	c.send("throw", "release")
	f.equal("mismatched steps", w.completes(`["y","x","1"]`).MismatchedSteps, 1)
}

// A retry does not turn a proven swap into a silent one.
func provenSwap(f *fixture) {
	bill := func(item string) op { return op{Do: "step", Name: "bill", Item: item} }
	w := f.flow(bill("a"), bill("b"), body)
	f.pass("a", "b")
	c := f.next("body")
	w.deploy(bill("x"), bill("a"))
	c.send("throw", "release")
	w.waitsForOtherCode()
	for _, cancelFirst := range []bool{false, true} {
		if cancelFirst {
			f.equal("state", f.client.do("cancel", w.id), "cancelled")
		}
		runs := w.runs()
		_, err := f.cluster.admin.Retry(f.Context(), w.id)
		must(f.T, err)
		eventually(f.T, "another run", func() bool { return w.runs() > runs })
		w.waitsForOtherCode()
	}
}

// An argument that changes between runs, such as a date, makes no finished step run again.
func variedLoop(f *fixture) {
	send := func(day string) op { return op{Do: "step", Name: "send", Item: day} }
	read := func(day string) op { return op{Do: "map", Name: "read", Items: []string{"x", day}} }
	w := f.flow(read("1"), send("1"), body)
	f.echo("step", 3)
	c := f.next("body")
	w.deploy(read("2"), send("2"), send("2"), body)
	c.send("throw", "release")
	f.pass("2")
	f.replay()
	w.completes(`[["x","1"],"1","2","body"]`)
}

// A payment inside a finished step stays that step's, also if new code calls a child first.
func insertedPayment(f *fixture) {
	checkout := op{Do: "nest", Name: "checkout", Of: []op{child("pay", "effect")}}
	for _, first := range []op{child("audit", "task"), child("pay", "effect")} {
		w := f.flow(checkout, body)
		f.echo("effect", 1)
		c := f.next("body")
		if first.Kind == "effect" {
			w.deploy(first, checkout)
			c.send("throw", "release")
			w.waitsForOtherCode()
			continue
		}
		w.deploy(first, checkout, child("pay", "effect"))
		c.send("throw", "release")
		f.echo("task", 1)
		f.echo("effect", 1)
		w.completes(`["audit",["pay"],"pay"]`)
	}
}

// A payment that was moved out of a finished step stops the task.
func unwrappedPayment(f *fixture) {
	w := f.flow(op{Do: "nest", Name: "checkout", Of: []op{child("pay", "effect")}}, step("mail"), body)
	f.echo("effect", 1)
	f.pass("mail")
	c := f.next("body")
	w.deploy(op{Do: "nest", Name: "checkout", Of: []op{step("reserve")}}, child("pay", "effect"), step("mail"))
	c.send("throw", "release")
	w.waitsForOtherCode("may repeat the identical effect")
}

func handledFailure(f *fixture) {
	w := f.flow(step("optional").caught(), step("letter"), step("archive"))
	f.at("optional").send("throw", "permanent")
	f.pass("letter")
	f.at("archive").send("throw", "permanent")
	w.fails(1, "archive")
	_, err := f.cluster.admin.Retry(f.Context(), w.id)
	must(f.T, err)
	f.pass("archive")
	w.completes(`["error","letter","archive"]`)
}

func failedStepOfEffect(f *fixture) {
	w := f.flowOf("flow_effect", step("send"))
	f.at("send").send("throw", "error")
	f.await(w.id, "unknown")
	_, err := f.cluster.admin.Resolve(f.Context(), w.id, api.Resolution{As: "not-done", Evidence: "the bank has no record"})
	must(f.T, err)
	f.pass("send")
	w.completes(`["send"]`)
}

func continuation(f *fixture) {
	f.programs.set("next", []op{signal("go"), child("pay", "effect")})
	w := f.flow(signal("go"), child("pay", "effect"), op{Do: "continue", Item: "next"})
	for i := range 3 {
		w.send("signal", "go", i)
	}
	f.echo("effect", 2)
	f.equal("unread signals", w.completes(`[1,"pay"]`).UnreadSignals, 1)
}

// A draining worker finishes its step and starts no other. The task shows both versions.
func deploys(f *fixture) {
	old := f.startBoth(append(f.direct(), "DRAIN=600", "VERSION=v1"))
	w := f.flow(step("a"), step("b"))
	c := f.at("a")
	must(f.T, old.cmd.Process.Signal(syscall.SIGTERM))
	f.startWorker(append(f.direct(), "VERSION=v2"))
	for served := false; !served; { // by then the old worker has handled the signal
		probe := f.begin(job)
		served = probe.process != old
		f.finish(probe, 1)
	}
	c.send("return", "a")
	old.awaitExit(0)
	f.pass("b")
	f.equal("versions", strings.Join(w.completes(`["a","b"]`).Versions, " "), "v1 v2")
}

// A program has the same outcome, steps and payments in the SDK's test runner as in the cluster.
func testRunner(f *fixture) {
	f.world = newWorld()
	f.startBoth(append(f.direct(), "QUORATE_STRICT=1"))
	keyed := func(name string) op { return op{Do: "call", Name: name, Kind: "effect", Item: "fee", Key: f.target} }
	f.programs.set("next", []op{signal("go"), child("fee", "effect")})
	undo := op{Do: "undo", Name: "a", Kind: "effect", Item: "fee"}
	list := [][]op{
		{step("a"), step("a"), step("a~3"), step("a"), {Do: "nest", Name: "n", Of: []op{step("a"), step("a")}}},
		{step("bad1").caught(), child("bad2", "task").caught(), {Do: "map", Name: "m", Items: []string{"x", "bad3"}}},
		{step("a"), step("bad4"), step("never")},
		{sleep("nap", 0.1), {Do: "signal", Name: "late", Seconds: 0.1, Catch: true}, ask("ok", "Ship?"), signal("go"), signal("go")},
		{{Do: "first", Name: "f", Of: []op{ask("lost", "Why?"), signal("other"), sleep("idle", 0.1)}}, step("after")},
		{keyed("a"), keyed("b"), child("fee", "effect"), child("fee", "effect")},
		{signal("go"), child("fee", "effect"), {Do: "continue", Item: "next"}},
		{{Do: "all", Of: []op{step("a"), child("b", "task")}}, {Do: "stream", Name: "s"}, {Do: "file", Name: "f"}},
		{undo, step("a"), step("b")},
		{undo, step("a"), undo, step("a"), step("bad5")},
	}
	for seed := range 4 {
		e := newEditor(f, seed)
		for range 6 {
			e.edit()
		}
		list = append(list, e.code)
	}
	for _, code := range list {
		compareWithRunner(f, code)
	}
}

func compareWithRunner(f *fixture, code []op) {
	f.Log(encode(code))
	signals, answers := map[string][]int{}, map[string]bool{}
	before := f.world.payments("fee")
	w := f.flow(code...)
	if slices.ContainsFunc(code, func(o op) bool { return o.Name == "ok" }) {
		answers["ok"] = true
		w.step("ok")
		w.send("answer", "ok", true)
	}
	if slices.ContainsFunc(code, func(o op) bool { return o.Name == "go" }) {
		signals["go"] = []int{1, 2}
		w.send("signal", "go", 1)
		w.send("signal", "go", 2)
	}
	w.paused("")
	paid := f.world.payments("fee") - before

	var run struct {
		State  string
		Result any
		Steps  []string
	}
	text := f.client.do("test", map[string]any{"item": w.item, "signals": signals, "answers": answers})
	if err := json.Unmarshal([]byte(text), &run); err != nil {
		f.Fatal(fmt.Errorf("%s: %w", text, err))
	}
	w.await(w.id, run.State)
	if run.State == "completed" {
		w.completes(encode(shortenErrors(run.Result)))
	}
	w.has(strings.Join(run.Steps, " "))
	f.equal("payments in the runner", f.world.payments("fee")-before-paid, paid)
}
