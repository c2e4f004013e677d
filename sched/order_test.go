package sched

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
)

// expectedOrder is the rule as the manual states it. Handle i has positions[i], and they are sorted by ready time.
func expectedOrder(positions []Position) (order []Handle) {
	var left []Handle
	for i := range positions {
		left = append(left, Handle(i))
	}
	for overtaken := 0; len(left) > 0; {
		next := slices.MinFunc(left, func(a, b Handle) int { return positions[a].Compare(positions[b]) })
		overtaken++
		if next == left[0] || overtaken == OldestEvery {
			next, overtaken = left[0], 0
		}
		order = append(order, next)
		left = slices.DeleteFunc(left, func(h Handle) bool { return h == next })
	}
	return order
}

func classAt(s *Scheduler, capability string, p Position) Class {
	if p.Started {
		return s.StartedClass(s.Class(capability))
	}
	return s.Class(capability)
}

// pushRandom spreads handles that are an hour apart over schedulers, capabilities and partitions.
func pushRandom(seed uint64, schedulers ...*Scheduler) (positions []Position) {
	rnd := testseed.Rand(seed, 1)
	for i := range 200 {
		p := Position{Band: Band(rnd.IntN(bands)), Started: rnd.IntN(2) == 0, ReadyMillis: int64(1+i) * 3_600_000}
		s := schedulers[rnd.IntN(len(schedulers))]
		class := classAt(s, []string{"a:x", "a:y"}[rnd.IntN(2)], p)
		if key := rnd.Uint32N(3); key > 0 {
			class = s.Partition(class, key)
		}
		s.Push(Handle(i), class, p.Band, p.ReadyMillis)
		positions = append(positions, p)
	}
	return positions
}

func TestStrictOrderWithShortLivedConsumers(t *testing.T) {
	for seed := range uint64(20) {
		s := New(Config{StrictPriority: true})
		want := expectedOrder(pushRandom(seed, s))
		var got []Handle
		for buf := make([]Handle, 1); s.TakeFor([]string{"a:*"}, buf) == 1; {
			got = append(got, buf[0])
		}
		if !slices.Equal(got, want) {
			t.Fatalf("seed %d: got %v, want %v", seed, got, want)
		}
	}
}

func TestPlannerKeepsTheOrderAcrossSchedulers(t *testing.T) {
	for seed := range uint64(20) {
		schedulers := []*Scheduler{New(Config{}), New(Config{}), New(Config{})}
		want := expectedOrder(pushRandom(seed, schedulers...))
		var planner Planner
		got := make([]Handle, len(want))
		for i := range got {
			var list []Source
			for k, s := range schedulers {
				s.EachFront(func(f Front) { list = append(list, Source{Front: f, Scheduler: uint64(k)}) })
			}
			x := planner.Plan(new(FleetShares), list, 1)[0]
			s := schedulers[x.Scheduler]
			s.TakeFront(classAt(s, x.Capability, x.Position()), x.Band, got[i:i+1])
		}
		if !slices.Equal(got, want) {
			t.Fatalf("seed %d: got %v, want %v", seed, got, want)
		}
	}
}

func TestStaleHandlesNeitherUseNorCauseATurn(t *testing.T) {
	const stale, low, high = 0, 1, 2
	s := New(Config{StrictPriority: true, Stale: func(h Handle) bool { return h == stale }})
	for _, h := range []Handle{low, high} {
		s.PushRun(make([]Handle, 1000), s.Class("a:x"), Band(h), int64(h))
		s.PushRun(slices.Repeat([]Handle{h}, 100), s.Class("a:x"), Band(h), int64(h))
	}
	want := slices.Repeat(append(slices.Repeat([]Handle{high}, OldestEvery-1), low), 3)
	got := make([]Handle, len(want))
	s.TakeFor([]string{"a:x"}, got)
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestStaleBacklogDoesNotDelayUrgentHandles(t *testing.T) {
	s := New(Config{StrictPriority: true, Stale: func(h Handle) bool { return h == 0 }})
	class := s.Class("a:x")
	s.PushRun(make([]Handle, 3*maxStalePerTurn), class, 0, 1)
	s.PushRun(slices.Repeat([]Handle{1}, OldestEvery), class, 3, 2)
	taken := s.TakeFor([]string{"a:x"}, make([]Handle, OldestEvery))
	if left := s.Queued(class); taken != OldestEvery || left != 2*maxStalePerTurn {
		t.Errorf("took %d handles and left %d, want %d and %d", taken, left, OldestEvery, 2*maxStalePerTurn)
	}
}

func TestPlanListsUrgentSourcesFirst(t *testing.T) {
	var planner Planner
	for _, room := range []int{OldestEvery - 1, 100} { // the second plan begins with the oldest handle's turn
		list := []Source{{Front: Front{Queued: 1000, OldestMillis: 1}}, {Front: Front{Band: 3, Queued: 20, OldestMillis: 2}}}
		if plan := planner.Plan(new(FleetShares), list, room); plan[0].Band != 3 {
			t.Errorf("the plan for %d handles is %+v, want the critical ones first", room, plan)
		}
	}
}

func TestDerivedClassesAreLimited(t *testing.T) {
	s := New(Config{})
	class := s.Class("a:x")
	s.mu.derived = MaxClasses - 1
	last := s.Partition(class, 1)
	if last == class || s.Partition(class, 1) != last {
		t.Errorf("the last partition is %d and then %d, want one class other than %d", last, s.Partition(class, 1), class)
	}
	if part, started := s.Partition(class, 2), s.StartedClass(class); part != class || started != class {
		t.Errorf("beyond the limit: got classes %d and %d, want %d", part, started, class)
	}
}

func TestPushBatchKeepsTheBandsOfOneClass(t *testing.T) {
	s := New(Config{})
	class := s.Class("vet:go")
	s.PushBatch([]Item{{Handle: 1, Class: class, ReadyMillis: 1}, {Handle: 2, Class: class, Band: 3, ReadyMillis: 1}})
	expectHandles(t, "critical first", takeAll(s.AddWorker(WorkerConfig{Capabilities: vetGo}).TryTake), 2, 1)
}
