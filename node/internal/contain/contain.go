package contain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// ErrPanic is wrapped by every error that this package returns for a recovered panic.
var ErrPanic = errors.New("internal error (panic); the node's log has the stack trace")

// Panics counts the panics that this package has recovered in this process.
var Panics = prometheus.NewCounter(prometheus.CounterOpts{Name: "quorate_l1_panics_total",
	Help: "Panics that were contained. Each is a bug and is logged with its stack trace."})

// restartDelay is the pause before Loop restarts a function, so that repeated panics do not busy-loop.
const restartDelay = time.Second

// Run calls fn and returns an error if fn panics. The site argument labels the panic in the log.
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

// Func wraps fn in [Run] and discards the error. Use it for a goroutine or timer that nobody waits for.
func Func(log *slog.Logger, site string, fn func()) func() {
	return func() { _ = Run(log, site, fn) }
}

// Loop calls fn and restarts it after each panic. Loop stops when fn returns normally or ctx is done.
func Loop(ctx context.Context, log *slog.Logger, site string, fn func()) {
	for Run(log, site, fn) != nil {
		select {
		case <-ctx.Done():
			return
		case <-time.After(restartDelay):
		}
	}
}

// Handler reports a panic of h, which package http would only log, and aborts the response.
func Handler(log *slog.Logger, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			p := recover()
			if p == nil {
				return
			}
			if p != http.ErrAbortHandler {
				_ = Report(log, "HTTP server", p)
			}
			panic(http.ErrAbortHandler)
		}()
		h.ServeHTTP(w, r)
	})
}

// Report logs and counts the panic value p, which the caller has just recovered in a deferred function. The
// returned error omits p, because p may hold data from another client's request.
func Report(log *slog.Logger, site string, p any) error {
	c := capture(p)
	Panics.Inc()
	cmp.Or(log, slog.Default()).Error("contained a panic", "layer", "L1", "site", site, "panic", fmt.Sprint(c.value), "stack", string(c.stack))
	failTest(site, c)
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

// Group is a [sync.WaitGroup] for the goroutines of one operation. If one of them panics, Wait panics too, so
// the operation fails as a whole instead of continuing with a missing result.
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

// Wait waits for all goroutines. If any of them panicked, Wait re-raises the first panic.
func (g *Group) Wait() {
	g.wg.Wait()
	if c := g.first.Swap(nil); c != nil {
		panic(c)
	}
}
