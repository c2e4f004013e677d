package control

import (
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

func TestCorrectionKeepsCostsAndBudgetsEqual(t *testing.T) {
	f := newAccountFixture(t)
	f.apply(&shard.Format{Version: shard.Format5})
	f.at.TimeMillis = 3 * dayMillis
	root := shard.TaskID{1}
	perTask := AccountID{"b", MeterTaskNano, root.String()}
	call := Call{Millis: dayMillis, Credential: "k", Model: "m", Agent: "a-1", Task: shard.TaskID{2}, Root: root, In: 100, Out: 10, Nano: 1500, Unpriced: true}
	pending := call
	pending.Task, pending.Estimated = shard.TaskID{3}, true
	other := Call{Millis: dayMillis, Credential: "k", Model: "other", Agent: "b-1", In: 1, Nano: 7}
	f.apply(&Spending{Node: 1, Number: 1, Calls: []Call{call, pending, other}, Updates: []ShareUpdate{{AccountID: perTask, Spent: 3000}},
		Charges: []Charge{{ID: 1, Pending: "/r", Accounts: []AccountID{perTask}}}})
	for _, b := range []Budget{{Name: "all"}, {Name: "each", Each: true}, {Name: "some", Agent: "a*-*1"}, {Name: "none", Fleet: "x"}} {
		b.SetLimit(MeterMonthNano, 2000)
		b.SetLimit(MeterNano, 2000)
		f.apply(&BudgetPutExtended{b})
	}
	expect := func(step string, cost uint64) {
		t.Helper()
		for id, want := range map[AccountID]uint64{perTask: cost, {"all", MeterMonthNano, ""}: cost + 7, {"each", MeterMonthNano, "a-1"}: cost,
			{"some", MeterMonthNano, ""}: cost, {"none", MeterMonthNano, ""}: 0, {"all", MeterNano, ""}: 0} {
			if got := f.Account(id, id.Meter.Window(f.now), f.now).Spent; got != want {
				t.Errorf("%s: %v has spent %d, want %d", step, id, got, want)
			}
		}
		for _, q := range []CostQuery{{Model: "m"}, {Agent: "a-1"}, {Task: root, Descendants: true}} {
			if got, err := f.Costs().Total(q); err != nil || got.Nano != cost || got.Calls != 2 {
				t.Errorf("%s: %+v returned %+v and %v, want 2 calls for %d", step, q, got, err, cost)
			}
		}
	}
	expect("new budgets", 3000)
	for basis, want := range []uint64{CorrectUnpriced: 240, CorrectToPrice: 440, CorrectToTotal: 101} {
		c := &CostCorrect{Day: 1, Credential: "k", Model: "m", Basis: CorrectionBasis(basis), Nano: 101,
			Price: TokenPrice{uint64(basis+1) * 1e6, 2e6}, Fallback: TokenPrice{10e6, 50e6}}
		f.apply(c)
		head := f.Head().Seq
		f.apply(c)
		expect("correction", want)
		if f.Head().Seq != head {
			t.Errorf("basis %d: a repeated correction was recorded", basis)
		}
	}
	f.apply(&ChargeAdjust{ID: f.Charges()[0].ID, Model: "m", Nano: 9, Settles: true})
	expect("settlement", 50+9)
}

func TestCorrectionOfALargeDayIsDivided(t *testing.T) {
	f := newAccountFixture(t)
	f.apply(&shard.Format{Version: shard.Format5})
	f.at.TimeMillis = dayMillis
	var calls []Call
	for i := range maxCorrectionRows + 1 {
		calls = append(calls, Call{Millis: dayMillis, Credential: "k", Model: []string{"m", "m-001"}[i%2], Task: shard.TaskID{1, byte(i >> 8), byte(i)}, In: 1, Nano: 5})
	}
	f.apply(&Spending{Node: 1, Number: 1, Calls: calls[:1]})
	f.apply(&Spending{Node: 1, Number: 2, Calls: calls[1:]})
	bare := CostCorrect{Day: 1, Credential: "k", Model: "m", Basis: CorrectToTotal}
	expired, dated := bare, bare
	expired.From = string(costDayKey(tierAgents, 1))
	dated.Model = "m-001"
	for _, x := range []*CostCorrect{&bare, &expired} {
		if got := f.costCorrect(x); got.Code != shard.Invalid {
			t.Errorf("%+v: got %+v, want a refusal", x, got)
		}
	}
	const total = 1_000_003
	parts, err := f.Costs().PlanCorrection(total, bare, dated)
	if err != nil || len(parts) != 9 {
		t.Fatalf("got %d parts and %v, want 9", len(parts), err)
	}
	for _, part := range append(parts, parts[0]) { // one is resent
		f.apply(&part.Command)
	}
	if got, err := f.Costs().Total(CostQuery{}); err != nil || got.Nano != total {
		t.Errorf("got %+v and %v, want the cost %d", got, err, total)
	}
}
