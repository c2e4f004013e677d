package control

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

func TestMonthWindows(t *testing.T) {
	for month := range int64(12 * 450) {
		start := time.Date(1970, time.Month(month+1), 1, 0, 0, 0, 0, time.UTC).UnixMilli()
		m := MeterMonthNano
		if m.Window(start) != month || m.Window(start-1) != month-1 || m.End(month-1) != start {
			t.Fatalf("month %d starts at %d: got windows %d and %d, and the end %d", month, start, m.Window(start-1), m.Window(start), m.End(month-1))
		}
	}
}

// accountFixture is a control shard with two nodes and a budget of 100 tokens a day and one call at a time.
type accountFixture struct {
	*Control
	t       *testing.T
	cold    *ledgertest.MemCold
	at      shard.At
	records []byte
}

var tokensAccount, openAccount = AccountID{Budget: "b", Meter: MeterTokens}, AccountID{Budget: "b", Meter: MeterOpen}

func newAccountFixture(t *testing.T) *accountFixture {
	f := &accountFixture{t: t, cold: ledgertest.NewMemCold()}
	f.Control = NewControl(f.cold, func(b []byte) { f.records = append(f.records, b...) })
	f.apply(&shard.Format{Version: shard.Format3})
	f.apply(&ClusterInit{Name: "q", Shards: 2, Members: []shard.Node{{RaftID: 1, NodeID: "n1"}, {RaftID: 2, NodeID: "n2"}}})
	f.apply(&BudgetPutExtended{Budget{Name: "b", Limits: [NumMeters]uint64{MeterTokens: 100, MeterOpen: 1}, Extension: BudgetExtension{Limits: [4]uint64{3: 7}}}})
	return f
}

// apply applies a command, and checks that a checkpoint restores the resulting state.
func (f *accountFixture) apply(c shard.Command) {
	f.t.Helper()
	f.at.Index++
	if o, _ := f.Apply(f.at, c.Append(nil), nil); o.Code != shard.OK {
		f.t.Fatalf("%T: %+v", c, o)
	}
	before := f.Digest()
	puts, deletes, meta := f.Freeze()
	f.cold.Write(puts, deletes)
	if err := f.Restore(meta); err != nil || f.Digest() != before {
		f.t.Fatalf("%T: the restored state differs: %v", c, err)
	}
}

// update applies a share update and checks the node's new share.
func (f *accountFixture) update(node uint64, u ShareUpdate, want uint64) {
	f.t.Helper()
	f.apply(&Spending{Node: node, Number: f.at.Index, Updates: []ShareUpdate{u}})
	if a := f.Account(u.AccountID, u.Window, f.at.TimeMillis); a.Holder(node).Held != want {
		f.t.Fatalf("after %+v, node %d should hold %d: %+v", u, node, want, a)
	}
}

func TestAccountsChargeOnceAndGrantWithinTheLimit(t *testing.T) {
	f := newAccountFixture(t)
	f.apply(&BudgetDraw{Node: 1, Number: 1, Budget: "b", Meter: MeterTokens, More: 10}) // before the upgrade
	f.update(1, ShareUpdate{AccountID: tokensAccount, Need: 60, Spare: 10}, 70)
	f.update(2, ShareUpdate{AccountID: tokensAccount, Need: 60}, 20)
	f.update(2, ShareUpdate{AccountID: tokensAccount, Window: 1, Need: 60}, 0)
	batch := &Spending{Node: 1, Number: 100, Restart: RestartComplete, Updates: []ShareUpdate{{AccountID: tokensAccount, Spent: 55, Keep: 1000}},
		Calls: []Call{{Credential: "k", Method: "POST", Path: strings.Repeat("/p", 999), In: 55, Nano: 1_500_000_000, Model: "m", Estimated: true}}}
	f.apply(batch)
	f.apply(batch)
	f.apply(&Spending{Node: 2, Number: 100, Restart: RestartUnknown})
	if a := f.Accounts(f.Budget("b"), 0); len(a) != 1 || a[0].Spent != 65 || a[0].Lost != 20 || a[0].Held() != 0 {
		t.Errorf("%+v", a)
	}
	log := string(f.records)
	if strings.Count(log, "model m, cost 1.5, estimated") != 1 || !strings.Contains(log, "b: 80 % of 100 tokens a day are spent") {
		t.Errorf("records: %q", log)
	}
	f.apply(&AccountsDelete{IdleSince: -1, Accounts: []AccountID{tokensAccount}})
	if len(f.StoredAccounts("b")) != 1 {
		t.Error("an account that changed was deleted")
	}
	if f.apply(&BudgetRemove{Name: "b"}); len(f.StoredAccounts("b")) != 0 {
		t.Error("an account outlived its budget")
	}
}

func TestNodesTakeTurnsAtAnAccount(t *testing.T) {
	f, ask := newAccountFixture(t), ShareUpdate{AccountID: openAccount, Need: 5}
	f.update(1, ask, 1)
	f.update(2, ask, 0)
	f.update(1, ask, 1) // it was first in the queue
	f.update(1, ask, 0)
	f.update(2, ask, 1)
	f.at.TimeMillis += OpenShareMillis - 1
	f.update(1, ask, 0)
	f.at.TimeMillis++
	f.update(1, ask, 1)
}

func TestAccountLimit(t *testing.T) {
	f := newAccountFixture(t)
	for i := range MaxAccounts {
		id := AccountID{"b", MeterTaskNano, raftName(uint64(i))}
		f.accounts.rows = append(f.accounts.rows, &Account{AccountID: id, Spent: 1, name: id.rowKey()})
	}
	if f.HasRoomFor(tokensAccount) || !f.HasRoomFor(f.accounts.rows[9].AccountID) || !f.HasRoomFor(AccountID{Budget: "c", Meter: MeterTokens}) {
		t.Error("the limit must apply only to new accounts of the full budget")
	}
}

func TestChargesSettleOnceInTheirOwnWindow(t *testing.T) {
	f := newAccountFixture(t)
	f.apply(&shard.Format{Version: shard.Format4})
	f.at.TimeMillis = 1000
	call := Call{Millis: 1000, Credential: "k", Model: "m", In: 50, Estimated: true}
	f.apply(&Spending{Node: 1, Number: 1, Calls: []Call{call}, Updates: []ShareUpdate{{AccountID: tokensAccount, Spent: 50}},
		Charges: []Charge{{Pending: "/r", Accounts: []AccountID{tokensAccount}}}})
	id := f.Head().Seq
	expect := func(spent, total uint64) {
		t.Helper()
		rows, _, err := f.Costs().Page(CostQuery{By: CostByModel}, nil, 9)
		a := f.Account(tokensAccount, MeterTokens.Window(f.now), f.now)
		if err != nil || a.Spent != spent || len(rows) != 1 || rows[0].CostUsage != (CostUsage{Calls: 1, In: total}) {
			t.Errorf("%+v, %+v, %v", a, rows, err)
		}
	}
	f.apply(&ChargeAdjust{ID: id, Model: "m-1", In: 20, Settles: true})
	f.apply(&ChargeAdjust{ID: id, Model: "m-1", In: 30, Settles: true})
	expect(20, 20)
	f.at.TimeMillis += dayMillis
	f.apply(&ChargeAdjust{ID: id, Model: "m-1", In: 90})
	expect(0, 90)
}

func TestPendingChargesAreEvictedLast(t *testing.T) {
	f := newAccountFixture(t)
	f.apply(&shard.Format{Version: shard.Format4})
	for number := range uint64(MaxCharges/MaxCalls + 1) {
		batch := &Spending{Node: 1, Number: number + 1}
		for i := range uint64(MaxCalls) {
			batch.Calls, batch.Charges = append(batch.Calls, Call{Estimated: true}), append(batch.Charges, Charge{ID: i})
		}
		batch.Charges[0].Pending = fmt.Sprint(number)
		f.apply(batch)
	}
	if list := f.Charges(); len(list) != MaxCharges || list[0].Pending != "0" {
		t.Errorf("%d charges, starting with %+v", len(list), list[0])
	}
}
