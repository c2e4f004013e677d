package control

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

func TestBackupReport(t *testing.T) {
	f := newControlFixture(t, shard.Format3)
	done := &BackupReport{Name: "ok", Request: 1, JSON: []byte(`{"n":1}`), By: "ann", Detail: "a.qbk"}
	f.want(shard.OK, done)
	first := f.lastRecord()
	if first.Verb != shard.VerbBackup || first.Actor != "ann" || first.Detail != "a.qbk" {
		t.Errorf("record %+v", first)
	}
	if f.want(shard.OK, done); f.lastRecord().Seq != first.Seq {
		t.Error("a retry wrote a second record")
	}
	f.want(shard.OK, &BackupReport{Name: "failed", Request: 2, JSON: []byte(`{"n":2}`), Failed: true, Detail: "disk full"})
	if r := f.lastRecord(); r.Verb != shard.VerbBackupFailed || len(f.Resources(BackupResource)) != 2 {
		t.Errorf("record %+v, %d resources", r, len(f.Resources(BackupResource)))
	}
}

// Schedules have their own space, and one fleet cannot take all of it.
func TestScheduleSpace(t *testing.T) {
	f, large := newControlFixture(t, shard.Format3), make([]byte, MaxResourceBytes-resourceFixedBytes)
	put := func(fleet, name int, json []byte) *ResourcePut {
		return &ResourcePut{ResourceID: ResourceID{ScheduleResource, fmt.Sprint(fleet), fmt.Sprint(name)}, JSON: json}
	}
	const fleets = MaxScheduleTotalBytes / MaxFleetScheduleBytes
	for fleet := range fleets {
		for name := range MaxFleetScheduleBytes / MaxResourceBytes {
			f.want(shard.OK, put(fleet, name, large))
		}
		f.want(shard.MailboxFull, put(fleet, -1, []byte("1")))
	}
	f.want(shard.MailboxFull, put(fleets, 0, []byte("1")))
	f.want(shard.OK, &ResourcePut{ResourceID: ResourceID{"fleet", "web", "record"}, JSON: large})

	f = newControlFixture(t, shard.Format3)
	for name := range MaxSchedules - 1 {
		f.resources.set(&Resource{ResourceID: ResourceID{ScheduleResource, "0", fmt.Sprintf("x%06d", name)}})
	}
	f.want(shard.OK, put(0, 1, []byte("1")))
	f.want(shard.MailboxFull, put(0, 2, []byte("1")))
}

func FuzzPinnedPacks(f *testing.F) {
	for _, s := range []string{`{"pinned_packs":["a@1", "b@2"]}`, `{"pinned_packs":[`, `"\ud83d"`} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if packs := pinnedPacks(&Resource{ResourceID: ResourceID{Kind: FleetResource}, JSON: b}); len(packs) > len(b)/2 {
			t.Errorf("%d packs in %d bytes", len(packs), len(b))
		}
	})
}
