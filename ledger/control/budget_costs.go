package control

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// An account is a running sum of the cost rows that its budget matches. Since Format5, a daily or monthly account is
// recomputed from those rows when its limit is first set, so it includes the earlier calls of its window. Limits for
// tasks start at zero instead: finding a task's descendants would read every task's rows.

// Matches reports whether a budget applies to a call.
func (x *Budget) Matches(call *Call) bool {
	switch {
	case x.Credential != "" && x.Credential != call.Credential:
		return false
	case x.Extension.EachCustomer && x.Fleet != cmp.Or(call.Fleet, DefaultFleet):
		return false
	case !x.Extension.EachCustomer && x.Fleet != "" && x.Fleet != call.Fleet:
		return false
	case x.Agent != "" && !matchAgent(x.Agent, call.Agent):
		return false
	}
	return x.Extension.Task.IsZero() || call.descendsFrom(x.Extension.Task)
}

// matchAgent matches an agent ID against a pattern whose only wildcard is *.
func matchAgent(pattern, id string) bool {
	first, last := strings.IndexByte(pattern, '*'), strings.LastIndexByte(pattern, '*')
	if first < 0 {
		return pattern == id
	}
	id, ok := strings.CutPrefix(id, pattern[:first])
	for part := range strings.SplitSeq(pattern[first:last], "*") {
		if ok {
			_, id, ok = strings.Cut(id, part)
		}
	}
	return ok && strings.HasSuffix(id, pattern[last+1:])
}

// descendsFrom reports whether a call was made for a task or one of its descendants.
func (x *Call) descendsFrom(task shard.TaskID) bool {
	for rest := x.Ancestors; len(rest) >= len(task); rest = rest[len(task):] {
		if rest[:len(task)] == string(task[:]) {
			return true
		}
	}
	return x.Task == task
}

// Payer returns the name under which a budget with Each counts an agent: since Format5 its deployment, if it has one.
func (c *Control) Payer(agent string) string {
	if c.Format() < shard.Format5 {
		return agent
	}
	holder, _ := c.holderOf(agent)
	return wire.Cut(holder, wire.MaxNameBytes)
}

// AccountOf returns the account of a meter that a matching call counts against, if any. payer is from [Control.Payer].
// It does not apply to a budget with EachCustomer; see [Budget.CustomerLimit].
func (x *Budget) AccountOf(m Meter, call *Call, payer string) (AccountID, bool) {
	id := AccountID{Budget: x.Name, Meter: m}
	switch {
	case x.Limit(m) == 0 || m.PerTask() && call.Task.IsZero():
		return id, false
	case m.PerTask():
		id.Of = cmp.Or(x.Extension.Task, call.Root, call.Task).String()
	case x.Each:
		id.Of = payer
	}
	return id, true
}

// countEarlierCalls recomputes the accounts of the limits that are new, or that now match other calls.
func (c *Control) countEarlierCalls(old, b *Budget) {
	if c.Format() < shard.Format5 || !b.Extension.Task.IsZero() || b.Extension.EachCustomer {
		return
	}
	scope := func(x *Budget) Budget {
		return Budget{Credential: x.Credential, Fleet: x.Fleet, Agent: x.Agent, Each: x.Each, Extension: BudgetExtension{Task: x.Extension.Task, EachCustomer: x.Extension.EachCustomer}}
	}
	for _, m := range []Meter{MeterTokens, MeterNano, MeterMonthTokens, MeterMonthNano} {
		if b.Limit(m) > 0 && (old.Limit(m) == 0 || scope(old) != scope(b)) {
			c.recount(b, m)
		}
	}
}

// recount sets the spending of a daily or monthly limit to the sum of its cost rows.
func (c *Control) recount(b *Budget, m Meter) {
	window, tier := m.Window(c.now), tierTotals
	if b.Each || b.Agent != "" {
		tier = tierAgents
	}
	sums := map[string]uint64{}
	for _, a := range c.Accounts(b, c.now) {
		if a.Meter == m {
			sums[a.Of] = 0
		}
	}
	c.eachCostRow(tier, uint32(m.End(window-1)/dayMillis), uint32(m.End(window)/dayMillis), func(row *CostRow, _ []byte) {
		if call := row.asCall(""); b.Matches(&call) && !c.predatesBudget(b, row) {
			id, _ := b.AccountOf(m, &call, c.Payer(call.Agent))
			sums[id.Of] = addAmounts(sums[id.Of], call.amount(m))
		}
	})
	for _, of := range slices.Sorted(maps.Keys(sums)) {
		if id := (AccountID{b.Name, m, of}); c.HasRoomFor(id) {
			c.setSpent(b, c.Account(id, window, c.now), sums[of])
		}
	}
	for _, x := range c.charges.values() { // later adjustments must reach the accounts that now count the call
		accounts := slices.DeleteFunc(slices.Clone(x.Accounts), func(id AccountID) bool { return id.Budget == b.Name && id.Meter == m })
		inherited := c.PurgedFleet(b.Fleet).OwnsCall(x.Call.Millis)
		if b.Matches(&x.Call) && m.Window(x.Call.Millis) == window && !inherited {
			id, _ := b.AccountOf(m, &x.Call, c.Payer(x.Call.Agent))
			accounts = append(accounts, id)
		}
		if !slices.Equal(accounts, x.Accounts) {
			x.Accounts = accounts
			c.charges.put(&x)
		}
	}
}

// eachCostRow visits a tier's unexpired rows of a range of days, in key order. ancestors is valid only during the visit.
func (c *Control) eachCostRow(tier costTier, fromDay, beforeDay uint32, visit func(row *CostRow, ancestors []byte)) {
	fromDay = max(fromDay, c.costIndexNow().since[tier])
	if fromDay >= beforeDay {
		return
	}
	c.Costs().mustEachRow(costDayKey(tier, fromDay), costDayKey(tier, beforeDay), func(row *CostRow, ancestors []byte) bool {
		visit(row, ancestors)
		return true
	})
}

// asCall returns one call with the attribution and the amounts of a row.
func (r *CostRow) asCall(ancestors string) Call {
	x := Call{Millis: int64(r.Day) * dayMillis, Credential: r.Credential, Model: r.Model, Agent: r.Agent, Fleet: r.Fleet,
		Customer: r.Customer, Task: r.Task, Ancestors: ancestors, In: r.In, Out: r.Out, Nano: r.Nano}
	copy(x.Root[:], ancestors[max(len(ancestors)-len(x.Root), 0):])
	return x
}
