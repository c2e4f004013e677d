package ledger

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/internal/wire"
)

// recorder applies commands to a state machine, and returns the records that they write.
type recorder struct {
	t       *testing.T
	journal *ledgertest.MemJournal
	apply   func(At, []byte) Outcome
	index   uint64
}

func (r *recorder) record(verb string, c Command) *Record {
	r.t.Helper()
	before := len(r.journal.Records)
	r.run(c)
	for _, b := range r.journal.Records[before:] {
		if x := must(DecodeRecord(b)); x.Verb == verb {
			return x
		}
	}
	r.t.Fatalf("%T wrote no record with the verb %s", c, verb)
	return nil
}

func (r *recorder) run(commands ...Command) {
	r.t.Helper()
	for _, c := range commands {
		r.index++
		if o := r.apply(At{Index: r.index, TimeMillis: 1000}, c.Append(nil)); o.Code != OK {
			r.t.Fatalf("%T: %+v, want it to succeed", c, o)
		}
	}
}

func (r *recorder) expectDetail(x *Record, want string) {
	r.t.Helper()
	if x.Detail != want {
		r.t.Errorf("%s: the detail is %q, want the released text %q", x.Verb, x.Detail, want)
	}
}

func TestDetailsOfTasksAreReadAsWritten(t *testing.T) {
	tasks, journal := newTestTasks(t, 1, ledgertest.NewMemCold())
	r := &recorder{t: t, journal: journal, apply: func(at At, c []byte) Outcome {
		o, _ := tasks.Apply(at, c, nil)
		return o
	}}
	id, spec := NewTaskID(1, 1000, 1), testSpec()
	spec.Retry.InitialDelayMillis = 0
	r.run(&AuditFormat{Version: AuditFormatNow}, &Format{Version: FormatNow},
		&Declare{ID: id, RequestHash: RequestHash(&spec), Spec: spec, Terms: Terms{Gate: []byte(`{"e":1}`)}})

	digest := sha256.Sum256([]byte("short"))
	refusal := r.record(VerbFail, &Judged{Complete: Complete{ID: id, Agent: "w1", Epoch: 5, Result: []byte("1")}, By: "schema", Reason: "short"})
	r.expectDetail(refusal, fmt.Sprintf("refused by schema, error sha256:%x", digest))
	if !IsRefusalDetail(refusal.Detail) {
		t.Errorf("%q is not read as a refusal", refusal.Detail)
	}
	var found [32]byte
	erased := wire.ReplaceErrorDigests(refusal.Detail, func(d [32]byte) [32]byte {
		found = d
		return [32]byte{}
	})
	if want := "refused by schema, " + ErrorDigestPrefix + strings.Repeat("0", 64); found != digest || erased != want {
		t.Errorf("replacing the digest %x gives %q, want %x and %q", found, erased, digest, want)
	}

	failure := r.record(VerbFail, &Fail{ID: id, Agent: "w1", Epoch: 6, Error: "refused by the provider"})
	if IsRefusalDetail(failure.Detail) {
		t.Errorf("an agent's own error, %q, is read as a refusal", failure.Detail)
	}

	loss := r.record(VerbClusterRestored, &ClusterRestored{ClusterID: [16]byte{1}, Name: "q", Source: "a salvaged log", Members: []Node{{NodeID: "n1", RaftID: 1}}})
	r.expectDetail(loss, "history after 1000 is lost: a salvaged log")
	if millis, ok := loss.LostSince(); millis != 1000 || !ok {
		t.Errorf("%q is read as a loss since %d (%t), want 1000", loss.Detail, millis, ok)
	}
}

func newControlRecorder(t *testing.T) (*Control, *recorder) {
	journal := new(ledgertest.MemJournal)
	control := NewControl(ledgertest.NewMemCold(), journal.Append)
	r := &recorder{t: t, journal: journal, apply: func(at At, c []byte) Outcome {
		o, _ := control.Apply(at, c, nil)
		return o
	}}
	r.run(&AuditFormat{Version: AuditFormatNow}, &Format{Version: FormatNow})
	return control, r
}

func TestDetailsOfSettingsAreReadAsWritten(t *testing.T) {
	_, r := newControlRecorder(t)
	put := r.record(VerbResourcePut, &ResourcePut{ResourceID: ResourceID{Kind: "limit", Name: "a/b"}, JSON: []byte("{}")})
	r.expectDetail(put, "limit/a/b")
	if got := ResourceKindInDetail(put.Detail); got != "limit" {
		t.Errorf("the kind in %q is %q, want limit", put.Detail, got)
	}

	r.run(&IdentityPut{Agent: "w1", Key: [32]byte{1}})
	state := r.record(VerbIdentityState, &IdentityState{Agent: "w1", Status: IdentityRevoked, Reason: "lost: a laptop"})
	r.expectDetail(state, "revoked: lost: a laptop")
	if got := IdentityStatusInDetail(state.Detail); got != "revoked" {
		t.Errorf("the status in %q is %q, want revoked", state.Detail, got)
	}
}

func TestDetailsOfCertificatesAreReadAsWritten(t *testing.T) {
	manifest := []byte(`{"version":"v2"}`)
	version := AgentVersion(manifest)
	for text, want := range map[string]wire.CertificateDetail{
		"ready until 3000":                                            {},
		"ready until 3000 with model m 1":                             {Model: "m 1"},
		"ready until 3000 for version " + version:                     {ForVersion: true, Version: version},
		"ready until 3000 for version " + version + " with model m-1": {ForVersion: true, Version: version, Model: "m-1"},
	} {
		control, r := newControlRecorder(t)
		r.run(&AgentRegister{ID: "w1", Manifest: manifest, Capabilities: []CapabilitySpec{{Action: "x", Target: "*"}}})
		agent, _ := control.Agent("w1")
		certify := Certify{Agent: "w1", Incarnation: agent.Incarnation, Tier: TierReady, Model: want.Model, LifeMillis: 2000}
		var command Command = &certify
		if want.ForVersion {
			command = &CertifyVersion{Certify: certify}
		}
		x := r.record(VerbCertify, command)
		r.expectDetail(x, text)
		want.Tier = "ready"
		want.EndMillis = 3000
		if got, ok := wire.ParseCertificateDetail(x.Detail); got != want || !ok {
			t.Errorf("%q is read as %+v (%t), want %+v", x.Detail, got, ok, want)
		}
	}
}

func TestChildStateErrorKeepsItsReleasedText(t *testing.T) {
	if !IsChildStateError("the child task is cancelled", "cancelled") {
		t.Error("the text that releases have stored is not recognized")
	}
	if IsChildStateError("too late", "cancelled") {
		t.Error("a cancellation's reason is taken for the child's state")
	}
}
