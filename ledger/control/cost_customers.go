package control

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
)

// Since Format9, a call with a customer is also added to a fourth tier. A call without one must cost nothing extra, so it
// has no row there. Subtracting the customers from the total would find those calls, but would read every customer's rows
// for one page. The other tiers therefore keep the two kinds of call in separate rows:
//
//	'$' 0, day u32 BE, fleet, credential, model, purges, ""                     usage
//	'$' 1, day u32 BE, fleet, credential, model, agent, purges, ""              usage
//	'$' 2, day u32 BE, task, fleet, credential, model, agent, purges, customer  usage, ancestors
//	'$' 3, day u32 BE, customer, fleet, credential, model, purges, ""           usage
//
// Invariants, which hold after every command:
//
//   - The rows of tier 3 add up to their row of tier 0, so the customers and the calls without one add up to the total.
//   - A day that has task rows also has its agent rows and its customer rows. Those two expire independently.
//   - Until a call has a customer, every key, every value and the index are as in Format8.

// Retention of the costs by customer. The oldest day expires when they exceed their age or their number of rows.
const (
	CostCustomerDays    = 400
	MaxCustomerCostRows = 1 << 23
)

func (x *costIndex) appendCustomers(dst []byte) []byte {
	if x.since[tierCustomers] == 0 && len(x.customerDays) == 0 {
		return dst
	}
	dst = wire.AppendUint(wire.AppendUint(dst, uint64(x.since[tierCustomers])), uint64(len(x.customerDays)))
	for _, d := range x.customerDays {
		dst = wire.AppendUint(wire.AppendUint(dst, uint64(d.day)), uint64(d.rows[tierCustomers]))
	}
	return dst
}

func (x *costIndex) readCustomers(r *wire.Reader) {
	if r.Err != nil || len(r.Rest()) == 0 {
		return
	}
	x.since[tierCustomers] = r.Uint32()
	for range r.Count(2) {
		x.customerDays = append(x.customerDays, costDay{r.Uint32(), [numCostTiers]uint32{tierCustomers: r.Uint32()}})
	}
}

// omitsCustomer reports whether a row sums calls that have customers, but does not name them.
func (k *CostRow) omitsCustomer() bool { return k.hasCustomer && k.Customer == "" }

// inCustomerTier reports whether a row omits customers that the customer tier still has.
func (x *costIndex) inCustomerTier(row *CostRow) bool {
	return row.omitsCustomer() && row.Day >= x.since[tierCustomers]
}

// CostCustomersSince returns the first day from which costs are stored by customer, or 0 if none have expired.
func (c *Control) CostCustomersSince() uint32 { return c.costIndexNow().since[tierCustomers] }

// compareCustomers orders names as their keys are ordered, which start with the length.
func compareCustomers(a, b string) int {
	return cmp.Or(cmp.Compare(len(a), len(b)), strings.Compare(a, b))
}

// readWithCustomers is readTiers for a query that groups or filters by customer.
func (v *CostView) readWithCustomers(p *costPage) (err error) {
	q := p.q
	before := q.BeforeDay      // the days from this one on have been read
	if q.tier() > tierTotals { // only task rows have both a customer and an agent
		before = min(before, v.index.since[tierTasks])
		for _, d := range slices.Backward(v.index.days) {
			switch {
			case !p.wantsDay(d.day):
			case d.day >= v.index.since[tierTasks]:
				err = cmp.Or(err, v.readDay(p, tierTasks, d.day))
			case q.filterTier() == tierAgents && q.Customer == "":
				err = cmp.Or(err, v.readDay(p, tierAgents, d.day))
			}
		}
	}
	if q.filterTier() > tierTotals || q.FromDay >= before {
		return err
	}
	for _, d := range slices.Backward(v.index.customerDays) {
		if d.day < before && p.wantsDay(d.day) {
			err = cmp.Or(err, v.readDay(p, tierCustomers, d.day))
		}
	}
	if q.Customer != "" {
		return err
	}
	unread := func(row *CostRow) bool { return !v.index.inCustomerTier(row) }
	return cmp.Or(err, v.read(p, tierTotals, costDayKey(tierTotals, q.FromDay), costDayKey(tierTotals, before), unread))
}

// customerRange returns the keys of a day's customer rows that can belong to the page.
func (p *costPage) customerRange(day uint32) (from, to []byte) {
	from, to = costDayKey(tierCustomers, day), costDayKey(tierCustomers, day+1)
	switch {
	case p.q.Customer != "":
		from = wire.AppendString(from, p.q.Customer)
		to = afterNames(from)
	case p.after != nil && p.inCustomerOrder(day, p.after):
		from = wire.AppendString(from, p.after.Customer)
	}
	return from, to
}

// inCustomerOrder reports whether the customer alone decides on which side of k a day's customer rows are.
func (p *costPage) inCustomerOrder(day uint32, k *CostKey) bool {
	sameDay := p.q.By&CostByDay == 0 || day == k.Day
	return p.q.By&CostByCustomer != 0 && sameDay && k.Task.IsZero()
}

// replaceCustomerRows stores corrected customer rows of a day whose task rows have expired. Nothing says any longer
// which agent called for which customer, so it divides each new total among that total's agent rows. That happens in
// the same command, so an interrupted correction leaves no tier behind; the command therefore also reads one row for
// each agent that called the model on that day. It returns the agent rows, or else rows.
func (c *Control) replaceCustomerRows(view *CostView, x *CostCorrect, rows []correctedRow) (byAgent []correctedRow) {
	var totals []CostRow
	for i := range rows {
		row := &rows[i]
		if row.next == row.CostUsage {
			continue
		}
		c.replaceInTier(tierCustomers, &row.CostRow, "", row.CostUsage, row.next)
		total := row.CostRow
		total.Customer = ""
		total.CostUsage = c.replaceInTier(tierTotals, &total, "", row.CostUsage, row.next)
		totals = slices.DeleteFunc(totals, func(t CostRow) bool { return t.CostKey == total.CostKey && t.purges == total.purges })
		totals = append(totals, total)
	}
	if view.finestTier(x.Day) < tierAgents {
		return rows
	}
	for i := range totals {
		byAgent = append(byAgent, view.divideAmongAgents(x, &totals[i])...)
	}
	for i := range byAgent {
		c.replaceInTier(tierAgents, &byAgent[i].CostRow, "", byAgent[i].CostUsage, byAgent[i].next)
	}
	return byAgent
}

// divideAmongAgents returns the agent rows of a total, with new usages that add up to it exactly. Each row's part is
// proportional to the cost that the correction would give that row.
func (v *CostView) divideAmongAgents(x *CostCorrect, total *CostRow) (rows []correctedRow) {
	weightOf := func(u CostUsage) uint64 { return max(x.corrected(u, x.weight(u)).Nano, 1) }
	var weight uint64
	prefix := total.appendModel(costDayKey(tierAgents, total.Day))
	v.mustEachRow(prefix, afterNames(prefix), func(row *CostRow, _ []byte) bool {
		if row.hasCustomer && row.purges == total.purges && row.Calls > 0 {
			rows = append(rows, correctedRow{CostRow: *row})
			weight = addAmounts(weight, weightOf(row.CostUsage))
		}
		return true
	})
	rest := total.CostUsage
	for i := range rows {
		old := rows[i].CostUsage
		own := min(weightOf(old), weight)
		next := CostUsage{Calls: old.Calls, In: old.In, Out: old.Out, Nano: scaleAmount(rest.Nano, own, weight)} // the last row gets the rest
		next.EstimatedCalls = scaleAmount(rest.EstimatedCalls, next.Calls, rest.Calls)
		next.EstimatedNano = scaleAmount(rest.EstimatedNano, next.Nano, rest.Nano)
		next.UnpricedCalls = scaleAmount(rest.UnpricedCalls, next.Calls, rest.Calls)
		next.UnpricedNano = scaleAmount(rest.UnpricedNano, next.Nano, rest.Nano)
		rows[i].next = next
		rest.subtract(next)
		weight -= own
	}
	return rows
}
