//go:build e2e && !race

package conformance_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"
	"strings"
	"sync"

	"github.com/quorate/quorate/node/api"
)

// An op is one statement of a flow's program. testdata/flow.go shows what each does.
type op struct {
	Do       string          `json:"do"`
	Name     string          `json:"name,omitempty"`
	Item     string          `json:"item,omitempty"`
	Items    []string        `json:"items,omitempty"`
	Kind     string          `json:"kind,omitempty"`
	Key      string          `json:"key,omitempty"`
	To       string          `json:"to,omitempty"`
	Of       []op            `json:"of,omitempty"`
	Else     []op            `json:"else,omitempty"`
	Retries  *int            `json:"retries,omitempty"`
	Seconds  float64         `json:"seconds,omitempty"`
	Schema   json.RawMessage `json:"schema,omitempty"`
	Catch    bool            `json:"catch,omitempty"`
	Raise    bool            `json:"raise,omitempty"`
	Detached bool            `json:"detached,omitempty"`
}

// body runs outside any step, so every replay calls it. It must follow a program's last wait.
var body = op{Do: "body", Item: "body"}

func step(name string) op                   { return op{Do: "step", Name: name, Item: name} }
func child(name, kind string) op            { return op{Do: "call", Name: name, Kind: kind, Item: name} }
func sleep(name string, seconds float64) op { return op{Do: "sleep", Name: name, Seconds: seconds} }
func signal(name string) op                 { return op{Do: "signal", Name: name} }

func (o op) caught() op {
	o.Catch = true
	return o
}

// programs has the current code of a scenario's flows, by their input. A flow gets it without the
// scenario's help, because a slow machine may suspend a handler at any wait.
type programs struct {
	mu   sync.Mutex
	code map[string][]op
	runs map[string]int
}

func (p *programs) set(item string, code []op) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.code == nil {
		p.code, p.runs = map[string][]op{}, map[string]int{}
	}
	p.code[item] = code
}

func (p *programs) run(item string) []op {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.runs[item]++
	return p.code[item]
}

// A flow is a task whose handler evaluates a program.
type flow struct {
	*fixture
	id, item string
}

func (f *fixture) flow(code ...op) flow { return f.flowOf("flow", code...) }

func (f *fixture) flowOf(kind string, code ...op) flow {
	f.Helper()
	return f.submitFlow(submission{Kind: kind}, code...)
}

func (f *fixture) submitFlow(s submission, code ...op) flow {
	f.Helper()
	w := flow{fixture: f, item: rand.Text()}
	w.deploy(code...)
	s.Item = w.item
	w.id = f.client.do("submit", s)
	if strings.HasPrefix(w.id, "error") {
		f.Fatal(w.id)
	}
	return w
}

// deploy replaces the program for the next run of the handler.
func (w flow) deploy(code ...op) { w.programs.set(w.item, code) }

func (w flow) runs() int {
	w.programs.mu.Lock()
	defer w.programs.mu.Unlock()
	return w.programs.runs[w.item]
}

// at returns the next call, which must be the function of a step with this input.
func (f *fixture) at(item string) *call {
	f.Helper()
	c := f.next("step")
	f.equal("the step that runs", c.Item, item)
	return c
}

// pass lets the functions of these steps return their inputs, in this order.
func (f *fixture) pass(items ...string) {
	f.Helper()
	for _, item := range items {
		f.at(item).send("return", item)
	}
}

// echo lets the next n calls return their inputs, in any order.
func (f *fixture) echo(kind string, n int) {
	f.Helper()
	for range n {
		c := f.next(kind)
		c.send("return", c.Item)
	}
}

// replay fails the attempt at the program's body, and lets the body of the next attempt return.
// Any step that runs again in between fails the test.
func (f *fixture) replay() {
	f.Helper()
	f.next("body").send("throw", "error")
	f.echo("body", 1)
}

func (f *fixture) await(id, state string) (task api.Task) {
	f.Helper()
	eventually(f.T, "task "+id+" to be "+state, func() bool {
		task = f.task(id)
		return task.State == state || task.CompletedAt != nil
	})
	if task.State != state {
		f.Fatalf("task %s is %s, want %s: %s", id, task.State, state, task.LastError)
	}
	return task
}

// completes checks the flow's outcomes, in which an error outcome is written as "error CODE".
func (w flow) completes(want string) api.Task {
	w.Helper()
	task := w.await(w.id, "completed")
	var outcomes any
	must(w.T, json.Unmarshal(task.Result, &outcomes))
	var got strings.Builder
	e := json.NewEncoder(&got)
	e.SetEscapeHTML(false)
	must(w.T, e.Encode(shortenErrors(outcomes)))
	w.equal("outcomes", strings.TrimSpace(got.String()), want)
	return task
}

func shortenErrors(v any) any {
	switch v := v.(type) {
	case []any:
		for i := range v {
			v[i] = shortenErrors(v[i])
		}
	case map[string]any:
		if code, ok := v["code"].(string); ok {
			return strings.TrimSpace("error " + code)
		}
	}
	return v
}

// fails checks that the flow fails in the given attempt, with these words in its error.
func (w flow) fails(attempts int, words ...string) {
	w.Helper()
	task := w.await(w.id, "failed")
	w.equal("attempts", task.Attempts, attempts)
	for _, word := range words {
		w.contains("error", task.LastError, word)
	}
}

// differs reports whether a task waits for other code, because its worker has found a mismatch.
func differs(task api.Task) bool {
	waiting := task.State == "ready" || task.State == "submitted" && !task.Suspended
	return waiting && strings.Contains(task.LastError, "step_differs")
}

// waitsForOtherCode checks that a mismatch stops the flow without failing it, with these words in its error.
func (w flow) waitsForOtherCode(words ...string) {
	w.Helper()
	task := w.paused("")
	if !differs(task) {
		w.Fatalf("task %s is %s, want it to wait with step_differs: %s", w.id, task.State, task.LastError)
	}
	for _, word := range words {
		w.contains("error", task.LastError, word)
	}
	eventually(w.T, "task why to show the mismatch", func() bool {
		why, err := w.cluster.admin.Why(w.Context(), w.id)
		return err == nil && strings.Contains(encode(why), "step_differs")
	})
}

// has checks the steps that the client lists, in any order.
func (w flow) has(steps string) {
	w.Helper()
	sorted := func(list string) string { return strings.Join(slices.Sorted(strings.FieldsSeq(list)), " ") }
	if got := sorted(w.client.do("steps", w.id)); got != sorted(steps) {
		w.Fatalf("steps:\n got %s\nwant %s", got, sorted(steps))
	}
}

// step waits until the named step exists.
func (w flow) step(name string) (found api.Step) {
	w.Helper()
	eventually(w.T, "the step "+name, func() bool {
		steps, err := w.cluster.admin.AllSteps(w.Context(), w.id)
		must(w.T, err)
		i := slices.IndexFunc(steps, func(s api.Step) bool { return s.Name == name })
		if i >= 0 {
			found = steps[i]
		}
		return i >= 0
	})
	return found
}

// suspended waits until the flow has opened the named step and holds no lease.
func (w flow) suspended(name string) {
	w.Helper()
	w.step(name)
	w.await(w.id, "submitted")
}

// send has the client signal or answer, and returns "sent" or the error.
func (w flow) send(op, name string, value any, key ...string) string {
	w.Helper()
	arg := map[string]any{"id": w.id, "name": name, "value": value}
	for _, key := range key {
		arg["key"] = key
	}
	return w.client.do(op, arg)
}

// atEnd runs a request when the scenario has ended, and with it its context.
func (f *fixture) atEnd(request func(context.Context) error) {
	f.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
		defer cancel()
		if err := request(ctx); err != nil {
			f.Error(err)
		}
	})
}
