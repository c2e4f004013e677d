package orders

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/internal/tally"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// A scenario is one user's mistake and its consequences, as a sequence of requests. Scenarios overlap with each other
// and with the faults. Each sets the balances that its accounts must reach, and the end of the run audits them.
//
// A restore interrupts the scenarios, so the workflows of the default fleet must finish without their user.

const (
	maxScenarioInterval = 6 * time.Second
	pollWait            = 20 * time.Second
)

// scripts has the kinds of scenario, each as often as its share.
var scripts = []struct {
	name string
	run  func(*scenario, context.Context) error
}{
	{"duplicate", (*scenario).submitDuplicates},
	{"duplicate", (*scenario).submitDuplicates},
	{"duplicate", (*scenario).submitDuplicates},
	{"reorder", (*scenario).reorder},
	{"reorder", (*scenario).reorder},
	{"erasure", (*scenario).eraseChild},
	{"booking", (*scenario).cancelBooking},
	{"wire", (*scenario).sendWire},
	{"bill", (*scenario).retryBill},
	{"bill", (*scenario).retryBill},
	{"tenant", (*scenario).replaceTenant},
}

// mistakes runs the scenarios.
type mistakes struct {
	report  func(rule, format string, args ...any)
	checks  *tally.Tally
	admin   *client.Client
	enabled bool
	adopted atomic.Bool // every shard has format 9; earlier formats keep their older rules

	ctx       context.Context // of the scenarios; it outlives the customers
	interrupt context.CancelFunc
	running   sync.WaitGroup
	stopWires context.CancelFunc

	scenarios []*scenario // belongs to the customer that starts them, until it has stopped

	mu       sync.Mutex // guards accounts
	accounts map[string]*account
}

// scenario belongs to its goroutine until that has ended.
type scenario struct {
	name  string // unique, and the prefix of its keys
	all   *mistakes
	admin *client.Client
	rng   *rand.Rand
	main  *account // its journal describes the scenario

	accounts  []*account
	awaited   string    // the subject of the latest wait
	endedAt   time.Time // zero if it is running or was interrupted
	abandoned bool      // by a restore
}

// StartMistakes adds the scenarios of users' mistakes, the errands and the rejected orders. The cluster must also
// approve debit:bank, wire:bank, remit:bank, deposit:bank and refund:bank automatically.
func (l *Load) StartMistakes(ctx context.Context) {
	l.endCustomers()
	l.mistakes.enabled = true
	l.startWireWorker(ctx)
	l.startRemitter(ctx)
	l.startCustomers(ctx)
}

// startNext starts a random scenario, once the cluster has the rules that the scenarios check.
func (m *mistakes) startNext(ctx context.Context, c *client.Client, rng *rand.Rand) error {
	if !m.adopted.Load() {
		status, err := c.Cluster(ctx)
		if err != nil || status.Format == nil || status.Format.Current < int(ledger.Format9) {
			return err
		}
		m.adopted.Store(true)
	}
	script := pick(rng, scripts...)
	s := &scenario{all: m, admin: m.admin, rng: rand.New(rand.NewPCG(rng.Uint64(), 0))}
	s.name = fmt.Sprint(script.name, "-", len(m.scenarios))
	m.scenarios = append(m.scenarios, s)
	s.main = s.openAccount(s.name)
	m.running.Go(func() {
		err := script.run(s, m.ctx)
		if m.ctx.Err() != nil {
			return
		}
		if err != nil {
			s.main.violation("operation", fmt.Sprint("has a failed request: ", err))
		}
		s.endedAt = time.Now()
	})
	return nil
}

// stop interrupts the scenarios and waits for them. The customers must have stopped.
func (m *mistakes) stop() {
	m.interrupt()
	m.running.Wait()
}

// abandon stops the scenarios before a restore, which keeps only those that have ended before the given time.
func (m *mistakes) abandon(completeUntil time.Time) {
	m.stop()
	for _, s := range m.scenarios {
		if s.endedAt.IsZero() || !s.endedAt.Before(completeUntil) {
			s.abandoned = true
			for _, a := range s.accounts {
				a.doubt()
			}
		}
	}
}

// finish waits for the scenarios, and reports those that are blocked. The customers must have stopped.
func (m *mistakes) finish() {
	timeout := time.AfterFunc(drainTimeout, m.interrupt)
	defer timeout.Stop()
	m.running.Wait()
	for _, s := range m.scenarios {
		if s.abandoned {
			continue
		}
		m.checks.Checked("blocked")
		if s.endedAt.IsZero() {
			s.main.violation("blocked", "still waits for "+s.awaited)
		}
	}
}

// audit checks the final balances. All tasks must have finished.
func (m *mistakes) audit() {
	for _, s := range m.scenarios {
		for _, a := range s.accounts {
			if a.wasCharged() {
				m.checks.Checked("books")
			}
			a.audit()
		}
	}
}

// account returns an account that a scenario has opened.
func (m *mistakes) account(name string) *account {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.accounts[name]
}

func (s *scenario) openAccount(name string) *account {
	a := &account{name: name, report: s.all.report, bookingSent: make(chan struct{})}
	s.accounts = append(s.accounts, a)
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	s.all.accounts[name] = a
	return a
}

// hesitate sleeps for a random time up to d.
func (s *scenario) hesitate(ctx context.Context, d time.Duration) {
	sleep(ctx, time.Duration(s.rng.Int64N(int64(d))))
}

func (s *scenario) oneIn(n int) bool { return s.rng.IntN(n) == 0 }

func (s *scenario) submit(ctx context.Context, spec api.TaskSpec) (id string, err error) {
	v, err := s.admin.Submit(ctx, spec)
	s.main.note("submit %s %s: %s", spec.IdempotencyKey, spec.Input, v.TaskID)
	return v.TaskID, err
}

// await returns a task once it has finished.
func (s *scenario) await(ctx context.Context, id string) (api.Task, error) {
	for {
		t, err := s.admin.Task(ctx, id, pollWait)
		if err != nil {
			return t, err
		}
		if t.CompletedAt != nil {
			s.main.note("%s is %s %s", id, t.State, t.LastError)
			return t, nil
		}
		s.awaited = fmt.Sprintf("the task %s, which is %s %s", id, t.State, t.LastError)
	}
}

// attempt notes the result of a request, and drops its error if that has one of the given codes.
func (s *scenario) attempt(request string, err error, refusals ...string) error {
	s.main.note("%s returned %v", request, err)
	if err == nil || slices.Contains(refusals, codeOf(err)) {
		return nil
	}
	return fmt.Errorf("%s: %w", request, err)
}

// cancel cancels a task, unless it has finished.
func (s *scenario) cancel(ctx context.Context, id string) error {
	return s.attempt("cancel "+id, errOf(s.admin.Cancel(ctx, id, "a mistake")), "bad_state")
}

// codeOf returns the code of an API error, or "".
func codeOf(err error) string {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Code
	}
	return ""
}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }
