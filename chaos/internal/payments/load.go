package payments

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/chaos/internal/promise"
)

const (
	meanInterval  = 800 * time.Millisecond // between two payments
	maxOpen       = 48                     // payments at once; limits the load while the cluster is down
	finishTimeout = 4 * time.Minute
)

// Config configures a [Load]. The cluster must approve pay:counter automatically.
type Config struct {
	Seed      uint64
	URLs      []string          // of the nodes
	Transport http.RoundTripper // adds an administrator's token, if the cluster needs one
	History   *promise.History  // nil: a new one
	Slowdown  int               // multiplies the pauses between payments; the default is 1
}

// Load runs the customers, the workers and the hooks.
type Load struct {
	*caller.Caller
	cfg     Config
	history *promise.History

	cancelling chan struct{} // see AwaitCancellation

	hostile    context.Context // ends with the faults: no payment begins, and holders finish at once
	endHostile context.CancelFunc
	stop       context.CancelFunc
	customers  sync.WaitGroup // includes the goroutine that starts them
	workers    sync.WaitGroup // includes their holders

	mu      sync.Mutex                    // guards the fields below
	paid    map[string]bool               // the target, by key; it deduplicates nothing
	waiting map[string]context.CancelFunc // stops the customer of each open payment
	pauses  int
}

// Start starts the workload. Call Close to stop it.
func Start(ctx context.Context, cfg Config) *Load {
	l := &Load{Caller: caller.New(cfg.Seed, cfg.URLs, cfg.Transport), cfg: cfg, history: cfg.History, paid: map[string]bool{}, waiting: map[string]context.CancelFunc{}}
	l.cancelling = make(chan struct{})
	if l.history == nil {
		l.history = new(promise.History)
	}
	ctx, l.stop = context.WithCancel(ctx)
	l.hostile, l.endHostile = context.WithCancel(ctx)
	l.customers.Go(func() {
		if l.AwaitFormat(l.hostile) {
			l.history.Record(promise.Event{Kind: promise.Begin})
			l.startWorkers(ctx)
			l.startCustomers(ctx)
		}
	})
	return l
}

// startCustomers starts payments until the faults are over.
func (l *Load) startCustomers(ctx context.Context) {
	for i := 0; l.hostile.Err() == nil; i++ {
		l.startCustomer(ctx, l.newPayment(fmt.Sprint("payment-", i)))
		caller.Sleep(l.hostile, l.UpTo(2*meanInterval)*time.Duration(max(1, l.cfg.Slowdown)))
	}
}

func (l *Load) startCustomer(ctx context.Context, p payment) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiting) >= maxOpen {
		return
	}
	ctx, stop := context.WithCancel(ctx)
	l.waiting[p.key] = stop
	l.history.Record(promise.Event{Kind: promise.Submit, Key: p.key, Undoable: p.undoable, TimeLimited: p.attemptTimeout > 0})
	l.customers.Go(func() {
		defer stop()
		l.buy(ctx, p)
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.waiting, p.key)
	})
}

// Restoring gives up the open payments. Call it when all nodes are down, before a restore that may lose them.
func (l *Load) Restoring() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.history.Record(promise.Event{Kind: promise.Restore})
	for _, stop := range l.waiting {
		stop()
	}
}

// AwaitCancellation returns when a customer is about to cancel a payment, or after the timeout.
func (l *Load) AwaitCancellation(timeout time.Duration) {
	select {
	case <-l.cancelling:
	case <-time.After(timeout):
	}
}

// WasIsolated records that the node at a URL has reached no other node since the given time.
func (l *Load) WasIsolated(url string, since time.Time) {
	l.history.Record(promise.Event{Kind: promise.Isolation, Node: url, Sent: since})
}

// Finish ends the workload's own faults, and waits for the open payments. The workers keep running. Call it after the
// last fault. The history shows which payments have not ended in time.
func (l *Load) Finish() {
	l.endHostile()
	l.Network.Heal()
	timeout := time.AfterFunc(finishTimeout, l.stop)
	defer timeout.Stop()
	l.customers.Wait()
}

// Close stops the workload and waits for its goroutines.
func (l *Load) Close() {
	l.stop()
	l.Network.Heal()
	l.customers.Wait()
	l.workers.Wait()
}

// Check compares the history with the model of a task. Call it after Finish.
func (l *Load) Check() promise.Result { return l.history.Check() }

// Faults returns how many faults of each kind the workload has injected itself.
func (l *Load) Faults() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return map[string]int{"delayed messages": int(l.Network.Delays.Load()), "duplicated requests": int(l.Network.Duplicates.Load()), "paused workers": l.pauses}
}
