package control

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// The usage of some calls is unknown when they are recorded: the node was killed, or the origin works in the
// background. Such a call is charged an estimate like any other amount. Since Format4, the ledger also keeps a
// [Charge], so that the origin's later usage or an administrator can replace the estimate.
//
// Invariants:
//
//   - The costs, and each listed account until its window ends, include exactly the charge's current amounts.
//   - An adjustment states amounts, not differences, so repeating it changes nothing.
//   - The origin's usage settles a charge at most once.

const (
	kindSpendingFormat4 wire.Kind = 33 // a Spending with Charges

	rowCharge = 'H'
)

// MaxCharges limits the stored charges. The oldest one becomes final first, but pending ones go last.
const MaxCharges = 1 << 13

// Charge is a recorded call whose amounts can still be replaced.
type Charge struct {
	ID       uint64      // number of the call's audit record; in a [Spending], its index in Calls
	Pending  string      // path and query at which the origin will report the usage; empty: none, or settled
	Accounts []AccountID // of money and tokens
	Call     Call        // not set in a [Spending]
}

func (x *Charge) key() string { return raftName(x.ID) }

func (x *Charge) appendBase(dst []byte) []byte {
	dst = wire.AppendUint(wire.AppendString(wire.AppendUint(dst, x.ID), x.Pending), uint64(len(x.Accounts)))
	for _, id := range x.Accounts {
		dst = id.appendID(dst)
	}
	return dst
}

func readChargeBase(r *wire.Reader) Charge {
	x := Charge{ID: r.Uint(), Pending: r.Str()}
	for range r.Count(minAccountIDBytes) {
		x.Accounts = append(x.Accounts, readAccountID(r))
	}
	return x
}

func (x *Charge) append(dst []byte) []byte {
	dst = x.Call.appendPriced(x.appendBase(dst))
	if x.Call.Customer != "" {
		dst = wire.AppendString(dst, x.Call.Customer)
	}
	return dst
}

func (x *Charge) read(r *wire.Reader) {
	*x = readChargeBase(r)
	x.Call = readPricedCall(r)
	if r.Err == nil && len(r.Rest()) > 0 {
		x.Call.Customer = r.Str()
	}
}

// Charges returns the stored charges, oldest first. Callers must not modify them.
func (c *Control) Charges() []*Charge { return slices.Clone(c.charges.rows) }

// Charge returns a copy of a stored charge.
func (c *Control) Charge(id uint64) (Charge, bool) { return c.charges.value(raftName(id)) }

// storeCharges stores the charges of a batch whose calls are the latest audit records.
func (c *Control) storeCharges(batch *Spending) {
	calls := uint64(len(batch.Calls))
	for _, x := range batch.Charges {
		if x.ID >= calls || !batch.Calls[x.ID].Estimated {
			continue
		}
		if c.charges.full() {
			oldest := slices.IndexFunc(c.charges.rows, func(x *Charge) bool { return x.Pending == "" })
			c.charges.remove(c.charges.rows[max(oldest, 0)].key())
		}
		x.Call = batch.Calls[x.ID]
		x.Call.Millis = min(x.Call.Millis, c.now) // as in its cost rows
		x.ID += c.journal.Head.Seq - calls + 1
		c.charges.put(&x)
	}
}

// detachCharges keeps adjustments away from a future budget with the name of a deleted one.
func (c *Control) detachCharges(budget string) {
	deleted := func(id AccountID) bool { return id.Budget == budget }
	for _, x := range c.charges.values() {
		if slices.ContainsFunc(x.Accounts, deleted) {
			x.Accounts = slices.DeleteFunc(slices.Clone(x.Accounts), deleted)
			c.charges.put(&x)
		}
	}
}

// ChargeAdjust replaces the amounts of a [Charge]. Since Format4.
type ChargeAdjust struct {
	ID                  uint64
	Model               string
	In, Out, Nano       uint64
	Estimated, Unpriced bool
	Settles             bool // it comes from the origin, and applies only while the charge is pending
	By, Reason          string
}

func (c *Control) chargeAdjust(x *ChargeAdjust) shard.Outcome {
	charge, found := c.Charge(x.ID)
	if !found {
		return shard.Outcome{Code: shard.NotFound, Detail: "there is no such charge"}
	}
	old, next := charge.Call, &charge.Call
	next.In, next.Out, next.Nano = x.In, x.Out, x.Nano
	next.Model, next.Estimated, next.Unpriced = wire.Cut(x.Model, wire.MaxNameBytes), x.Estimated, x.Unpriced
	if x.Settles && charge.Pending == "" || !x.Settles && old == *next {
		return shard.Outcome{Replayed: true}
	}
	if x.Settles {
		charge.Pending = ""
	}
	c.charges.put(&charge)
	c.changeCost(&old, true)
	c.changeCost(next, false)
	detail := fmt.Sprintf("%s: charge %d from cost %s and %d tokens to cost %s and %d tokens: %s",
		old.Credential, x.ID, moneyText(old.Nano), old.amount(MeterTokens), moneyText(x.Nano), next.amount(MeterTokens), x.Reason)
	c.record(shard.Record{Verb: shard.VerbChargeAdjust, Task: old.Task, Fleet: wire.Cut(old.Fleet, wire.MaxNameBytes), Agent: wire.Cut(old.Agent, wire.MaxNameBytes),
		Actor: wire.Cut(x.By, wire.MaxNameBytes), Detail: wire.Cut(detail, wire.MaxDetailBytes), StartedMillis: c.purgedCallStart(&old)})
	for _, id := range charge.Accounts {
		c.adjustAccount(id, &old, next)
	}
	return shard.Outcome{}
}

// amount returns the call's usage on a meter of money or tokens.
func (x *Call) amount(m Meter) uint64 {
	if m.Money() {
		return x.Nano
	}
	return addAmounts(x.In, x.Out)
}

func (c *Control) adjustAccount(id AccountID, old, next *Call) {
	b, window := c.budgets.get(id.Budget), id.Meter.Window(old.Millis)
	if b == nil || !id.valid() || window != id.Meter.Window(c.now) || !c.HasRoomFor(id) {
		return
	}
	a := c.Account(id, window, c.now)
	c.setSpent(b, a, addAmounts(a.Spent-min(a.Spent, old.amount(id.Meter)), next.amount(id.Meter)))
}

// setSpent replaces the spending of an account that [Control.Account] returned.
func (c *Control) setSpent(b *Budget, a Account, spent uint64) {
	before := a.Used()
	a.Spent = spent
	c.putAccount(a)
	limit, _ := c.AccountLimit(a.AccountID)
	c.recordSpent(b, &a, before, limit)
	if (before < limit) != (a.Used() < limit) {
		c.revisions[TableBudgets]++ // to calls and deferred tasks, this is like a new limit
	}
}
