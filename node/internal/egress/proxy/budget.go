package proxy

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/egress/budget"
	"github.com/quorate/quorate/node/internal/egress/metering"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	flushWithin  = 2 * time.Second
	maxTextBytes = 256     // of a call's method, path and model in its record
	maxContexts  = 1 << 13 // stored responses whose size a node remembers
)

// urgencies maps task priorities to queue priorities.
var urgencies = map[string]int{"low": 0, "": 1, "normal": 1, "high": 2, "critical": 3}

func newKeeper(r *route.Router) *budget.Keeper {
	k := budget.New(budget.Config{Node: r.ID.RaftID, Cluster: controlShard{r}, FS: r.Cfg.FS, Dir: r.Cfg.DataDir, Logger: r.Cfg.Logger})
	r.Control.Watch(control.TableBudgets, k.BudgetsChanged)
	r.Control.Watch(control.TableAccounts, k.Wake)
	return k
}

// admit reserves the call's cost from each applicable budget, or rejects the call. An admitted call must
// be passed to ended.
func (n *Proxy) admit(r *http.Request, c *call) (*budget.Ticket, error) {
	return n.budgets.Admit(r.Context(), n.budgetRequest(r, c))
}

// budgetRequest returns the amounts to reserve for a call.
func (n *Proxy) budgetRequest(r *http.Request, c *call) budget.Request {
	q := c.quote
	if id := q.Context; id != "" {
		if size := n.contexts.of(c.name, id); size > 0 {
			q = c.meter.QuoteWithContext(size)
		}
	}
	record := control.Call{Credential: c.name, Actor: api.CallerOf(r.Context()).Name, Method: shorten(r.Method), Path: c.recordedPath(),
		Model: shorten(q.Model), In: q.In, Out: q.Out, Nano: q.Nano, Unpriced: q.Unpriced}
	c.who.attribute(&record)
	reserved := c.meter.Reservation()
	return budget.Request{Call: record, Free: q.Free, Exempt: c.usesNoBudget(), TaskGuessed: c.isGuessed(), CustomerIsCertain: c.customerIsCertain,
		Urgency: urgencies[c.who.Priority], Tokens: reserved.Tokens(), Nano: reserved.Nano}
}

// record returns the audit record of an admitted call.
func (c *call) record(charge metering.Charge) control.Call {
	record := c.taken.Call
	record.Status, record.Model, record.In, record.Out, record.Nano = uint32(c.status), shorten(charge.Model), charge.In, charge.Out, charge.Nano
	record.Estimated, record.Unpriced = charge.Estimated, charge.Unpriced
	return record
}

// noteProgress journals a stream's usage so far, which is charged if the node is killed. To keep writes rare,
// the journal may lag by an eighth of the output, and by progressTokens.
func (c *call) noteProgress() {
	const progressTokens = 64
	charge, ok := c.meter.Interim()
	if old := c.journaled; ok && (charge.In != old.In || charge.Model != old.Model || charge.Out > old.Out+old.Out/8+progressTokens) {
		c.journaled = charge
		c.n.budgets.Progress(c.taken, c.record(charge), c.pendingPath(ledger.Format4))
	}
}

// contextSizes holds the tokens of recent stored responses, which a request that continues one pays for again.
type contextSizes struct {
	mu     sync.Mutex
	tokens map[[2]string]uint64 // by credential and ID
}

func (s *contextSizes) of(credential, id string) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tokens[[2]string{credential, id}]
}

func (s *contextSizes) put(credential, id string, tokens uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tokens == nil || len(s.tokens) == maxContexts {
		s.tokens = map[[2]string]uint64{}
	}
	s.tokens[[2]string{credential, id}] = tokens
}

// shorten limits text that a caller or an origin chooses, so that a batch of calls fits into a log entry.
func shorten(s string) string { return spec.Truncate(s, maxTextBytes) }

// Flush settles and records the remaining calls, and returns the node's budget shares at shutdown.
func (n *Proxy) Flush(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, flushWithin)
	defer cancel()
	n.awaitToolCalls(ctx)
	n.budgets.Flush(ctx)
}

// sweepAccounts deletes obsolete budget accounts while this node leads the control shard.
func (n *Proxy) sweepAccounts() {
	finished := func(ctx context.Context, id string) bool {
		t, err := n.tasks.Task(ctx, id, 0)
		if e, ok := errors.AsType[*api.Error](err); ok {
			return e.Status == http.StatusNotFound || e.Status == http.StatusGone
		}
		state, _ := ledger.ParseState(t.State) // an unknown state is not terminal
		return err == nil && state.Terminal()
	}
	n.Every(budget.SweepEvery, func() {
		if leader, _ := n.Leaders.Of(spec.ControlShard); leader == n.ID.RaftID {
			ctx, cancel := context.WithTimeout(n.Ctx, budget.SweepEvery)
			defer cancel()
			n.budgets.Sweep(ctx, finished)
		}
	})
}

// controlShard implements [budget.Cluster].
type controlShard struct{ r *route.Router }

func (c controlShard) Now() int64                        { return c.r.LedgerMillis() }
func (c controlShard) View(see func(*control.Control))   { c.r.Control.View(see) }
func (c controlShard) CatchUp(ctx context.Context) error { return c.r.AwaitControl(ctx) }
func (c controlShard) Fresh(ctx context.Context) error   { return c.r.FreshControl(ctx) }
func (c controlShard) Reachable(node uint64) bool        { return c.r.Peers.Up(node) }

func (c controlShard) Propose(ctx context.Context, commands []ledger.Command) (outcomes []ledger.Outcome, err error) {
	for _, a := range c.r.Do(ctx, spec.ControlShard, commands) {
		if a.Err != nil {
			return nil, problem.From(a.Err)
		}
		outcomes = append(outcomes, a.Outcome)
	}
	return outcomes, nil
}
