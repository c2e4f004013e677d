package ledger

import (
	"fmt"
	"testing"
)

func TestScheduleAdvance(t *testing.T) {
	cold := newMemCold()
	s, at := NewTasks(1, cold, func([]byte) {}), At{Term: 2, TimeMillis: 1000}
	want := func(code Code, version uint64, c Command) Outcome {
		t.Helper()
		at.Index++
		o, _ := s.Apply(at, c.Append(nil), nil)
		if got := s.ScheduleCursor("f", "nightly").Version; o.Code != code || got != version {
			t.Fatalf("outcome %+v and version %d, want %v and %d", o, got, code, version)
		}
		return o
	}
	task := func(n uint64, fleet string, lease int64) []byte {
		return (&Submit{ID: NewTaskID(1, 1000, n), Spec: Spec{Fleet: fleet, Action: "a", Target: "b", Guarantee: AtLeastOnce, LeaseMillis: lease}}).Append(nil)
	}
	advance := func(term, version uint64, state string, task []byte) *ScheduleAdvance {
		return &ScheduleAdvance{ScheduleCursor: ScheduleCursor{Fleet: "f", Name: "nightly", Version: version, State: []byte(state)}, Term: term, Task: task}
	}
	restart := func() {
		t.Helper()
		before := s.Digest()
		puts, deletes, meta := s.Freeze()
		cold.write(puts, deletes)
		if err := s.Restore(meta); err != nil || s.Digest() != before {
			t.Fatalf("the checkpoint changed the state: %v", err)
		}
	}
	want(OK, 0, &Format{Version: Format3})
	first := advance(2, 0, "1", task(1, "f", 1000))
	id := want(OK, 1, first).ID
	want(NotDue, 1, advance(2, 0, "1", task(2, "f", 1000)))
	want(NotDue, 1, advance(1, 1, "2", task(2, "f", 1000)))
	want(Invalid, 1, advance(2, 1, "2", task(2, "other", 1000)))
	want(Invalid, 1, advance(2, 1, "2", task(2, "f", 0)))
	want(Invalid, 1, advance(2, 1, "2", (&Cancel{ID: id}).Append(nil)))
	want(Invalid, 1, advance(2, 1, "2", []byte("garbage")))
	want(Invalid, 1, advance(2, 1, string(make([]byte, MaxScheduleStateBytes+1)), nil))
	want(OK, 1, advance(2, 1, "2", task(1, "f", 1000))) // the task exists
	if s.counts[StateReady] != 1 {
		t.Fatalf("%d tasks", s.counts[StateReady])
	}

	// The cursor outlives the task.
	want(OK, 1, &Cancel{ID: id})
	want(OK, 1, &Evict{BeforeMillis: 2000, IDs: []TaskID{id}})
	restart()
	want(NotDue, 1, first)

	want(OK, 0, advance(2, 1, "", nil))
	restart()
	at.Term++
	want(NotDue, 0, first)
	if len(s.ScheduleCursors()) != 0 || len(cold.rows) != 0 {
		t.Errorf("%d cursors and %d rows remain", len(s.ScheduleCursors()), len(cold.rows))
	}
}

// Schedules have their own space, and one fleet cannot take all of it.
func TestScheduleSpace(t *testing.T) {
	f, large := newControlFixture(t, Format3), make([]byte, MaxResourceBytes-resourceFixedBytes)
	put := func(fleet, name int, json []byte) *ResourcePut {
		return &ResourcePut{ResourceID: ResourceID{ScheduleResource, fmt.Sprint(fleet), fmt.Sprint(name)}, JSON: json}
	}
	const fleets = MaxScheduleTotalBytes / MaxFleetScheduleBytes
	for fleet := range fleets {
		for name := range MaxFleetScheduleBytes / MaxResourceBytes {
			f.want(OK, put(fleet, name, large))
		}
		f.want(MailboxFull, put(fleet, -1, []byte("1")))
	}
	f.want(MailboxFull, put(fleets, 0, []byte("1")))
	f.want(OK, &ResourcePut{ResourceID: ResourceID{"fleet", "web", "record"}, JSON: large})

	f = newControlFixture(t, Format3)
	for name := range MaxSchedules - 1 {
		f.resources.set(&Resource{ResourceID: ResourceID{ScheduleResource, "0", fmt.Sprintf("x%06d", name)}})
	}
	f.want(OK, put(0, 1, []byte("1")))
	f.want(MailboxFull, put(0, 2, []byte("1")))
}
