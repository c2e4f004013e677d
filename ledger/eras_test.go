package ledger

import (
	"fmt"
	"os"
	"runtime/debug"
	"testing"
)

// TestMain shortens eras to 16 records so that every test spans many eras.
func TestMain(m *testing.M) {
	eraRecordsBits = 4
	debug.SetGCPercent(400) // the heap is small, so the default would collect constantly
	os.Exit(m.Run())
}

// withoutEra rewrites a finished task's rows in the legacy format, which has no era.
func withoutEra(t *testing.T, cold *memCold, id TaskID) {
	t.Helper()
	var w row
	name := string(endedKey(id))
	if err := w.decode(id, cold.rows[name]); err != nil {
		t.Fatal(err)
	}
	e := w.entry(new(names))
	era := e.era
	e.era = 0
	cold.rows[name] = e.appendRow(nil)
	cold.write([]KV{{appendKeyKey(nil, 0, &e.key), id[:]}}, [][]byte{appendKeyKey(nil, era, &e.key)})
}

// TestKeysOfAllEras checks that a key is found in any era, including legacy rows, and that evicting
// its task deletes the row.
func TestKeysOfAllEras(t *testing.T) {
	cold := newMemCold()
	s, _ := newTestTasks(t, 1, cold)
	apply := func(c Command) Outcome {
		o, _ := s.Apply(At{Index: 1, TimeMillis: 1000}, c.Append(nil), nil)
		return o
	}
	checkpoint := func() (meta []byte) {
		meta = s.BeginFreeze()
		puts, deletes, _ := s.FreezeSome(1 << 20)
		if err := uniqueKeys(puts, deletes); err != nil {
			t.Fatal(err)
		}
		cold.write(puts, deletes)
		s.Thaw()
		return meta
	}
	const n = 100
	key := func(i int) Spec {
		sp := testSpec()
		sp.Key = fmt.Sprint("key", i)
		return sp
	}
	id := func(i int) TaskID { return NewTaskID(1, int64(1+i), uint64(i)) }
	var meta []byte
	for i := range n {
		apply(submitOf(id(i), key(i)))
		if o := apply(&Complete{ID: id(i), Agent: "w", Epoch: 1}); o.Code != OK {
			t.Fatal(o)
		}
		if i%10 == 9 {
			meta = checkpoint()
		}
	}
	if len(s.eras) < n/16 {
		t.Fatalf("%d eras", len(s.eras))
	}
	for i := range 10 {
		withoutEra(t, cold, id(i))
	}
	if err := s.Restore(meta); err != nil {
		t.Fatal(err)
	}
	for i := range n {
		if o := apply(submitOf(NewTaskID(1, 5000, uint64(i)), key(i))); !o.Replayed || o.ID != id(i) {
			t.Fatalf("key %d: %+v", i, o)
		}
	}
	for i := range n {
		apply(&Evict{BeforeMillis: 2000, IDs: []TaskID{id(i)}})
		if i%3 == 0 { // reused immediately, in the same or a later era
			if o := apply(submitOf(NewTaskID(1, 6000, uint64(i)), key(i))); o.Replayed {
				t.Fatalf("key %d was not deleted: %+v", i, o)
			}
		}
	}
	meta = checkpoint()
	if rows, want := keyRows(cold), (n+2)/3; rows != want {
		t.Errorf("%d key rows are left, want %d", rows, want)
	}
	if err := s.Restore(meta); err != nil {
		t.Fatal(err)
	}
	for i := range n {
		if o := apply(submitOf(NewTaskID(1, 7000, uint64(i)), key(i))); o.Replayed != (i%3 == 0) {
			t.Errorf("key %d: %+v", i, o)
		}
	}
}

func keyRows(cold *memCold) (n int) {
	for name := range cold.rows {
		if name[0] == prefixKey || name[0] == prefixOldKey {
			n++
		}
	}
	return n
}
