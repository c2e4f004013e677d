package ledger

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/goldenfile"
	"github.com/quorate/quorate/ledger/internal/journal"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/internal/wire"
)

func fullRecord() *Record {
	return &Record{Shard: 3, Seq: 1 << 40, Index: 1<<40 + 1, TimeMillis: 1_790_000_000_000, Task: NewTaskID(3, 1_790_000_000_000, 5), Guarantee: AtLeastOnce,
		From: StateReady, To: StateFailed, Code: StaleLease, Epoch: 1 << 53, Attempt: 4, AssignedMillis: 1_790_000_000_001, StartedMillis: 1_790_000_000_002,
		Verb: VerbFail, Fleet: "fleet", Capability: "vet:go", Agent: "w1", Actor: "n1", StolenFrom: "n2", RequestDigest: [32]byte{1}, ResultDigest: [32]byte{31: 2}, Detail: "exit status 1"}
}

// fullRecord2 returns a record with every version 2 field set.
func fullRecord2() *Record {
	r := fullRecord()
	r.Approver, r.Session, r.FromLoad, r.ToLoad, r.ParamsDigest = "carol", "s1", 900, 100, [32]byte{7}
	r.Parent, r.VerifyTask, r.RollbackTask = NewTaskID(3, 1, 1), NewTaskID(3, 1, 2), NewTaskID(3, 1, 3)
	r.Classification, r.Regulations, r.Pack, r.Evidence = "personal", []string{"GDPR-17", "GDPR-20"}, "gdpr@3", "ticket 12"
	return r
}

// TestRecordsV1 checks that version 1 records still decode. Their encoding is a documented format.
func TestRecordsV1(t *testing.T) {
	now := map[string][]byte{"full": fullRecord().AppendV1(nil), "empty": (&Record{}).AppendV1(nil)}
	testRecords(t, "testdata/records_v1.txt", now, fullRecord())
}

// TestRecordsV2 checks that version 2 records still decode.
func TestRecordsV2(t *testing.T) {
	now := map[string][]byte{"full": fullRecord2().Append(nil), "empty": (&Record{}).Append(nil)}
	testRecords(t, "testdata/records_v2.txt", now, fullRecord2())
}

func testRecords(t *testing.T, path string, now map[string][]byte, full *Record) {
	goldenfile.Check(t, path, now, []string{"full", "empty"}, func(_ string, b []byte) ([]byte, error) {
		r, err := DecodeRecord(b)
		if err != nil {
			return nil, err
		}
		return ledgertest.AppendAs(b[0], r), nil
	})
	r, err := DecodeRecord(now["full"])
	if err != nil || !reflect.DeepEqual(r, full) {
		t.Errorf("%+v, %v", r, err)
	}
	for i := range now["full"] {
		if _, err := DecodeRecord(now["full"][:i]); !errors.Is(err, ErrMalformed) {
			t.Errorf("cut to %d bytes: %v", i, err)
		}
	}
	for at, word := range map[int]byte{0: 3, 45: 4, 46: byte(NumStates), 47: byte(NumStates), 48: byte(privateConstant("shard", "codeEnd"))} {
		b := bytes.Clone(now["full"])
		b[at] = word
		if _, err := DecodeRecord(b); !errors.Is(err, ErrMalformed) {
			t.Errorf("byte %d = %d: %v", at, word, err)
		}
	}
}

// TestRecordBounds checks that oversized fields are truncated on write and rejected on read, and
// that the maximum size constant is exact.
func TestRecordBounds(t *testing.T) {
	long := strings.Repeat("ä", 1<<14)
	r := fullRecord2()
	text := []*string{&r.Verb, &r.Fleet, &r.Capability, &r.Agent, &r.Actor, &r.Approver, &r.Session, &r.StolenFrom, &r.Classification, &r.Pack, &r.Evidence, &r.Detail}
	limits := []int{wire.MaxNameBytes, wire.MaxNameBytes, wire.MaxCapabilityBytes, wire.MaxNameBytes, wire.MaxNameBytes, wire.MaxNameBytes, wire.MaxNameBytes, wire.MaxNameBytes,
		wire.MaxClassificationBytes, wire.MaxPackBytes, wire.MaxEvidenceBytes, 2 * wire.MaxDetailBytes}
	for _, s := range text {
		*s = long
	}
	r.Epoch, r.Attempt, r.AssignedMillis, r.StartedMillis, r.FromLoad, r.ToLoad = 1<<64-1, 1<<32-1, -1<<63, -1<<63, 1<<32-1, 1<<32-1
	r.Regulations = make([]string, wire.MaxRegulations+1)
	for i := range r.Regulations {
		r.Regulations[i] = long
	}
	r.Token, r.Object, r.Origin = long, long, r.Parent
	r.Old = strings.Repeat("x ", wire.MaxValueBytes)
	r.New, r.Provenance = r.Old, r.Old
	regulations := r.Regulations
	journal.BoundRecord(r)
	if regulations[0] != long {
		t.Error("the caller's list was changed")
	}
	b := r.Append(nil)
	if got, err := DecodeRecord(b); err != nil || !reflect.DeepEqual(got, r) {
		t.Fatalf("bounded: %v", err)
	}
	if len(b) > MaxFormat4RecordBytes || len(b) < MaxFormat4RecordBytes-64 {
		t.Errorf("the largest record has %d bytes, but MaxFormat4RecordBytes is %d", len(b), MaxFormat4RecordBytes)
	}
	refused := func(what string, fits bool) {
		t.Helper()
		if _, err := DecodeRecord(r.Append(nil)); (err == nil) != fits {
			t.Errorf("%s: %v", what, err)
		}
	}
	for i, s := range text {
		*s = strings.Repeat("x", limits[i])
		refused("at the limit", true)
		*s += "x"
		refused("one over", false)
		*s = ""
	}
	r.Regulations = []string{strings.Repeat("x", wire.MaxRegulationBytes)}
	refused("regulation at the limit", true)
	r.Regulations[0] += "x"
	refused("regulation one over", false)
	r.Regulations = make([]string, wire.MaxRegulations)
	refused("regulations at the limit", true)
	r.Regulations = make([]string, wire.MaxRegulations+1)
	refused("regulations one over", false)
}

// TestRecordOneEncoding checks that present but empty fields and unknown mask bits are rejected.
func TestRecordOneEncoding(t *testing.T) {
	head := (&Record{}).Append(nil)[:wire.RecordFixedSize]
	with := func(b ...byte) []byte { return append(append(bytes.Clone(head), 0), b...) }
	for name, b := range map[string][]byte{
		"empty epoch": with(1, 0), "empty fleet": with(1<<4, 0), "unknown bit": with(0x80, 0x80, 0x80, 0x04),
		"empty loads": with(0x80, 0x10, 0, 0), "empty digest": append(with(0x80, 0x20), make([]byte, 32)...),
	} {
		if r, err := DecodeRecord(b); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %+v, %v", name, r, err)
		}
	}
}

func TestRedact(t *testing.T) {
	for in, want := range map[string]string{
		"approved by the owner":                            "approved by the owner",
		"lease_expired":                                    "lease_expired",
		"password=hunter2 was wrong":                       "password=[redacted] was wrong",
		`{"api_key": "abc def", "n": 1}`:                   `{"api_key": [redacted], "n": 1}`,
		"AWS_SECRET_ACCESS_KEY: abc/def+g":                 "AWS_SECRET_ACCESS_KEY: [redacted]",
		"Authorization: Bearer abcdefgh.ijkl":              "Authorization: Bearer [redacted]",
		"sent bearer abcdefghijkl to it":                   "sent bearer [redacted] to it",
		"https://bob:hunter2@example.org/x":                "https://bob:[redacted]example.org/x",
		"key ghp_0123456789abcdefghij leaked":              "key [redacted] leaked",
		"x -----BEGIN RSA PRIVATE KEY-----\nabc\n-----END": "x [redacted]",
	} {
		if got := Redact(in); got != want {
			t.Errorf("%q gives %q, want %q", in, got, want)
		}
	}
	var j ledgertest.MemJournal
	s := NewTasks(1, ledgertest.NewMemCold(), j.Append)
	apply := func(c Command) { s.Apply(At{Index: 1, TimeMillis: 1}, c.Append(nil), nil) }
	apply(&AuditFormat{Version: AuditFormatNow})
	id := NewTaskID(1, 1, 1)
	sp := testSpec()
	sp.Input, sp.Context, sp.Retry.MaxRetries = []byte(`"INPUT"`), []byte(`"CONTEXT"`), 0
	apply(submitOf(id, sp))
	apply(&Fail{ID: id, Agent: "w1", Epoch: 1, Error: "ERROR", Result: []byte(`"RESULT"`)})
	apply(&Retry{ID: id})
	apply(&Cancel{ID: id, Reason: "token=HUNTER2"})
	all := bytes.Join(j.Records, nil)
	for _, secret := range []string{"INPUT", "CONTEXT", "ERROR", "RESULT", "HUNTER2"} {
		if bytes.Contains(all, []byte(secret)) {
			t.Errorf("%s was not redacted from a record", secret)
		}
	}
	if len(j.Records) != 5 {
		t.Errorf("%d records", len(j.Records))
	}
}

func FuzzDecodeRecord(f *testing.F) {
	f.Add(fullRecord().AppendV1(nil))
	f.Add((&Record{}).AppendV1(nil))
	f.Add(fullRecord2().Append(nil))
	f.Add((&Record{}).Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := DecodeRecord(b)
		if err != nil {
			return
		}
		if again := ledgertest.AppendAs(b[0], r); !bytes.Equal(again, b) {
			t.Fatalf("two encodings\n%x\n%x", b, again)
		}
	})
}

// TestTerms checks that a record's index terms match its decoded fields.
func TestTerms(t *testing.T) {
	var terms Lookup
	for _, body := range [][]byte{fullRecord().AppendV1(nil), fullRecord2().Append(nil), (&Record{Verb: VerbNodeUp}).Append(nil)} {
		r, err := DecodeRecord(body)
		if err != nil {
			t.Fatal(err)
		}
		got := map[Field][]string{}
		if err := terms.Read(body); err != nil || terms.Millis != r.TimeMillis || terms.Task != r.Task {
			t.Fatal(terms, err)
		}
		EachName(terms.Names, func(f Field, v []byte) { got[f] = append(got[f], string(v)) })
		want := map[Field][]string{FieldVerb: {r.Verb}}
		if r.Fleet != "" {
			want[FieldFleet], want[FieldCapability], want[FieldAction], want[FieldAgent] = []string{r.Fleet}, []string{r.Capability}, []string{"vet"}, []string{r.Agent}
			want[FieldGuarantee] = []string{string([]byte{byte(r.Guarantee)})}
		}
		if r.Session != "" {
			want[FieldSession], want[FieldRegulation] = []string{r.Session}, r.Regulations
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got  %v\nwant %v", got, want)
		}
	}
	// Terms derived with the help of the previous record must match those read from the record
	// alone.
	rng := rand.New(rand.NewPCG(1, 2))
	same := 0
	for i := range uint64(20000) {
		r := &Record{Seq: i, TimeMillis: int64(i), Verb: []string{VerbSubmit, VerbComplete}[rng.IntN(8)/7], Fleet: "f", Capability: "vet:go", Agent: []string{"", "a", "ab"}[rng.IntN(15)/6],
			Epoch: rng.Uint64N(2) << rng.IntN(40), AssignedMillis: rng.Int64N(3) / 2 << rng.IntN(40), Detail: "words"}
		if rng.IntN(9) > 0 {
			r.Task, r.Guarantee = NewTaskID(1, int64(i), i), Guarantee(rng.IntN(9)/8)
		}
		if rng.IntN(9) == 0 {
			r.Regulations = []string{"GDPR-17", "GDPR-20"}[:1+rng.IntN(2)]
		}
		var alone Lookup
		body, before := r.Append(nil), string(terms.Names)
		if err := errors.Join(alone.Read(body), terms.Read(body)); err != nil || !bytes.Equal(alone.Names, terms.Names) || alone.Task != terms.Task || terms.Same && before != string(terms.Names) {
			t.Fatalf("%+v after %q: %q, alone %q: %v", r, before, terms.Names, alone.Names, err)
		}
		if terms.Same {
			same++
		}
	}
	if same < 500 {
		t.Errorf("%d records matched their predecessor", same)
	}
}
