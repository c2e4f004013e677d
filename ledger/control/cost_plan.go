package control

import (
	"cmp"
	"fmt"
	"slices"
)

// Limits on the rows that one [CostCorrect] reads. A plan leaves room for the rows that are added before it is applied.
const (
	plannedCorrectionRows = 1 << 10
	maxCorrectionRows     = 4 * plannedCorrectionRows
)

// CorrectionPart is one command of a correction, with the usage of its rows when it was planned.
type CorrectionPart struct {
	Command   CostCorrect
	Before    CostUsage
	AfterNano uint64

	weight uint64
}

// PlanCorrection divides corrections into commands of a bounded size. Those with [CorrectToTotal] share total.
func (v *CostView) PlanCorrection(total uint64, corrections ...CostCorrect) (parts []CorrectionPart, err error) {
	for _, x := range corrections {
		for _, tier := range v.correctedTiers(x.Day) {
			parts, err = v.planTier(parts, x, tier)
			if err != nil {
				return nil, err
			}
		}
	}
	var weight uint64
	for i := range parts {
		weight = addAmounts(weight, parts[i].weight)
	}
	for i := range parts {
		if part := &parts[i]; part.Command.Basis == CorrectToTotal {
			own := min(part.weight, weight)
			part.AfterNano = scaleAmount(total, own, weight) // the last part gets the rest
			part.Command.Nano = part.AfterNano
			total -= part.AfterNano
			weight -= own
		}
	}
	return parts, nil
}

// planTier appends the parts that correct the rows of one tier.
func (v *CostView) planTier(parts []CorrectionPart, x CostCorrect, tier costTier) ([]CorrectionPart, error) {
	room := 0
	err := v.eachRow(costDayKey(tier, x.Day), costDayKey(tier, x.Day+1), func(row *CostRow, _ []byte) bool {
		room--
		if !x.matches(row) || v.index.inCustomerTier(row) {
			return true
		}
		key := string(row.rowKey(tier))
		if room <= 0 {
			x.From = key
			parts = append(parts, CorrectionPart{Command: x})
			room = plannedCorrectionRows
		}
		part := &parts[len(parts)-1]
		part.Command.To = key + "\x00"
		part.Before.add(row.CostUsage)
		part.AfterNano = addAmounts(part.AfterNano, x.corrected(row.CostUsage, 0).Nano)
		part.weight = addAmounts(part.weight, x.weight(row.CostUsage))
		return true
	})
	return parts, err
}

// correctedTiers returns the tiers whose rows a correction of a day rewrites.
func (v *CostView) correctedTiers(day uint32) []costTier {
	finest := v.finestTier(day)
	hasCustomers := slices.ContainsFunc(v.index.customerDays, func(d costDay) bool { return d.day == day })
	if finest < tierTasks && hasCustomers {
		return []costTier{finest, tierCustomers}
	}
	return []costTier{finest}
}

// finestTier returns the most detailed tier that still has a day.
func (v *CostView) finestTier(day uint32) costTier {
	tier := tierTasks
	for day < v.index.since[tier] {
		tier--
	}
	return tier
}

// eachRow visits the rows of a key range in order, until visit returns false. ancestors is valid only during the visit.
func (v *CostView) eachRow(from, to []byte, visit func(row *CostRow, ancestors []byte) bool) (bad error) {
	err := v.scan(from, to, func(key, value []byte) bool {
		row, ancestors, err := readCostRow(key, value)
		bad = err
		return err == nil && visit(&row, ancestors)
	})
	return cmp.Or(err, bad)
}

// mustEachRow is eachRow for Apply, which cannot go on without its checkpoint.
func (v *CostView) mustEachRow(from, to []byte, visit func(row *CostRow, ancestors []byte) bool) {
	if err := v.eachRow(from, to, visit); err != nil {
		panic(fmt.Sprintf("ledger: control shard: checkpoint: %v", err))
	}
}
