package control

import (
	"cmp"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// MaxOverrides limits the overrides of one budget.
const MaxOverrides = 1 << 17

const rowOverride = 'V'

// MeterLimit is a limit on one meter.
type MeterLimit struct {
	Meter  Meter
	Amount uint64
}

// BudgetOverride replaces one customer's amounts in a budget with EachCustomer. Without Limits, it removes the customer's
// override. It needs the same rights as a change of the budget. Since Format9.
//
//codec:text Customer
type BudgetOverride struct {
	Budget   string
	Customer string       // empty: the calls without a customer
	Limits   []MeterLimit // sorted by meter; an amount of zero refuses every call
	By       string
}

// Override is a stored [BudgetOverride].
type Override struct {
	Limits []MeterLimit
	By     string
	Millis int64 // time of the last change

	name string // the row key
}

func overrideKey(budget, customer string) string { return budget + "\x00" + customer }

func findOverride(rows *customerRows, budget, customer string) *Override {
	if rows == nil {
		return nil
	}
	o, _ := rows.get(overrideKey(budget, customer)).(*Override)
	return o
}

// Override returns a customer's override, or nil. Callers must not modify it.
func (c *Control) Override(budget, customer string) *Override {
	return findOverride(c.overrides.budgets[budget], budget, customer)
}

// Limit returns the amount that an override, which may be nil, states for a meter.
func (o *Override) Limit(m Meter) (amount uint64, stated bool) {
	if o == nil {
		return 0, false
	}
	for _, l := range o.Limits {
		if l.Meter == m {
			return l.Amount, true
		}
	}
	return 0, false
}

// CustomerLimit returns the limit of a customer with the given override, which may be nil, and whether there is one.
func (x *Budget) CustomerLimit(o *Override, m Meter) (limit uint64, limited bool) {
	if !x.Extension.EachCustomer {
		return 0, false
	}
	if amount, stated := o.Limit(m); stated {
		return amount, true
	}
	return x.Limit(m), x.Limit(m) > 0
}

// AccountLimit returns the limit of an account, and whether it has one. Only an override can set a limit of zero.
func (c *Control) AccountLimit(id AccountID) (limit uint64, limited bool) {
	b := c.budgets.get(id.Budget)
	switch {
	case b == nil:
		return 0, false
	case c.inCustomerTable(id):
		customer, _ := id.Customer()
		return b.CustomerLimit(c.Override(b.Name, customer), id.Meter)
	case b.Extension.EachCustomer: // the account is left from an earlier version of the budget
		return 0, false
	}
	return b.Limit(id.Meter), b.Limit(id.Meter) > 0
}

func (c *BudgetOverride) valid() bool {
	previous := Meter(0)
	for _, l := range c.Limits {
		if l.Meter <= previous || l.Meter > LastMeter || l.Meter.PerTask() {
			return false
		}
		previous = l.Meter
	}
	return len(c.Customer) <= shard.MaxCustomerBytes && len(c.By) <= wire.MaxNameBytes
}

func (c *Control) budgetOverride(x *BudgetOverride) shard.Outcome {
	b, old := c.budgets.get(x.Budget), c.Override(x.Budget, x.Customer)
	var next *Override
	if len(x.Limits) > 0 {
		next = &Override{Limits: x.Limits, By: x.By, Millis: c.now, name: overrideKey(x.Budget, x.Customer)}
	}
	switch {
	case !x.valid():
		return invalid("an override's meters must be known, in order and not per task, and its names must not be too long")
	case b == nil:
		return shard.Outcome{Code: shard.NotFound, Detail: "there is no such budget"}
	case next != nil && !b.Extension.EachCustomer:
		return invalid("the budget does not apply to each customer")
	case old.describe() == next.describe():
		return shard.Outcome{Replayed: true}
	case old == nil && c.overrides.budgets[b.Name].size() >= MaxOverrides:
		return invalidf("the limit of %d overrides in one budget is reached; remove unused overrides", MaxOverrides)
	case next == nil:
		c.overrides.remove(old.name)
	default:
		c.overrides.put(next)
	}
	var amounts []string
	for _, l := range x.Limits {
		amounts = append(amounts, l.Meter.Amount(l.Amount))
	}
	c.record(shard.Record{Verb: shard.VerbBudgetOverride, Actor: x.By, Fleet: b.Fleet, Provenance: customerProvenance(x.Customer),
		Object: "budget_override/" + b.Name, Old: old.describe(), New: next.describe(),
		Detail: wire.Cut(b.Name+": "+cmp.Or(strings.Join(amounts, " "), "removed"), wire.MaxDetailBytes)})
	return shard.Outcome{}
}

// describe returns the amounts as JSON, or "" if o is nil.
func (o *Override) describe() string {
	if o == nil {
		return ""
	}
	var members []any
	for _, l := range o.Limits {
		members = append(members, describeLimit(l.Meter, l.Amount)...)
	}
	return jsonObject(members...)
}

func (o *Override) key() string { return o.name }

func (o *Override) append(dst []byte) []byte {
	dst = wire.AppendUint(wire.AppendString(dst, o.name), uint64(len(o.Limits)))
	for _, l := range o.Limits {
		dst = wire.AppendUint(append(dst, uint8(l.Meter)), l.Amount)
	}
	return wire.AppendInt(wire.AppendString(dst, o.By), o.Millis)
}

func (o *Override) read(r *wire.Reader) {
	const minLimitBytes = 2
	o.name = strings.Clone(r.Text())
	for range r.Count(minLimitBytes) {
		o.Limits = append(o.Limits, MeterLimit{Meter(r.U8()), r.Uint()})
	}
	o.By = r.Str()
	o.Millis = r.Int()
}
