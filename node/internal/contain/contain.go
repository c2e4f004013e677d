package contain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// ErrPanic is wrapped by the error of every contained panic.
var ErrPanic = errors.New("internal error (panic); the node's log has the stack trace")

// Panics counts the contained panics of this process.
var Panics = prometheus.NewCounter(prometheus.CounterOpts{Name: "quorate_l1_panics_total",
	Help: "Panics that were contained. Each is a bug and is logged with its stack trace."})

// restartDelay keeps a loop that panics at once from spinning.
const restartDelay = time.Second

// Run calls fn and returns an error if it panics. site names the work in the log.
func Run(log *slog.Logger, site string, fn func()) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = Report(log, site, p)
		}
	}()
	fn()
	return nil
}

// Call is [Run] for a function that returns an error.
func Call(log *slog.Logger, site string, fn func() error) (err error) {
	if panicked := Run(log, site, func() { err = fn() }); panicked != nil {
		return panicked
	}
	return err
}

// Func wraps fn for a goroutine or timer whose result is not awaited.
func Func(log *slog.Logger, site string, fn func()) func() {
	return func() { _ = Run(log, site, fn) }
}

// Loop calls fn again after each panic, until it returns or ctx ends.
func Loop(ctx context.Context, log *slog.Logger, site string, fn func()) {
	for Run(log, site, fn) != nil {
		select {
		case <-ctx.Done():
			return
		case <-time.After(restartDelay):
		}
	}
}

// Report logs and counts p, which the calling deferred function has just recovered. The
// returned error omits the panic's value, which may hold another caller's data.
func Report(log *slog.Logger, site string, p any) error {
	c := capture(p)
	Panics.Inc()
	cmp.Or(log, slog.Default()).Error("contained a panic", "layer", "L1", "site", site, "panic", fmt.Sprint(c.value), "stack", string(c.stack))
	return fmt.Errorf("%s: %w", site, ErrPanic)
}

// captured is a panic with the stack of the goroutine that first raised it.
type captured struct {
	value any
	stack []byte
}

func (c *captured) Error() string { return fmt.Sprintf("%v\n%s", c.value, c.stack) }

func capture(p any) *captured {
	if c, ok := p.(*captured); ok {
		return c
	}
	return &captured{p, debug.Stack()}
}

// Group is a [sync.WaitGroup] for the parts of one operation. If a part panics, Wait panics,
// so the operation fails as a whole instead of continuing with a missing result.
type Group struct {
	wg    sync.WaitGroup
	first atomic.Pointer[captured]
}

// Go calls fn in a new goroutine.
func (g *Group) Go(fn func()) {
	g.wg.Add(1)
	go func() {
		defer g.wg.Done()
		defer func() {
			if p := recover(); p != nil {
				g.first.CompareAndSwap(nil, capture(p))
			}
		}()
		fn()
	}()
}

// Wait waits for all goroutines and raises the first panic among them.
func (g *Group) Wait() {
	g.wg.Wait()
	if c := g.first.Swap(nil); c != nil {
		panic(c)
	}
}
