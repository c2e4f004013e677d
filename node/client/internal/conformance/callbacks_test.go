//go:build e2e && !race

package conformance_test

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
)

func callbackEnv(f *fixture, publicURL string) []string {
	return append(f.direct(), "QUORATE_PUBLIC_URL="+publicURL, "QUORATE_STRICT=1", "FLOW_LEASE=10")
}

func callbacks(f *fixture) {
	worker := f.startBoth(callbackEnv(f, f.cluster.URLs()[1]+"/"))
	earlyAndRepeatedCalls(f)
	callbackLosesRaces(f)
	declinedAndRetried(f)
	interruptedCallback(f, worker)
}

// callback gives its URL to the function of a step or, with a kind, to the child "job". Of precedes that child, and Else follows it.
func callback(name string) op { return op{Do: "callback", Name: name} }

// events returns the name of a callback's signal.
func (w flow) events(step string) (name string) {
	w.Helper()
	must(w.T, json.Unmarshal(w.step(step).Value, &name))
	return name
}

// callBack posts JSON as a provider does, and returns the status and the response.
func (f *fixture) callBack(url, body string) (int, string) {
	f.Helper()
	transport := &http.Transport{TLSClientConfig: f.cluster.access.TLS.Clone()}
	defer transport.CloseIdleConnections()
	var status int
	var text []byte
	eventually(f.T, "a final response to a callback", func() bool {
		response, err := (&http.Client{Transport: transport}).Post(url, "application/json", strings.NewReader(body))
		must(f.T, err)
		defer response.Body.Close()
		text, err = io.ReadAll(response.Body)
		must(f.T, err)
		status = response.StatusCode
		return status < http.StatusInternalServerError
	})
	return status, string(text)
}

func (f *fixture) accepts(url string, bodies ...string) {
	f.Helper()
	for _, body := range bodies {
		if status, text := f.callBack(url, body); status != http.StatusOK {
			f.Fatalf("the callback with %q: got status %d, want 200: %s", body, status, text)
		}
	}
}

// resumeWith continues a flow that waits for the signal "go" with other code.
func (w flow) resumeWith(code ...op) {
	w.Helper()
	w.suspended("go#1")
	w.deploy(code...)
	w.equal("signal", w.send("signal", "go", "go"), "sent")
}

func earlyAndRepeatedCalls(f *fixture) {
	w := f.flow(callback("encode"), signal("go"))
	c := f.next("step")
	url := c.Item
	f.equal("the URL's base", strings.HasPrefix(url, f.cluster.URLs()[1]+"/v1/callback?ticket=qcb_"), true)
	f.accepts(url, "", `"pending"`, `"pending"`)
	c.send("return", "a job")
	events := w.events("encode")
	f.equal("the signal's name", strings.HasPrefix(events, "encode@"), true)
	w.resumeWith(callback("encode"), signal("go"), signal(events), signal(events), signal(events))
	w.suspended(events + "#3")
	f.accepts(url, `"pending"`, `"done"`)
	w.completes(`["` + events + `","go",null,"pending","done"]`)
	_, text := f.callBack(url, `"late"`)
	f.contains("a call after the end", text, "task_finished")
}

func callbackLosesRaces(f *fixture) {
	w := f.flow(callback("encode"), signal("go"))
	c := f.next("step")
	c.send("return", "a job")
	events := w.events("encode")
	race := op{Do: "first", Name: "race", Of: []op{signal(events), sleep("remind", 0.05)}}
	w.resumeWith(callback("encode"), signal("go"), race, race, race, signal("more"), signal(events))
	w.suspended("more#1")
	f.accepts(c.Item, `"done"`)
	f.equal("signal", w.send("signal", "more", "more"), "sent")
	w.completes(`["` + events + `","go",["remind",null],["remind",null],["remind",null],"more","done"]`)
}

// An order is declined, undone and retried. Its undo is declared before the callback, or inside its function.
func declinedAndRetried(f *fixture) {
	pay := callback("pay")
	pay.Kind = "effect"
	payWithUndo := pay
	payWithUndo.Of = []op{{Do: "undo", Name: "job", Kind: "task", Item: "void"}}
	for _, start := range [][]op{{{Do: "undo", Name: "pay", Kind: "task", Item: "void"}, pay}, {payWithUndo}} {
		w := f.flow(append(start, signal("go"))...)
		first := f.next("effect")
		first.send("return", "first job")
		f.accepts(first.Item, `"declined"`)
		stale := w.events("pay")
		w.resumeWith(append(start, signal("go"), signal(stale), body)...)
		f.next("body").send("throw", "permanent")
		f.echo("task", 1)
		f.await(w.id, "rolled_back")

		w.deploy(append(start, signal("again"))...)
		_, err := f.cluster.admin.Retry(f.Context(), w.id)
		must(f.T, err)
		second := f.next("effect")
		f.equal("the second job has the first URL", second.Item == first.Item, false)
		status, _ := f.callBack(first.Item, `"declined again"`)
		f.equal("status of the first URL", status, http.StatusNotFound)
		f.accepts(second.Item, `"paid"`)
		second.send("return", "second job")
		w.suspended("again#1")
		events := w.events("pay")
		w.deploy(append(start, signal("again"), signal(events))...)
		f.equal("signal", w.send("signal", "again", "again"), "sent")
		w.completes("[" + strings.Repeat("null,", len(start)-1) + `"` + events + `","again","paid"]`)
	}
}

// The next worker has another public URL, which must not change the input of an effect that is saved.
func interruptedCallback(f *fixture, worker *process) {
	pay := callback("pay")
	pay.Kind = "effect"
	pay.Else = []op{body}
	w := f.flow(callback("encode"), pay)
	url := f.next("step").Item
	replaceWorker := func(publicURL string) {
		must(f.T, worker.cmd.Process.Kill())
		<-worker.exited
		worker = f.startWorker(callbackEnv(f, publicURL))
	}
	replaceWorker("https://second.invalid")
	f.pass(url)
	f.echo("effect", 1)
	f.next("body")
	replaceWorker("https://third.invalid")
	f.echo("body", 1)
	w.completes(`["` + w.events("encode") + `","` + w.events("pay") + `"]`)
}

// A worker without a valid public URL runs no function, and names the setting.
func callbackWithoutPublicURL(f *fixture) {
	f.flow(callback("encode")).fails(1, "QUORATE_PUBLIC_URL")
}
