package control

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

func totals(list []Evidence) (good, bad uint64) {
	for _, e := range list {
		good, bad = good+e.Good, bad+e.Bad
	}
	return good / ResultWeight, bad / ResultWeight
}

func TestEvidenceFades(t *testing.T) {
	list := AddResults(nil, "a:b", "v1", Results{ResultBad, 5, 100})
	for days, want := range map[int64]uint64{0: 100, 1: 97, EvidenceHalfLifeDays: 49, 3 * EvidenceHalfLifeDays: 12, 100_000: 0} {
		if got := list[0].At(5+days*dayMillis+dayMillis-1).Bad / ResultWeight; got != want {
			t.Errorf("100 results weigh %d after %d days, want %d", got, days, want)
		}
	}
	for i := range int64(4 * EvidenceWindow) {
		list = AddResults(list, "a:b", "v1", Results{ResultGood, 6 + i, 1})
	}
	if e := list[0]; e.Good+e.Bad != EvidenceWindow*ResultWeight || e.Bad > 5*ResultWeight || len(e.Recent) != MaxRecentResults {
		t.Errorf("%+v", e)
	}
}

func TestWrongAnswerGoesToItsVersion(t *testing.T) {
	var list []Evidence
	for i := range int64(100) {
		list = AddResults(list, "a:b", fmt.Sprint("v", i/50), Results{ResultGood, i, 1})
	}
	for _, millis := range []int64{3, 48} {
		list = AddResults(list, "a:b", "v1", Results{ResultWrong, millis, 1})
	}
	if old := list[0]; old.Good != 48*ResultWeight || old.Bad != 2*ResultWeight || old.Recent[MaxRecentResults-2].Kind != ResultBad || list[1].Bad != 0 {
		t.Errorf("%+v", list)
	}
}

// Many targets, actions and versions neither grow the evidence nor bury a failure.
func TestEvidenceIsPooled(t *testing.T) {
	for name, subject := range map[string]func(i int64) (string, string){
		"targets":  func(i int64) (string, string) { return fmt.Sprint("review:", i), "v" },
		"actions":  func(i int64) (string, string) { return fmt.Sprint(i, ":x"), "v" },
		"versions": func(i int64) (string, string) { return "review:x", fmt.Sprint(i) },
	} {
		list := AddResults(nil, "deploy:prod", "v", Results{ResultBad, 0, 3})
		for i := range int64(400) {
			capability, version := subject(i)
			list = AddResults(list, capability, version, Results{ResultGood, i, 1})
		}
		if good, bad := totals(list); len(list) > MaxEvidence || good != 400 || bad != 3 || findEvidence(list, "deploy:prod", "v") < 0 {
			t.Errorf("%s: %d entries with %d good and %d bad results", name, len(list), good, bad)
		}
	}
}

func TestEvidenceOutlivesRegistration(t *testing.T) {
	f := newControlFixture(t, shard.Format3)
	f.at.TimeMillis = 1000
	register := func(owner string) {
		f.want(shard.OK, &AgentOwner{Agent: "a", Fleet: owner})
		f.want(shard.OK, &AgentRegister{ID: "a", Capabilities: []CapabilitySpec{{Action: "x", Target: "y"}}})
	}
	f.want(shard.OK, &TalliesImport{Upto: []uint64{0, 0}})
	register("web")
	f.want(shard.OK, &AgentDeregister{ID: "a"})
	batch := &TalliesAdd{1, 0, 1, []Tally{{Agent: "a", Counts: Counts{Failed: 3}}}, []ResultLog{{"a", "x:y", "v", []Results{{ResultBad, 900, 3}}}}}
	f.want(shard.OK, batch) // arrives after the agent has left
	f.want(shard.NotDue, batch)
	f.restart()
	register("web")
	want := AddResults(nil, "x:y", "v", Results{ResultBad, 900, 3})
	if got, _ := f.Tally("a", 1000); got.Failed != 3 || got.LeftMillis != 0 || !reflect.DeepEqual(got.Evidence, want) {
		t.Errorf("%+v", got)
	}
	f.want(shard.OK, &AgentDeregister{ID: "a"})
	if register("shop"); f.StoredTally("a") != nil {
		t.Error("another fleet's agent inherited the record")
	}
}

func TestDepartedAgentsAreLimited(t *testing.T) {
	f := newControlFixture(t, shard.Format3)
	f.want(shard.OK, &TalliesImport{Upto: []uint64{0, 0}})
	f.tallies.limit = 8
	for i := range uint64(40) {
		id := fmt.Sprint(i)
		f.at.TimeMillis++
		f.want(shard.OK, &AgentRegister{ID: id, Capabilities: []CapabilitySpec{{Action: "x", Target: "y"}}})
		if i == 0 {
			f.want(shard.OK, &TalliesAdd{1, 0, 1, []Tally{{Agent: id, Counts: Counts{Failed: 1}}}, nil})
		}
		f.want(shard.OK, &AgentDeregister{ID: id})
	}
	if len(f.tallies.rows) > 8 || f.StoredTally("0") == nil || f.StoredTally("39") == nil {
		t.Errorf("%+v", f.tallies.values())
	}
}

func TestAutonomyWithEvidence(t *testing.T) {
	newControlFixture(t, shard.Format2).want(shard.UpgradeNotFinished, &FleetAutonomyEvidence{"f", 800, 20, ""})
	f := newControlFixture(t, shard.Format3)
	f.want(shard.Invalid, &FleetAutonomyEvidence{"f", 800, MaxMinEvidence + 1, ""})
	f.want(shard.OK, &FleetAutonomy{Fleet: "f", Score: 800})
	f.want(shard.OK, &FleetAutonomyEvidence{"f", 800, 20, ""})
	if f.restart(); f.Autonomies()[0].MinEvidence != 20 {
		t.Errorf("%+v", f.Autonomies())
	}
}

func TestDeploymentRowsRoundTrip(t *testing.T) {
	tally := Tally{Agent: "a", Last: Membership{"f/n", "token", "v"}}
	for _, kind := range []ResultKind{ResultGood, ResultJudged, ResultRejected, ResultDeclined} {
		tally.Evidence = AddResults(tally.Evidence, "x:y", "v", Results{kind, 1, 1})
	}
	var gotTally Tally
	gotTally.read(new(wire.NewReader(tally.append(nil))))
	if !reflect.DeepEqual(gotTally, tally) || tally.Evidence[0].Wrong != 2*ResultWeight {
		t.Errorf("%+v, want %+v", gotTally, tally)
	}
	certificate := Certificate{Agent: "a", Tier: TierReady, Tested: &TestedVersion{Version: "v"}, Subject: "f/n v"}
	var got Certificate
	got.read(new(wire.NewReader(certificate.append(nil))))
	if !reflect.DeepEqual(got, certificate) {
		t.Errorf("%+v, want %+v", got, certificate)
	}
}
