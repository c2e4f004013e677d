package proxy

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Parameters of budget shares.
const (
	sharesPerLimit = 16     // each limit is split into this many shares; a node draws one at a time
	dryMillis      = 500    // delay before drawing again from an exhausted budget, to which other nodes may give shares back
	idleMillis     = 30_000 // idle time after which a node gives back its unused share
	idleOpen       = 1_000  // like idleMillis, but for concurrency limits
	renewMillis    = 30_000 // a concurrency share is renewed this long before it expires
	firstTokens    = 2_000  // initial estimate of the tokens per call
	firstNano      = 10_000_000
)

// budgetShare is this node's share of one limit of a budget.
type budgetShare struct {
	name  string // budget name
	of    string
	meter ledger.Meter
	limit atomic.Uint64
	line  waitQueue // calls waiting under a concurrency limit

	mu      sync.Mutex
	window  int64
	left    int64 // unused amount of the share; negative if calls used more than estimated
	open    int64 // in-flight calls; MeterOpen only
	used    int64 // when a call last tried to reserve from the share, in Unix milliseconds
	end     int64 // expiry of the share, in Unix milliseconds; MeterOpen only
	dry     int64 // the budget is exhausted: do not draw before this time, in Unix milliseconds
	number  uint64
	drawing chan struct{} // closed when the draw in progress finishes; nil if there is none
}

// draw requests another share from the control shard.
type draw func(ctx context.Context, c *ledger.BudgetDraw) (got uint64, err error)

// take reserves the amount need for a call, and draws another share if this one is used up. A call may
// reserve more than the share has left, so a budget can be overdrawn by at most one share per node.
func (p *budgetShare) take(ctx context.Context, need int64, now func() int64, ask draw) (ok bool, err error) {
	for {
		at := now()
		p.mu.Lock()
		p.begin(at)
		p.used = at
		switch {
		case p.left > 0:
			p.left -= need
			if p.meter == ledger.MeterOpen {
				p.open++
			}
			p.mu.Unlock()
			return true, nil
		case at < p.dry:
			p.mu.Unlock()
			return false, nil
		case p.drawing != nil:
			wait := p.drawing
			p.mu.Unlock()
			select {
			case <-wait:
				continue
			case <-ctx.Done():
				return false, ctx.Err()
			}
		}
		c := p.command(at)
		c.More = max(p.limit.Load()/sharesPerLimit, 1) + uint64(-p.left)
		p.drawing = make(chan struct{})
		p.mu.Unlock()
		got, err := ask(ctx, c)
		p.mu.Lock()
		p.drew(c, got, at)
		close(p.drawing)
		p.drawing = nil
		p.mu.Unlock()
		if err != nil {
			return false, err
		}
	}
}

// begin resets the share if it has expired or a new minute or day has begun. The caller must hold p.mu.
func (p *budgetShare) begin(at int64) {
	if w := p.meter.Window(at); w != p.window {
		p.window, p.left, p.dry = w, 0, 0
	}
	if p.meter == ledger.MeterOpen && p.end != 0 && at >= p.end {
		p.left, p.end = -p.open, 0
	}
}

// command returns the next draw command for this share. The caller must hold p.mu.
func (p *budgetShare) command(at int64) *ledger.BudgetDraw {
	p.number = max(p.number+1, uint64(at)<<10) // stays increasing across restarts
	return &ledger.BudgetDraw{Number: p.number, Budget: p.name, Of: p.of, Meter: p.meter, Window: p.window}
}

// drew applies the result of a draw. The caller must hold p.mu.
func (p *budgetShare) drew(c *ledger.BudgetDraw, got uint64, at int64) {
	if c.Window != p.window {
		return
	}
	p.left += int64(got)
	if p.meter == ledger.MeterOpen {
		p.end = at + openMillis
	}
	if p.left <= 0 {
		p.dry = at + dryMillis
	}
}

// openMillis is how long a node uses a concurrency share. The ledger expires the share later than this, so
// the node always stops using it first.
const openMillis = 55_000

// settle replaces a call's estimated usage with its actual usage.
func (p *budgetShare) settle(need, took, began int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.meter == ledger.MeterOpen {
		p.open--
		p.left++
	} else if p.meter.Window(began) == p.window {
		p.left += need - took
	}
}

// tend returns a command that gives back an idle share or renews a concurrency share in use. It
// returns nil if neither is due.
func (p *budgetShare) tend(now int64) *ledger.BudgetDraw {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.begin(now)
	idle := int64(idleMillis)
	if p.meter == ledger.MeterOpen {
		idle = idleOpen
	}
	switch {
	case p.drawing != nil || p.meter == ledger.MeterCalls: // per-minute shares expire soon anyway
		return nil
	case p.left > 0 && now-p.used > idle:
		c := p.command(now)
		c.Back = uint64(p.left)
		if p.left = 0; p.meter == ledger.MeterOpen && p.open == 0 {
			c.Back, p.end = all, 0 // give back everything, in case an earlier command to give some back was lost
		}
		return c
	case p.meter == ledger.MeterOpen && p.open > 0 && p.end != 0 && p.end-now < renewMillis:
		c := p.command(now)
		p.end = now + openMillis
		return c
	}
	return nil
}

// all is larger than any share. A node gives back this amount to release everything that it holds.
const all = 1 << 62

// drawHere proposes a BudgetDraw command on behalf of this node and returns the amount granted.
func (n *Proxy) drawHere(ctx context.Context, c *ledger.BudgetDraw) (uint64, error) {
	c.Node = n.ID.RaftID
	a := n.Do(ctx, spec.ControlShard, []ledger.Command{c})[0]
	switch {
	case a.Err != nil:
		return 0, problem.From(a.Err)
	case a.Outcome.Code == ledger.NotDue || a.Outcome.Code == ledger.NotFound: // the window has changed, or the budget was changed or deleted
		return 0, nil
	case a.Outcome.Code != ledger.OK:
		return 0, problem.RefusedChange(a.Outcome)
	}
	return a.Outcome.Epoch, nil
}
