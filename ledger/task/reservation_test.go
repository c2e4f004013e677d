package task

import (
	"fmt"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// checkReservations verifies that held reservations do not conflict, that every queued one is
// blocked, and that the lists are consistent.
func checkReservations(t interface {
	Helper()
	Fatalf(string, ...any)
}, s *reservations, now int64) {
	t.Helper()
	n := 0
	for name, at := range s.spaces {
		line := 0
		for i, b := range at.list {
			if b.at != at || s.byID[b.ID] != b || s.ends[b.index] != b || b.space() != name {
				t.Fatalf("reservation %s is indexed incorrectly", b.Text())
			}
			if i > 0 && at.list[i-1].compare(&b.Reservation) >= 0 {
				t.Fatalf("reservation %s is out of order", b.Text())
			}
			for _, o := range at.list[:i] {
				if b.Held() && o.Held() && !b.inSeparateTrees(&o.Reservation) && b.conflicts(&o.Reservation) {
					t.Fatalf("%s and %s are both held: %+v %+v", b.Text(), o.Text(), b.Reservation, o.Reservation)
				}
			}
			if !b.Held() {
				line++
				if b.EndMillis > now && at.free(b) {
					t.Fatalf("%s is queued, but nothing blocks it", b.Text())
				}
			}
		}
		if n += len(at.list); line != at.queued || len(at.list) == 0 {
			t.Fatalf("%d are queued, but the counter is %d; %d in total", line, at.queued, len(at.list))
		}
	}
	if n != len(s.byID) || n != len(s.ends) {
		t.Fatalf("%d reservations, %d by ID, %d by end", n, len(s.byID), len(s.ends))
	}
}

// TestReservationsModel acquires, renews and releases reservations in random order. Invariants must
// hold after each command, epochs must increase per resource, and restored state must equal the
// frozen state.
func TestReservationsModel(tt *testing.T) {
	rapid.Check(tt, func(t *rapid.T) {
		cold := ledgertest.NewMemCold()
		s, _ := newTestTasks(tt, 1, cold)
		twin, _ := newTestTasks(tt, 1, ledgertest.NewMemCold()) // never restored
		index, now := uint64(0), int64(1000)
		do := func(c shard.Command) shard.Outcome {
			index++
			o, _ := s.Apply(shard.At{Index: index, Term: 1, TimeMillis: now}, c.Append(nil), nil)
			checkReservations(t, &s.booked, s.now)
			if other, _ := twin.Apply(shard.At{Index: index, Term: 1, TimeMillis: now}, c.Append(nil), nil); other != o || twin.Head() != s.Head() {
				t.Fatalf("%+v: got %+v, but %+v on the replica that was never restored", c, o, other)
			}
			return o
		}
		do(&shard.Format{Version: shard.Format2})
		paths := []string{"a", "b", "c/d", "c/d/e", "a/x", "a/*", "**/x", "**"}
		highest := map[string]uint64{}
		var ids []shard.TaskID
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			now += int64(rapid.IntRange(0, 3).Draw(t, "ms"))
			known := shard.TaskID{}
			if len(ids) > 0 {
				known = rapid.SampledFrom(ids).Draw(t, "id")
			}
			switch rapid.IntRange(0, 9).Draw(t, "what") {
			case 0:
				do(&Prolong{ID: known, Millis: 5})
			case 1, 2:
				do(&Unreserve{IDs: []shard.TaskID{known}})
			case 3:
				do(&ReservationsDue{})
			case 4:
				puts, deletes, meta := s.Freeze()
				cold.Write(puts, deletes)
				s.Thaw()
				other, _ := newTestTasks(tt, 1, cold)
				if err := other.Restore(meta); err != nil {
					t.Fatal(err)
				}
				if other.Digest() != s.Digest() || !reflect.DeepEqual(listed(other), listed(s)) {
					t.Fatalf("restored: %v\nwas: %v", listed(other), listed(s))
				}
				s.Changed() // a restart resets this digest
				s = other
			default:
				id := shard.NewTaskID(1, now, index)
				ids = append(ids, id)
				c := &Reserve{Now: rapid.Bool().Draw(t, "now"), Reservation: Reservation{ID: id, Fleet: "f", Repository: "r", Millis: int64(rapid.IntRange(1, 20).Draw(t, "for")),
					Tree: rapid.SampledFrom([]string{"", "x", "y"}).Draw(t, "tree"), Shared: rapid.Bool().Draw(t, "shared"), Strict: rapid.IntRange(0, 4).Draw(t, "strict") == 0,
					Agent: fmt.Sprint("w", rapid.IntRange(1, 4).Draw(t, "agent")), Trust: uint32(rapid.IntRange(0, 2).Draw(t, "trust"))}}
				if rapid.Bool().Draw(t, "of a task") {
					c.Task = shard.NewTaskID(1, 1, uint64(rapid.IntRange(1, 2).Draw(t, "task")))
				}
				for _, p := range rapid.SliceOfNDistinct(rapid.SampledFrom(paths), 1, 2, rapid.ID[string]).Draw(t, "paths") {
					c.Things = append(c.Things, Thing{p, p})
				}
				o := do(c)
				for _, x := range c.Things {
					if o.Epoch != 0 && !o.Replayed {
						if o.Epoch <= highest[x.Key] {
							t.Fatalf("%s had epoch %d, and has %d", x.Key, highest[x.Key], o.Epoch)
						}
						highest[x.Key] = o.Epoch
					}
				}
			}
		}
	})
}

func listed(s *Tasks) []Reservation {
	list, _ := s.Reservations(shard.TaskID{}, 1000, func(*Reservation) bool { return true })
	return list
}

// TestReservationsFull checks the per-shard limit, and that existing holders are unaffected by it.
func TestReservationsFull(t *testing.T) {
	s, _ := newTestTasks(t, 1, ledgertest.NewMemCold())
	ask := func(n int) shard.Outcome {
		name := fmt.Sprint("name", n)
		c := &Reserve{Reservation: Reservation{ID: shard.NewTaskID(1, 1000, uint64(n)), Fleet: "f", Things: []Thing{{name, name}}, Agent: "w1", Millis: 1000}}
		o, _ := s.Apply(shard.At{Index: uint64(n), Term: 1, TimeMillis: 1000}, c.Append(nil), nil)
		return o
	}
	s.Apply(shard.At{}, (&shard.Format{Version: shard.Format2}).Append(nil), nil)
	for n := range MaxReservations {
		if o := ask(n); o.Code != shard.OK {
			t.Fatalf("%d: %+v", n, o)
		}
	}
	if o := ask(MaxReservations); o.Code != shard.ReservationsFull {
		t.Fatalf("one more: %+v", o)
	}
	if o := ask(0); o.Code != shard.OK || !o.Replayed {
		t.Fatalf("repeating an existing reservation: %+v", o)
	}
	s.Apply(shard.At{TimeMillis: 2000}, (&ReservationsDue{}).Append(nil), nil)
	if _, n := s.ReservationsEnd(); n != MaxReservations-MaxEnded {
		t.Fatalf("%d are left", n)
	}
	if o := ask(MaxReservations); o.Code != shard.OK {
		t.Fatalf("after capacity was freed: %+v", o)
	}
}

func TestBlockReservationFollowsItsTask(t *testing.T) {
	c := newShardSet(t)
	holder, waiter := c.submit(2, "k", nil), c.submit(2, "k", nil)
	reserve := func(task shard.TaskID, agent, block string) shard.Outcome {
		c.now++
		return c.apply(2, &Reserve{Reservation: Reservation{ID: shard.NewTaskID(2, c.now, 1), Fleet: "f", Things: []Thing{{"x", "x"}},
			Agent: agent, Task: task, Block: block, Continuation: 3, Millis: 60_000}})
	}
	held := reserve(holder, "old", "second")
	reserve(waiter, "old", "first")
	c.restart(2)
	earlier := reserve(holder, "new", "first")
	if earlier.Code != shard.OK || earlier.ID == held.ID {
		t.Fatalf("an earlier block of the holder got %+v, want a reservation of its own", earlier)
	}
	c.must(2, &Unreserve{IDs: []shard.TaskID{earlier.ID}})
	if o := reserve(holder, "new", "second"); o.ID != held.ID || o.Epoch <= held.Epoch {
		t.Fatalf("the next agent got %+v, want %+v with a higher epoch", o, held)
	}
	if o := reserve(waiter, "new", "first"); o.Code != shard.InLine {
		t.Fatalf("another task got %+v, want it queued", o)
	}
	if o := reserve(shard.TaskID{}, "new", "first"); o.Code != shard.Invalid {
		t.Fatalf("a block without a task got %+v, want it invalid", o)
	}
}
