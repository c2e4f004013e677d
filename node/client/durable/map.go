package durable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/node/api"
)

const defaultConcurrency = 8

// Result is the outcome of one item of [Map].
type Result[Out any] struct {
	Value Out
	Err   error // nil or a [*StepError]
}

// Work is what [Map] applies to its items: a [*Declared] task, or a [Func].
type Work[In, Out any] interface {
	mapItems(ctx context.Context, s *scope, items []In, options []Option) ([]Result[Out], error)
}

// Map applies work to each item as the steps name/0, name/1 and so on, and returns the results in the
// same order. A failed item does not affect the others.
//
// A declared task runs as one child for each item, on any agent. A [Func] runs in this handler.
func Map[In, Out any](ctx context.Context, name string, work Work[In, Out], items []In, options ...Option) ([]Result[Out], error) {
	s, err := begin(ctx, name)
	if err != nil {
		return nil, err
	}
	defer s.end()
	if len(items) > api.MaxSteps {
		return nil, s.run.fail(fmt.Errorf("too_many_steps: the map %q has %d items, but a task has at most %d steps; pass several items to each child", name, len(items), api.MaxSteps))
	}
	return work.mapItems(s.context(ctx), s, items, options)
}

// resultOf separates a saved failure from an error that ends the handler.
func resultOf[Out any](value Out, err error) (Result[Out], error) {
	if _, saved := err.(*StepError); saved || err == nil {
		return Result[Out]{value, err}, nil
	}
	return Result[Out]{}, err
}

func (d *Declared[In, Out]) mapItems(ctx context.Context, _ *scope, items []In, options []Option) ([]Result[Out], error) {
	waits := make([]Wait, len(items))
	for i, item := range items {
		waits[i] = d.wait(strconv.Itoa(i), item, forChildren, options)
	}
	s, err := begin(ctx)
	if err != nil {
		return nil, err
	}
	defer s.end()
	names, err := s.openAll(ctx, waits...)
	if err == nil {
		err = s.run.await(ctx, len(names), names...)
	}
	results := make([]Result[Out], len(items))
	for i := 0; i < len(items) && err == nil; i++ {
		results[i], err = resultOf(outcome[Out](s.run, names[i], api.StepChild))
	}
	if err != nil {
		return nil, err
	}
	return results, nil
}

// Func makes [Map] call fn like [Step] for each item, for eight at once unless [Concurrency] is given.
func Func[In, Out any](fn func(context.Context, In) (Out, error)) Work[In, Out] {
	return function[In, Out](fn)
}

type function[In, Out any] func(context.Context, In) (Out, error)

func (fn function[In, Out]) mapItems(ctx context.Context, s *scope, items []In, options []Option) ([]Result[Out], error) {
	set, err := stepSettings(s.name, forMap, options)
	if err != nil {
		return nil, err
	}
	results := make([]Result[Out], len(items))
	var next atomic.Int64
	var failure atomic.Pointer[error] // the first error that ends the map; the items in progress finish
	var workers sync.WaitGroup
	for range min(cmp.Or(set.concurrency, defaultConcurrency), len(items)) {
		workers.Go(func() {
			err := errors.New("durable: the function ended its goroutine")
			defer func() {
				if p := recover(); p != nil { // here it would end the process, not the attempt
					err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
					s.run.Stop(err)
				}
				if err != nil {
					failure.CompareAndSwap(nil, &err)
				}
			}()
			err = fn.each(ctx, &set, items, results, func() int {
				if failure.Load() != nil {
					return len(items)
				}
				return int(next.Add(1) - 1)
			})
		})
	}
	workers.Wait()
	if err := failure.Load(); err != nil {
		return nil, *err
	}
	return results, nil
}

// each computes the results whose indexes next returns.
func (fn function[In, Out]) each(ctx context.Context, set *settings, items []In, results []Result[Out], next func() int) (err error) {
	for i := next(); i < len(items); i = next() {
		if results[i], err = resultOf(do(ctx, strconv.Itoa(i), set, func(ctx context.Context) (Out, error) { return fn(ctx, items[i]) })); err != nil {
			return err
		}
	}
	return nil
}
