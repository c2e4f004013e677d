package control

import (
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/shard"
)

// Since Format9, a budget with EachCustomer has an account for each customer and limit. These accounts follow the rules
// of accounts.go, and are stored in a [customerTable].
//
// Invariants:
//
//   - They are never recomputed from the cost rows, which would take seconds. They count from the customer's first call
//     under the limit, and corrections reach them as differences.
//   - Accounts and overrides belong to the budget's fleet, because a customer's name means nothing in another.

// MaxCustomerAccounts is the number of accounts from which a budget admits no new customer. A customer has one account
// for each limit.
const MaxCustomerAccounts = 1 << 18

// DefaultFleet is the fleet under which a call without a fleet is reported.
const DefaultFleet = "default"

const (
	rowCustomerAccount = 'I'

	customerMark = "\x00" // starts the [AccountID].Of of a customer; no agent or task has such a name
)

// CustomerAccount returns the ID of a customer's account. Calls without a customer share the account of the empty name.
func CustomerAccount(budget string, m Meter, customer string) AccountID {
	return AccountID{budget, m, customerMark + customer}
}

// Customer returns the name that [CustomerAccount] was given, and false for any other account.
func (id AccountID) Customer() (string, bool) { return strings.CutPrefix(id.Of, customerMark) }

// OfCustomer reports whether the ID comes from [CustomerAccount].
func (id AccountID) OfCustomer() bool { return strings.HasPrefix(id.Of, customerMark) }

func (c *Control) inCustomerTable(id AccountID) bool {
	return id.OfCustomer() && c.journal.Rules >= shard.Format9
}

// storedAccount returns the stored account with the given ID and row key, or nil.
func (c *Control) storedAccount(id AccountID, key string) *Account {
	if !c.inCustomerTable(id) {
		return c.accounts.get(key)
	}
	a, _ := c.customerAccounts.budgets[id.Budget].get(key).(*Account)
	return a
}

// putCustomerAccount stores an account. One of money or tokens stays until its window ends, even if it is empty,
// because corrections need its Since.
func (c *Control) putCustomerAccount(a *Account) {
	a.Budget = a.name[:len(a.Budget)] // one allocation holds all names
	a.Of = a.name[len(a.name)-len(a.Of):]
	if a.Since == 0 {
		a.Since = c.now
	}
	c.noteContention(a)
	isMetered := a.Meter.Money() || a.Meter.Tokens()
	if !isMetered && a.Used() == 0 && len(a.Holders) == 0 {
		c.customerAccounts.remove(a.name)
	} else {
		c.customerAccounts.put(a)
	}
}

func (c *Control) noteContention(a *Account) {
	for _, h := range a.Holders {
		if h.Want > 0 {
			c.contended[a.name] = a
			return
		}
	}
	delete(c.contended, a.name)
}

// EachContendedAccount visits, in any order, the customers' accounts for which a node may be waiting. The visitor must
// not modify them.
func (c *Control) EachContendedAccount(visit func(*Account)) {
	for _, a := range c.contended {
		visit(a)
	}
}

// hasRoomForCustomer is [Control.HasRoomFor] for a customer. A full table turns away only those without any account.
func (c *Control) hasRoomForCustomer(id AccountID) bool {
	rows := c.customerAccounts.budgets[id.Budget]
	if rows.size() < MaxCustomerAccounts || id.Of == customerMark {
		return true
	}
	for id.Meter = MeterCalls; id.Meter <= LastMeter; id.Meter++ {
		if rows.get(id.rowKey()) != nil {
			return true
		}
	}
	return false
}

func (c *Control) deleteCustomerAccount(id AccountID, idleSince int64) {
	if a := c.storedAccount(id, id.rowKey()); a != nil && a.Millis <= idleSince {
		c.customerAccounts.remove(a.name)
		delete(c.contended, a.name)
	}
}

// removeCustomers deletes a budget's accounts and overrides of customers.
func (c *Control) removeCustomers(budget string) {
	for x := range c.customerAccounts.budgets[budget].all {
		delete(c.contended, x.key())
	}
	c.customerAccounts.removeBudget(budget)
	c.overrides.removeBudget(budget)
}

// checkCustomerBudget returns why a budget cannot be stored, or "". old is zero for a new budget.
func (c *Control) checkCustomerBudget(old, b *Budget) string {
	hasTaskScope := !b.Extension.Task.IsZero() || b.Limit(MeterTaskTokens) > 0 || b.Limit(MeterTaskNano) > 0
	switch {
	case old.Fleet != b.Fleet && c.overrides.budgets[b.Name] != nil:
		return "the budget has overrides for customers of its fleet, so the fleet cannot change; repeat the fleet, or remove the budget first"
	case b.Extension.EachCustomer && (b.Fleet == "" || b.Each || hasTaskScope):
		return "a budget for each customer requires a fleet, and excludes limits for each agent or task"
	}
	return ""
}

// correctCustomerAccounts applies the corrected rows of one day to a limit's accounts, except those that began later.
// The rows of an account's first day may include earlier calls. If they exceed its spending, it changes in proportion.
func (c *Control) correctCustomerAccounts(b *Budget, m Meter, rows []correctedRow) {
	type change struct{ old, next uint64 }
	changes := map[string]change{}
	for i := range rows {
		row := &rows[i]
		// A row that omits its customers would give their difference to the shared account.
		if b.Matches(new(row.asCall(row.ancestors))) && !c.predatesBudget(b, &row.CostRow) && !row.omitsCustomer() {
			sum := changes[row.Customer]
			changes[row.Customer] = change{addAmounts(sum.old, row.Nano), addAmounts(sum.next, row.next.Nano)}
		}
	}
	day := int64(rows[0].Day)
	for _, customer := range slices.Sorted(maps.Keys(changes)) {
		id, sum := CustomerAccount(b.Name, m, customer), changes[customer]
		a := c.storedAccount(id, id.rowKey())
		if a == nil || a.Window != m.Window(day*dayMillis) || a.Since/dayMillis > day {
			continue
		}
		if a.Spent < sum.old {
			sum = change{a.Spent, scaleAmount(sum.next, a.Spent, sum.old)}
		}
		c.adjustAccount(id, &Call{Millis: day * dayMillis, Nano: sum.old}, &Call{Nano: sum.next})
	}
}

// customerProvenance returns the [shard.Record].Provenance that names a customer.
func customerProvenance(customer string) string {
	if customer == "" {
		return ""
	}
	return string((&shard.Provenance{Customer: customer}).Encode())
}

// CustomerView is a snapshot of a budget's customers. It can be read after the state has changed, and without its lock.
type CustomerView struct {
	budget              *Budget
	accounts, overrides *customerRows
}

// Customers returns a snapshot of a budget's customers. It copies only pointers.
func (c *Control) Customers(b *Budget) CustomerView {
	return CustomerView{b, c.customerAccounts.budgets[b.Name].clone(), c.overrides.budgets[b.Name].clone()}
}

// Stored yields all accounts, including those of past windows. Callers must not modify them.
func (v CustomerView) Stored(yield func(*Account) bool) {
	for x := range v.accounts.all {
		if !yield(x.(*Account)) {
			return
		}
	}
}

// EachCurrent visits the accounts of the current windows of the customers' limits. The visitor must not modify them.
func (v CustomerView) EachCurrent(now int64, visit func(a *Account, limit uint64)) {
	var windows [LastMeter + 1]int64
	for m := MeterCalls; m <= LastMeter; m++ {
		windows[m] = m.Window(now)
	}
	for a := range v.Stored {
		if a.Window != windows[a.Meter] {
			continue
		}
		customer, _ := a.Customer()
		limit, limited := v.budget.CustomerLimit(findOverride(v.overrides, a.Budget, customer), a.Meter)
		if a.Meter == MeterOpen {
			a = new(a.asOf(now))
		}
		if limited {
			visit(a, limit)
		}
	}
}
