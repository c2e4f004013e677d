package orders

import (
	"context"
	crand "crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/internal/tally"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

const (
	workers          = 2
	customers        = 2
	maxOrderInterval = 5 * time.Second // for each customer
	pausedCapability = "shop:pick"
	scheduleName     = "rent"
)

var (
	orderLimit   = api.Limit{Name: "shop-orders", RunningEach: 3}
	packLimit    = api.Limit{Name: "shop-packing", RunningEach: 1}
	confirmation = api.SignalRequest{Name: "confirm", Key: "once", Value: []byte("true")}
	priorities   = []string{"low", "normal", "high", "critical"}
)

// Config configures a [Load]. The cluster must approve pay:bank automatically.
type Config struct {
	Seed uint64
	// Client returns a new client without a limit on its patience.
	Client func() (*client.Client, error)
	// Report records the violation of a rule. It is called concurrently.
	Report func(rule, format string, args ...any)
}

// Load runs the customers and the workers. Pause and RetryDeadLetters may run beside its other methods.
type Load struct {
	cfg      Config
	admin    *client.Client
	bank     bank
	mistakes *mistakes
	errands  *errands
	refunds  *refunds
	rents    *rents
	checks   *tally.Tally
	rng      *rand.Rand // seeds the customers

	stopWorkers   []context.CancelFunc // oldest first
	workers       sync.WaitGroup
	stopCustomers context.CancelFunc
	customers     sync.WaitGroup
	pausing       atomic.Bool
	pausedAt      atomic.Pointer[time.Time] // since when a pause is certainly in force and no earlier lease is held up; or nil
	reconnectAt   atomic.Int64              // the end of the last disconnection, in Unix nanoseconds

	mu      sync.Mutex // guards the fields below, and those of each placed order and sent message
	placed  []*placed
	sent    []*sent
	visits  map[[2]string]int          // by handler and order
	packing map[string]context.Context // the latest attempt, by limit key
}

// placed is an order that a customer has tried to submit.
type placed struct {
	order
	spec      api.TaskSpec
	id        string // empty until it is acknowledged
	ackedAt   time.Time
	confirmed bool // the cluster must have its signal
	cancelled bool // a cancellation was sent
	restored  bool // a restore may have lost part of its history
	mayBeLost bool // a restore may have lost all of it
}

// Start creates the limits and the schedule, and starts the workers and customers. Call Close to stop them.
func Start(ctx context.Context, cfg Config) (*Load, error) {
	admin, err := cfg.Client()
	if err != nil {
		return nil, err
	}
	l := &Load{cfg: cfg, admin: admin, rng: rand.New(rand.NewPCG(cfg.Seed, 0)), visits: map[[2]string]int{}, packing: map[string]context.Context{},
		bank: bank{report: cfg.Report, receipts: map[string][]string{}, refunded: map[string]bool{}}}
	l.checks = newTally()
	l.rents = newRents()
	l.bank.checks = l.checks
	l.mistakes = &mistakes{report: cfg.Report, checks: l.checks, admin: admin, accounts: map[string]*account{}, stopWires: func() {}}
	l.errands = &errands{report: cfg.Report, checks: l.checks, admin: admin, stopWorker: func() {}, paid: map[string]bool{}}
	l.refunds = &refunds{report: cfg.Report, checks: l.checks, booked: map[string]bool{}, refunded: map[string]string{}}
	if err := l.configure(ctx); err != nil {
		admin.Close()
		return nil, fmt.Errorf("orders: %w", err)
	}
	for range workers {
		l.startWorker(ctx)
	}
	l.startCustomers(ctx)
	return l, nil
}

func (l *Load) configure(ctx context.Context) error {
	for _, limit := range []api.Limit{orderLimit, packLimit} {
		if _, err := l.admin.PutLimit(ctx, limit); err != nil {
			return err
		}
	}
	return errOf(l.admin.PutSchedule(ctx, api.Schedule{Name: scheduleName, Cron: "@every 10s", Missed: "all", Overlap: "allow", Task: specOf("rent")}))
}

func specOf(target string) api.TaskSpec {
	return api.TaskSpec{Action: "shop", Target: target, LeaseSeconds: lease.Seconds(), RetryPolicy: &api.RetryPolicy{MaxRetries: new(retries)}}
}

// Close stops the customers and workers, and waits for them.
func (l *Load) Close() {
	l.endCustomers()
	l.mistakes.stop()
	l.mistakes.stopWires()
	l.errands.stopWorker()
	for _, stop := range l.stopWorkers {
		stop()
	}
	l.workers.Wait()
	l.admin.Close()
}

// goWithClient calls run in a goroutine of group, with a client of its own.
func (l *Load) goWithClient(group *sync.WaitGroup, run func(*client.Client)) {
	c, err := l.cfg.Client()
	if err != nil {
		l.cfg.Report("operation", "creating a client: %v", err)
		return
	}
	group.Go(func() {
		defer c.Close()
		run(c)
	})
}

func (l *Load) startWorker(ctx context.Context) {
	ctx, stop := context.WithCancel(ctx)
	l.stopWorkers = append(l.stopWorkers, stop)
	l.checks.Checked("crash")
	l.goWithClient(&l.workers, func(c *client.Client) {
		// The check of limits assumes that a partition ends no lease of a live worker.
		app, err := durable.New(durable.Config{Client: c, IdentifyProcess: true})
		if err == nil {
			l.declare(app)
			err = app.Run(ctx, durable.RunConfig{})
		}
		if ctx.Err() == nil {
			l.cfg.Report("crash", "a worker exited: %v", err)
		}
	})
}

// ReplaceWorker stops the oldest worker and starts another, as a deployment does.
func (l *Load) ReplaceWorker(ctx context.Context) {
	l.stopWorkers[0]()
	l.stopWorkers = l.stopWorkers[1:]
	l.startWorker(ctx)
}

func (l *Load) startCustomers(ctx context.Context) {
	l.mistakes.ctx, l.mistakes.interrupt = context.WithCancel(ctx)
	ctx, l.stopCustomers = context.WithCancel(ctx)
	for range customers {
		l.startCustomer(ctx, maxOrderInterval, l.shop)
		l.startCustomer(ctx, maxMessageInterval, l.sendMessage)
	}
	if l.mistakes.enabled {
		l.startCustomer(ctx, maxScenarioInterval, l.mistakes.startNext)
		l.startCustomer(ctx, maxErrandInterval, l.placeErrand)
		l.startCustomer(ctx, maxRejectedInterval, l.refunds.place)
	}
}

// startCustomer calls act at random intervals until ctx ends.
func (l *Load) startCustomer(ctx context.Context, maxInterval time.Duration, act func(context.Context, *client.Client, *rand.Rand) error) {
	rng := rand.New(rand.NewPCG(l.rng.Uint64(), 0))
	l.goWithClient(&l.customers, func(c *client.Client) {
		for sleep(ctx, time.Duration(rng.Int64N(int64(maxInterval)))) {
			l.checks.Checked("operation")
			if err := act(ctx, c, rng); err != nil && ctx.Err() == nil {
				l.cfg.Report("operation", "a customer's request: %v", err)
			}
		}
	})
}

func (l *Load) endCustomers() {
	l.stopCustomers()
	l.customers.Wait()
}

func (l *Load) newOrder(rng *rand.Rand) *placed {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := &placed{order: order{Key: fmt.Sprint("order-", len(l.placed)), Features: features(rng.IntN(allFeatures + 1))}, spec: specOf("order")}
	if p.has(largeInput) {
		p.Note = strings.Repeat(crand.Text(), 300)
	}
	if p.has(limited) {
		p.spec.Limit = &api.TaskLimit{Name: orderLimit.Name, Key: p.shelf()}
	}
	p.spec.IdempotencyKey = p.Key
	p.spec.Priority = priorities[rng.IntN(len(priorities))]
	p.spec.Input, _ = json.Marshal(p.order) // cannot fail
	l.placed = append(l.placed, p)
	return p
}

// shop places an order, and then sends one other request.
func (l *Load) shop(ctx context.Context, c *client.Client, rng *rand.Rand) error {
	p := l.newOrder(rng)
	v, err := c.Submit(ctx, p.spec)
	if err != nil {
		return err
	}
	if p.has(signalled) {
		_, err = c.Signal(ctx, v.TaskID, confirmation)
	}
	l.mu.Lock()
	p.id = v.TaskID
	p.ackedAt = time.Now()
	p.confirmed = err == nil
	l.mu.Unlock()
	switch draw := rng.IntN(4); {
	case err != nil:
		return err
	case draw == 0:
		l.cancelRecent(ctx, c, rng)
		return nil
	case draw == 1:
		invoice := specOf("invoice")
		invoice.After = []string{v.TaskID}
		return errOf(c.Submit(ctx, invoice))
	}
	return l.repeatKey(ctx, c, rng)
}

func (l *Load) cancelRecent(ctx context.Context, c *client.Client, rng *rand.Rand) {
	l.mu.Lock()
	p := l.placed[max(0, len(l.placed)-1-rng.IntN(16))]
	id := p.id
	// A cancellation frees a slot before the handler can learn of it, which would look like a broken limit.
	cancels := id != "" && !p.has(limited)
	p.cancelled = p.cancelled || cancels
	l.mu.Unlock()
	if cancels {
		_, _ = c.Cancel(ctx, id, "no longer needed") // the order may have finished, or a restore may have lost it
	}
}

func (l *Load) repeatKey(ctx context.Context, c *client.Client, rng *rand.Rand) error {
	l.mu.Lock()
	old := *l.placed[rng.IntN(len(l.placed))]
	l.mu.Unlock()
	if old.id == "" || old.mayBeLost {
		return nil
	}
	v, err := c.Submit(ctx, old.spec)
	if err != nil {
		return err
	}
	l.checks.Checked("key")
	if v.TaskID != old.id {
		l.cfg.Report("key", "%v was %s, and is now %s", old.order, old.id, v.TaskID)
	}
	return nil
}

// Pause pauses one capability, checks for the given time that it does not start, and resumes it. It does nothing
// during another pause.
func (l *Load) Pause(ctx context.Context, d time.Duration) error {
	if l.pausing.Swap(true) {
		return nil
	}
	defer l.pausing.Store(false)
	if _, err := l.admin.PauseTasks(ctx, api.Pause{Capability: pausedCapability}); err != nil {
		return err
	}
	sleep(ctx, time.Until(time.Unix(0, l.reconnectAt.Load())))
	l.pausedAt.Store(new(time.Now()))
	if sleep(ctx, pauseGrace+d) && l.awaitsPick(ctx) {
		l.checks.Checked("paused")
	}
	l.pausedAt.Store(nil)
	return l.resume(ctx)
}

// NoteDisconnection records that the workers cannot reach a node for the given time. A lease that the node has granted
// before a pause reaches its worker only afterwards.
func (l *Load) NoteDisconnection(d time.Duration) {
	l.reconnectAt.Store(max(l.reconnectAt.Load(), time.Now().Add(d).UnixNano()))
}

// awaitsPick reports whether a task of the paused capability is ready, so that only the pause keeps it from starting.
func (l *Load) awaitsPick(ctx context.Context) bool {
	ready, _ := l.list(ctx, api.TaskFilter{Action: "shop", Target: "pick", States: []string{"ready"}}) // after a failure, the pause does not count
	return len(ready) > 0
}

// resume ends the pause, if there is one.
func (l *Load) resume(ctx context.Context) error {
	_, err := l.admin.ResumeTasks(ctx, api.Pause{Capability: pausedCapability})
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "resource_not_found" {
		return nil
	}
	return err
}

// RetryDeadLetters retries, in one bulk operation, the workflows that have failed on purpose.
func (l *Load) RetryDeadLetters(ctx context.Context) error {
	filter := api.TaskFilter{Action: "shop", DeadLetters: true, Error: outOfStock}
	return errOf(l.admin.Bulk(ctx, filter, api.BulkRequest{Verb: api.BulkRetry}, nil))
}

// Restore stops the customers while restore replaces the cluster. The new cluster must have everything that was
// acknowledged before the given time. No Pause may be in progress.
func (l *Load) Restore(ctx context.Context, completeUntil time.Time, restore func()) error {
	l.endCustomers()
	l.mistakes.abandon(completeUntil)
	l.mu.Lock()
	for _, p := range l.placed {
		p.restored = true
		p.mayBeLost = p.mayBeLost || !p.ackedAt.Before(completeUntil)
		p.confirmed = p.confirmed && !p.mayBeLost
	}
	for _, s := range l.sent {
		s.mayBeLost = s.mayBeLost || !s.ackedAt.Before(completeUntil)
	}
	l.mu.Unlock()
	err := l.rents.restoring(completeUntil)
	restore()
	err = errors.Join(err, l.errands.resubmit(ctx), l.refunds.resubmit(ctx, l.admin))
	l.startCustomers(ctx)
	return errors.Join(err, l.resume(ctx)) // the data may be from a pause
}

// sleep reports whether d has passed before ctx ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

func errOf[T any](_ T, err error) error { return err }
