package control

import (
	"crypto/sha256"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// controlFixture is a control shard of a cluster with one task shard.
type controlFixture struct {
	*Control
	t   *testing.T
	at  shard.At
	log ledgertest.MemJournal
}

func newControlFixture(t *testing.T, format uint8) *controlFixture {
	f := &controlFixture{t: t}
	f.Control = NewControl(ledgertest.NewMemCold(), f.log.Append)
	f.want(shard.OK, &ClusterInit{Name: "q", Shards: 2})
	f.want(shard.OK, &shard.Format{Version: format})
	return f
}

// want applies a command and checks its code. A rejection must change nothing.
func (f *controlFixture) want(code shard.Code, x shard.Command) shard.Outcome {
	f.t.Helper()
	f.at.Index++
	f.Changed()
	o, _ := f.Apply(f.at, x.Append(nil), nil)
	if o.Code != code || code != shard.OK && f.Changed() != 0 {
		f.t.Fatalf("%T: got %+v, want %v", x, o, code)
	}
	return o
}

func (f *controlFixture) restart() {
	f.t.Helper()
	before := f.Digest()
	puts, deletes, meta := f.Freeze()
	f.cold.(*ledgertest.MemCold).Write(puts, deletes)
	if err := f.Restore(meta); err != nil || f.Digest() != before {
		f.t.Fatalf("the restored state differs: %v", err)
	}
}

func (f *controlFixture) lastRecord() *shard.Record {
	all := ledgertest.CheckChain(f.t, shard.ControlShard, f.log.Records, f.Head())
	return all[len(all)-1]
}

func TestPolicyVerbs(t *testing.T) {
	for verb, x := range map[string]shard.Command{
		shard.VerbFleetAutonomy:     &FleetAutonomy{Fleet: "f", Score: 600},
		shard.VerbFleetRequirements: &FleetDemands{Fleet: "f", Only: "a"},
		shard.VerbFleetReservations: &FleetReservations{Fleet: "f", Strict: true},
		shard.VerbFleetRetention:    &FleetRetention{Fleet: "f"},
	} {
		for format, want := range map[uint8]string{shard.Format2: shard.VerbFleetRetention, shard.Format3: verb} {
			f := newControlFixture(t, format)
			if f.want(shard.OK, x); f.lastRecord().Verb != want {
				t.Errorf("%T in format %d: verb %s, want %s", x, format, f.lastRecord().Verb, want)
			}
		}
	}
}

func TestResourceCompareAndSwap(t *testing.T) {
	id := ResourceID{"reminder", "web", "nightly"}
	put := func(expect, request uint64, json string) *ResourcePut {
		return &ResourcePut{ResourceID: id, Expect: expect, Request: request, JSON: []byte(json), By: "ann"}
	}
	newControlFixture(t, shard.Format2).want(shard.UpgradeNotFinished, put(NoRevision, 1, "1"))
	f := newControlFixture(t, shard.Format3)
	f.want(shard.Exists, put(5, 1, "1"))
	first := f.want(shard.OK, put(NoRevision, 1, "1")).Epoch
	if r := f.lastRecord(); r.Verb != shard.VerbResourcePut || r.Detail != "reminder/nightly" || r.Fleet != "web" || r.Actor != "ann" || r.Seq != first {
		t.Errorf("record %+v", r)
	}
	f.restart()
	if retry, same := f.want(shard.OK, put(NoRevision, 1, "1")), f.want(shard.OK, put(first, 2, "1")); !retry.Replayed || retry != same || same.Epoch != first {
		t.Errorf("a retry: %+v, the same content: %+v", retry, same)
	}
	f.want(shard.Exists, put(NoRevision, 2, "1"))
	second := f.want(shard.OK, put(first, 3, "2")).Epoch
	f.want(shard.Exists, put(first, 4, "3"))
	f.want(shard.Exists, &ResourceDelete{id, first, ""})
	f.want(shard.OK, &ResourceDelete{id, second, ""})
	f.want(shard.NotFound, &ResourceDelete{id, AnyRevision, ""})
	if third := f.want(shard.OK, put(AnyRevision, 5, "1")).Epoch; third <= second || len(f.Resources("reminder")) != 1 || len(f.Resources("remind")) != 0 {
		t.Errorf("revision %d after %d, resources %v", third, second, f.Resources(""))
	}
}

func TestResourceSecretBlocksRotation(t *testing.T) {
	f, id := newControlFixture(t, shard.Format3), ResourceID{Kind: "k", Name: "n"}
	f.want(shard.OK, &ResourcePut{ResourceID: id, JSON: []byte("1"), Key: "old", Sealed: []byte{1}})
	revision := f.want(shard.OK, &ResourcePut{ResourceID: id, Expect: AnyRevision, JSON: []byte("2"), KeepSecret: true}).Epoch
	f.want(shard.OK, &RekeyBegin{From: "old", To: "new"})
	f.want(shard.OK, &RekeyStep{"new", RekeyUse})
	f.want(shard.BadState, &RekeyStep{"new", RekeyDone})
	f.want(shard.NotDue, &SecretReseal{id.SecretName(), sha256.Sum256([]byte{9}), "new", []byte{2}})
	f.want(shard.OK, &SecretReseal{id.SecretName(), sha256.Sum256([]byte{1}), "new", []byte{2}})
	f.want(shard.OK, &RekeyStep{"new", RekeyDone})
	f.want(shard.BadState, &ResourcePut{ResourceID: id, Expect: AnyRevision, JSON: []byte("3"), Key: "old", Sealed: []byte{1}})
	if x := f.Resource(id); x.Key != "new" || x.Revision != revision {
		t.Errorf("%+v", x)
	}
}

func TestResourceLimits(t *testing.T) {
	f, id, one := newControlFixture(t, shard.Format3), ResourceID{Kind: "k", Name: "n"}, []byte("1")
	for _, x := range []*ResourcePut{
		{ResourceID: id},
		{ResourceID: ResourceID{Kind: "k"}, JSON: one},
		{ResourceID: ResourceID{"k", "a\x00", "n"}, JSON: one},
		{ResourceID: ResourceID{"k", "", strings.Repeat("n", MaxResourceNameBytes+1)}, JSON: one},
		{ResourceID: id, JSON: make([]byte, MaxResourceBytes+1)},
		{ResourceID: id, JSON: one, Sealed: one},
		{ResourceID: id, JSON: one, Key: "k", Sealed: make([]byte, MaxResourceSecretBytes+1)},
	} {
		f.want(shard.Invalid, x)
	}
	for i := range MaxResources {
		f.want(shard.OK, &ResourcePut{ResourceID: ResourceID{"k", "", fmt.Sprint(i)}, JSON: one})
	}
	f.want(shard.MailboxFull, &ResourcePut{ResourceID: id, JSON: one})
	f.want(shard.OK, &ResourcePut{ResourceID: ResourceID{"k", "", "0"}, Expect: AnyRevision, JSON: []byte("2")})
	large := make([]byte, MaxResourceBytes)
	for i := range (MaxResourceTotalBytes - MaxResources*(resourceFixedBytes+1)) / (resourceFixedBytes + MaxResourceBytes) {
		f.want(shard.OK, &ResourcePut{ResourceID: ResourceID{"k", "web", fmt.Sprint(i)}, JSON: large})
	}
	f.want(shard.MailboxFull, &ResourcePut{ResourceID: ResourceID{"k", "web", "n"}, JSON: large})
}

func TestTallies(t *testing.T) {
	f := newControlFixture(t, shard.Format3)
	failed := func(n uint64) []Tally {
		return []Tally{{Agent: "a", Counts: Counts{Failed: n}}, {Agent: "unregistered", Counts: Counts{Failed: n}}}
	}
	f.want(shard.OK, &AgentRegister{ID: "a", Capabilities: []CapabilitySpec{{Action: "x", Target: "y"}}})
	f.want(shard.NotDue, &TalliesAdd{1, 0, 5, failed(1), nil})
	f.want(shard.Invalid, &TalliesImport{Upto: []uint64{0}})
	f.at.TimeMillis = 1000
	f.want(shard.OK, &TalliesImport{Tallies: failed(10)})
	f.want(shard.OK, &TalliesImport{Tallies: failed(20), Upto: []uint64{0, 5}})
	f.want(shard.OK, &TalliesImport{Tallies: failed(30), Upto: []uint64{0, 6}}) // ignored
	f.want(shard.OK, &TalliesAdd{1, 5, 9, failed(2), nil})
	f.want(shard.NotDue, &TalliesAdd{1, 5, 9, failed(2), nil})
	f.want(shard.Invalid, &TalliesAdd{2, 0, 9, failed(2), nil})
	f.at.TimeMillis = 4000
	f.want(shard.OK, &AgentState{ID: "a", State: AgentOffline})
	f.want(shard.Invalid, &TalliesAdd{1, 9, 1, failed(2), nil})
	f.want(shard.OK, &TalliesAdd{1, 9, 1, nil, nil})
	f.want(shard.OK, &TalliesAdd{1, 1, 2, failed(3), nil})
	var days []DayScore
	for day := range uint32(MaxScoreDays + 2) {
		days = append(days, DayScore{day, day})
		f.want(shard.OK, &ScoresPut{[]Tally{{Agent: "a", Days: days}}})
	}
	f.restart()
	if got, _ := f.Tally("a", 9000); !reflect.DeepEqual(got, Tally{"a", Counts{Failed: 25}, 3000, 8000, days[2:], CountedEvidence(Counts{Failed: 20}, 1000), 0, "", Membership{}}) {
		t.Errorf("%+v", got)
	}
	if f.want(shard.OK, &AgentDeregister{ID: "a"}); len(f.tallies.rows) != 1 || f.tallies.rows[0].LeftMillis != 4000 {
		t.Errorf("tallies after the agent left: %v", f.tallies.values())
	}
}

func TestRestoreEarnsNoUptime(t *testing.T) {
	f := newControlFixture(t, shard.Format3)
	f.at.TimeMillis = 1000
	f.want(shard.OK, &AgentRegister{ID: "a", Capabilities: []CapabilitySpec{{Action: "x", Target: "y"}}})
	f.want(shard.OK, &TalliesImport{Upto: []uint64{0, 0}})
	f.at.TimeMillis = 3000
	f.want(shard.OK, &TalliesAdd{1, 0, 1, nil, nil})
	f.at.TimeMillis = 1_000_000
	f.want(shard.OK, &shard.ClusterRestored{ClusterID: [16]byte{2}, From: [16]byte{1}, Name: "q", Shards: 2, EpochFloor: 9, Source: "backup",
		Members: []shard.Node{{NodeID: "new", PeerAddr: "new:1", RaftID: 99}}})
	if got, _ := f.Tally("a", 1_000_500); got.UpMillis != 2500 || got.WatchedMillis != 2500 {
		t.Errorf("%+v", got)
	}
}
