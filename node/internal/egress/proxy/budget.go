package proxy

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/egress/metering"
	"github.com/quorate/quorate/node/internal/problem"
)

// Queueing limits.
const (
	maxWait        = time.Minute    // longest queue wait; a call that would wait longer is rejected at once with a retry time
	maxBackoff     = 24 * time.Hour // cap on an origin's Retry-After
	defaultBackoff = time.Second    // backoff if the origin sends no Retry-After
	tendEvery      = 500 * time.Millisecond
	maxShares      = 1 << 13
)

// shareTable holds this node's budget shares and the per-credential wait queues.
type shareTable struct {
	mu    sync.Mutex
	list  map[shareKey]*budgetShare
	lines map[string]*waitQueue // keyed by credential name
	usual map[string]*averageUsage
}

type shareKey struct {
	budget, of string
	meter      ledger.Meter
}

// averageUsage is the moving average of tokens and cost per call for one credential.
type averageUsage struct{ tokens, nano atomic.Int64 }

func (u *averageUsage) note(x *atomic.Int64, took int64) { x.Store(x.Load() + (took-x.Load())/8) }

func (p *shareTable) line(credential string) *waitQueue {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.lines[credential]
	if l == nil {
		l = new(waitQueue)
		p.lines[credential] = l
	}
	return l
}

func (p *shareTable) usualOf(credential string) *averageUsage {
	p.mu.Lock()
	defer p.mu.Unlock()
	u := p.usual[credential]
	if u == nil {
		u = new(averageUsage)
		u.tokens.Store(firstTokens)
		u.nano.Store(firstNano)
		p.usual[credential] = u
	}
	return u
}

// of returns this node's share of budget b's limit for meter m, and creates the share if necessary. It also
// updates the share's copy of the limit from b.
func (p *shareTable) of(b *ledger.Budget, of string, m ledger.Meter) *budgetShare {
	p.mu.Lock()
	defer p.mu.Unlock()
	k := shareKey{b.Name, of, m}
	x := p.list[k]
	if x == nil {
		if len(p.list) >= maxShares {
			p.list = map[shareKey]*budgetShare{} // the discarded shares are not given back, so they count as spent
		}
		x = &budgetShare{name: b.Name, of: of, meter: m}
		p.list[k] = x
	}
	x.limit.Store(b.Limits[m])
	return x
}

// budgetHold is the amount that an in-flight call has reserved from a share.
type budgetHold struct {
	*budgetShare
	need, began int64
}

// urgencies maps task priorities to queue priorities.
var urgencies = map[string]int{"low": 0, "": 1, "normal": 1, "high": 2, "critical": 3}

// admit reserves the call's estimated usage from each applicable budget, or rejects the call. The caller
// must settle the returned reservations.
func (n *Proxy) admit(ctx context.Context, c *call) (list []budgetHold, err error) {
	budgets, x, who := n.secrets.Budgets(), c.of, c.who
	if len(budgets) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	urgency := urgencies[who.Priority]
	usual := n.budgetShares.usualOf(x.Name)
	needs := [ledger.NumMeters]int64{ledger.MeterCalls: 1, ledger.MeterTokens: max(usual.tokens.Load(), int64(c.quote.Tokens()), 1),
		ledger.MeterNano: max(usual.nano.Load(), int64(c.quote.Nano), 1), ledger.MeterOpen: 1}
	for _, b := range budgets {
		if !budgetApplies(b, x.Name, who) {
			continue
		}
		of := ""
		if b.Each {
			of = who.Agent
		}
		for m := ledger.MeterCalls; int(m) < ledger.NumMeters; m++ {
			if b.Limits[m] == 0 {
				continue
			}
			p := n.budgetShares.of(b, of, m)
			if err := n.reserve(ctx, p, needs[m], urgency); err != nil {
				n.settle(list, nil)
				return nil, err
			}
			list = append(list, budgetHold{p, needs[m], n.LedgerMillis()})
		}
	}
	return list, nil
}

// budgetApplies reports whether budget b applies to a call.
func budgetApplies(b *ledger.Budget, credential string, who worker) bool {
	return (b.Credential == "" || b.Credential == credential) && (b.Fleet == "" || b.Fleet == who.Fleet) && (b.Agent == "" || api.Caller{Agents: []string{b.Agent}}.SpeaksFor(who.Agent))
}

// reserve reserves the amount need from share p. If p is a concurrency limit, reserve waits for a free slot.
// For any other limit, it fails at once if the budget is exhausted.
func (n *Proxy) reserve(ctx context.Context, p *budgetShare, need int64, urgency int) error {
	for place := uint64(0); ; {
		ok, err := p.take(ctx, need, n.LedgerMillis, n.drawHere)
		if ok {
			return nil
		}
		var apiErr *api.Error
		if err != nil && ctx.Err() == nil && errors.As(err, &apiErr) {
			return apiErr
		}
		if p.meter != ledger.MeterOpen {
			now := n.LedgerMillis()
			return problem.BudgetSpent(p.name, p.meter.Amount(p.limit.Load()), (p.meter.Window(now)+1)*p.meter.Period(), now)
		}
		if place == 0 {
			place = p.line.place()
		}
		if !p.line.wait(ctx, urgency, place, n.LedgerMillis) {
			return problem.BudgetBusy.Errorf("budget %s is at its limit of %d concurrent calls", p.name, p.limit.Load())
		}
	}
}

// account settles a call's budgets and queues its audit record.
func (n *Proxy) account(c *call, r *http.Request, charge metering.Charge) {
	n.settle(c.taken, &charge)
	if usual := n.budgetShares.usualOf(c.name); charge.Tokens() > 0 {
		usual.note(&usual.tokens, int64(charge.Tokens()))
		usual.note(&usual.nano, int64(charge.Nano))
	}
	task, _ := ledger.ParseTaskID(c.who.Task) // zero if the agent holds no task
	n.calls.add(ledger.Call{Millis: n.LedgerMillis() - n.Cfg.Now().Sub(c.began).Milliseconds(), Credential: c.name, Actor: api.CallerOf(r.Context()).Name, Agent: c.who.Agent,
		Fleet: c.who.Fleet, Task: task, Method: r.Method, Path: c.place.escaped, Status: uint32(c.status), In: charge.In, Out: charge.Out, Nano: charge.Nano,
		Model: charge.Model, Estimated: charge.Estimated, Unpriced: charge.Unpriced})
}

// settle replaces a call's reservations with its actual usage. u is nil if the call was not made.
func (n *Proxy) settle(list []budgetHold, u *metering.Charge) {
	for _, t := range list {
		took := int64(0)
		switch {
		case u == nil:
		case t.meter == ledger.MeterCalls:
			took = 1
		case t.meter == ledger.MeterTokens:
			took = int64(u.Tokens())
		case t.meter == ledger.MeterNano:
			took = int64(u.Nano)
		}
		if t.settle(t.need, took, t.began); t.meter == ledger.MeterOpen {
			t.line.free(n.LedgerMillis())
		}
	}
}

// tend gives idle shares back to their budgets and renews concurrency shares that are in use.
func (n *Proxy) tend() {
	n.budgetShares.mu.Lock()
	var list []*budgetShare
	for _, p := range n.budgetShares.list {
		list = append(list, p)
	}
	n.budgetShares.mu.Unlock()
	for _, p := range list {
		if c := p.tend(n.LedgerMillis()); c != nil {
			if _, err := n.drawHere(n.Ctx, c); err != nil {
				return // the control shard has no leader, so the remaining draws would fail too
			}
		}
	}
}
