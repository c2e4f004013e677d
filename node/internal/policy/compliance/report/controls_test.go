package report

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"golang.org/x/mod/sumdb/note"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/proof"
)

// signLog returns an export of the given records by shard, its checkpoint and the key.
func signLog(t *testing.T, shards ...[]ledger.Record) (export, checkpoint []byte, key string) {
	c := proof.Checkpoint{Version: 2, TimeMillis: month.UnixMilli() + 1000}
	for shard, records := range shards {
		lines := proof.Lines{Shard: uint32(shard)}
		for i := range records {
			r := &records[i]
			r.Shard, r.Seq, r.TimeMillis = lines.Shard, uint64(i+1), month.UnixMilli()
			export = lines.Append(export, r.Append(nil), r)
		}
		c.Shards = append(c.Shards, proof.Head{Shard: lines.Shard, Size: lines.Tree.Size, Root: lines.Tree.Root()})
	}
	private, key, err1 := note.GenerateKey(bytes.NewReader(make([]byte, 32)), "n1")
	signer, err2 := note.NewSigner(private)
	checkpoint, err3 := note.Sign(&note.Note{Text: c.Text()}, signer)
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	return append(header(t, checkpoint), export...), checkpoint, key
}

var lastYearsParent = ledger.NewTaskID(1, month.AddDate(-1, 0, 0).UnixMilli(), 1)

// childReport returns the report of fleet uk, which has one child task, and the options that verify it.
func childReport(t *testing.T, by Issuer, p ledger.Provenance, changes ...ledger.Record) (string, Options) {
	id := ledger.NewTaskID(1, month.UnixMilli(), 2)
	export, checkpoint, key := signLog(t, append(changes,
		ledger.Record{Verb: ledger.VerbFleetBind, Fleet: "uk", Detail: "own@1"},
		ledger.Record{Verb: ledger.VerbFleetAutonomy, Fleet: "*", Detail: "from 0.9"},
	), []ledger.Record{
		{Verb: ledger.VerbCompliance, Task: id, Fleet: "uk", Actor: "w1", Pack: "own@1", Regulations: []string{"Clause 1", "Own Code Clause 1"}},
		{Verb: ledger.VerbSubmit, Task: id, Fleet: "uk", Actor: "w1", To: ledger.StateAwaitingApproval, Parent: lastYearsParent, Provenance: string(p.Encode())},
	})
	var page strings.Builder
	c := Config{Fleet: "uk", From: month, To: month.AddDate(0, 1, 0), Proofs: 1, Checkpoint: checkpoint, Export: "log"}
	if _, err := Issue(&page, bytes.NewReader(export), c, by); err != nil {
		t.Fatal(err)
	}
	return page.String(), Options{Keys: []string{key}, Export: func(string) (*Export, error) {
		return &Export{ReadCloser: io.NopCloser(bytes.NewReader(export)), Checkpoint: checkpoint}, nil
	}}
}

func TestChildRow(t *testing.T) {
	page, o := childReport(t, Issuer{}, ledger.Provenance{Requesters: []string{"ann"}, Creators: []string{"carl"}})
	for _, want := range []string{"child of " + lastYearsParent.String(), "for ann", "created by carl", "Clause 1"} {
		if n := strings.Count(page, want); n != 1 {
			t.Errorf("%q appears %d times", want, n)
		}
	}
	if _, err := Verify(strings.NewReader(page), o); err != nil {
		t.Error(err)
	}
	o.RowsOnly = true
	if _, err := Verify(strings.NewReader(strings.Replace(page, "for ann", "for bob", 1)), o); err == nil {
		t.Error("a changed requester passes")
	}
}

func TestControlChanges(t *testing.T) {
	changes := []ledger.Record{
		{Verb: ledger.VerbResourcePut, Fleet: "uk", Detail: "fleet/uk", Object: "fleet/uk", Token: "0a0b", Old: `{"same":1,"weight":2}`, New: `{"same":1,"weight":3}`},
		{Verb: ledger.VerbResourceDelete, Fleet: "*", Detail: "pause/all", Object: "pause/all", Old: `{"truncat`},
		{Verb: ledger.VerbResourcePut, Fleet: "us", Detail: "fleet/us", Object: "fleet/us", Old: `{}`, New: `{}`},
		{Verb: ledger.VerbResourcePut, Detail: "backup/n1"},
		{Verb: ledger.VerbBudgetPut, Fleet: "payroll", Object: "budget/b", Old: `{"fleet_id":"uk"}`, New: `{"fleet_id":"payroll"}`},
		{Verb: ledger.VerbCredentialPut, Object: "credential/bank", New: `{"origin":"bank"}`},
	}
	for all, by := range map[bool]Issuer{true: {}, false: {Sees: func(fleet string) bool { return fleet == "uk" }}} {
		page, _ := childReport(t, by, ledger.Provenance{}, changes...)
		for s, want := range map[string]bool{"6 rule changes": true, "weight: 2 → 3": true, "0a0b": true, "pause/all deleted": true, "truncat → (unset)": true,
			"from 0.9": true, "budget/b changed": true, "same:": false, "fleet/us": false, "payroll": all, "bank": all} {
			if strings.Contains(page, text(s)) != want {
				t.Errorf("reader of all fleets: %v; %q: want %v", all, s, want)
			}
		}
	}
}

// The files are childReport's output in version 2.
func TestVersion2(t *testing.T) {
	_, o := childReport(t, Issuer{}, ledger.Provenance{})
	for _, name := range []string{"testdata/version2.html", "testdata/version2.signed.html"} {
		page, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if v, err := Verify(bytes.NewReader(page), o); err != nil || !v.Whole || v.Actions != 1 {
			t.Errorf("%s: %+v, %v", name, v, err)
		}
	}
}
