package control

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/shard"
)

// describeCustomers returns each group as customer/agent/remainder=cost.
func (f *controlFixture) describeCustomers(q CostQuery) string {
	f.t.Helper()
	var lines []string
	for k, u := range f.allCosts(q, 2) {
		lines = append(lines, fmt.Sprintf("%s/%s/%t=%d", k.Customer, k.Agent, k.Remainder, u.Nano))
	}
	slices.Sort(lines)
	return strings.Join(lines, " ")
}

func (f *controlFixture) storedCostRows() (stored [numCostTiers]int) {
	f.writeCheckpoint()
	_ = f.cold.Scan([]byte{rowCost}, []byte{rowCost + 1}, func(key, _ []byte) bool {
		stored[key[1]]++
		return true
	})
	return stored
}

func TestCustomerCostsEqualTheSumOfTheCalls(t *testing.T) {
	f, r := newCostFixture(t, shard.Format9), testseed.Rand(3, 4)
	customers := []string{"", "", "b", "ab", "z", strings.Repeat("c", shard.MaxCustomerBytes-1), strings.Repeat("a", shard.MaxCustomerBytes)}
	name := func(prefix string) string { return prefix + strings.Repeat("x", r.IntN(2)) }
	var calls []Call
	for i := range 200 {
		f.at.TimeMillis += dayMillis / 60
		x := Call{Millis: f.at.TimeMillis, Fleet: name("f"), Credential: "c", Model: name("m"), Agent: name("a"), Customer: customers[r.IntN(len(customers))],
			In: 1, Nano: r.Uint64N(1e10), Estimated: r.IntN(4) == 0}
		if i%3 > 0 {
			x.Task = costTask(1 + r.IntN(5))
		}
		f.charge(x)
		calls = append(calls, x)
		if i%70 == 0 {
			f.restart()
		}
	}
	for filter, keep := range map[*CostQuery]func(*Call) bool{
		{}:                                     func(*Call) bool { return true },
		{Customer: "b"}:                        func(x *Call) bool { return x.Customer == "b" },
		{Customer: "ab", Agent: "ax"}:          func(x *Call) bool { return x.Customer == "ab" && x.Agent == "ax" },
		{Customer: "z", Hidden: []string{"f"}}: func(x *Call) bool { return x.Customer == "z" && x.Fleet != "f" },
		{Task: costTask(2)}:                    func(x *Call) bool { return x.Task == costTask(2) },
	} {
		for q := *filter; q.By < 2*CostByCustomer; q.By++ {
			if q.By&CostByCredential != 0 {
				continue
			}
			want := map[CostKey]CostUsage{}
			for _, x := range calls {
				if keep(&x) {
					row := f.costKeyOf(&x)
					u := want[row.project(q.By)]
					u.add(x.costUsage())
					want[row.project(q.By)] = u
				}
			}
			if got := f.allCosts(q, 1+len(want)/5); len(want) == 0 || !maps.Equal(got, want) {
				t.Fatalf("%+v: got %d groups, want %d with other sums", q, len(got), len(want))
			}
		}
	}
}

func TestCallsWithoutCustomersStoreWhatFormat8Stores(t *testing.T) {
	var indexes [][]byte
	for _, format := range []uint8{shard.Format8, shard.Format9} {
		f := newCostFixture(t, format)
		f.charge(Call{Agent: "a", Task: costTask(1), Nano: 1})
		if got, want := f.storedCostRows(), [numCostTiers]int{1, 1, 1, 0}; got != want {
			t.Errorf("format %d: rows by tier: got %v, want %v", format, got, want)
		}
		indexes = append(indexes, f.row(rowName{prefix: rowCostIndex}))
	}
	if !slices.Equal(indexes[0], indexes[1]) {
		t.Errorf("the indexes differ: %x", indexes)
	}
}

func TestCostPagesSeekByCustomer(t *testing.T) {
	const customers, days, limit = 3000, 2, 20
	f := newCostFixture(t, shard.Format9)
	for range days {
		f.at.TimeMillis += dayMillis
		calls := []Call{{Nano: 1}}
		for n := range customers {
			calls = append(calls, Call{Customer: fmt.Sprint("cus_", n), Nano: 1})
		}
		f.charge(calls...)
	}
	f.restart()
	for _, c := range []struct {
		name     string
		q        CostQuery
		after    *CostKey
		first    string
		maxReads int
	}{
		{"first page", CostQuery{By: CostByCustomer}, nil, "", 3 * limit * days},
		{"later page", CostQuery{By: CostByCustomer}, &CostKey{Customer: "cus_999"}, "cus_1000", 3 * limit * days},
		{"by day", CostQuery{By: CostByCustomer | CostByDay}, &CostKey{Day: firstCostDay + days, Customer: "cus_2000"}, "cus_2001", 3 * limit},
		{"one customer", CostQuery{By: CostByCustomer, Customer: "cus_150"}, nil, "cus_150", days},
	} {
		view, counted := f.Costs(), &rowCounter{Cold: f.cold}
		view.cold = counted
		rows, _, err := view.Page(c.q, c.after, limit)
		if err != nil || rows[0].Customer != c.first || counted.rows > c.maxReads {
			t.Errorf("%s: starts with %q after %d reads, error %v; want %q after at most %d", c.name, rows[0].Customer, counted.rows, err, c.first, c.maxReads)
		}
	}
}

func TestCustomerCostsExpireByAge(t *testing.T) {
	f := newCostFixture(t, shard.Format9)
	f.charge(Call{Agent: "a", Customer: "x", Nano: 1}, Call{Agent: "a", Nano: 10})
	for _, step := range []struct {
		day                        int64
		all, agents, one, oneAgent string
	}{
		{CostTaskDays - 1, "//false=10 x//false=1", "/a/false=10 x/a/false=1", "x//false=1", "//false=10 x//false=1"},
		{CostCustomerDays - 1, "//false=10 x//false=1", "//true=10 x//true=1", "x//false=1", "//false=10 //true=1"},
		{CostCustomerDays, "//false=10 //true=1", "//true=11", "", ""},
	} {
		f.at.TimeMillis = (firstCostDay + step.day) * dayMillis
		f.charge(Call{Nano: 100})
		f.restart()
		for q, want := range map[*CostQuery]string{{}: step.all, {By: CostByAgent}: step.agents, {Customer: "x"}: step.one, {Agent: "a"}: step.oneAgent} {
			q.By |= CostByCustomer
			q.BeforeDay = firstCostDay + 1
			if got := f.describeCustomers(*q); got != want {
				t.Errorf("day %d, %+v: got %s, want %s", step.day, *q, got, want)
			}
		}
	}
	if got := f.storedCostRows()[tierCustomers]; got != 0 || f.CostCustomersSince() != firstCostDay+1 {
		t.Errorf("got %d customer rows since day %d, want none since day %d", got, f.CostCustomersSince(), firstCostDay+1)
	}
}

func TestCustomerCostsExpireByRows(t *testing.T) {
	f := newCostFixture(t, shard.Format9)
	f.costs.maxCustomerRows = 2
	for i, want := range []string{"a//false=1", "a//false=1 b//false=1", "//true=1 b//false=1 c//false=1", "//true=4", "//true=5"} {
		f.at.TimeMillis = (firstCostDay + int64(min(i, 1))) * dayMillis
		f.charge(Call{Customer: string(rune('a' + i)), Nano: 1})
		f.writeCheckpoint()
		if got := f.describeCustomers(CostQuery{By: CostByCustomer}); got != want {
			t.Errorf("call %d: got %s, want %s", i, got, want)
		}
	}
}

// expectTiersAgree checks that every grouping adds up to the total in all fields, and returns the costs by customer.
func (f *controlFixture) expectTiersAgree(q CostQuery) map[CostKey]CostUsage {
	f.t.Helper()
	for _, by := range []CostDimensions{CostByAgent, CostByTask, CostByAgent | CostByCustomer} {
		q.By = by
		f.allCosts(q, 1<<12)
	}
	q.By = CostByCustomer
	return f.allCosts(q, 1<<12)
}

// The tiers agree after each command of a correction, and so after a crash between two commands.
func TestCorrectionsReachCustomers(t *testing.T) {
	const customers = plannedCorrectionRows + 5
	for name, c := range map[string]struct {
		age     int64
		maxRows uint64
	}{"task rows": {1, MaxCostRows}, "expired task rows": {CostTaskDays, MaxCostRows}, "expired agent rows": {1, 2}} {
		t.Run(name, func(t *testing.T) {
			f := newCostFixture(t, shard.Format9)
			calls := []Call{{Agent: "a0", Fleet: "f"}}
			for n := range customers {
				calls = append(calls, Call{Agent: fmt.Sprint("a", n%7), Fleet: []string{"f", "g"}[n%2], Customer: fmt.Sprint("cus_", n)})
			}
			for i := range calls {
				x := &calls[i]
				x.Millis = f.at.TimeMillis
				x.Credential = "k"
				x.Model = "m"
				x.In = 100
				x.Nano = 1000
				x.Unpriced = true
			}
			calls[1].Estimated = true
			f.want(shard.OK, &Spending{Node: 1, Number: 1, Calls: calls, Charges: []Charge{{ID: 1}}})
			f.costs.maxRows = c.maxRows
			f.at.TimeMillis += c.age * dayMillis
			f.charge(Call{Nano: 1})
			day := CostQuery{BeforeDay: firstCostDay + 1}
			for basis, each := range []uint64{CorrectUnpriced: 123, CorrectToPrice: 246, CorrectToTotal: 77} {
				x := CostCorrect{Day: firstCostDay, Credential: "k", Model: "m", Basis: CorrectionBasis(basis),
					Price: TokenPrice{In: uint64(basis+1) * 1_234_567}, Fallback: TokenPrice{In: 10e6}}
				parts, err := f.Costs().PlanCorrection(77*(customers+1), x)
				if err != nil || len(parts) < 2 {
					t.Fatalf("basis %d: got %d parts and %v, want several", basis, len(parts), err)
				}
				for _, part := range parts {
					f.want(shard.OK, &part.Command)
					f.restart()
					f.expectTiersAgree(day)
				}
				head := f.Head().Seq
				f.want(shard.OK, &parts[len(parts)-1].Command)
				if f.Head().Seq != head {
					t.Errorf("basis %d: a repeated correction was recorded", basis)
				}
				for k, u := range f.expectTiersAgree(day) {
					if u.Nano != each || u.UnpricedCalls > 0 {
						t.Fatalf("basis %d: customer %q has %+v, want the cost %d", basis, k.Customer, u, each)
					}
				}
			}
			f.want(shard.OK, &ChargeAdjust{ID: f.Charges()[0].ID, Model: "other", Nano: 9})
			if got := f.expectTiersAgree(day)[CostKey{Customer: "cus_0"}]; got.Nano != 9 || got.Calls != 1 {
				t.Errorf("after an adjustment, its customer has %+v, want one call for 9", got)
			}
		})
	}
}

func TestCorrectionReachesCustomersAccounts(t *testing.T) {
	for name, c := range map[string]struct {
		maxRows, maxCustomerRows uint64
		want                     uint64 // in the account of customer x
	}{
		"task rows":             {MaxCostRows, MaxCustomerCostRows, 20},
		"expired task rows":     {2, MaxCustomerCostRows, 20},
		"expired agent rows":    {1, MaxCustomerCostRows, 20},
		"expired customer rows": {MaxCostRows, 1, 100},
	} {
		f := newCostFixture(t, shard.Format9)
		f.costs.maxRows = c.maxRows
		f.costs.maxCustomerRows = c.maxCustomerRows
		b := Budget{Name: "plans", Fleet: "f", Extension: BudgetExtension{EachCustomer: true}}
		b.SetLimit(MeterNano, 1000)
		f.want(shard.OK, &BudgetPutExtended{b})
		batch := &Spending{Node: 1, Number: 1}
		for _, customer := range []string{"", "x", "y"} {
			batch.Calls = append(batch.Calls, Call{Millis: f.at.TimeMillis, Fleet: "f", Credential: "k", Model: "m", Agent: "a", Customer: customer, Nano: 100})
			batch.Updates = append(batch.Updates, ShareUpdate{AccountID: CustomerAccount("plans", MeterNano, customer), Window: firstCostDay, Spent: 100})
		}
		f.want(shard.OK, batch)
		parts, err := f.Costs().PlanCorrection(60, CostCorrect{Day: firstCostDay, Credential: "k", Model: "m", Basis: CorrectToTotal})
		if err != nil {
			t.Fatal(err)
		}
		for _, part := range parts {
			f.want(shard.OK, &part.Command)
		}
		for customer, want := range map[string]uint64{"": 20, "x": c.want} {
			if got := f.Account(CustomerAccount("plans", MeterNano, customer), firstCostDay, f.now).Spent; got != want {
				t.Errorf("%s: customer %q has spent %d, want %d", name, customer, got, want)
			}
		}
	}
}

func TestCorrectionOmitsTheCallsBeforeACustomersAccount(t *testing.T) {
	for total, want := range map[uint64]uint64{2000: 200, 500: 50} {
		f := newCostFixture(t, shard.Format9)
		call := Call{Millis: f.at.TimeMillis, Fleet: "f", Credential: "k", Model: "m", Agent: "a", Customer: "x", Task: costTask(1), Nano: 900}
		f.want(shard.OK, &Spending{Node: 1, Number: 1, Calls: []Call{call}})
		b := Budget{Name: "plans", Fleet: "f", Extension: BudgetExtension{EachCustomer: true}}
		b.SetLimit(MeterNano, 1000)
		f.want(shard.OK, &BudgetPutExtended{b})
		id := CustomerAccount("plans", MeterNano, "x")
		call.Task = costTask(2)
		call.Nano = 100
		f.want(shard.OK, &Spending{Node: 1, Number: 2, Calls: []Call{call}, Updates: []ShareUpdate{{AccountID: id, Window: firstCostDay, Spent: 100}}})
		parts, err := f.Costs().PlanCorrection(total, CostCorrect{Day: firstCostDay, Credential: "k", Model: "m", Basis: CorrectToTotal})
		if err != nil {
			t.Fatal(err)
		}
		for _, part := range parts {
			f.want(shard.OK, &part.Command)
		}
		if got := f.Account(id, firstCostDay, f.now).Spent; got != want {
			t.Errorf("after a correction from 1000 to %d, the account has %d, want %d", total, got, want)
		}
	}
}
