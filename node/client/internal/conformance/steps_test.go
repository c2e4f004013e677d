//go:build e2e && !race

package conformance_test

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// inTurn returns a scenario that runs parts one after another, with one worker and one client.
func inTurn(env []string, parts ...func(*fixture)) func(*fixture) {
	return func(f *fixture) {
		f.startBoth(append(f.direct(), env...))
		for _, part := range parts {
			part(f)
		}
	}
}

func repeatedNames(f *fixture) {
	w := f.flow(step("a"), step("a"), step("a~3"), step("a"), op{Do: "nest", Name: "n", Of: []op{step("a"), step("a")}},
		op{Do: "map", Name: "m", Items: []string{"x", "y"}}, op{Do: "map", Name: "m", Items: []string{"z"}}, body)
	for i := range 6 {
		f.next("step").send("return", fmt.Sprint(i))
	}
	f.echo("step", 3)
	f.replay()
	w.completes(`["0","1","2","3",["4","5"],["x","y"],["z"],"body"]`)
	w.has(strings.ReplaceAll("a a~2 a~3 a~4 n/a n/a~2 n m/0 m/1 m~2/0 ", " ", ":value:done "))
}

func stepRetries(f *fixture) {
	once := step("once").caught()
	once.Retries = new(0)
	w := f.flow(step("flaky"), step("broken").caught(), step("refused").caught(), once, body)
	f.at("flaky").send("throw", "error")
	f.at("flaky").send("throw", "error")
	f.pass("flaky")
	for range 3 {
		f.at("broken").send("throw", "error")
	}
	f.at("refused").send("throw", "permanent")
	f.at("once").send("throw", "error")
	f.replay()
	w.completes(`["flaky","error","error","error","body"]`)
	f.contains("the saved error", w.step("refused").Error, "broken")

	w = f.flow(step("kept"), step("uncaught"))
	f.pass("kept")
	f.at("uncaught").send("throw", "release") // is about the task, so it is not saved
	f.at("uncaught").send("throw", "permanent")
	w.fails(1, "uncaught", "broken")
	_, err := f.cluster.admin.Retry(f.Context(), w.id)
	must(f.T, err)
	f.pass("uncaught")
	w.completes(`["kept","uncaught"]`)
}

// An uncaught error uses the task's attempts, unless its step has retries of its own.
func uncaughtErrors(f *fixture) {
	w := f.flow(step("kept"), step("down"))
	f.pass("kept")
	for range 3 {
		f.at("down").send("throw", "error")
	}
	c := f.at("down")
	f.equal("attempts", f.task(w.id).Attempts, 2)
	c.send("return", "down")
	w.completes(`["kept","down"]`)

	limited := step("limited")
	limited.Retries = new(1)
	w = f.flow(limited)
	for range 2 {
		f.at("limited").send("throw", "error")
	}
	w.fails(1, "limited", "broken")
}

// A failure after which another step ran is retried only by choice.
func retryNeedsChoice(f *fixture) {
	w := f.flow(step("kept"), op{Do: "try", Of: []op{step("ship")}, Else: []op{step("apology")}, Raise: true})
	f.pass("kept")
	for range 3 {
		f.at("ship").send("throw", "error")
	}
	f.pass("apology")
	w.fails(1, "ship")
	_, err := f.cluster.admin.Retry(f.Context(), w.id)
	f.equal("retry", errorCode(err), "retry_needs_choice")
	f.contains("the refusal", err.Error(), "apology")
	_, err = f.cluster.admin.Fork(f.Context(), w.id, api.ForkRequest{})
	f.equal("fork", errorCode(err), "retry_needs_choice")
	_, err = f.cluster.admin.ForceRetry(f.Context(), w.id)
	must(f.T, err)
	f.pass("ship")
	w.completes(`["kept",["ship"]]`)
}

func changedCode(f *fixture) {
	w := f.flow(step("a"), step("b"), step("c"), body)
	f.pass("a", "b", "c")
	c := f.next("body")
	w.deploy(step("c"), step("added"), step("a"))
	c.send("throw", "error")
	f.pass("added")
	w.completes(`["c","added","a"]`)

	otherInput := child("kid", "task").caught()
	otherInput.Item = "other"
	for _, changed := range []op{sleep("plan", 1), step("kid").caught(), otherInput} {
		w := f.flow(step("plan"), child("kid", "task"), body)
		f.pass("plan")
		f.echo("task", 1)
		c := f.next("body")
		w.deploy(changed)
		c.send("throw", "release")
		w.waitsForOtherCode(changed.Name)
		w.has("plan:value:done kid:child:done")
	}
}

func badValues(f *fixture) {
	for word, end := range map[string][2]string{"JSON": {"unencodable"}, "large": {"return", strings.Repeat("x", api.MaxStepValueBytes)}} {
		w := f.flow(step("good"), step("flawed"))
		f.pass("good")
		f.at("flawed").send(end[0], end[1])
		w.fails(1, "flawed", word)
		w.has("good:value:done flawed:value:failed")
	}
	w := f.flow(step("largest"), signal("end"))
	f.at("largest").send("return", strings.Repeat("x", api.MaxStepValueBytes-2))
	w.suspended("end#1")
	f.equal("size", len(w.step("largest").Value), api.MaxStepValueBytes)
}

// It is a scenario's last part, because the function that did start is never told to return.
func concurrentNames(f *fixture) {
	w := f.flow(op{Do: "all", Of: []op{step("left"), step("right")}}, op{Do: "all", Of: []op{step("twin").caught(), step("twin").caught()}})
	a, b := f.next("step"), f.next("step") // both run at once
	a.send("return", a.Item)
	b.send("return", b.Item)
	w.fails(1, "twin", "concurrent")
	w.has("left:value:done right:value:done")
}

// Only the step that was running is repeated after a SIGKILL, a SIGTERM and a handoff.
func stepsSurvive(f *fixture) {
	f.startBoth(f.direct())
	w := f.flow(step("a"), step("b"), step("c"), body, step("d"))
	f.pass("a")
	must(f.T, f.at("b").process.cmd.Process.Kill())
	f.startWorker(f.direct())
	f.pass("b")

	c := f.at("c")
	c.block("await_stop")
	must(f.T, c.process.cmd.Process.Signal(syscall.SIGTERM))
	c.send("throw", "permanent") // what a stopped function throws is not its outcome
	c.process.awaitExit(0)
	f.startWorker(f.direct())
	f.pass("c")

	c = f.next("body")
	f.startWorker(f.direct())
	eventually(f.T, "the handoff to be accepted", func() bool { return c.do("hand_off", "the rest") == "true" })
	c.send("return", "discarded")
	receiver := f.next("body")
	f.equal("another agent continues", receiver.Agent != c.Agent, true)
	receiver.send("return", "body")
	f.pass("d")
	w.completes(`["a","b","c","body","d"]`)
}

// relay has each language save a step of one task and die in the next, after it has replayed what the others saved.
func relay(t *testing.T, c cluster, sdks []sdk) {
	f := newFixture(t, c, sdks[0])
	f.startBoth(f.direct())
	code := []op{{Do: "call", Name: "kid", Kind: "task", Item: "<Größe & 😀>"}, {Do: "map", Name: "kids", Kind: "task", Items: []string{"x"}},
		{Do: "call", Name: "pay", Kind: "effect", Item: "paid"}, {Do: "nest", Name: "n", Of: []op{step("inner")}},
		{Do: "first", Name: "race", Of: []op{signal("go"), sleep("late", 0.01)}}, signal("go"), {Do: "stream", Name: "text", Item: "text"}}
	for range len(sdks) + 1 {
		code = append(code, step("leg"))
	}
	w := f.flow(code...)
	f.echo("task", 2)
	f.echo("effect", 1)
	f.pass("inner")
	w.step("race")
	f.equal("signal", w.send("signal", "go", "now"), "sent")
	f.emit(f.next("chunks"), "streamed").send("return", nil)
	legs := ""
	for i, s := range sdks {
		f.at("leg").send("return", s.name)
		legs += fmt.Sprintf("%q,", s.name)
		must(t, f.at("leg").process.cmd.Process.Kill())
		f.sdk = sdks[(i+1)%len(sdks)]
		f.startWorker(f.direct())
	}
	f.pass("leg")
	w.completes(`["<Größe & 😀>",["x"],"paid",["inner"],["late",null],"now","streamed",` + legs + `"leg"]`)
}

// The first response to every write is lost, and still nothing happens twice.
func lostStepResponses(f *fixture) {
	f.startWorker(f.through(f.startLossyProxy(new(atomic.Bool))))
	f.startClient(f.through(f.startLossyProxy(new(atomic.Bool))))
	w := f.flow(step("a"), child("pay", "effect"), signal("go"), op{Do: "ask", Name: "sure", Item: "Sure?"},
		op{Do: "stream", Name: "text", Item: "text"}, op{Do: "file", Name: "f.txt", Item: "file"})
	f.pass("a")
	f.echo("effect", 1)
	w.suspended("go#1")
	f.equal("signal", w.send("signal", "go", "now"), "sent")
	w.step("sure")
	f.equal("answer", w.send("answer", "sure", true), "sent")
	f.emit(f.next("chunks"), "one ", "two").send("return", nil)
	f.emit(f.next("chunks"), "content").send("return", nil)
	task := w.completes(fmt.Sprintf(`["a","pay","now",true,"one two",["f.txt",7,"%x"]]`, sha256.Sum256([]byte("content"))))
	f.equal("attempts", task.Attempts, 1)
	w.has("a:value:done pay:child:done go#1:signal:done sure:question:done text:value:done f.txt:file:done")
}

// emit has a generator yield texts.
func (f *fixture) emit(c *call, texts ...string) *call {
	f.Helper()
	for _, text := range texts {
		c.do("emit", text)
	}
	return c
}

// A reader is a client that follows the stream of one step.
type reader struct {
	flow
	step, text string
	ended      bool
}

func (w flow) read(step string) *reader {
	w.client.send("stream", w.id)
	return &reader{flow: w, step: step}
}

// until applies events until done is true.
func (r *reader) until(done func() bool) {
	r.Helper()
	for !done() {
		r.equal("the stream has ended with the text "+r.text, r.ended, false)
		event := r.client.value()
		if text, ok := strings.CutPrefix(event, "text "+r.step+" "); ok {
			r.text += text
		} else if event == "reset "+r.step {
			r.text = ""
		} else {
			r.equal("event", event, "end")
			r.ended = true
			continue
		}
		r.client.send("next", nil)
	}
}

func (r *reader) sees(text string) { r.until(func() bool { return r.text == text }) }

func (r *reader) endsWith(text string) {
	r.Helper()
	r.until(func() bool { return r.ended })
	r.equal("the streamed text", r.text, text)
}

func streams(f *fixture) {
	w := f.flow(op{Do: "stream", Name: "draft", Item: "draft"}, body)
	r := w.read("draft")
	c := f.emit(f.next("chunks"), "Grö")
	r.sees("Grö") // while the step runs
	f.emit(c, "ße")
	r.sees("Größe")
	c.send("throw", "error")
	c = f.emit(f.next("chunks"), "Second\n")
	r.sees("Second\n")
	f.emit(c, "", "try ✓").send("return", nil)
	f.replay()
	r.endsWith("Second\ntry ✓")
	w.completes(`["Second\ntry ✓","body"]`)
	w.read("draft").endsWith("Second\ntry ✓")
}

func files(f *fixture) {
	const name = "out/größe 100%.csv"
	part := strings.Repeat("é,", 200_000)
	w := f.flow(op{Do: "file", Name: name, Item: "large"}, op{Do: "file", Name: "empty", Item: "empty"}, body)
	f.emit(f.next("chunks"), part, part).send("return", nil)
	f.next("chunks").send("return", nil)
	f.replay()
	w.completes(fmt.Sprintf(`[[%q,%d,"%x"],["empty",0,"%x"],"body"]`, name, 2*len(part), sha256.Sum256([]byte(part+part)), sha256.Sum256(nil)))
	f.equal("content", f.client.do("file", map[string]string{"id": w.id, "name": name}), part+part)
	f.equal("empty content", f.client.do("file", map[string]string{"id": w.id, "name": "empty"}), "")
	f.contains("a missing file", f.client.do("file", map[string]string{"id": w.id, "name": "other"}), "error ")
}
