package waiting

import (
	"context"
	"net"
	"net/http/httptrace"
	"sync"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/node/client"
)

const (
	delay         = 2 * time.Second // length of a wait that is reported
	checkInterval = 100 * time.Millisecond
	retryGap      = 15 * time.Second // retries that are further apart belong to separate waits
)

type contextKey struct{}

// A period is one wait, which is reported at most once.
type period struct {
	start    time.Time
	reported bool
}

// due reports whether the wait must be reported now, and records that it was.
func (p *period) due() bool {
	if p.reported || time.Since(p.start) < delay {
		return false
	}
	p.reported = true
	return true
}

// A reporter follows the requests of one command.
type reporter struct {
	untraced context.Context // for the requests that look up a reason
	print    func(reason string)

	mu        sync.Mutex // guards the fields below
	expected  int        // number of deliberate waits, during which a slow response is normal
	pending   bool       // a request is unanswered, or about to be retried
	address   string     // of the latest request
	request   period
	retries   period
	lastError error
	lastRetry time.Time
}

// Report returns a context whose waits are passed to print until stop is called. With longPolls, a
// slow response is not reported. Several goroutines may call print at once.
func Report(ctx context.Context, longPolls bool, print func(reason string)) (_ context.Context, stop func()) {
	r := &reporter{untraced: ctx, print: print}
	if longPolls {
		r.expected++
	}
	stop = background(ctx, func(ctx context.Context) {
		for ctxtime.Sleep(ctx, checkInterval) {
			if reason := r.check(); reason != "" {
				print(reason)
			}
		}
	})
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GetConn: r.sent, GotConn: r.connected, GotFirstResponseByte: r.answered})
	return context.WithValue(client.WithRetryObserver(ctx, r.retried), contextKey{}, r), stop
}

// For begins a deliberate wait. Unless done is called within two seconds, it calls subject on another
// goroutine, and prints "waiting for" and the result. done may be called more than once.
func For(ctx context.Context, subject func(context.Context) string) (done func()) {
	r, ok := ctx.Value(contextKey{}).(*reporter)
	if !ok {
		return func() {}
	}
	r.expect(1)
	stop := background(r.untraced, func(ctx context.Context) {
		if !ctxtime.Sleep(ctx, delay) {
			return
		}
		lookup, cancel := context.WithTimeout(ctx, delay)
		defer cancel()
		text := subject(lookup)
		if ctx.Err() == nil {
			r.print("waiting for " + text)
		}
	})
	return sync.OnceFunc(func() {
		stop()
		r.expect(-1)
	})
}

// background runs f on a goroutine. stop cancels f's context and waits for f.
func background(ctx context.Context, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

func (r *reporter) expect(delta int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expected += delta
}

func (r *reporter) sent(address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.pending {
		r.request = period{start: time.Now()}
	}
	r.pending = true
	r.address = address
}

// connected replaces the placeholder host of a request to a Unix socket.
func (r *reporter) connected(info httptrace.GotConnInfo) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, ok := info.Conn.RemoteAddr().(*net.UnixAddr); ok {
		r.address = "the node's Unix socket" // its name is the listener's, which may differ from the path that was given
	}
}

func (r *reporter) answered() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending = false
	r.lastError = nil
}

func (r *reporter) retried(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.lastRetry) > retryGap {
		r.retries = period{start: time.Now()}
	}
	r.pending = true
	r.lastError = err
	r.lastRetry = time.Now()
}

// check returns the reason to print now, or "".
func (r *reporter) check() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lastError != nil {
		if r.retries.due() {
			return "retrying after an error: " + r.lastError.Error()
		}
		return ""
	}
	if r.pending && r.expected == 0 && r.request.due() {
		return "waiting for a response from " + r.address + "; if this continues, run `quorate doctor`"
	}
	return ""
}
