package control

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

const firstCostDay = 20_000

func newCostFixture(t *testing.T, format uint8) *controlFixture {
	f := newControlFixture(t, format)
	f.at.TimeMillis = firstCostDay * dayMillis
	f.want(shard.OK, &NodeUp{RaftID: 1, NodeID: "n1", PeerAddr: "a:1"})
	return f
}

func (f *controlFixture) charge(calls ...Call) {
	f.t.Helper()
	f.at.Index++
	f.now = max(f.now, f.at.TimeMillis)
	for i := range calls {
		f.spend(&calls[i])
	}
	f.commitCosts()
	f.noteChanged()
}

func (f *controlFixture) writeCheckpoint() {
	puts, deletes, _ := f.Freeze()
	f.cold.(*ledgertest.MemCold).Write(puts, deletes)
	f.Thaw()
}

// allCosts reads every page, and checks that the rows add up to the total.
func (f *controlFixture) allCosts(q CostQuery, limit int) map[CostKey]CostUsage {
	f.t.Helper()
	v, all := f.Costs(), map[CostKey]CostUsage{}
	var sum CostUsage
	for after, more := (*CostKey)(nil), true; more; {
		var rows []CostRow
		var err error
		if rows, more, err = v.Page(q, after, limit); err != nil || len(rows) > limit || more && len(rows) < limit {
			f.t.Fatalf("%+v: %d rows, %v", q, len(rows), err)
		}
		for i, r := range rows {
			if after != nil && r.compare(after) <= 0 {
				f.t.Fatalf("%+v: %+v follows %+v", q, r, after)
			}
			all[r.CostKey], after = r.CostUsage, &rows[i].CostKey
			sum.add(r.CostUsage)
		}
	}
	if total, err := v.Total(q); total != sum || err != nil {
		f.t.Fatalf("%+v: the rows add up to %+v, the total is %+v, %v", q, sum, total, err)
	}
	return all
}

func costTask(n int) shard.TaskID { return shard.NewTaskID(uint32(1+n%3), int64(n), uint64(n)) }

// Every grouping and filter agrees with a direct sum over the calls, whether rows are in memory, frozen or on disk.
func TestCostsEqualTheSumOfTheCalls(t *testing.T) {
	f, r := newCostFixture(t, shard.Format3), testseed.Rand(1, 2)
	name := func(prefix string) string { return prefix + strings.Repeat("x", r.IntN(3)) }
	var calls []Call
	for round := range 30 {
		f.at.TimeMillis += dayMillis / 7
		for range 20 {
			n := r.IntN(40)
			x := Call{Millis: f.at.TimeMillis - r.Int64N(dayMillis/4), Fleet: name("f"), Credential: name("c"), Model: name("m"), Agent: name("a"), In: 1 + r.Uint64N(99), Out: 2,
				Nano: r.Uint64N(1e10), Estimated: r.IntN(4) == 0, Unpriced: r.IntN(4) == 0}
			if n > 0 {
				x.Task = costTask(n)
			}
			for p := n / 2; p > 0; p /= 2 {
				x.Root = costTask(p)
				x.Ancestors += string(x.Root[:])
			}
			f.charge(x)
			calls = append(calls, x)
		}
		switch {
		case round == 28:
			f.Freeze() // not yet written
		case round%9 == 0:
			f.restart()
		case round%2 == 0:
			f.writeCheckpoint()
		}
	}
	for filter, keep := range map[*CostQuery]func(*Call) bool{
		{}:                                    func(*Call) bool { return true },
		{Agent: "ax", Hidden: []string{"fx"}}: func(x *Call) bool { return x.Agent == "ax" && x.Fleet != "fx" },
		{Fleet: "f", Model: "m", Credential: "cx"}: func(x *Call) bool { return x.Fleet == "f" && x.Model == "m" && x.Credential == "cx" },
		{Task: costTask(5)}:                        func(x *Call) bool { return x.Task == costTask(5) },
		{Task: costTask(5), Descendants: true}:     func(x *Call) bool { return slices.Contains([]int64{5, 10, 11, 20, 21, 22, 23}, x.Task.Millis()) },
		{FromDay: firstCostDay + 1, BeforeDay: firstCostDay + 3}: func(x *Call) bool {
			return x.Millis >= (firstCostDay+1)*dayMillis && x.Millis < (firstCostDay+3)*dayMillis
		},
	} {
		for q := *filter; q.By < 2*CostByAgent; q.By++ {
			want := map[CostKey]CostUsage{}
			for _, x := range calls {
				if keep(&x) {
					k := (&CostKey{uint32(x.Millis / dayMillis), x.Task, x.Fleet, x.Credential, x.Model, x.Agent, false, x.Customer}).project(q.By)
					u := want[k]
					u.add(x.costUsage())
					want[k] = u
				}
			}
			if got := f.allCosts(q, 1+len(want)/7); len(want) == 0 || !maps.Equal(got, want) {
				t.Fatalf("%+v: got %d groups, want %d with other sums", q, len(got), len(want))
			}
		}
	}
}

// More tasks than earlier releases kept: none is dropped, memory holds none after a checkpoint, and a page reads only its part.
func TestCostsOfManyTasks(t *testing.T) {
	const tasks = 2*topBatch + 10
	f := newCostFixture(t, shard.Format3)
	calls := make([]Call, tasks)
	for n := range calls {
		calls[n] = Call{Credential: "c", Agent: "a", Task: shard.NewTaskID(1, int64(n), 1), Nano: uint64(1 + n*7919%tasks)}
	}
	f.charge(calls...)
	f.restart()
	if f.UnwrittenCostRows() > 0 || len(f.spends.rows) > 0 {
		t.Error("rows are still in memory")
	}
	v, counted := f.Costs(), &rowCounter{Cold: f.cold}
	v.cold = counted
	total, err := v.Total(CostQuery{})
	if want := (CostUsage{Calls: tasks, Nano: tasks * (tasks + 1) / 2}); total != want || err != nil {
		t.Errorf("got %+v, %v; want %+v", total, err, want)
	}
	if rows, more, _ := v.Page(CostQuery{By: CostByTask}, &CostKey{Task: calls[tasks/2].Task}, 100); len(rows) != 100 || !more || counted.rows > 400 {
		t.Errorf("a total and a page of %d rows read %d", len(rows), counted.rows)
	}
	if top, err := v.Top(CostQuery{By: CostByTask}, 3); err != nil || len(top) != 3 || top[0].Nano != tasks || top[2].Nano != tasks-2 {
		t.Errorf("the most expensive tasks: %+v, %v", top, err)
	}
}

type rowCounter struct {
	shard.Cold
	rows int
}

func (c *rowCounter) Scan(from, to []byte, fn func(key, value []byte) bool) error {
	return c.Cold.Scan(from, to, func(key, value []byte) bool { c.rows++; return fn(key, value) })
}

func (f *controlFixture) describeCosts(by CostDimensions) string {
	var lines []string
	for k, u := range f.allCosts(CostQuery{By: by}, 2) {
		lines = append(lines, fmt.Sprintf("%d/%s/%t=%d", k.Task.Millis(), k.Agent, k.Remainder, u.Nano))
	}
	slices.Sort(lines)
	return strings.Join(lines, " ")
}

func TestExpiredCostDetailBecomesARemainder(t *testing.T) {
	f := newCostFixture(t, shard.Format3)
	for i, step := range []struct {
		day  int64
		want string
	}{
		{0, "1/a/false=1"},
		{CostTaskDays - 1, "1/a/false=1 2/a/false=10"},
		{CostTaskDays, "0/a/true=1 2/a/false=10 3/a/false=100"},
		{CostAgentDays, "0//true=1 0/a/true=110 4/a/false=1000"},
	} {
		f.at.TimeMillis = (firstCostDay + step.day) * dayMillis
		f.charge(Call{Agent: "a", Task: costTask(i + 1), Nano: uint64(math.Pow10(i))})
		for range 2 {
			if got := f.describeCosts(CostByTask | CostByAgent); got != step.want {
				t.Errorf("day %d: got %s, want %s", step.day, got, step.want)
			}
			f.restart()
		}
	}
	f.charge(Call{Millis: firstCostDay * dayMillis, Agent: "a", Task: costTask(1), Nano: 1}) // recorded late
	f.writeCheckpoint()
	if got := f.describeCosts(CostByAgent); got != "0//true=2 0/a/false=1110" {
		t.Errorf("by agent: %s", got)
	}
	var stored [numCostTiers]int
	_ = f.cold.Scan([]byte{rowCost}, []byte{rowCost + 1}, func(key, _ []byte) bool { stored[key[1]]++; return true })
	if stored != [numCostTiers]int{4, 3, 1} {
		t.Errorf("rows on disk by tier: %v", stored)
	}
}

func TestCostRowLimitExpiresTheOldestDay(t *testing.T) {
	f := newCostFixture(t, shard.Format3)
	f.costs.maxRows = 2
	for i, want := range []string{"1//false=1", "1//false=1 2//false=1", "0//true=1 2//false=1 3//false=1", "0//true=4", "0//true=5"} {
		f.at.TimeMillis = (firstCostDay + int64(min(i, 1))) * dayMillis
		f.charge(Call{Task: costTask(i + 1), Nano: 1})
		if f.writeCheckpoint(); f.describeCosts(CostByTask) != want {
			t.Errorf("call %d: got %s, want %s", i, f.describeCosts(CostByTask), want)
		}
	}
}

func TestCostsIncludeTheRowsOfFormat2(t *testing.T) {
	f := newCostFixture(t, shard.Format2)
	x := Call{Credential: "c", Agent: "a", Task: costTask(1), Nano: 5}
	f.want(shard.OK, &CallsMade{Node: 1, Number: 1, Calls: []Call{x}})
	f.want(shard.OK, &shard.Format{Version: shard.Format3})
	f.want(shard.OK, &CallsMade{Node: 1, Number: 2, Calls: []Call{x}})
	f.restart()
	if got := f.describeCosts(CostByTask | CostByAgent); got != "1/a/false=10" {
		t.Error(got)
	}
	x.Nano = math.MaxUint64
	if f.charge(x); f.describeCosts(0) != "0//false=18446744073709551615" {
		t.Errorf("the sum overflowed: %s", f.describeCosts(0))
	}
}
