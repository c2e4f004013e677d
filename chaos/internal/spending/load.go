package spending

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/chaos/internal/promise"
	"github.com/quorate/quorate/chaos/internal/tally"
)

// Rules that the cluster can violate. The package documentation defines them.
const (
	ruleCost      = "cost"
	ruleSpent     = "spent"
	ruleOverdraft = "overdraft"
	ruleRefusal   = "refusal"
	ruleOpen      = "open"
	ruleDeferral  = "deferral"
	ruleDoubt     = "doubt"
	ruleResume    = "resume"

	ruleCustomer          = "customer"
	ruleCustomerOverdraft = "customer-overdraft"
)

const (
	roundInterval = 20 * time.Second
	maxOpenRounds = 3 // limits the load while the cluster is down
	finishTimeout = 5 * time.Minute
)

// Config configures a [Load]. The cluster must approve buy:tokens automatically.
type Config struct {
	Seed      uint64
	URLs      []string                  // of the nodes
	Transport http.RoundTripper         // adds an administrator's token, if the cluster needs one
	HasKey    bool                      // a cluster without a key stores no credentials, so the workload stays idle
	Serve     func(http.Handler) string // starts the provider, and returns its URL
	// Report receives each violation of a rule. It must be safe for concurrent use.
	Report func(rule, format string, args ...any)
}

// Load runs the rounds, their workers and the provider.
type Load struct {
	*caller.Caller
	origin  string
	report  func(rule, format string, args ...any)
	checks  *tally.Tally
	effects promise.History
	hasten  chan struct{} // see StartRoundNow

	ctx        context.Context // ends at Close
	hostile    context.Context // ends with the faults: no round begins
	endHostile context.CancelFunc
	stop       context.CancelFunc
	owners     sync.WaitGroup // of the rounds; includes the goroutine that starts them
	workers    sync.WaitGroup // includes their holders

	mu          sync.Mutex // guards the fields below, and the changing fields of rounds and calls
	rounds      []*round
	calls       []*call
	bought      map[string]bool // the effects' target, by key
	keepsLosing bool
}

// Start starts the workload. Call Close to stop it.
func Start(ctx context.Context, cfg Config) *Load {
	l := &Load{Caller: caller.New(cfg.Seed, cfg.URLs, cfg.Transport), report: cfg.Report, hasten: make(chan struct{}), bought: map[string]bool{}}
	l.checks = tally.New("spending", ruleCost, ruleSpent, ruleOverdraft, ruleRefusal, ruleOpen, ruleDeferral, ruleDoubt, ruleResume,
		ruleCustomer, ruleCustomerOverdraft)
	l.origin = cfg.Serve(l)
	l.ctx, l.stop = context.WithCancel(ctx)
	l.hostile, l.endHostile = context.WithCancel(l.ctx)
	l.owners.Go(func() {
		if !cfg.HasKey || !l.AwaitFormat(l.hostile) {
			return
		}
		l.effects.Record(promise.Event{Kind: promise.Begin})
		l.workers.Go(func() { l.poll(l.ctx) })
		for l.hostile.Err() == nil {
			l.startRound()
			select {
			case <-time.After(roundInterval):
			case <-l.hasten:
			case <-l.hostile.Done():
			}
		}
	})
	return l
}

// StartRoundNow starts the next round early. A round makes calls for only a few seconds, so a fault that is to meet
// them must follow within two seconds.
func (l *Load) StartRoundNow() {
	select {
	case l.hasten <- struct{}{}:
	default: // the workload is idle
	}
}

func (l *Load) startRound() {
	l.mu.Lock()
	defer l.mu.Unlock()
	open := 0
	for _, r := range l.rounds {
		if r.ended.IsZero() && !r.restored {
			open++
		}
	}
	if open < maxOpenRounds {
		r := l.newRound(len(l.rounds))
		l.rounds = append(l.rounds, r)
		l.owners.Go(r.run)
	}
}

// MayHaveLostCalls records that a node may have lost its journal of calls, as in a power cut.
func (l *Load) MayHaveLostCalls() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.rounds {
		r.lossy = r.lossy || !r.balanced
		r.lostShares = true
	}
}

// MayLoseCalls records that a node may lose its journal at any time until the next restore, as when it is removed or
// finds its files damaged.
func (l *Load) MayLoseCalls() {
	l.mu.Lock()
	l.keepsLosing = true
	l.mu.Unlock()
	l.MayHaveLostCalls()
}

// Restoring gives up all rounds. Call it when all nodes are down, before a restore that may lose them.
func (l *Load) Restoring() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.effects.Record(promise.Event{Kind: promise.Restore})
	l.keepsLosing = false
	for _, r := range l.rounds {
		r.restored = true
		r.stop()
	}
}

// Finish waits for the open rounds, and audits the costs of all. Call it after the last fault.
func (l *Load) Finish() {
	l.endHostile()
	l.Network.Heal()
	timeout := time.AfterFunc(finishTimeout, l.stop)
	l.owners.Wait()
	timeout.Stop()
	for _, r := range l.rounds {
		if r.restored {
			continue
		}
		l.require(ruleResume, !r.ended.IsZero(), r, "its tasks have not completed: %v; the last error of a PUT was %v", r.tasks, r.putErr)
		if r.ctx.Err() == nil {
			r.auditFinally()
		}
	}
}

// Close stops the workload and waits for its goroutines.
func (l *Load) Close() {
	l.stop()
	l.Network.Heal()
	l.owners.Wait()
	l.workers.Wait()
}

// Check reports the violations in the history of the effects, and returns how often each rule was checked. Call it
// after Close.
func (l *Load) Check() map[string]int {
	result := l.effects.Check()
	for _, v := range result.Violations {
		l.report(v.Rule, "task %s: %s", v.TaskID, v.Detail)
	}
	return tally.Sum(l.checks.Counts(), result.Rules)
}

// require counts one check of a rule, and reports a violation.
func (l *Load) require(rule string, holds bool, r *round, format string, args ...any) {
	l.checks.Checked(rule)
	if !holds {
		l.report(rule, "budget %s: %s", r.budget.Name, fmt.Sprintf(format, args...))
	}
}
