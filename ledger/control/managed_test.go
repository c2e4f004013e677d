package control

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

func budgetOf(name, fleet string) *BudgetPut {
	return &BudgetPut{Budget{Name: name, Fleet: fleet, Limits: [NumMeters]uint64{MeterCalls: 1}}}
}

func byFleet(fleet string, c shard.Command) shard.Command {
	return &FleetManaged{fleet, true, c.Append(nil)}
}

func TestFleetChangesOnlyWhatItManages(t *testing.T) {
	newControlFixture(t, shard.Format2).want(shard.UpgradeNotFinished, byFleet("web", budgetOf("own", "web")))

	f := newControlFixture(t, shard.Format3)
	credential := Credential{Name: "own", Origin: "https://a.example", Header: "K: @-", Fleet: "web", Key: "k", Sealed: []byte{1}}
	f.want(shard.OK, budgetOf("cap", "web"))
	f.want(shard.OK, byFleet("web", budgetOf("own", "web")))
	f.want(shard.OK, byFleet("web", &CredentialUpdate{Credential: credential}))
	f.want(shard.OK, byFleet("web", &OutletPut{Outlet{Name: "webhook/own", Fleet: "web", About: []byte("{}")}}))
	f.restart()
	for _, c := range []shard.Command{
		byFleet("web", budgetOf("cap", "web")), byFleet("web", &BudgetRemove{Name: "cap"}),
		byFleet("pay", budgetOf("own", "pay")), byFleet("pay", &BudgetRemove{Name: "own"}), byFleet("pay", &CredentialRemove{Name: "own"}),
		byFleet("pay", &OutletPut{Outlet{Name: "webhook/own", Fleet: "pay", About: []byte("{}")}}), byFleet("pay", &OutletRemove{Name: "webhook/own"}),
	} {
		f.want(shard.Exists, c)
	}
	for _, c := range []shard.Command{byFleet("web", budgetOf("new", "pay")), byFleet("", budgetOf("new", "")), byFleet("web", &TokenRemove{}), &FleetManaged{Fleet: "web"}} {
		f.want(shard.Invalid, c)
	}

	// A cluster administrator takes objects over, and gives one back, without changing anything else.
	f.want(shard.OK, budgetOf("own", "web"))
	if r := f.lastRecord(); r.Verb != shard.VerbBudgetPut || r.Detail != "own: managed by the cluster's administrators" {
		t.Errorf("got %+v", r)
	}
	f.want(shard.OK, &CredentialPut{credential})
	f.want(shard.Exists, byFleet("web", &BudgetRemove{Name: "own"}))
	f.want(shard.Exists, byFleet("web", &CredentialRemove{Name: "own"}))
	f.want(shard.OK, &FleetManaged{Fleet: "web", Change: budgetOf("own", "web").Append(nil)})
	f.want(shard.OK, byFleet("web", &BudgetRemove{Name: "own"}))
	if len(f.managers.rows) != 0 {
		t.Errorf("%d managers outlived their objects", len(f.managers.rows))
	}
}

func TestFleetManagedLimit(t *testing.T) {
	f := newControlFixture(t, shard.Format3)
	for i := range MaxFleetManaged {
		f.want(shard.OK, byFleet("web", budgetOf(fmt.Sprint(i), "web")))
	}
	f.want(shard.Invalid, byFleet("web", budgetOf("more", "web")))
	f.want(shard.OK, byFleet("web", budgetOf("0", "web")))
	f.want(shard.OK, byFleet("pay", budgetOf("more", "pay")))
}

func TestEqualNamesInTwoFleetsAreChargedSeparately(t *testing.T) {
	for format, want := range map[uint8]string{shard.Format2: "web 111,", shard.Format3: "web 1,pay 110,"} {
		f := newControlFixture(t, format)
		f.want(shard.OK, &NodeUp{RaftID: 1, NodeID: "n1", PeerAddr: "a:1"})
		for i, x := range []Call{{Fleet: "web", In: 1}, {Fleet: "pay", In: 10}, {Fleet: "pay", In: 100}} {
			x.Credential, x.Agent = "models", "ci"
			f.want(shard.OK, &CallsMade{Node: 1, Number: uint64(i + 1), Calls: []Call{x}})
			f.restart()
		}
		got := ""
		for _, s := range f.Spends() {
			got += fmt.Sprintf("%s %d,", s.Fleet, s.In)
		}
		if got != want {
			t.Errorf("format %d: got %s, want %s", format, got, want)
		}
	}
}
