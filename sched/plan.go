package sched

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sync"
)

// Source is a queue in some scheduler, as one consumer knows it.
type Source struct {
	Front
	Scheduler  uint64 // identifies the scheduler; chosen by the caller
	Lane       bool   // it is one of the consumer's affinity lanes
	LeadMillis int64  // its advantage over sources that differ only in their ready time
	Count      int    // handles to take; set by [Planner.Plan]
}

// Position returns the position of the queue's first handle.
func (f *Front) Position() Position { return Position{f.Band, f.Started, f.OldestMillis} }

func (x *Source) before(y *Source) bool {
	p, q := x.Position(), y.Position()
	p.ReadyMillis -= x.LeadMillis
	q.ReadyMillis -= y.LeadMillis
	return p.Compare(q) < 0
}

// FleetShares records how much one consumer has served each fleet through a [Planner]. The zero value is ready to use.
// It is not safe for concurrent use.
type FleetShares struct {
	now  float64            // see shares
	next map[string]float64 // virtual time by fleet
}

func (f *FleetShares) of(x *Source) float64 {
	at, ok := f.next[x.Fleet]
	if !ok { // at random, so that many consumers that each take one handle are fair too
		at = f.now + rand.ExpFloat64()/float64(max(x.Weight, 1))
		if f.next == nil || len(f.next) >= MaxClasses {
			f.next = map[string]float64{}
		}
		f.next[x.Fleet] = at
	}
	return max(at, f.now)
}

func (f *FleetShares) charge(x *Source) {
	f.now = f.of(x)
	f.next[x.Fleet] = f.now + 1/float64(max(x.Weight, 1))
}

// best returns the index of the first source in order, or -1. shared is true if another fleet has handles too.
func (f *FleetShares) best(list []Source) (best int, shared bool) {
	best = -1
	for i := range list {
		switch x := &list[i]; {
		case x.Count >= x.Queued:
		case best < 0:
			best = i
		case x.Fleet != list[best].Fleet:
			shared = true
			if f.of(x) < f.of(&list[best]) {
				best = i
			}
		case x.before(&list[best]):
			best = i
		}
	}
	return best, shared
}

// Planner applies the order of [Config.StrictPriority] to the queues of several schedulers. The consumers in one process
// should share one. The zero value is ready to use, and is safe for concurrent use.
type Planner struct {
	mu        sync.Mutex
	overtaken map[className]*overtakes
}

// Plan divides room for that many handles among the sources. It reorders list, and returns the sources that get a
// part, most urgent first.
func (p *Planner) Plan(shares *FleetShares, list []Source, room int) []Source {
	chosen := 0
	for room > 0 {
		best, shared := shares.best(list)
		if best < 0 {
			break
		}
		want := min(room, list[best].Queued-list[best].Count)
		if shared {
			want = 1
			shares.charge(&list[best])
		}
		i, count := p.next(list, best, want)
		list[i].Count += count
		room -= count
		if i >= chosen {
			list[chosen], list[i] = list[i], list[chosen]
			chosen++
		}
	}
	slices.SortStableFunc(list[:chosen], func(a, b Source) int { return cmp.Compare(b.Position().level(), a.Position().level()) })
	if chosen > 0 {
		list[0].Count += room // the queue may have grown
	}
	return list[:chosen]
}

// next chooses between up to want handles of the best source, and one of its fleet's oldest source.
func (p *Planner) next(list []Source, best, want int) (index, count int) {
	oldest := best
	for i := range list {
		if x := &list[i]; x.Count < x.Queued && x.Position().older(list[oldest].Position()) && x.Fleet == list[best].Fleet {
			oldest = i
		}
	}
	at := list[best].Position()
	p.mu.Lock()
	defer p.mu.Unlock()
	if list[oldest].Position().level() >= at.level() {
		delete(p.overtaken, className{list[best].Fleet, list[best].Capability})
		return best, want
	}
	overtaken := p.overtakesOf(className{list[oldest].Fleet, list[oldest].Capability})
	count = min(want, overtaken.allow(at))
	if count == 0 {
		return oldest, 1
	}
	overtaken.add(at, count)
	return best, count
}

// overtakesOf returns the count of a class. Call with the lock held.
func (p *Planner) overtakesOf(name className) *overtakes {
	if p.overtaken == nil || len(p.overtaken) >= MaxClasses {
		p.overtaken = map[className]*overtakes{}
	}
	if p.overtaken[name] == nil {
		p.overtaken[name] = new(overtakes)
	}
	return p.overtaken[name]
}
