package task

import (
	"fmt"
	"maps"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// checkStoredBytes compares the totals with the tasks in memory and in the checkpoint.
func checkStoredBytes(t testing.TB, s *Tasks) {
	t.Helper()
	cold, ok := s.cold.(*ledgertest.MemCold)
	if !ok || !s.stored.known {
		return
	}
	want := map[string]int64{}
	for key, value := range cold.Rows {
		var w row
		if (key[0] == prefixEnded || key[0] == prefixOpen) && len(key) == rowKeySize && s.byID.find((*[16]byte)([]byte(key[1:]))) == 0 && w.decode(shard.TaskID{}, value) == nil {
			want[string(w.v.fleet)] += w.entry(s.names).counted
		}
	}
	heads, _, err := s.rowsBetween(payloadKey{prefixKeyHead}, payloadKey{prefixKeyHead + 1})
	for _, head := range must(heads, err) {
		if k := must(decodeKeyHead(KeyHash{}, head.stored)); k.counted > 0 {
			want[k.Fleet] += k.counted
		}
	}
	for _, chunk := range s.slab.chunks {
		for i := range chunk {
			if e := &chunk[i]; e.class != nil && !e.evicted() {
				want[e.class.fleet] += e.storedBytes()
			}
		}
	}
	if got := s.StoredBytes(); !maps.Equal(got, want) {
		t.Fatalf("stored bytes: %v, want %v", got, want)
	}
}

func TestStoredBytesSurviveUpgradeAndDeletions(t *testing.T) {
	for _, fleets := range []int{2, maxSavedFleets + 5} {
		cold := ledgertest.NewMemCold()
		s, _ := newTestTasks(t, 1, cold)
		apply := func(c shard.Command) {
			if o, _ := s.Apply(shard.At{Index: s.index + 1, Term: 1, TimeMillis: 1000}, c.Append(nil), nil); o.Code != shard.OK {
				t.Fatalf("%T: %+v", c, o)
			}
		}
		const unit = 10_000
		id := func(i int) shard.TaskID { return shard.NewTaskID(1, 1000, uint64(i)) }
		apply(&shard.Format{Version: shard.Format3})
		for i := range fleets + 3 {
			spec := testSpec()
			spec.Fleet, spec.Input = fmt.Sprint("f", max(i-3, 0)), make([]byte, unit)
			apply(submitOf(id(i), spec))
			apply(&Complete{ID: id(i), Agent: "a", Epoch: 1<<32 | 1, Result: make([]byte, unit)})
		}
		for _, step := range []struct {
			c     shard.Command
			units int64
		}{
			{&shard.Format{Version: shard.Format3}, 8},
			{&shard.Format{Version: shard.Format4}, 8},
			{&Trim{BeforeMillis: 2000, Effects: []EvictedEffect{{ID: id(0)}}}, 7},
			{&Prune{BeforeMillis: 2000, Effects: []EvictedEffect{{ID: id(1)}}}, 5},
			{&Erase{ID: id(2)}, 3},
			{&Evict{BeforeMillis: 2000, IDs: []shard.TaskID{id(3)}}, 1},
		} {
			apply(step.c)
			checkStoredBytes(t, s)
			puts, deletes, meta := s.Freeze()
			cold.Write(puts, deletes)
			if err := s.Restore(meta); err != nil || s.StoredBytes()["f0"]/unit != step.units {
				t.Fatalf("after %T: %d bytes, %v", step.c, s.StoredBytes()["f0"], err)
			}
			checkStoredBytes(t, s)
		}
	}
}
