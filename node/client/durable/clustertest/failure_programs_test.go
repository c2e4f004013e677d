//go:build integration

package clustertest_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func failurePrograms() []failureProgram {
	return slices.Concat(unhandledOutages(), childOutages(), waitingSteps(), waitingMaps(), fallbacks(), quickFailures(), handlerRequests())
}

const okResult = `"ok"`

var waitTenMinutes = durable.OutageWait(10 * time.Minute)

func options(list ...durable.Option) []durable.Option { return list }

func step(name string, fn anyHandler, options ...durable.Option) anyHandler {
	return func(ctx context.Context) (any, error) {
		return durable.Do(ctx, name, fn, append(slices.Clip(options), durable.Identity(nil))...)
	}
}

func call(name string, task anyTask, options ...durable.Option) anyHandler {
	return func(ctx context.Context) (any, error) { return durable.Call(ctx, name, task, nil, options...) }
}

func undo(name string, task anyTask) anyHandler {
	return func(ctx context.Context) (any, error) { return nil, durable.Undo(ctx, name, task, nil) }
}

func submit(task anyTask) anyHandler {
	return func(ctx context.Context) (any, error) { return nil, nodetest.Err(task.Submit(ctx, nil)) }
}

func sleep(ctx context.Context) (any, error) { return nil, replay(ctx) }

// sequence returns the last result, or the first error.
func sequence(parts ...anyHandler) anyHandler {
	return func(ctx context.Context) (result any, err error) {
		for i := 0; i < len(parts) && err == nil; i++ {
			result, err = parts[i](ctx)
		}
		return result, err
	}
}

func isStepError(err error) bool {
	_, failed := errors.AsType[*durable.StepError](err)
	return failed
}

func finally(body, cleanup anyHandler) anyHandler {
	return func(ctx context.Context) (_ any, err error) {
		defer func() { err = cmp.Or(err, nodetest.Err(cleanup(ctx))) }()
		return body(ctx)
	}
}

// rethrow runs hook after a step's error, and returns that error.
func rethrow(body, hook anyHandler) anyHandler {
	return func(ctx context.Context) (any, error) {
		result, err := body(ctx)
		if isStepError(err) {
			err = cmp.Or(nodetest.Err(hook(ctx)), err)
		}
		return result, err
	}
}

func orSmall(large anyHandler) anyHandler {
	return func(ctx context.Context) (any, error) {
		result, err := large(ctx)
		if isStepError(err) {
			return step("small", func(context.Context) (any, error) { return "small", nil })(ctx)
		}
		return result, err
	}
}

// concurrently returns all results, or the first error.
func concurrently(parts ...anyHandler) anyHandler {
	return func(ctx context.Context) (any, error) {
		results, errs := make([]any, len(parts)), make([]error, len(parts))
		var all sync.WaitGroup
		for i, part := range parts {
			all.Go(func() { results[i], errs[i] = part(ctx) })
		}
		all.Wait()
		return results, cmp.Or(errs...)
	}
}

func numbers(n int) (list []int) {
	for i := range n {
		list = append(list, i)
	}
	return list
}

// successes maps work over n numbers, and counts the items without an error.
func successes(n int, work durable.Work[int, any], options ...durable.Option) anyHandler {
	return func(ctx context.Context) (any, error) {
		results, err := durable.Map(ctx, "items", work, numbers(n), options...)
		return len(slices.DeleteFunc(results, func(r durable.Result[any]) bool { return r.Err != nil })), err
	}
}

func each(fn anyHandler) durable.Work[int, any] {
	return durable.Func(func(ctx context.Context, _ int) (any, error) { return fn(ctx) })
}

// odd calls fn only for the odd items.
func odd(fn anyHandler) durable.Work[int, any] {
	return durable.Func(func(ctx context.Context, i int) (any, error) {
		if i%2 == 0 {
			return i, nil
		}
		return fn(ctx)
	})
}

// countCalls notes the number of calls when the task's last attempt ends.
func countCalls(w *world, attempts int, h anyHandler) anyHandler {
	return func(ctx context.Context) (any, error) {
		result, err := h(ctx)
		if isStepError(err) && durable.Current(ctx).Number == attempts {
			_, _ = w.note(strconv.Itoa(w.callCount()))(ctx)
		}
		return result, err
	}
}

func saga(w *world, ship anyHandler) anyHandler {
	return sequence(undo("charge", w.task("refund", w.note("refund"))), step("charge", w.note("charge")), step("ship", ship))
}

func unhandledOutages() []failureProgram {
	publish := func(ctx context.Context) (any, error) { return nil, durable.Publish(ctx, "stage", "idle") }
	return []failureProgram{
		{name: "healthy", want: okResult, within: 3, build: func(w *world) anyHandler { return step("call", w.down(0)) }},
		{name: "step_25s", want: okResult, within: 60, build: func(w *world) anyHandler { return step("call", w.overloaded(25)) }},
		{name: "nested_step_25s", want: okResult, within: 60, build: func(w *world) anyHandler { return step("outer", step("call", w.down(25))) }},
		{name: "no_steps_25s", want: okResult, within: 60, build: func(w *world) anyHandler { return w.down(25) }},
		{name: "marked_25s", want: okResult, within: 60, build: func(w *world) anyHandler { return step("call", w.fails(25, client.Outage(errDown))) }},
		{name: "saga_25s", want: okResult, notes: "charge", within: 60, build: func(w *world) anyHandler { return saga(w, w.down(25)) }},
		{name: "saga_29m", want: okResult, notes: "charge", within: 1810, only: "runner", build: func(w *world) anyHandler { return saga(w, w.down(29*60)) }},
		{name: "saga_lasting", want: "rolled_back", notes: "charge refund", within: 1810, only: "runner", build: func(w *world) anyHandler { return saga(w, w.down(lasting)) }},
		{name: "one_try_in_later_attempts", want: "failed", notes: "38", within: 1810, only: "runner", build: func(w *world) anyHandler {
			return countCalls(w, 36, step("call", w.down(lasting)))
		}},
		{name: "unrecognized_25s_retries10", want: okResult, within: 60, options: options(durable.Retries(10)), build: func(w *world) anyHandler {
			return step("query", w.fails(25, errDown))
		}},
		{name: "publish_in_finally_25s", want: okResult, within: 60, build: func(w *world) anyHandler { return finally(step("model", w.overloaded(25)), publish) }},
		{name: "publish_in_finally_bug", want: "failed", within: 15, build: func(w *world) anyHandler { return finally(step("model", w.bug()), publish) }},
		{name: "step_429_70s_retries0", want: okResult, within: 90, options: options(durable.Retries(0)), build: func(w *world) anyHandler {
			return step("model", w.limited(70, 70))
		}},
		{name: "caught_429_4s", want: okResult, within: 10, build: func(w *world) anyHandler { return orSmall(step("model", w.limited(4, 4))) }},
		{name: "caught_503_with_reset", want: okResult, within: 25, build: func(w *world) anyHandler { return orSmall(step("model", w.fails(20, httpError(503, 20)))) }},
	}
}

func childOutages() []failureProgram {
	label := func(w *world, seconds int) anyTask {
		return w.task("label", sequence(step("number", w.note("number")), step("print", w.down(seconds))))
	}
	return []failureProgram{
		{name: "child_25s", want: okResult, notes: "number", within: 60, build: func(w *world) anyHandler { return call("label", label(w, 25)) }},
		{name: "child_29m", want: okResult, notes: "number", within: 1820, only: "runner", build: func(w *world) anyHandler { return call("label", label(w, 29*60)) }},
		{name: "child_lasting", want: "failed", notes: "number", within: 1820, only: "runner", build: func(w *world) anyHandler { return call("label", label(w, lasting)) }},
		{name: "grandchild_25s", want: okResult, within: 60, build: func(w *world) anyHandler {
			return call("middle", w.task("middle", call("inner", w.task("inner", w.down(25)))))
		}},
		{name: "child_saga_25s", want: okResult, notes: "charge", within: 60, build: func(w *world) anyHandler { return call("order", w.task("order", saga(w, w.down(25)))) }},
		{name: "mapped_children_25s", want: "3", notes: "number number number", within: 60, build: func(w *world) anyHandler {
			child := label(w, 25)
			return func(ctx context.Context) (any, error) {
				results, err := durable.Map(ctx, "labels", child, []any{1, 2, 3})
				for _, r := range results {
					err = cmp.Or(err, r.Err)
				}
				return len(results), err
			}
		}},
		{name: "concurrent_children_25s", want: `["ok","ok"]`, notes: "number", within: 60, build: func(w *world) anyHandler {
			return concurrently(call("a", label(w, 25)), call("b", w.task("other", w.down(25))))
		}},
		{name: "started_child_25s", want: "null", notes: "done", within: 70, build: func(w *world) anyHandler {
			child := w.task("child", sequence(w.down(25), w.note("done")))
			return func(ctx context.Context) (any, error) {
				return nil, cmp.Or(durable.Start(ctx, "child", child, nil), durable.Sleep(ctx, "wait", time.Minute))
			}
		}},
		{name: "effect_25s_retries10", want: `"paid"`, notes: "paid", within: 60, options: options(durable.Retries(10)), build: func(w *world) anyHandler {
			return call("pay", w.effect(w.down(25)), durable.Key(w.name))
		}},
		{name: "approved_effect_25s", want: `"paid"`, notes: "paid", within: 60, observe: approveOnce, build: func(w *world) anyHandler {
			return call("pay", w.effect(w.down(25), durable.Approvers(1)))
		}},
		{name: "call_waits_25s", want: okResult, notes: "number", within: 60, build: func(w *world) anyHandler { return orSmall(call("label", label(w, 25), waitTenMinutes)) }},
		{name: "call_inherits_wait", want: okResult, notes: "number", within: 60, options: options(waitTenMinutes), build: func(w *world) anyHandler {
			return orSmall(call("label", label(w, 25)))
		}},
		{name: "child_with_retries", want: "failed", within: 5, build: func(w *world) anyHandler {
			return call("child", w.task("child", w.down(25), durable.Retries(1)))
		}},
	}
}

func waitingSteps() []failureProgram {
	waits := options(waitTenMinutes)
	cleanedUp := func(w *world, model anyHandler, options ...durable.Option) anyHandler {
		return finally(step("model", model, options...), step("cleanup", w.note("cleanup")))
	}
	return []failureProgram{
		{name: "finally_3s", want: okResult, notes: "cleanup", within: 10, options: waits, build: func(w *world) anyHandler { return cleanedUp(w, w.overloaded(3)) }},
		{name: "finally_25s", want: okResult, notes: "cleanup", within: 60, options: waits, observe: holdsNoSlot, build: func(w *world) anyHandler { return cleanedUp(w, w.overloaded(25)) }},
		{name: "finally_25s_step_retries", want: okResult, notes: "cleanup", within: 60, build: func(w *world) anyHandler { return cleanedUp(w, w.overloaded(25), durable.Retries(10)) }},
		{name: "rethrow_3s_retries10", want: okResult, within: 10, options: options(waitTenMinutes, durable.Retries(10)), build: func(w *world) anyHandler {
			return rethrow(step("model", w.overloaded(3)), step("mark-failed", w.note("hook")))
		}},
		{name: "concurrent_3s", want: `["ok","ok"]`, within: 10, options: waits, build: func(w *world) anyHandler {
			return concurrently(orSmall(step("web", w.down(3))), orSmall(step("news", w.down(3))))
		}},
		{name: "bug_does_not_wait", want: "failed", notes: "cleanup", within: 12, options: waits, build: func(w *world) anyHandler { return cleanedUp(w, w.bug()) }},
		{name: "app_waits", want: okResult, within: 60, config: durable.Config{OutageWait: time.Minute}, build: func(w *world) anyHandler { return orSmall(step("model", w.down(25))) }},
		{name: "task_turns_wait_off", want: `"small"`, within: 3, config: durable.Config{OutageWait: time.Minute}, options: options(durable.OutageWait(0)), build: func(w *world) anyHandler {
			return orSmall(step("model", w.down(25)))
		}},
		{name: "step_waits", want: okResult, within: 60, build: func(w *world) anyHandler { return orSmall(step("model", w.down(25), waitTenMinutes)) }},
		{name: "inner_step_inherits_wait", want: okResult, within: 60, build: func(w *world) anyHandler { return orSmall(step("outer", step("model", w.down(25)), waitTenMinutes)) }},
		{name: "step_turns_wait_off", want: `"small"`, within: 3, options: waits, build: func(w *world) anyHandler { return orSmall(step("model", w.down(25), durable.OutageWait(0))) }},
		{name: "own_retries_ignore_wait", want: `"small"`, within: 3, options: waits, build: func(w *world) anyHandler { return orSmall(step("model", w.down(25), durable.Retries(1))) }},
		{name: "wait_lasts_its_time", want: okResult, within: 50, options: options(durable.OutageWait(40 * time.Second)), build: func(w *world) anyHandler { return orSmall(step("model", w.down(40))) }},
		{name: "wait_ends", want: `"small"`, within: 45, options: options(durable.OutageWait(40 * time.Second)), build: func(w *world) anyHandler { return orSmall(step("model", w.down(lasting))) }},
		{name: "wait_ends_before_deadline", want: `"small"`, within: 20, options: options(waitTenMinutes, durable.Deadline(20*time.Second)), build: func(w *world) anyHandler {
			return orSmall(step("model", w.down(lasting)))
		}},
		{name: "wait_covers_reset_70s", want: okResult, within: 75, options: waits, build: func(w *world) anyHandler { return orSmall(step("model", w.limited(70, 70))) }},
	}
}

func waitingMaps() []failureProgram {
	waits, brief := options(waitTenMinutes), options(durable.OutageWait(20*time.Second))
	twoEvery30s := func(w *world) anyHandler {
		var mu sync.Mutex
		served := map[time.Duration]int{}
		return func(context.Context) (any, error) {
			window := w.age() / (30 * time.Second)
			mu.Lock()
			defer mu.Unlock()
			served[window]++
			if served[window] > 2 {
				return nil, httpError(429, 30)
			}
			return "ok", nil
		}
	}
	return []failureProgram{
		{name: "map_3s", want: "40", within: 15, options: waits, build: func(w *world) anyHandler { return successes(40, each(w.overloaded(3))) }},
		{name: "map_25s", want: "3", within: 60, observe: holdsNoSlot, build: func(w *world) anyHandler { return successes(3, each(w.overloaded(25)), waitTenMinutes) }},
		{name: "map_of_6000_9m", want: "6000", within: 600, only: "runner", options: waits, build: func(w *world) anyHandler { return successes(6000, each(w.down(9*60))) }},
		{name: "map_waits_once", want: "0", within: 35, options: brief, build: func(w *world) anyHandler { return successes(100, each(w.down(lasting))) }},
		{name: "map_of_dead_hosts_waits_once", want: "50", within: 35, options: brief, build: func(w *world) anyHandler { return successes(100, odd(w.down(lasting))) }},
		{name: "map_of_steps_waits_once", want: "0", within: 35, options: brief, build: func(w *world) anyHandler {
			return successes(24, each(step("fetch", w.down(lasting))))
		}},
		{name: "map_of_children_waits", want: "3", within: 60, build: func(w *world) anyHandler {
			child := durable.Task(w.app, w.name+":child", func(ctx context.Context, _ int) (any, error) { return w.down(25)(ctx) })
			return successes(3, child, waitTenMinutes)
		}},
		{name: "map_429_20s", want: "3", within: 30, build: func(w *world) anyHandler { return successes(3, each(w.limited(20, 20))) }},
		{name: "map_429_quota_90s", want: "8", within: 110, build: func(w *world) anyHandler { return successes(8, each(twoEvery30s(w))) }},
		{name: "map_429_lasting", want: "0", within: 75, only: "cluster", build: func(w *world) anyHandler { return successes(40, each(w.limited(lasting, 20))) }},
		{name: "map_429_70s_waits", want: "2", within: 90, options: waits, build: func(w *world) anyHandler { return successes(2, each(w.limited(70, 70))) }},
		{name: "strict_map_429_70s", want: "2", within: 90, config: durable.Config{Strict: true}, build: func(w *world) anyHandler { return successes(2, each(w.limited(70, 70))) }},
	}
}

// The runner is strict, so a 429 with a reset never reaches a handler there.
func fallbacks() []failureProgram {
	const small = `"small"`
	retries := options(durable.Retries(10))
	fallback := func(w *world) anyHandler { return orSmall(step("large", w.overloaded(lasting))) }
	return []failureProgram{
		{name: "fallback", want: small, within: 10, build: fallback},
		{name: "fallback_retries10", want: small, within: 10, options: retries, build: fallback},
		{name: "fallback_attempt_timeout", want: small, within: 5, options: options(durable.AttemptTimeout(5 * time.Second)), build: fallback},
		{name: "fallback_20_times", want: small, within: 25, build: func(w *world) anyHandler { return sequence(slices.Repeat([]anyHandler{fallback(w)}, 20)...) }},
		{name: "fallback_429_past_deadline", want: small, within: 10, only: "cluster", options: options(durable.Deadline(10 * time.Second)), build: func(w *world) anyHandler {
			return orSmall(step("large", w.limited(lasting, 20)))
		}},
		{name: "fallback_429_1h", want: small, within: 3, only: "cluster", build: func(w *world) anyHandler { return orSmall(step("large", w.limited(lasting, 3600))) }},
		{name: "fallback_429_lasting_20s", want: small, within: 65, only: "cluster", build: func(w *world) anyHandler { return orSmall(step("large", w.limited(lasting, 20))) }},
		{name: "fallback_429_step_retries0", want: small, within: 3, only: "cluster", build: func(w *world) anyHandler {
			return orSmall(step("large", w.limited(lasting, 20), durable.Retries(0)))
		}},
		{name: "fallback_from_child", want: small, within: 20, options: retries, build: func(w *world) anyHandler {
			return orSmall(call("large", w.task("primary", step("model", w.overloaded(lasting)))))
		}},
		{name: "map_bad_item_retries10", want: "2", within: 3, options: retries, build: func(w *world) anyHandler { return successes(3, odd(w.bug())) }},
		{name: "map_dead_hosts_retries10", want: "50", within: 15, options: retries, build: func(w *world) anyHandler { return successes(100, odd(w.down(lasting))) }},
		{name: "refund_by_hand", want: "failed", notes: "charge refund", within: 10, build: func(w *world) anyHandler {
			return sequence(step("charge", w.note("charge")), rethrow(step("ship", w.down(25)), step("refund", w.note("refund"))))
		}},
		{name: "three_tries_of_an_outage", want: "3", within: 3, options: retries, build: func(w *world) anyHandler {
			return sequence(fallback(w), func(context.Context) (any, error) { return w.callCount(), nil })
		}},
	}
}

func quickFailures() []failureProgram {
	retries := options(durable.Retries(10))
	timeout := func(path string) error {
		return &url.Error{Op: "Post", URL: "https://service.invalid" + path, Err: context.DeadlineExceeded}
	}
	hang := func(ctx context.Context) (any, error) {
		<-ctx.Done()
		return nil, &url.Error{Op: "Get", Err: ctx.Err()}
	}
	return []failureProgram{
		{name: "bug_in_handler", want: "failed", within: 12, build: (*world).bug},
		{name: "bug_in_step", want: "failed", notes: "12", within: 15, build: func(w *world) anyHandler { return countCalls(w, 4, step("parse", w.bug())) }},
		{name: "bug_in_child_retries10", want: "failed", within: 15, options: retries, build: func(w *world) anyHandler { return call("child", w.task("buggy", step("parse", w.bug()))) }},
		{name: "http_404", want: "failed", within: 15, build: func(w *world) anyHandler { return step("fetch", w.fails(lasting, httpError(404, 0))) }},
		{name: "permanent_503", want: "failed", within: 3, build: func(w *world) anyHandler { return step("fetch", w.fails(lasting, client.Permanent(httpError(503, 0)))) }},
		{name: "outage_retries0", want: "failed", within: 10, options: options(durable.Retries(0)), build: func(w *world) anyHandler { return step("call", w.down(lasting)) }},
		{name: "own_timeout", want: "failed", within: 25, build: func(*world) anyHandler { return step("slow", hang, durable.Timeout(10*time.Millisecond)) }},
		{name: "card_declined_retries10", want: "failed", within: 12, options: retries, build: func(w *world) anyHandler { return call("pay", w.effect(w.bug()), durable.Key(w.name)) }},
		{name: "paid_timeout", want: "failed", notes: "6", within: 15, build: func(w *world) anyHandler {
			return countCalls(w, 4, step("model", w.fails(lasting, timeout("/v1/chat/completions"))))
		}},
		{name: "paid_timeout_through_the_proxy", want: "failed", notes: "6", within: 15, build: func(w *world) anyHandler {
			proxy := func(ctx context.Context) (any, error) { return nil, nodetest.Err(durable.Proxy(ctx, "model")) }
			return countCalls(w, 4, step("model", sequence(proxy, w.fails(lasting, context.DeadlineExceeded))))
		}},
		{name: "unpaid_timeout_25s", want: okResult, within: 60, build: func(w *world) anyHandler { return step("ship", w.fails(25, timeout("/labels"))) }},
	}
}

func handlerRequests() []failureProgram {
	mail := func(w *world) anyHandler { return submit(w.task("mail", w.note("mail"))) }
	return []failureProgram{
		{name: "submit_then_sleep", want: "null", notes: "mail", within: 12, build: func(w *world) anyHandler { return sequence(mail(w), sleep, sleep) }},
		{name: "equal_submissions", want: "null", notes: "mail mail", within: 12, build: func(w *world) anyHandler {
			send := mail(w)
			return sequence(send, sleep, send, sleep)
		}},
		{name: "submit_then_outage_25s", want: okResult, notes: "mail", within: 60, build: func(w *world) anyHandler { return sequence(mail(w), step("call", w.down(25))) }},
		{name: "submit_in_each_attempt", want: "failed", notes: "mail mail mail mail", within: 15, build: func(w *world) anyHandler { return sequence(mail(w), w.bug()) }},
		{name: "submit_alert_and_rethrow", want: okResult, notes: "mail", within: 15, build: func(w *world) anyHandler { return rethrow(step("query", w.fails(1, errDown)), mail(w)) }},
		{name: "submit_in_steps_with_the_outer_context", want: "null", notes: "mail mail", within: 12, build: func(w *world) anyHandler {
			send := mail(w)
			return func(ctx context.Context) (any, error) {
				inStep := step("send", func(context.Context) (any, error) { return send(ctx) })
				return sequence(inStep, sleep, inStep, sleep)(ctx)
			}
		}},
		{name: "submit_many", want: "true", within: 30, build: submitMany},
		{name: "submit_until_ready", want: `"ready"`, within: 12, only: "cluster", build: submitUntilReady},
		{name: "signal_then_sleep", want: "null", notes: `["a"]`, within: 12, build: signalThenSleep},
	}
}

// submitMany reports whether a replay gets the same handles, for more submissions than one record holds.
func submitMany(w *world) anyHandler {
	idle := durable.Remote[int, any](w.app, w.name+":idle")
	return func(ctx context.Context) (any, error) {
		var ids []string
		for _, s := range idle.SubmitMany(ctx, slices.Repeat([]int{0, 1}, 550)) {
			if s.Err != nil {
				return nil, s.Err
			}
			ids = append(ids, s.Handle.ID)
		}
		first, err := durable.Do(ctx, "ids", func(context.Context) ([]string, error) { return ids, nil })
		distinct := len(slices.Compact(slices.Sorted(slices.Values(ids)))) == len(ids)
		return distinct && slices.Equal(first, ids), cmp.Or(err, replay(ctx))
	}
}

func submitUntilReady(w *world) anyHandler {
	probe := w.task("probe", func(context.Context) (any, error) { return w.age() > 2*time.Second, nil })
	return func(ctx context.Context) (any, error) {
		h, err := probe.Submit(ctx, nil)
		if err != nil {
			return nil, err
		}
		if ready, err := h.Result(ctx); ready != true {
			return nil, fmt.Errorf("not ready: %v", err)
		}
		return "ready", nil
	}
}

func signalThenSleep(w *world) anyHandler {
	reader := w.task("reader", func(ctx context.Context) (any, error) {
		signals, err := durable.Signals[string](ctx, "news", durable.Quiet(3*time.Second))
		if err != nil {
			return nil, err
		}
		text, _ := json.Marshal(signals) // strings
		return step("note", w.note(string(text)))(ctx)
	})
	return func(ctx context.Context) (any, error) {
		h, err := reader.Submit(ctx, nil)
		if err == nil {
			err = h.Signal(ctx, "news", "a")
		}
		return nil, cmp.Or(err, replay(ctx), replay(ctx))
	}
}
