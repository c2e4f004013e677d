package sched

import (
	"slices"
	"sync"
	"sync/atomic"
)

// keptLanes is the number of lanes above which a [Lanes] discards its empty ones.
const keptLanes = 8

// Lanes holds the handles that prefer one owner, such as an agent that has their state in a cache.
// The owner takes them with [Worker.TryTakeOwn] or [Scheduler.TakeOwnFor]. Other workers can steal a
// handle only after its [Place] was released. Pushing does not wake the owner; that is up to the caller.
//
// The methods are safe for concurrent use. Producers are serialized by a mutex, which no consumer takes.
type Lanes struct {
	s      *Scheduler
	all    atomic.Pointer[[]*affinityLane] // replaced under mu
	closed atomic.Bool                     // set under mu
	mu     sync.Mutex
}

// Place identifies a handle in a [Lanes].
type Place struct {
	lanes *Lanes
	lane  *affinityLane
	end   uint64 // the position after the handle
}

// NewLanes returns the empty lanes of a new owner.
func (s *Scheduler) NewLanes() *Lanes {
	ls := &Lanes{s: s}
	ls.all.Store(&[]*affinityLane{})
	return ls
}

// Push reserves a handle for the owner. There is one FIFO lane for each class, band and group. Handles
// are released in FIFO order too, so those that will be held for very different times belong in
// different groups. Push returns false, and does nothing, after Close.
func (ls *Lanes) Push(x Item, group uint8) (Place, bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.closed.Load() {
		return Place{}, false
	}
	l := ls.laneFor(x.Class, min(x.Band, bands-1), group)
	return Place{ls, l, l.push(x.Handle, x.ReadyMillis)}, true
}

// laneFor returns a lane, creating it if needed. Call with the lock held.
func (ls *Lanes) laneFor(c Class, b Band, group uint8) *affinityLane {
	all := *ls.all.Load()
	for _, l := range all {
		if l.class.id == c && l.band == b && l.group == group {
			return l
		}
	}
	next := make([]*affinityLane, 0, len(all)+1)
	for _, l := range all {
		if len(all) >= keptLanes && l.empty() {
			ls.s.affinityLanes.Delete(l.id)
		} else {
			next = append(next, l)
		}
	}
	l := &affinityLane{class: ls.s.class(c), band: b, group: group}
	for taken := true; taken; { // IDs wrap around
		l.id = ls.s.lastLaneID.Add(1)
		_, taken = ls.s.affinityLanes.LoadOrStore(l.id, l)
	}
	next = append(next, l)
	ls.all.Store(&next)
	return l
}

// Release lets other workers steal the handle and those before it in its lane. The owner can still take
// them. Releasing a handle that was already taken or released does nothing.
func (p Place) Release() {
	var few [4]item
	tickets, l := few[:0], p.lane
	p.lanes.mu.Lock()
	for l.released = max(l.released, l.head.Load()); l.released < p.end; l.released++ {
		tickets = append(tickets, item{Handle: l.ticket(l.released), ReadyMillis: l.readyMillis(l.released)})
	}
	p.lanes.mu.Unlock()
	if len(tickets) > 0 {
		p.lanes.s.queueTickets(l, tickets)
	}
}

// Reserved returns the last place of each lane in a group that has unreleased handles.
func (ls *Lanes) Reserved(group uint8) (places []Place) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range *ls.all.Load() {
		if end := l.tail.Load(); l.group == group && max(l.released, l.head.Load()) < end {
			places = append(places, Place{ls, l, end})
		}
	}
	return places
}

// Capabilities returns the capabilities of the handles in the lanes. It is lock-free.
func (ls *Lanes) Capabilities() (names []string) {
	for _, l := range *ls.all.Load() {
		if !l.empty() && !slices.Contains(names, l.class.name) {
			names = append(names, l.class.name)
		}
	}
	return names
}

// Empty reports whether the lanes hold no handle. It is lock-free.
func (ls *Lanes) Empty() bool {
	return !slices.ContainsFunc(*ls.all.Load(), func(l *affinityLane) bool { return !l.empty() })
}

// Close moves all handles to the shared queues of their classes.
func (ls *Lanes) Close() {
	ls.mu.Lock()
	ls.closed.Store(true)
	ls.mu.Unlock()
	var h [1]Handle
	for _, l := range *ls.all.Load() {
		for { // there is no producer any more, so slots keep their ready times
			n, at := l.take(h[:], l.tail.Load())
			if n == 0 {
				break
			}
			ls.s.Push(h[0], l.class.id, l.band, l.readyMillis(at))
		}
		ls.s.affinityLanes.CompareAndDelete(l.id, l)
	}
}

// Closed reports whether Close was called.
func (ls *Lanes) Closed() bool { return ls.closed.Load() }
