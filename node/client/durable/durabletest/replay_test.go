package durabletest_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/node/client/durable"
)

// evaluate runs a statement OPERATION:NAME:ARGUMENT.
func evaluate(ctx context.Context, pay *durable.Declared[string, string], statement string) (any, error) {
	words := strings.SplitN(statement, ":", 3)
	switch name, arg := words[1], words[2]; words[0] {
	case "step":
		return durable.Step(ctx, name, echo, arg)
	case "anonymous":
		return durable.Step(ctx, name, echo, arg, durable.Identity(nil))
	case "ask":
		return durable.Ask[string](ctx, name, arg)
	case "cents":
		return durable.Step(ctx, name, echo, struct{ Cents int }{1}, durable.Identity(nil))
	case "total":
		return durable.Step(ctx, name, echo, struct{ Total int }{1}, durable.Identity(nil))
	case "number":
		return durable.Ask[int](ctx, name, arg)
	case "reworded":
		return durable.Ask[string](ctx, name, arg, durable.Identity(1))
	case "pay":
		return durable.Call(ctx, name, pay, arg)
	case "wrap":
		return durable.Do(ctx, name, func(ctx context.Context) (any, error) { return evaluate(ctx, pay, arg) })
	case "tool":
		return durable.Step(ctx, name, func(ctx context.Context, _ string) (any, error) { return durable.Ask[any](ctx, "sure", "Sure?") }, arg)
	default:
		work := map[string]durable.Work[string, string]{"map": durable.Func(echo[string]), "payments": pay}[words[0]]
		results, err := durable.Map(ctx, name, work, strings.Split(arg, ""))
		text := ""
		for _, r := range results {
			text += r.Value
		}
		return text, err
	}
}

func TestChangedCode(t *testing.T) {
	const differs = "step_differs"
	for _, c := range []struct {
		before, after, want string
		payments            int
	}{
		{"step:s:a step:s:b step:s:c", "step:s:c step:s:new step:s:a step:s:b", "[c new a b]", 0},
		{"step:s:a", "wrap:w:step:s:a wrap:w:step:s:b", "repeated without an input", 0},
		{"ask:ok:Send?", "number:ok:Send?", "cannot read its value", 0},
		{"number:ok:Send?", "number:ok:Send?", "[0]", 0},
		{"cents:s:", "total:s:", `"Cents", but not "Total"`, 0},
		{"step:s:a", "step:s:b", differs, 0},
		{"anonymous:s:a step:s:b", "step:s:b step:s:b", "[a b]", 0},
		{"map:m:abca", "map:m:ncaab", "[ncaab]", 0},
		{"map:m:ab map:m:cd", "map:m:dc map:m:ab", "[dc ab]", 0},
		{"map:m:ab", "map:m:cd", differs, 0},
		{"ask:ok:Send? ask:ok:Delete?", "ask:ok:Delete? ask:ok:Send?", "[no yes]", 0},
		{"ask:ok:Send?", "ask:ok:Delete?", differs, 0},
		{"reworded:ok:Send?", "reworded:ok:Post?", "[yes]", 0},
		{"tool:t:a", "tool:t:b", differs, 0},
		{"pay:p:a", "pay:renamed:a", "[a]", 1},
		{"pay:p:a", "wrap:w:pay:p:a", "[a]", 1},
		{"pay:p:a", "pay:q:a pay:p:a", "[a a]", 2},
		{"wrap:w:pay:p:a", "wrap:w:pay:p:a pay:p:a", "[a a]", 2},
		{"pay:p:a pay:p:b", "pay:p:b pay:p:a", "[b a]", 2},
		{"payments:p:ab", "payments:p:nab", "[nab]", 3},
		{"payments:p:ab", "payments:p:ac", differs, 2},
	} {
		t.Run(c.after, func(t *testing.T) {
			app, code := newApp(t), c.before+" ask:pause:Wait?"
			pay := durable.Effect(app, "pay:x", echo[string], nil)
			run := start(t, app, func(ctx context.Context) (any, error) {
				var values []any
				for statement := range strings.FieldsSeq(code) {
					value, _ := evaluate(ctx, pay, statement) // no error can be swallowed
					values = append(values, value)
				}
				return values, nil
			})
			stops(t, run.Answer("ok", "yes").Answer("ok~2", "no"), "waiting", "question")
			if code = c.after; !strings.HasPrefix(c.want, "[") {
				stops(t, run.Deploy(app), "failed", c.want)
			} else {
				completes(t, run.Deploy(app), c.want)
			}
			equal(t, len(run.Effects()), c.payments)
		})
	}
}

// Each replay asks the question again, so another order would fail the task.
func TestRaceKeepsItsOrder(t *testing.T) { synctest.Test(t, raceKeepsItsOrder) }

func raceKeepsItsOrder(t *testing.T) {
	run := start(t, newApp(t), func(ctx context.Context) (any, error) {
		finished := make(chan int, 4)
		var racers sync.WaitGroup
		for _, hours := range []int{3, 1, 4, 2} {
			racers.Go(func() {
				_ = durable.Sleep(ctx, fmt.Sprint("offer", hours), time.Duration(hours)*time.Hour)
				finished <- hours
			})
		}
		racers.Wait()
		order := fmt.Sprint(<-finished, <-finished, <-finished, <-finished)
		_, err := durable.Ask[bool](ctx, "book", order)
		return order, err
	})
	completes(t, run.Answer("book", true), "1 2 3 4")
}

func TestCheckpointSkipsAPaymentWithoutGivingItAway(t *testing.T) {
	app := newApp(t)
	pay := durable.Effect(app, "pay:x", echo[string], nil)
	run := start(t, app, func(ctx context.Context) (_ any, err error) {
		a, month := durable.Current(ctx), 0
		for err = a.Checkpoint(&month); month < 3 && err == nil; month++ {
			if _, err = durable.Call(ctx, fmt.Sprint("rent", month), pay, "rent"); err == nil {
				err = a.Save(ctx, month+1)
			}
			_ = durable.Sleep(ctx, fmt.Sprint("wait", month), time.Hour)
		}
		return month, err
	})
	completes(t, run, 3)
	equal(t, len(run.Effects()), 3)
}
