package task

import (
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

func TestScheduleAdvance(t *testing.T) {
	cold := ledgertest.NewMemCold()
	s, at := NewTasks(1, cold, func([]byte) {}), shard.At{Term: 2, TimeMillis: 1000}
	want := func(code shard.Code, version uint64, c shard.Command) shard.Outcome {
		t.Helper()
		at.Index++
		o, _ := s.Apply(at, c.Append(nil), nil)
		if got := s.ScheduleCursor("f", "nightly").Version; o.Code != code || got != version {
			t.Fatalf("outcome %+v and version %d, want %v and %d", o, got, code, version)
		}
		return o
	}
	task := func(n uint64, fleet string, lease int64) []byte {
		return (&Submit{ID: shard.NewTaskID(1, 1000, n), Spec: Spec{Fleet: fleet, Action: "a", Target: "b", Guarantee: shard.AtLeastOnce, LeaseMillis: lease}}).Append(nil)
	}
	advance := func(term, version uint64, state string, task []byte) *ScheduleAdvance {
		return &ScheduleAdvance{ScheduleCursor: ScheduleCursor{Fleet: "f", Name: "nightly", Version: version, State: []byte(state)}, Term: term, Task: task}
	}
	restart := func() {
		t.Helper()
		before := s.Digest()
		puts, deletes, meta := s.Freeze()
		cold.Write(puts, deletes)
		if err := s.Restore(meta); err != nil || s.Digest() != before {
			t.Fatalf("the checkpoint changed the state: %v", err)
		}
	}
	want(shard.OK, 0, &shard.Format{Version: shard.Format3})
	first := advance(2, 0, "1", task(1, "f", 1000))
	id := want(shard.OK, 1, first).ID
	want(shard.NotDue, 1, advance(2, 0, "1", task(2, "f", 1000)))
	want(shard.NotDue, 1, advance(1, 1, "2", task(2, "f", 1000)))
	want(shard.Invalid, 1, advance(2, 1, "2", task(2, "other", 1000)))
	want(shard.Invalid, 1, advance(2, 1, "2", task(2, "f", 0)))
	want(shard.Invalid, 1, advance(2, 1, "2", (&Cancel{ID: id}).Append(nil)))
	want(shard.Invalid, 1, advance(2, 1, "2", []byte("garbage")))
	want(shard.Invalid, 1, advance(2, 1, string(make([]byte, MaxScheduleStateBytes+1)), nil))
	want(shard.OK, 1, advance(2, 1, "2", task(1, "f", 1000))) // the task exists
	if s.counts[shard.StateReady] != 1 {
		t.Fatalf("%d tasks", s.counts[shard.StateReady])
	}

	// The cursor outlives the task.
	want(shard.OK, 1, &Cancel{ID: id})
	want(shard.OK, 1, &Evict{BeforeMillis: 2000, IDs: []shard.TaskID{id}})
	restart()
	want(shard.NotDue, 1, first)

	want(shard.OK, 0, advance(2, 1, "", nil))
	restart()
	at.Term++
	want(shard.NotDue, 0, first)
	if len(s.ScheduleCursors()) != 0 || len(cold.Rows) != 0 {
		t.Errorf("%d cursors and %d rows remain", len(s.ScheduleCursors()), len(cold.Rows))
	}
}
