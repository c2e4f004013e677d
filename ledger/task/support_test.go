package task

import (
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

func newTestTasks(t testing.TB, shard uint32, cold shard.Cold) (*Tasks, *ledgertest.MemJournal) {
	t.Helper()
	j := new(ledgertest.MemJournal)
	s := NewTasks(shard, cold, j.Append)
	if err := s.Restore(nil); err != nil {
		t.Fatal(err)
	}
	return s, j
}

func testSpec() Spec {
	return Spec{Fleet: "default", Action: "vet", Target: "go", Priority: PriorityNormal, Guarantee: shard.AtLeastOnce, LeaseMillis: 60_000,
		Retry: RetryPolicy{MaxRetries: 3, InitialDelayMillis: 1000, MaxDelayMillis: 60_000}}
}

func submitOf(id shard.TaskID, s Spec) *Submit {
	return &Submit{ID: id, RequestHash: RequestHash(&s), Spec: s}
}

// checkInvariants validates all in-memory state of s.
func checkInvariants(t testing.TB, s *Tasks) {
	t.Helper()
	checkReservations(t, &s.booked, s.now)
	checkStoredBytes(t, s)
	var last shard.TaskID
	var open [shard.NumStates]uint64
	n, keys, specs := 0, 0, 0
	for w := s.order.from(shard.TaskID{}); ; w.next() {
		it, ok := w.peek()
		if !ok {
			break
		}
		e := s.slab.at(it.place)
		if e.id != it.id || last.Compare(it.id) >= 0 {
			t.Fatalf("order: %s after %s, entry says %s", it.id, last, e.id)
		}
		if got := s.byID.find((*[16]byte)(&e.id)); got != it.place {
			t.Fatalf("task %s is at %d, its table says %d", e.id, it.place, got)
		}
		if e.key != ([16]byte{}) {
			keys++
			if got := s.byKey.find(&e.key); got != it.place {
				t.Fatalf("the key of %s is at %d, its table says %d", e.id, it.place, got)
			}
		}
		if e.state.Terminal() != (e.completed != 0) && e.updated != 0 {
			t.Fatalf("task %s is %s, completed at %d", e.id, e.state, e.completed)
		}
		last = it.id
		specs += len(e.spec)
		if e.counted != e.storedBytes() {
			t.Fatalf("task %s holds %d bytes, counted %d", e.id, e.storedBytes(), e.counted)
		}
		if !e.evicted() {
			open[e.state]++
		}
		n++
	}
	if n != s.slab.used || n != s.byID.count() || keys != s.byKey.count() {
		t.Fatalf("%d listed, %d in slab, %d by ID; %d keys, %d by key", n, s.slab.used, s.byID.count(), keys, s.byKey.count())
	}
	if tasks, bytes := s.InMemory(); tasks != n || bytes != specs {
		t.Fatalf("%d tasks with specs of %d bytes in memory, counted %d and %d", n, specs, tasks, bytes)
	}
	for w := s.stubs.from(shard.TaskID{}); w.peek() != nil; w.next() {
		var stored row
		b := w.peek().Unpack()
		value, _, _ := s.cold.Get(openKey(b.ID))
		if err := s.decodeOpen(&stored, b.ID, value); err != nil || stored.view(s.names).brief() != b || s.byID.find((*[16]byte)(&b.ID)) != 0 {
			t.Fatalf("the stub %+v differs from its row, or has an entry: %v", b, err)
		}
		open[b.State]++
	}
	for st, k := range open {
		if c := s.counts[st]; !shard.State(st).Terminal() && c != k || c < k {
			t.Fatalf("%d tasks %s in memory, counted %d", k, shard.State(st), c)
		}
	}
}
