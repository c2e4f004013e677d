//go:build e2e && !race

package conformance_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/node/api"
)

var seeds = flag.Int("seeds", 12, "number of generated workflows for each SDK")

// A world lets functions, children and effects return their inputs, and counts the calls. An input that starts with "bad" fails.
type world struct {
	mu    sync.Mutex
	calls map[[2]string]int // by kind and input
}

func newWorld() *world { return &world{calls: map[[2]string]int{}} }

func (w *world) respond(c *call) bool {
	if w == nil || c.Kind == "client" {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls[[2]string{c.Kind, c.Item}]++
	switch {
	case c.Kind == "verify" && w.calls[[2]string{"effect", c.Item}] > 0:
		c.send("happened", c.Item)
	case c.Kind == "verify":
		c.send("absent", nil)
	case strings.HasPrefix(c.Item, "bad"):
		c.send("throw", "permanent")
	default:
		c.send("return", c.Item)
	}
	return true
}

func (w *world) payments(item string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.calls[[2]string{"effect", item}]
}

// An editor generates a program and changes it.
type editor struct {
	*rand.Rand
	programs *programs
	prefix   string
	serial   int
	code     []op
}

func newEditor(f *fixture, seed int) *editor {
	e := &editor{Rand: testseed.Rand(uint64(seed), 0), programs: &f.programs, prefix: fmt.Sprint("s", seed, "-")}
	for range 5 {
		e.code = append(e.code, e.statement())
	}
	return e
}

func (e *editor) word() string {
	e.serial++
	return fmt.Sprint(e.prefix, e.serial)
}

func (e *editor) statement() op {
	switch e.IntN(7) {
	case 0:
		return step(e.word())
	case 1:
		return op{Do: "step", Name: "repeated", Item: e.word()}
	case 2:
		return op{Do: "call", Name: e.word(), Kind: "effect", Item: e.prefix + "fee"} // identical on purpose
	case 3, 4:
		return op{Do: "map", Name: e.word(), Kind: []string{"", "task", "effect"}[e.IntN(3)], Items: []string{e.word(), e.word()}}
	}
	return child(e.word(), "effect")
}

func (e *editor) edit() {
	i, j := e.IntN(len(e.code)), e.IntN(len(e.code))
	switch o := &e.code[i]; e.IntN(8) {
	case 0:
		o.Name = e.word()
	case 1:
		*o = op{Do: "nest", Name: e.word(), Of: []op{*o}}
	case 2:
		wrapper := op{Do: "call", Name: e.word(), Kind: "flow", Item: e.word(), Of: []op{*o}}
		e.programs.set(wrapper.Item, wrapper.Of)
		*o = wrapper
	case 3:
		e.code[i], e.code[j] = e.code[j], e.code[i]
	case 4:
		e.code = slices.Insert(e.code, i, e.statement())
	case 5:
		if len(e.code) > 2 {
			e.code = slices.Delete(e.code, i, i+1)
		}
	default:
		if len(o.Of) > 0 {
			*o = o.Of[0]
		} else if o.Do == "map" {
			o.Items = append(slices.Clone(o.Items), e.word())
			slices.Reverse(o.Items)
		}
	}
}

// expected returns the outcomes of a program, and adds its payments to paid.
func expected(code []op, paid map[string]int) (outcomes []any) {
	for _, o := range code {
		items := o.Items
		switch {
		case len(o.Of) > 0:
			outcomes = append(outcomes, expected(o.Of, paid))
		case o.Do == "map":
			outcomes = append(outcomes, items)
		default:
			outcomes, items = append(outcomes, o.Item), []string{o.Item}
		}
		for _, item := range items {
			if o.Kind == "effect" {
				paid[item]++
			}
		}
	}
	return outcomes
}

// Each workflow is edited between suspensions, and is woken, retried or forked. It gives the result of its last code or
// waits with step_differs, and makes no payment more often than one version of its code asks for.
func editedWorkflows(f *fixture) {
	f.world = newWorld()
	f.startBoth(append(f.direct(), "SLOTS=16", "QUORATE_STRICT=1"))
	var completed atomic.Int64
	var running sync.WaitGroup
	for seed := range *seeds {
		w := f.flow(signal("pause0"))
		running.Go(func() {
			f.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
				w.fixture = &fixture{T: t, cluster: f.cluster, world: f.world}
				if editAndRun(w, newEditor(f, seed)) {
					completed.Add(1)
				}
			})
		})
	}
	running.Wait()
	f.Logf("%d of %d workflows completed", completed.Load(), *seeds)
	if completed.Load() < int64(*seeds)*2/3 {
		f.Error("too many workflows stopped")
	}
}

func editAndRun(w flow, e *editor) (completed bool) {
	const rounds = 4
	most, task := map[string]int{}, w.paused("pause0")
	var want []any
	var due map[string]int
	for round := 1; round <= rounds && task.Suspended; round++ {
		for range 3 {
			e.edit()
		}
		due = map[string]int{}
		want = expected(e.code, due)
		for item, n := range due {
			most[item] = max(most[item], n)
		}
		code, pause := slices.Clone(e.code), fmt.Sprint("pause", round)
		if round < rounds {
			code = slices.Insert(code, len(code)-e.IntN(3), signal(pause))
		}
		e.programs.set(w.item, code)
		w.Logf("round %d: %s", round, encode(code))
		w.id = w.resume(e.Rand)
		task = w.paused(pause)
	}
	completed = task.State == "completed"
	if completed {
		w.inheritValues(e.code, want)
		w.completes(encode(want))
	} else {
		w.Log(task.LastError)
		w.waitsForOtherCode()
	}
	for item, limit := range most {
		if n := w.world.payments(item); n > limit || completed && n < due[item] {
			w.Errorf("%s was paid %d times, want %d to %d", item, n, due[item], limit)
		}
	}
	return completed
}

// inheritValues corrects want for a repeated step that has no saved value, and takes the position of a step that an edit has
// removed. That looks like a deploy that has changed the arguments, so the call gets the saved value.
func (w flow) inheritValues(code []op, want []any) {
	saved := map[string]string{} // values by step name
	for _, s := range w.allSteps() {
		if name, _, _ := strings.Cut(s.Name, "~"); name == "repeated" {
			var value string
			must(w.T, json.Unmarshal(s.Value, &value))
			saved[s.Name] = value
		}
	}
	var unmatched []int
	for i, o := range code {
		if o.Name != "repeated" {
			continue
		}
		before := len(saved)
		maps.DeleteFunc(saved, func(_, value string) bool { return value == o.Item })
		if len(saved) == before {
			unmatched = append(unmatched, i)
		}
	}
	removed := slices.Sorted(maps.Keys(saved))
	for n := range min(len(unmatched), len(removed)) {
		want[unmatched[n]] = saved[removed[n]]
	}
}

func encode(v any) string {
	b, _ := json.Marshal(v)
	return string(b)
}

// paused waits until the flow has finished, waits for other code, or is suspended at a signal.
func (w flow) paused(signal string) (task api.Task) {
	eventually(w.T, "task "+w.id+" to wait for "+signal, func() bool {
		task = w.task(w.id)
		if task.CompletedAt != nil || differs(task) {
			return true
		}
		return task.Suspended && slices.ContainsFunc(w.allSteps(), func(s api.Step) bool { return s.Awaited && s.Name == signal+"#1" })
	})
	return task
}

func (w flow) allSteps() []api.Step {
	steps, err := w.cluster.admin.AllSteps(w.Context(), w.id)
	must(w.T, err)
	return steps
}

// resume runs a suspended flow or a fork of it again, and returns the ID of that task.
func (w flow) resume(r *rand.Rand) string {
	steps, admin := w.allSteps(), w.cluster.admin
	slices.SortFunc(steps, func(a, b api.Step) int { return strings.Compare(a.Name, b.Name) })
	from, how := []string{"", steps[r.IntN(len(steps))].Name}[r.IntN(2)], []string{"wake", "retry", "fork"}[r.IntN(3)]
	w.Logf("%s %s from %q", how, w.id, from)
	if how != "wake" {
		_, err := admin.Cancel(w.Context(), w.id, "")
		must(w.T, err)
	}
	if how == "fork" {
		fork, err := admin.Fork(w.Context(), w.id, api.ForkRequest{FromStep: from})
		must(w.T, err)
		return fork.TaskID
	}
	_, err := admin.RetryFrom(w.Context(), w.id, from)
	must(w.T, err)
	return w.id
}
