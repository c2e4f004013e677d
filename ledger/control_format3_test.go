package ledger

import (
	"crypto/sha256"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

func fullResourceAndTallyCommands() []Command {
	id := ResourceID{"schedule", "fleet", "nightly"}
	tallies := []Tally{{"w1", Counts{1, 2, 3, 4, 5, 1}, 6, 7, []DayScore{{20_000, 600}},
		[]Evidence{{"vet:go", "v1", 8, 9, 10, 11, []RecentResult{{10, true, ResultBad}, {12, false, ResultGood}}, 0, 0, 0}}, 13, "fleet", Membership{}}}
	return []Command{
		&ResourcePut{id, 7, 8, []byte(`{}`), true, "sha256:01", []byte{1}, "ann"},
		&ResourceDelete{id, AnyRevision, "ann"},
		&ReportIssued{[32]byte{1}, "eu", "ann", "n1"},
		&BackupReport{"succeeded/n1", 7, []byte(`{}`), "ann", true, "a.qbk"},
		&TalliesImport{tallies, 1_790_000_000_000, []uint64{0, 9}},
		&TalliesAdd{1, 9, 12, tallies, []ResultLog{{"w1", "vet:go", "v1", []Results{{ResultGood, 10, 2}, {ResultWrong, 9, 1}}}}},
		&JudgeResult{NewTaskID(1, 2, 3), ResultVerdict{true, "sha256:01"}, "ann", "checked"},
		&FleetAutonomyEvidence{"fleet", 800, 20, "ann"},
		&ScoresPut{tallies},
		&AgentOwner{"w1", "fleet", "ann"},
		&ScheduleAdvance{ScheduleCursor{"fleet", "nightly", 3, true, []byte(`{}`)}, 2, []string{"missed"}, []byte{1, 1}},
	}
}

// controlFixture is a control shard of a cluster with one task shard.
type controlFixture struct {
	*Control
	t   *testing.T
	at  At
	log memJournal
}

func newControlFixture(t *testing.T, format uint8) *controlFixture {
	f := &controlFixture{t: t}
	f.Control = NewControl(newMemCold(), f.log.append)
	f.want(OK, &ClusterInit{Name: "q", Shards: 2})
	f.want(OK, &Format{Version: format})
	return f
}

// want applies a command and checks its code. A rejection must change nothing.
func (f *controlFixture) want(code Code, x Command) Outcome {
	f.t.Helper()
	f.at.Index++
	f.Changed()
	o, _ := f.Apply(f.at, x.Append(nil), nil)
	if o.Code != code || code != OK && f.Changed() != 0 {
		f.t.Fatalf("%T: got %+v, want %v", x, o, code)
	}
	return o
}

func (f *controlFixture) restart() {
	f.t.Helper()
	before := f.Digest()
	puts, deletes, meta := f.Freeze()
	f.cold.(*memCold).write(puts, deletes)
	if err := f.Restore(meta); err != nil || f.Digest() != before {
		f.t.Fatalf("the restored state differs: %v", err)
	}
}

func (f *controlFixture) lastRecord() *Record {
	all := checkChain(f.t, ControlShard, f.log.records, f.Head())
	return all[len(all)-1]
}

func TestPolicyVerbs(t *testing.T) {
	for verb, x := range map[string]Command{
		VerbFleetAutonomy:     &FleetAutonomy{Fleet: "f", Score: 600},
		VerbFleetRequirements: &FleetDemands{Fleet: "f", Only: "a"},
		VerbFleetReservations: &FleetReservations{Fleet: "f", Strict: true},
		VerbFleetRetention:    &FleetRetention{Fleet: "f"},
	} {
		for format, want := range map[uint8]string{Format2: VerbFleetRetention, Format3: verb} {
			f := newControlFixture(t, format)
			if f.want(OK, x); f.lastRecord().Verb != want {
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
	newControlFixture(t, Format2).want(UpgradeNotFinished, put(NoRevision, 1, "1"))
	f := newControlFixture(t, Format3)
	f.want(Exists, put(5, 1, "1"))
	first := f.want(OK, put(NoRevision, 1, "1")).Epoch
	if r := f.lastRecord(); r.Verb != VerbResourcePut || r.Detail != "reminder/nightly" || r.Fleet != "web" || r.Actor != "ann" || r.Seq != first {
		t.Errorf("record %+v", r)
	}
	f.restart()
	if retry, same := f.want(OK, put(NoRevision, 1, "1")), f.want(OK, put(first, 2, "1")); !retry.Replayed || retry != same || same.Epoch != first {
		t.Errorf("a retry: %+v, the same content: %+v", retry, same)
	}
	f.want(Exists, put(NoRevision, 2, "1"))
	second := f.want(OK, put(first, 3, "2")).Epoch
	f.want(Exists, put(first, 4, "3"))
	f.want(Exists, &ResourceDelete{id, first, ""})
	f.want(OK, &ResourceDelete{id, second, ""})
	f.want(NotFound, &ResourceDelete{id, AnyRevision, ""})
	if third := f.want(OK, put(AnyRevision, 5, "1")).Epoch; third <= second || len(f.Resources("reminder")) != 1 || len(f.Resources("remind")) != 0 {
		t.Errorf("revision %d after %d, resources %v", third, second, f.Resources(""))
	}
}

func TestResourceSecretBlocksRotation(t *testing.T) {
	f, id := newControlFixture(t, Format3), ResourceID{Kind: "k", Name: "n"}
	f.want(OK, &ResourcePut{ResourceID: id, JSON: []byte("1"), Key: "old", Sealed: []byte{1}})
	revision := f.want(OK, &ResourcePut{ResourceID: id, Expect: AnyRevision, JSON: []byte("2"), KeepSecret: true}).Epoch
	f.want(OK, &RekeyBegin{From: "old", To: "new"})
	f.want(OK, &RekeyStep{"new", RekeyUse})
	f.want(BadState, &RekeyStep{"new", RekeyDone})
	f.want(NotDue, &SecretReseal{id.SecretName(), sha256.Sum256([]byte{9}), "new", []byte{2}})
	f.want(OK, &SecretReseal{id.SecretName(), sha256.Sum256([]byte{1}), "new", []byte{2}})
	f.want(OK, &RekeyStep{"new", RekeyDone})
	f.want(BadState, &ResourcePut{ResourceID: id, Expect: AnyRevision, JSON: []byte("3"), Key: "old", Sealed: []byte{1}})
	if x := f.Resource(id); x.Key != "new" || x.Revision != revision {
		t.Errorf("%+v", x)
	}
}

func TestResourceLimits(t *testing.T) {
	f, id, one := newControlFixture(t, Format3), ResourceID{Kind: "k", Name: "n"}, []byte("1")
	for _, x := range []*ResourcePut{
		{ResourceID: id},
		{ResourceID: ResourceID{Kind: "k"}, JSON: one},
		{ResourceID: ResourceID{"k", "a\x00", "n"}, JSON: one},
		{ResourceID: ResourceID{"k", "", strings.Repeat("n", MaxResourceNameBytes+1)}, JSON: one},
		{ResourceID: id, JSON: make([]byte, MaxResourceBytes+1)},
		{ResourceID: id, JSON: one, Sealed: one},
		{ResourceID: id, JSON: one, Key: "k", Sealed: make([]byte, MaxResourceSecretBytes+1)},
	} {
		f.want(Invalid, x)
	}
	for i := range MaxResources {
		f.want(OK, &ResourcePut{ResourceID: ResourceID{"k", "", fmt.Sprint(i)}, JSON: one})
	}
	f.want(MailboxFull, &ResourcePut{ResourceID: id, JSON: one})
	f.want(OK, &ResourcePut{ResourceID: ResourceID{"k", "", "0"}, Expect: AnyRevision, JSON: []byte("2")})
	large := make([]byte, MaxResourceBytes)
	for i := range (MaxResourceTotalBytes - MaxResources*(resourceFixedBytes+1)) / (resourceFixedBytes + MaxResourceBytes) {
		f.want(OK, &ResourcePut{ResourceID: ResourceID{"k", "web", fmt.Sprint(i)}, JSON: large})
	}
	f.want(MailboxFull, &ResourcePut{ResourceID: ResourceID{"k", "web", "n"}, JSON: large})
}

func TestTallies(t *testing.T) {
	f := newControlFixture(t, Format3)
	failed := func(n uint64) []Tally {
		return []Tally{{Agent: "a", Counts: Counts{Failed: n}}, {Agent: "unregistered", Counts: Counts{Failed: n}}}
	}
	f.want(OK, &AgentRegister{ID: "a", Capabilities: []CapabilitySpec{{Action: "x", Target: "y"}}})
	f.want(NotDue, &TalliesAdd{1, 0, 5, failed(1), nil})
	f.want(Invalid, &TalliesImport{Upto: []uint64{0}})
	f.at.TimeMillis = 1000
	f.want(OK, &TalliesImport{Tallies: failed(10)})
	f.want(OK, &TalliesImport{Tallies: failed(20), Upto: []uint64{0, 5}})
	f.want(OK, &TalliesImport{Tallies: failed(30), Upto: []uint64{0, 6}}) // ignored
	f.want(OK, &TalliesAdd{1, 5, 9, failed(2), nil})
	f.want(NotDue, &TalliesAdd{1, 5, 9, failed(2), nil})
	f.want(Invalid, &TalliesAdd{2, 0, 9, failed(2), nil})
	f.at.TimeMillis = 4000
	f.want(OK, &AgentState{ID: "a", State: AgentOffline})
	f.want(Invalid, &TalliesAdd{1, 9, 1, failed(2), nil})
	f.want(OK, &TalliesAdd{1, 9, 1, nil, nil})
	f.want(OK, &TalliesAdd{1, 1, 2, failed(3), nil})
	var days []DayScore
	for day := range uint32(MaxScoreDays + 2) {
		days = append(days, DayScore{day, day})
		f.want(OK, &ScoresPut{[]Tally{{Agent: "a", Days: days}}})
	}
	f.restart()
	if got, _ := f.Tally("a", 9000); !reflect.DeepEqual(got, Tally{"a", Counts{Failed: 25}, 3000, 8000, days[2:], CountedEvidence(Counts{Failed: 20}, 1000), 0, "", Membership{}}) {
		t.Errorf("%+v", got)
	}
	if f.want(OK, &AgentDeregister{ID: "a"}); len(f.tallies.rows) != 1 || f.tallies.rows[0].LeftMillis != 4000 {
		t.Errorf("tallies after the agent left: %v", f.tallies.values())
	}
}

func TestRestoreEarnsNoUptime(t *testing.T) {
	f := newControlFixture(t, Format3)
	f.at.TimeMillis = 1000
	f.want(OK, &AgentRegister{ID: "a", Capabilities: []CapabilitySpec{{Action: "x", Target: "y"}}})
	f.want(OK, &TalliesImport{Upto: []uint64{0, 0}})
	f.at.TimeMillis = 3000
	f.want(OK, &TalliesAdd{1, 0, 1, nil, nil})
	f.at.TimeMillis = 1_000_000
	f.want(OK, &ClusterRestored{ClusterID: [16]byte{2}, From: [16]byte{1}, Name: "q", Shards: 2, EpochFloor: 9, Source: "backup",
		Members: []Node{{NodeID: "new", PeerAddr: "new:1", RaftID: 99}}})
	if got, _ := f.Tally("a", 1_000_500); got.UpMillis != 2500 || got.WatchedMillis != 2500 {
		t.Errorf("%+v", got)
	}
}
