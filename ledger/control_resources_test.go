package ledger

import "testing"

func TestBackupReport(t *testing.T) {
	f := newControlFixture(t, Format3)
	done := &BackupReport{Name: "ok", Request: 1, JSON: []byte(`{"n":1}`), By: "ann", Detail: "a.qbk"}
	f.want(OK, done)
	first := f.lastRecord()
	if first.Verb != VerbBackup || first.Actor != "ann" || first.Detail != "a.qbk" {
		t.Errorf("record %+v", first)
	}
	if f.want(OK, done); f.lastRecord().Seq != first.Seq {
		t.Error("a retry wrote a second record")
	}
	f.want(OK, &BackupReport{Name: "failed", Request: 2, JSON: []byte(`{"n":2}`), Failed: true, Detail: "disk full"})
	if r := f.lastRecord(); r.Verb != VerbBackupFailed || len(f.Resources(BackupResource)) != 2 {
		t.Errorf("record %+v, %d resources", r, len(f.Resources(BackupResource)))
	}
}
