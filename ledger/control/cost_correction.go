package control

import (
	"cmp"
	"fmt"
	"math/bits"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A wrong price affects every call to a model, and the ledger keeps only their sums. A correction therefore rewrites the
// most detailed rows of one day, credential and model. Rows have input and output tokens, but no cache hits or fees.
//
// Invariants:
//
//   - Each row's difference also goes to the coarser tiers and to the budgets, so all of them still agree.
//   - Once a day's task rows have expired, the customer rows are the most detailed ones of their calls; see cost_customers.go.
//   - A stored [Charge] gets its part of its row's new cost, so a later settlement subtracts the right amount.
//   - Repeating a correction changes nothing.
//   - A day can have millions of rows, so [CostView.PlanCorrection] divides it into commands of a bounded size.

// CorrectionBasis selects how a [CostCorrect] computes costs. The values are part of the encoding.
type CorrectionBasis uint8

// The bases of a correction.
const (
	// CorrectUnpriced scales the cost of unpriced calls by the ratio of Price to Fallback, which keeps their discounts.
	CorrectUnpriced CorrectionBasis = iota
	// CorrectToPrice charges all tokens at Price, as an estimate.
	CorrectToPrice
	// CorrectToTotal divides Nano among the calls, in proportion to their cost at Price.
	CorrectToTotal
)

// TokenPrice is the price of a million input and output tokens, in billionths of a currency unit.
type TokenPrice struct{ In, Out uint64 }

func (p TokenPrice) of(u CostUsage) uint64 {
	return addAmounts(scaleAmount(u.In, p.In, 1_000_000), scaleAmount(u.Out, p.Out, 1_000_000))
}

// scaleAmount returns amount * part / whole, or 0 if whole is 0.
func scaleAmount(amount, part, whole uint64) uint64 {
	hi, lo := bits.Mul64(amount, part)
	switch {
	case whole == 0:
		return 0
	case hi >= whole:
		return maxAmount
	}
	quotient, _ := bits.Div64(hi, lo, whole)
	return min(quotient, maxAmount)
}

// CostCorrect replaces the cost of one day's calls to a model, in the costs and the budgets. Since Format5.
type CostCorrect struct {
	Day               uint32
	Credential, Model string
	Fleet             string // empty: all
	Basis             CorrectionBasis
	Price, Fallback   TokenPrice
	Nano              uint64
	By, Reason        string
	From, To          string // the range of row keys, without To; empty: the whole day
}

func (c *CostCorrect) matches(row *CostRow) bool {
	sameModel := row.Credential == c.Credential && row.Model == c.Model
	inFleet := c.Fleet == "" || c.Fleet == row.Fleet
	return sameModel && inFleet && row.Calls > 0
}

// weight returns the size of a row's part in a total.
func (c *CostCorrect) weight(u CostUsage) uint64 { return max(c.Price.of(u), u.Calls) }

// corrected returns a row's new usage. part is its part of Nano.
func (c *CostCorrect) corrected(old CostUsage, part uint64) CostUsage {
	next := CostUsage{Calls: old.Calls, In: old.In, Out: old.Out}
	switch {
	case c.Basis == CorrectToTotal:
		next.Nano = part
	case c.Basis == CorrectToPrice:
		next.Nano = c.Price.of(old)
		next.EstimatedCalls, next.EstimatedNano = next.Calls, next.Nano
	case old.UnpricedCalls == 0:
		return old
	default:
		repriced := scaleAmount(old.UnpricedNano, c.Price.of(old), c.Fallback.of(old))
		next.Nano = addAmounts(old.Nano-min(old.Nano, old.UnpricedNano), repriced)
		next.EstimatedCalls, next.EstimatedNano = old.EstimatedCalls, scaleAmount(old.EstimatedNano, next.Nano, old.Nano)
		if next.Nano != c.Price.of(old) { // the real discount may differ from the fallback's
			next.EstimatedCalls = max(next.EstimatedCalls, old.UnpricedCalls)
			next.EstimatedNano = max(next.EstimatedNano, repriced)
		}
	}
	return next
}

// correctedRow is a cost row with its new usage.
type correctedRow struct {
	CostRow
	ancestors string
	next      CostUsage
}

func (c *Control) costCorrect(x *CostCorrect) shard.Outcome {
	if x.Basis > CorrectToTotal || x.Nano > maxAmount {
		return invalid("the correction has an unknown basis, or its amount is too large")
	}
	view := c.Costs()
	tier, from, to, ok := view.rangeOf(x)
	if !ok {
		return invalid("the day's detail has expired during the correction; repeat it")
	}
	var rows []correctedRow
	var weight uint64
	scanned := 0
	view.mustEachRow([]byte(from), []byte(to), func(row *CostRow, ancestors []byte) bool {
		if x.matches(row) && !view.index.inCustomerTier(row) {
			rows = append(rows, correctedRow{CostRow: *row, ancestors: string(ancestors)})
			weight = addAmounts(weight, x.weight(row.CostUsage))
		}
		scanned++
		return scanned <= maxCorrectionRows
	})
	if scanned > maxCorrectionRows {
		return invalid("too many costs were recorded during the correction; repeat it")
	}
	if len(rows) == 0 {
		return shard.Outcome{Code: shard.NotFound, Detail: "there are no such costs"}
	}
	var before, after CostUsage
	changed := false
	for i := range rows {
		row := &rows[i]
		own := min(x.weight(row.CostUsage), weight)
		row.next = x.corrected(row.CostUsage, scaleAmount(x.Nano-min(x.Nano, after.Nano), own, weight)) // the last row gets the rest
		weight -= own
		before.add(row.CostUsage)
		after.add(row.next)
		changed = changed || row.next != row.CostUsage
	}
	if !changed {
		return shard.Outcome{Replayed: true}
	}
	byAgent := rows
	if tier == tierCustomers {
		byAgent = c.replaceCustomerRows(view, x, rows)
	} else {
		c.replaceRows(rows)
	}
	month := MeterMonthNano.Window(int64(x.Day) * dayMillis)
	detail := fmt.Sprintf("%s: %d calls to %s on %d-%02d-%02d from cost %s to cost %s: %s", x.Credential, before.Calls, x.Model,
		1970+month/12, month%12+1, int64(x.Day)-monthStart(month)/dayMillis+1, moneyText(before.Nano), moneyText(after.Nano), x.Reason)
	record := shard.Record{Verb: shard.VerbChargeAdjust, Fleet: wire.Cut(x.Fleet, wire.MaxNameBytes), Actor: wire.Cut(x.By, wire.MaxNameBytes), Detail: wire.Cut(detail, wire.MaxDetailBytes)}
	c.record(c.withPurgedCosts(record, rows))
	c.correctCharges(x, tier, rows)
	for _, b := range c.budgets.rows {
		for _, m := range []Meter{MeterNano, MeterMonthNano, MeterTaskNano} {
			if b.Extension.EachCustomer {
				c.correctCustomerAccounts(b, m, rows)
			} else {
				c.correctAccounts(b, m, byAgent)
			}
		}
	}
	return shard.Outcome{}
}

// rangeOf returns the rows that a correction reads. ok is false if a correction of its day does not rewrite them.
func (v *CostView) rangeOf(x *CostCorrect) (tier costTier, from, to string, ok bool) {
	tiers := v.correctedTiers(x.Day)
	if x.From == "" && len(tiers) > 1 { // one range cannot cover the day
		return 0, "", "", false
	}
	for _, tier := range tiers {
		first, end := string(costDayKey(tier, x.Day)), string(costDayKey(tier, x.Day+1))
		from, to = cmp.Or(x.From, first), cmp.Or(x.To, end)
		if first <= from && from < to && to <= end {
			return tier, from, to, true
		}
	}
	return 0, "", "", false
}

// replaceRows stores the new usage of rows in every tier.
func (c *Control) replaceRows(rows []correctedRow) {
	for i := range rows {
		if row := &rows[i]; row.next != row.CostUsage {
			c.replaceCost(row.CostRow, row.ancestors, row.CostUsage, row.next)
		}
	}
}

// correctCharges gives each stored charge its part of its row's new cost.
func (c *Control) correctCharges(x *CostCorrect, tier costTier, rows []correctedRow) {
	byKey := make(map[string]*correctedRow, len(rows))
	for i := range rows {
		byKey[string(rows[i].rowKey(tier))] = &rows[i]
	}
	for _, charge := range c.charges.values() {
		call := &charge.Call
		key := c.costKeyOf(call)
		switch row := byKey[string(key.rowKey(tier))]; {
		case row == nil, x.Basis == CorrectUnpriced && !call.Unpriced:
			continue
		default:
			call.Nano = scaleAmount(row.next.Nano, x.weight(call.costUsage()), x.weight(row.CostUsage))
		}
		if x.Basis != CorrectUnpriced {
			call.Estimated = x.Basis == CorrectToPrice
		}
		call.Unpriced = false
		c.charges.put(&charge)
	}
}

// correctAccounts applies corrected rows to one limit. Accounts of deployments and tasks get the differences, because
// a recount would lose the agents and tasks whose records have expired.
func (c *Control) correctAccounts(b *Budget, m Meter, rows []correctedRow) {
	if b.Limit(m) == 0 || m.Window(int64(rows[0].Day)*dayMillis) != m.Window(c.now) {
		return
	}
	for i := range rows {
		old := rows[i].asCall(rows[i].ancestors)
		if !b.Matches(&old) || c.predatesBudget(b, &rows[i].CostRow) {
			continue
		}
		if !b.Each && !m.PerTask() && b.Extension.Task.IsZero() {
			c.recount(b, m)
			return
		}
		id, ok := b.AccountOf(m, &old, c.Payer(old.Agent))
		if ok && (!m.PerTask() || c.accounts.get(id.rowKey()) != nil) { // finished tasks must not fill the table again
			c.adjustAccount(id, &old, &Call{Nano: rows[i].next.Nano})
		}
	}
}
