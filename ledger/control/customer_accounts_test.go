package control

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// customerFixture is a control shard with the budget plans, which gives each customer of fleet app 100 tokens a day.
type customerFixture struct {
	*Control
	tb testing.TB
	at shard.At
}

func newCustomerFixture(tb testing.TB) *customerFixture {
	f := &customerFixture{Control: NewControl(ledgertest.NewMemCold(), func([]byte) {}), tb: tb, at: shard.At{TimeMillis: 1000}}
	f.expect(shard.OK, &shard.Format{Version: shard.Format9})
	f.expect(shard.OK, &ClusterInit{Name: "q", Shards: 2, Members: []shard.Node{{RaftID: 1, NodeID: "n1"}, {RaftID: 2, NodeID: "n2"}}})
	f.expect(shard.OK, &BudgetPutExtended{Budget{Name: "plans", Fleet: "app", Limits: [NumMeters]uint64{MeterTokens: 100}, Extension: BudgetExtension{EachCustomer: true}}})
	return f
}

func (f *customerFixture) expect(want shard.Code, c shard.Command) {
	f.tb.Helper()
	f.at.Index++
	if o, _ := f.Apply(f.at, c.Append(nil), nil); o.Code != want {
		f.tb.Fatalf("%T: got %+v, want %s", c, o, want)
	}
}

func numberedAccount(i int) AccountID {
	return CustomerAccount("plans", MeterTokens, fmt.Sprintf("cus_%014d", i))
}

// openAccounts charges the first customers, and gives node 1 a share of each account.
func (f *customerFixture) openAccounts(count int) {
	for first := 0; first < count; first += 1 << 12 {
		batch := &Spending{Node: 1, Number: f.at.Index}
		for i := first; i < min(first+1<<12, count); i++ {
			batch.Updates = append(batch.Updates, ShareUpdate{AccountID: numberedAccount(i), Spent: 1, Need: 1})
		}
		f.expect(shard.OK, batch)
		f.Freeze()
	}
}

func TestFullBudgetRefusesOnlyNewCustomers(t *testing.T) {
	f := newCustomerFixture(t)
	f.openAccounts(MaxCustomerAccounts + 1)
	otherLimit := numberedAccount(0)
	otherLimit.Meter = MeterCalls
	for id, want := range map[AccountID]bool{numberedAccount(MaxCustomerAccounts): false, numberedAccount(7): true, otherLimit: true,
		CustomerAccount("plans", MeterTokens, ""): true, CustomerAccount("other", MeterTokens, "new"): true} {
		if got := f.HasRoomFor(id); got != want {
			t.Errorf("HasRoomFor(%q) is %t, want %t", id.rowKey(), got, want)
		}
	}
	if allocations := testing.AllocsPerRun(1, func() { f.Digest() }); allocations > 100 {
		t.Errorf("a digest makes %.0f allocations, want at most 100", allocations)
	}
	f.expect(shard.OK, &AccountsDelete{IdleSince: f.at.TimeMillis, Accounts: []AccountID{numberedAccount(7)}})
	if !f.HasRoomFor(numberedAccount(MaxCustomerAccounts)) {
		t.Error("a deleted account has made no room")
	}
}

func TestOverridesAreLimited(t *testing.T) {
	f := newCustomerFixture(t)
	for i := range MaxOverrides {
		f.overrides.set(&Override{Limits: []MeterLimit{{MeterCalls, 1}}, name: overrideKey("plans", fmt.Sprint(i))})
	}
	limits := []MeterLimit{{MeterCalls, 2}}
	f.expect(shard.Invalid, &BudgetOverride{Budget: "plans", Customer: "new", Limits: limits})
	f.expect(shard.OK, &BudgetOverride{Budget: "plans", Customer: "7", Limits: limits})
	f.expect(shard.OK, &BudgetOverride{Budget: "plans", Customer: "7"})
	f.expect(shard.OK, &BudgetOverride{Budget: "plans", Customer: "new", Limits: limits})
}

func TestCustomerRowsAreInTheDigestAndInSnapshots(t *testing.T) {
	f := newCustomerFixture(t)
	f.openAccounts(1000)
	view, before := f.Customers(f.Budget("plans")), f.Digest()
	checkClone(t, f.Control)
	f.expect(shard.OK, &Spending{Node: 1, Number: f.at.Index, Updates: []ShareUpdate{{AccountID: numberedAccount(7), Spent: 1}}})
	if f.Digest() == before {
		t.Error("a charge has not changed the digest")
	}
	var spent uint64
	view.EachCurrent(f.at.TimeMillis, func(a *Account, _ uint64) { spent += a.Spent })
	if spent != 1000 {
		t.Errorf("the earlier snapshot has %d spent, want 1000", spent)
	}
}

func TestOverrideKeepsTheOwnerOfItsBudget(t *testing.T) {
	f := newCustomerFixture(t)
	platform, fleetAdmin := shard.Principal{Name: "ops", Level: shard.LevelPlatform}, shard.Principal{Name: "ann", Fleet: "app", Level: shard.LevelFleet}
	put := &BudgetPutExtended{*f.Budget("plans")}
	override := func(calls uint64) shard.Command {
		return &BudgetOverride{Budget: "plans", Customer: "a", Limits: []MeterLimit{{MeterCalls, calls}}}
	}
	managed := func(c shard.Command) shard.Command { return &FleetManaged{Fleet: "app", Change: c.Append(nil)} }
	f.expect(shard.OK, &shard.Attributed{By: platform, Command: put})
	f.expect(shard.NotOwner, &shard.Attributed{By: fleetAdmin, Command: managed(override(1))})
	f.expect(shard.OK, &shard.Attributed{By: platform, Command: managed(put)})
	f.expect(shard.OK, &shard.Attributed{By: fleetAdmin, Command: managed(override(2))})
	if owner := f.OwnershipOf(ObjectIn(TableBudgets, "plans")); owner.Writer.Name != "ops" {
		t.Errorf("the budget's writer is %q, want ops", owner.Writer.Name)
	}
}

const benchmarkAccounts = 200_000

func heapBytes() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// BenchmarkCustomerAccounts reports the costs of 200,000 accounts that each have a share.
func BenchmarkCustomerAccounts(b *testing.B) {
	f, before := newCustomerFixture(b), heapBytes()
	f.openAccounts(benchmarkAccounts)
	mebibytes := (heapBytes() - before) / (1 << 20)
	b.Run("digest", func(b *testing.B) {
		for b.Loop() {
			f.Digest()
		}
		b.ReportMetric(mebibytes, "heap-MiB")
	})
	b.Run("snapshot", func(b *testing.B) { // the part of a read that holds the lock
		for b.Loop() {
			f.Customers(f.Budget("plans"))
		}
	})
}
