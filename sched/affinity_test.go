package sched

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
)

var vetGo = []string{"vet:go"}

func mustPush(t *testing.T, ls *Lanes, x Item, group uint8) Place {
	t.Helper()
	p, ok := ls.Push(x, group)
	if !ok {
		t.Fatal("the lanes are closed")
	}
	return p
}

// takeAll takes one handle at a time until there are none.
func takeAll(take func([]Handle) int) (got []Handle) {
	for buf := make([]Handle, 1); take(buf) > 0; {
		got = append(got, buf[0])
	}
	return got
}

func expectHandles(t *testing.T, what string, got []Handle, want ...Handle) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func TestOnlyReleasedHandlesAreStolen(t *testing.T) {
	s := New(Config{})
	c, ls := s.Class("vet:go"), s.NewLanes()
	owner, thief := s.AddWorker(WorkerConfig{Capabilities: vetGo}), s.AddWorker(WorkerConfig{Capabilities: vetGo})
	var places []Place
	for h := range Handle(4) {
		places = append(places, mustPush(t, ls, Item{Handle: h, Class: c, ReadyMillis: 1}, 0))
	}
	mustPush(t, ls, Item{Handle: 9, Class: c, ReadyMillis: 2}, 1).Release()
	expectHandles(t, "another group", takeAll(thief.TryTake), 9)
	places[1].Release()
	places[0].Release()
	if d := s.Depths(); len(d) != 1 || d[0].Queued != 2 {
		t.Errorf("depths %+v", d)
	}
	if buf := make([]Handle, 1); owner.TryTakeOwn(ls, buf) != 1 || buf[0] != 0 {
		t.Errorf("the owner took %v", buf)
	}
	expectHandles(t, "remote thief", takeAll(func(buf []Handle) int { return s.TakeFor(vetGo, buf) }), 1)
	if got := ls.Reserved(0); !slices.Equal(got, places[3:]) || len(ls.Reserved(1)) > 0 || !slices.Equal(ls.Capabilities(), vetGo) {
		t.Errorf("reserved %v, capabilities %v", got, ls.Capabilities())
	}
	expectHandles(t, "remote owner without the capability", takeAll(func(buf []Handle) int { return s.TakeOwnFor(ls, []string{"vet:c"}, buf) }))
	expectHandles(t, "remote owner", takeAll(func(buf []Handle) int { return s.TakeOwnFor(ls, vetGo, buf) }), 2, 3)
	if !ls.Empty() {
		t.Error("the lanes are not empty")
	}
}

func TestReleaseWakesAThief(t *testing.T) {
	s := New(Config{})
	p := mustPush(t, s.NewLanes(), Item{Handle: 7, Class: s.Class("vet:go"), ReadyMillis: 1}, 0)
	out := make(chan taken)
	parked(t, t.Context(), s.AddWorker(WorkerConfig{Capabilities: vetGo}), 4, out)
	p.Release()
	expectHandles(t, "thief", (<-out).hs, 7)
}

func TestLanesKeepPriorityOrder(t *testing.T) {
	const now = 100_000
	for _, thief := range []bool{false, true} {
		s := New(Config{NowMillis: func() int64 { return now }})
		c, ls, w := s.Class("vet:go"), s.NewLanes(), s.AddWorker(WorkerConfig{Capabilities: vetGo})
		s.Push(1, c, 1, now-DefaultAgingMillis-10)
		s.Push(2, c, 1, now-10)
		s.Push(3, c, 2, now-20)
		s.Push(4, c, 0, now-30)
		mustPush(t, ls, Item{5, c, 1, now}, 0).Release()
		mustPush(t, ls, Item{6, c, 3, now}, 0).Release()
		mustPush(t, ls, Item{7, c, 0, now}, 0).Release()
		if thief {
			expectHandles(t, "thief", takeAll(w.TryTake), 6, 3, 1, 2, 5, 4, 7)
		} else {
			expectHandles(t, "owner", takeAll(func(buf []Handle) int { return w.TryTakeOwn(ls, buf) }), 6, 3, 1, 5, 2, 7, 4)
		}
	}
}

// A fleet gains no share by filling lanes, whether the owner or a thief takes from them.
func TestLanesKeepFleetShares(t *testing.T) {
	for _, thief := range []bool{false, true} {
		s := New(Config{})
		laned, _ := s.ClassOf("laned", "vet:go")
		queued, _ := s.ClassOf("queued", "vet:go")
		ls, w := s.NewLanes(), s.AddWorker(WorkerConfig{Capabilities: vetGo})
		for range 1000 {
			mustPush(t, ls, Item{1, laned, 3, 1}, 0).Release()
			s.Push(0, queued, 0, 2)
		}
		s.SetFleetWeights(map[string]int{"laned": 3})
		own, sum := ls, Handle(0)
		if thief {
			own = s.NewLanes()
		}
		for buf, i := make([]Handle, 1), 0; i < 800 && w.TryTakeOwn(own, buf) == 1; i++ {
			sum += buf[0]
		}
		if sum < 570 || sum > 630 {
			t.Errorf("thief %v: %d of 800 handles came from the lane, want about 600", thief, sum)
		}
	}
}

func TestClosedLanesDrain(t *testing.T) {
	s := New(Config{})
	c, ls, w := s.Class("vet:go"), s.NewLanes(), s.AddWorker(WorkerConfig{Capabilities: vetGo})
	mustPush(t, ls, Item{1, c, 1, 1}, 0).Release()
	late := mustPush(t, ls, Item{2, c, 1, 2}, 0)
	ls.Close()
	late.Release()
	if _, ok := ls.Push(Item{3, c, 1, 3}, 0); ok || !ls.Closed() {
		t.Error("closed lanes accepted a handle")
	}
	expectHandles(t, "after Close", takeAll(w.TryTake), 1, 2)
	s.affinityLanes.Range(func(id, _ any) bool { t.Errorf("lane %v leaked", id); return true })
}

func TestEmptyLanesAreDiscarded(t *testing.T) {
	s := New(Config{})
	c, ls := s.Class("vet:go"), s.NewLanes()
	mustPush(t, ls, Item{1, s.Class("vet:c"), 1, 1}, 0)
	for group := range uint8(100) {
		mustPush(t, ls, Item{2, c, 1, 1}, group)
		s.TakeOwnFor(ls, vetGo, make([]Handle, 1))
	}
	if n := len(*ls.all.Load()); n > keptLanes || !slices.Equal(ls.Capabilities(), []string{"vet:c"}) {
		t.Errorf("%d lanes with %v", n, ls.Capabilities())
	}
}

// Each handle is returned exactly once while producers, the owner and thieves run concurrently.
func TestLanesUnderContention(t *testing.T) {
	const producers, each = 3, 10_000
	s := New(Config{})
	c, ls := s.Class("vet:go"), s.NewLanes()
	var came [producers * each]atomic.Int32
	var left atomic.Int32
	left.Store(producers * each)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	count := func(hs []Handle) {
		for _, h := range hs {
			came[h].Add(1)
		}
		if len(hs) > 0 && left.Add(-int32(len(hs))) == 0 {
			cancel()
		}
	}
	var wg sync.WaitGroup
	for p := range producers {
		wg.Go(func() {
			buf := make([]Handle, 2)
			for i := range each {
				place, _ := ls.Push(Item{Handle(p*each + i), c, 1, int64(1 + i)}, 0)
				if i%7 == 0 {
					count(buf[:s.TakeOwnFor(ls, vetGo, buf)])
				}
				if i%3 == 0 || i == each-1 {
					place.Release()
				}
			}
		})
		wg.Go(func() {
			w, buf := s.AddWorker(WorkerConfig{Capabilities: vetGo}), make([]Handle, 1+p)
			for ctx.Err() == nil {
				n, _ := w.Take(ctx, buf)
				count(buf[:n])
			}
		})
	}
	wg.Wait()
	for h := range came {
		if n := came[h].Load(); n != 1 {
			t.Fatalf("handle %d came out %d times", h, n)
		}
	}
}
