package payments

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/faultnet"
	"github.com/quorate/quorate/chaos/internal/promise"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

const (
	minFormat = int(ledger.Format7)

	meanInterval   = 800 * time.Millisecond // between two payments
	maxOpen        = 48                     // payments at once; limits the load while the cluster is down
	requestTimeout = 8 * time.Second
	retryPause     = 250 * time.Millisecond
	finishTimeout  = 4 * time.Minute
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
	cfg     Config
	history *promise.History
	network *faultnet.Unreliable
	nodes   []wire.Client

	cancelling chan struct{} // see AwaitCancellation

	hostile    context.Context // ends with the faults: no payment begins, and holders finish at once
	endHostile context.CancelFunc
	stop       context.CancelFunc
	customers  sync.WaitGroup // includes the goroutine that starts them
	workers    sync.WaitGroup // includes their holders

	mu      sync.Mutex // guards the fields below
	rng     *rand.Rand
	paid    map[string]bool               // the target, by key; it deduplicates nothing
	waiting map[string]context.CancelFunc // stops the customer of each open payment
	pauses  int
}

// Start starts the workload. Call Close to stop it.
func Start(ctx context.Context, cfg Config) *Load {
	l := &Load{cfg: cfg, history: cfg.History, rng: rand.New(rand.NewPCG(cfg.Seed, 0)), paid: map[string]bool{}, waiting: map[string]context.CancelFunc{}}
	l.cancelling = make(chan struct{})
	if l.history == nil {
		l.history = new(promise.History)
	}
	var hosts []string
	for _, url := range cfg.URLs {
		_, host, _ := strings.Cut(url, "://")
		hosts = append(hosts, host)
	}
	l.network = faultnet.NewUnreliable(cfg.Transport, hosts, cfg.Seed)
	for _, url := range cfg.URLs {
		l.nodes = append(l.nodes, wire.Client{Base: url, HTTP: &http.Client{Transport: l.network}})
	}
	ctx, l.stop = context.WithCancel(ctx)
	l.hostile, l.endHostile = context.WithCancel(ctx)
	l.customers.Go(func() {
		if l.awaitFormat() {
			l.history.Record(promise.Event{Kind: promise.Begin})
			l.startWorkers(ctx)
			l.startCustomers(ctx)
		}
	})
	return l
}

// awaitFormat reports whether the cluster has reached minFormat before the faults were over.
func (l *Load) awaitFormat() bool {
	for {
		var status api.Cluster
		err := l.call(l.hostile, http.MethodGet, "/v1/cluster", nil, &status)
		if err == nil && status.Format != nil && status.Format.Current >= minFormat {
			return true
		}
		if !sleep(l.hostile, 2*retryPause) {
			return false
		}
	}
}

// startCustomers starts payments until the faults are over.
func (l *Load) startCustomers(ctx context.Context) {
	for i := 0; l.hostile.Err() == nil; i++ {
		l.startCustomer(ctx, l.newPayment(fmt.Sprint("payment-", i)))
		sleep(l.hostile, l.upTo(2*meanInterval)*time.Duration(max(1, l.cfg.Slowdown)))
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
	l.network.Heal()
	timeout := time.AfterFunc(finishTimeout, l.stop)
	defer timeout.Stop()
	l.customers.Wait()
}

// Close stops the workload and waits for its goroutines.
func (l *Load) Close() {
	l.stop()
	l.network.Heal()
	l.customers.Wait()
	l.workers.Wait()
}

// Check compares the history with the model of a task. Call it after Finish.
func (l *Load) Check() promise.Result { return l.history.Check() }

// Faults returns how many faults of each kind the workload has injected itself.
func (l *Load) Faults() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return map[string]int{"delayed messages": int(l.network.Delays.Load()), "duplicated requests": int(l.network.Duplicates.Load()), "paused workers": l.pauses}
}

// call sends one request to a random node.
func (l *Load) call(ctx context.Context, method, path string, in, out any) error {
	return callNode(ctx, l.anyNode(), method, path, in, out)
}

func (l *Load) anyNode() wire.Client { return l.nodes[l.draw(len(l.nodes))] }

func callNode(ctx context.Context, node wire.Client, method, path string, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return node.Do(ctx, method, path, in, out)
}

// post repeats a request until it succeeds or is permanently rejected, or ctx ends.
func (l *Load) post(ctx context.Context, path string, in any) {
	for {
		err := l.call(ctx, http.MethodPost, path, in, nil)
		problem := wire.Problem(err)
		rejected := problem != nil && problem.Retry == api.RetryNo
		if err == nil || rejected || !sleep(ctx, retryPause) {
			return
		}
	}
}

// draw returns a random number below n.
func (l *Load) draw(n int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rng.IntN(n)
}

func (l *Load) oneIn(n int) bool { return l.draw(n) == 0 }

func (l *Load) upTo(d time.Duration) time.Duration {
	return time.Duration(l.draw(int(d.Milliseconds()))) * time.Millisecond
}

func codeOf(err error) string {
	if problem := wire.Problem(err); problem != nil {
		return problem.Code
	}
	return ""
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// sleep reports whether d has passed before ctx ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
