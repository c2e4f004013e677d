package task

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

// newIdleKeys returns a shard of format 5 with keys that have only a state.
func newIdleKeys(t *testing.T, count int) *keyWorld {
	w := newKeyWorld(t, 1)
	for i := range count {
		w.ref.Key = fmt.Sprint("user-", i)
		w.send("1")
		w.complete("1 ")
	}
	w.evictAll()
	return w
}

func (w *keyWorld) purgeOfKeys() *PurgeTaskRows {
	rows, _, err := w.shards[1].FleetRows(w.ref.Fleet, "key", KeyHash{})
	return &PurgeTaskRows{Fleet: w.ref.Fleet, Kind: "key", Rows: must(rows, err)}
}

func TestLatePurgeSparesTheNextTenant(t *testing.T) {
	w := newIdleKeys(t, 1)
	purge := w.purgeOfKeys()
	w.want(shard.UpgradeNotFinished, purge)
	w.do(&shard.Format{Version: shard.Format6})
	w.want(shard.Invalid, &PurgeTaskRows{Fleet: purge.Fleet, Kind: "open_task"})
	w.want(shard.Invalid, &PurgeTaskRows{Fleet: purge.Fleet, Kind: "key", Rows: make([]FleetRow, MaxPurgedRows+1)})
	w.equal("a purge of another fleet deletes nothing", w.do(&PurgeTaskRows{Fleet: "other", Kind: "key", Rows: purge.Rows}).Replayed, true)
	w.do(purge)
	w.checkNothingLeft()

	w.send("2")
	w.complete("2 ")
	w.do(purge)
	w.equal("the next tenant's state", string(w.key().State), "2 ")
}

func TestRepairCountsKeysThatLeaveNoTrace(t *testing.T) {
	w := newIdleKeys(t, 8)
	s, cold := w.shards[1], w.colds[1]
	w.checkpoint(1)
	if err := s.Restore(s.appendMeta(nil)); err != nil { // the metadata of format 5 has no counts
		t.Fatal(err)
	}
	w.do(&shard.Format{Version: shard.Format6})
	puts, deletes, meta := s.Freeze()
	cold.Write(puts, deletes)
	w.equal("lost rows of an intact checkpoint", loadRepaired(t, s, cold, meta).LostRows, "map[]")
	for row := range cold.Rows {
		if row[0] == prefixKeyHead || row[0] == prefixKeyState {
			cold.Write(nil, [][]byte{[]byte(row)})
		}
	}
	fix := loadRepaired(t, s, cold, meta)
	w.equal("lost rows", fix.LostRows, "map[key_state:8]")
	w.equal("lost rows in the next repair", loadRepaired(t, s, cold, fix.Meta).LostRows, "map[]")
}

func TestPurgeFenceSurvivesARestartAndExpires(t *testing.T) {
	p := newReplica(t)
	now := int64(1_790_000_000_000)
	var index, children uint64
	apply := func(want shard.Code, c shard.Command) {
		t.Helper()
		index++
		if o, _ := p.s.Apply(shard.At{Index: index, Term: 1, TimeMillis: now}, c.Append(nil), nil); o.Code != want {
			t.Fatalf("%T has the outcome %+v, want %v", c, o, want)
		}
	}
	spawn := func(fleet string, parentMillis, childMillis int64) *Spawn {
		spec := testSpec()
		spec.Fleet = fleet
		children++
		child := submitOf(shard.NewTaskID(1, childMillis, children), spec)
		return &Spawn{StepRef: StepRef{shard.NewTaskID(2, parentMillis, 1), "child", 1}, Task: child.Append(nil)}
	}
	newest := now - 2
	fence := &FencePurge{Fleet: "shop", NewestMillis: newest}
	apply(shard.UpgradeNotFinished, fence)
	apply(shard.OK, &shard.AuditFormat{Version: shard.AuditFormatNow})
	apply(shard.OK, &shard.Format{Version: shard.Format9})
	apply(shard.Invalid, &FencePurge{})
	apply(shard.OK, fence)
	apply(shard.OK, &FencePurge{Fleet: "shop", NewestMillis: now - 5})
	apply(shard.OK, &FencePurge{Fleet: "another", NewestMillis: now - 5})
	puts, deletes, meta := p.s.Freeze()
	p.cold.Write(puts, deletes)
	if err := p.s.Restore(meta); err != nil {
		t.Fatal(err)
	}

	late := spawn("shop", newest, now)
	apply(shard.OK, spawn("neighbor", newest, now))
	apply(shard.OK, spawn("shop", newest+1, now)) // the next tenant's clock is behind
	apply(shard.OK, spawn("shop", newest, now+1)) // a workflow has survived an interrupted purge, and is retried
	now += PurgeFenceMillis - 1
	apply(shard.NotDue, late)
	now++
	apply(shard.OK, late)
	apply(shard.OK, fence)
	if len(p.s.purgeFences) != 1 {
		t.Errorf("the shard keeps %d fences, want only the new one", len(p.s.purgeFences))
	}
}
