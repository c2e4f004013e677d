package sched

import (
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Handle is an opaque task identifier chosen by the caller.
type Handle uint64

// Class is an interned capability.
type Class uint32

// Band is a priority from 0 (low) to 3 (critical). Higher values are treated as 3.
type Band uint8

const (
	bands = 4
	// DefaultAgingMillis is the default for Config.AgingMillis.
	DefaultAgingMillis = 10_000
	// takeRun limits the handles taken from one queue before the queues are compared again.
	takeRun = 32
)

// Config configures a Scheduler. Zero values select the defaults.
type Config struct {
	// NowMillis is the clock for ready times; the default is the wall clock. Future ready times are
	// treated as now.
	NowMillis func() int64
	// OnBacklog is called when work is queued that no waiting worker took. It fires at most once
	// between calls to Depths. It runs on the producer's goroutine without locks held, and must not
	// block.
	OnBacklog func()
	// AgingMillis is the waiting time that equals one band. A task precedes tasks of the next
	// higher band that became ready more than this much later. The default is DefaultAgingMillis.
	AgingMillis int64
	// StrictPriority replaces aging: handles are taken in the order of [Position.Compare], except that one
	// in OldestEvery is the oldest. AgingMillis then only limits the advantage of affinity lanes.
	StrictPriority bool
	// Stale, if set, reports whether a handle is no longer valid. Under StrictPriority, such a handle is
	// discarded where it would count towards OldestEvery. Stale runs on the consumer's goroutine.
	Stale func(Handle) bool
	// WeightSuccess, WeightLoad and WeightTrust rank workers by
	// success·ws + trust·wt − load·wl. Default, when all are 0: 1, 0.3 and 0.3.
	WeightSuccess, WeightLoad, WeightTrust float64
	// FleetWeights sets each fleet's relative share of a worker when several fleets have work. The
	// default is 1 and the maximum is MaxFleetWeight.
	FleetWeights map[string]int
}

// WithDefaults returns c with zero fields set to their defaults.
func (c Config) WithDefaults() Config {
	if c.NowMillis == nil {
		c.NowMillis = func() int64 { return time.Now().UnixMilli() }
	}
	if c.OnBacklog == nil {
		c.OnBacklog = func() {}
	}
	if c.AgingMillis == 0 {
		c.AgingMillis = DefaultAgingMillis
	}
	if c.WeightSuccess == 0 && c.WeightLoad == 0 && c.WeightTrust == 0 {
		c.WeightSuccess, c.WeightLoad, c.WeightTrust = 1, 0.3, 0.3
	}
	return c
}

// Validate reports all configuration errors together.
func (c Config) Validate() error {
	var errs []error
	if c.AgingMillis < 0 {
		errs = append(errs, fmt.Errorf("sched: AgingMillis %d is negative", c.AgingMillis))
	}
	for _, w := range []float64{c.WeightSuccess, c.WeightLoad, c.WeightTrust} {
		if !(w >= 0 && w <= maxWeight) {
			errs = append(errs, fmt.Errorf("sched: weight %g must be between 0 and %g", w, float64(maxWeight)))
		}
	}
	return errors.Join(append(errs, c.validateFleets()...)...)
}

// Scheduler matches handles to workers. Its methods are safe for concurrent
// use.
type Scheduler struct {
	cfg Config

	classes atomic.Pointer[[]*class] // indexed by Class; append-only, replaced under mu
	names   atomic.Pointer[map[className]Class]
	workers atomic.Pointer[[]atomic.Pointer[Worker]] // indexed by worker index; nil if free

	// ready holds the classes with non-empty injectors. A producer sets the bit after publishing. A
	// consumer that finds the class empty clears the bit and rechecks. If it then finds work, it
	// sets the bit and wakes a worker as a producer would.
	ready bitmap
	// laned holds the classes that have ever had a lane.
	laned bitmap
	// waiting holds the indexes of parked workers. Only the goroutine that clears a worker's bit
	// may send it a token.
	waiting bitmap
	scores  scores
	fronts  fronts
	_       [cacheLine]byte
	// changes increases when an empty queue receives work or a worker's capabilities change. While
	// it is unchanged, a worker with only one non-empty queue need not search the others.
	changes atomic.Uint64
	_       [cacheLine]byte

	spinners    atomic.Int32
	maxSpinners int32
	_           [cacheLine]byte // idle workers write spinners, and every push reads announced
	announced   atomic.Bool     // OnBacklog was called since the last Depths

	affinityLanes sync.Map // ID to *affinityLane
	lastLaneID    atomic.Uint32

	// mu guards rare operations: adding classes, and adding or removing workers.
	mu struct {
		sync.Mutex
		names   map[className]Class // all classes; the published map may lag
		kin     map[string]*class   // first class of each capability
		fleets  map[string]uint32
		weights map[string]int // from SetFleetWeights
		derived int            // number of classes from derive
		missed  int            // lookups that missed the published map
		free    []uint32       // unused worker indexes
		all     map[*Worker]struct{}
	}
}

type class struct {
	id        Class
	name      string // the capability
	fleet     string
	front     *front
	readyWord *atomic.Uint64 // the word of Scheduler.ready that has the class's bit
	first     uint32         // index of the capability, in order of first use
	able      bitmap         // indexes of the workers that can run the class; modified under Scheduler.mu
	turn      atomic.Uint32  // where the next search for a waiting worker starts
	lanes     atomic.Pointer[[]*laneSet]
	// tickets is the companion class for steals from affinity lanes; nil until the first release.
	tickets atomic.Pointer[class]
	started atomic.Pointer[class]    // nil until StartedClass is called
	parts   atomic.Pointer[[]*class] // tickets and the partitions
	key     uint32                   // of a partition
	_       [cacheLine]byte
	bands   [bands]injector
}

// laneSet holds one worker's lanes for one class. Lanes are created on first use.
type laneSet struct {
	class *class
	owner *Worker
	bands [bands]atomic.Pointer[lane]
}

// New returns a Scheduler. It panics if cfg is invalid.
func New(cfg Config) *Scheduler {
	if err := cfg.Validate(); err != nil {
		panic(err)
	}
	s := &Scheduler{cfg: cfg.WithDefaults(), maxSpinners: int32(runtime.GOMAXPROCS(0)+1) / 2}
	s.changes.Store(1)
	s.classes.Store(&[]*class{})
	s.names.Store(&map[className]Class{})
	s.workers.Store(&[]atomic.Pointer[Worker]{})
	s.mu.names, s.mu.kin, s.mu.fleets = map[className]Class{}, map[string]*class{}, map[string]uint32{}
	s.mu.all = map[*Worker]struct{}{}
	return s
}

// Matches reports whether a worker with caps can run capability. Each cap has the form
// "action:target", and either part may be the wildcard "*".
func Matches(caps []string, capability string) bool {
	for _, c := range caps {
		if matches(c, capability) {
			return true
		}
	}
	return false
}

func matches(pattern, capability string) bool {
	if pattern == capability {
		return true
	}
	pattern, offered, _ := CutScope(pattern)
	capability, scope, exclusive := CutScope(capability)
	if offered != scope && (offered != "" || exclusive) {
		return false
	}
	if guarded(pattern) || guarded(capability) {
		if pattern == "" || capability == "" || pattern[0] != capability[0] {
			return false
		}
		var has, need string
		has, pattern = cutGuard(pattern)
		if need, capability = cutGuard(capability); !hasLabels(has, need) {
			return false
		}
	}
	pa, pt, _ := strings.Cut(pattern, ":")
	a, t, _ := strings.Cut(capability, ":")
	return (pa == "*" || pa == a) && (pt == "*" || pt == t)
}

// Guarded prefixes a capability with guard, which must be a byte below 0x20. The result matches
// only worker capabilities with the same guard, even if they use wildcards.
func Guarded(guard byte, capability string) string { return string(rune(guard)) + capability }

// Unguarded returns a capability without its guard and labels.
func Unguarded(capability string) string {
	if guarded(capability) {
		_, capability = cutGuard(capability)
	}
	return capability
}

func guarded(capability string) bool { return capability != "" && capability[0] < ' ' }

// classSlow looks a name up under the lock, or interns it.
func (s *Scheduler) classSlow(n className) (Class, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, ok := s.mu.names[n]
	if !ok {
		if len(s.mu.names) >= MaxClasses {
			return 0, fmt.Errorf("%w: the limit is %d; fleet %q requested %q", ErrTooManyClasses, MaxClasses, n.fleet, n.capability)
		}
		n = className{strings.Clone(n.fleet), strings.Clone(n.capability)}
		c = s.addClass(n, classKind{}).id
		s.mu.names[n] = c
	}
	// Republish the map only after enough misses to pay for the copy. Interning n names stays O(n),
	// and frequently used names soon become lock-free.
	if s.mu.missed++; s.mu.missed >= len(s.mu.names)/2 {
		m := maps.Clone(s.mu.names)
		s.names.Store(&m)
		s.mu.missed = 0
	}
	return c, nil
}

// addClass creates a class. It updates the workers' masks before publishing the class, so that no
// push can precede them. Call with the lock held.
func (s *Scheduler) addClass(n className, kind classKind) *class {
	old := *s.classes.Load()
	id := Class(len(old))
	c := &class{id: id, name: n.capability, fleet: n.fleet, front: s.fronts.add(id)}
	c.front.fleet = s.fleetIndex(n.fleet)
	c.front.classKind = kind
	c.parts.Store(&[]*class{})
	c.front.stride.Store(s.strideOf(n.fleet))
	if kin := s.mu.kin[c.name]; kin != nil {
		c.name, c.first = kin.name, kin.first // share the string
	} else {
		c.first = uint32(len(s.mu.kin))
		s.mu.kin[c.name] = c
	}
	c.lanes.Store(&[]*laneSet{})
	s.ready.grow(len(old) + 1)
	c.readyWord = s.ready.all()[id/pageBits].word(uint32(id))
	s.laned.grow(len(old) + 1)
	c.able.grow(len(*s.workers.Load()))
	for w := range s.mu.all {
		if Matches(w.caps, c.name) {
			w.mask.grow(len(old) + 1)
			w.mask.set(uint32(c.id))
			c.able.set(w.index)
		}
	}
	// Appending in place is safe: readers see only the length they loaded.
	classes := append(old, c)
	s.classes.Store(&classes)
	return c
}

func (s *Scheduler) class(c Class) *class { return (*s.classes.Load())[c] }

func (s *Scheduler) worker(i uint32) *Worker {
	ws := *s.workers.Load()
	if int(i) >= len(ws) {
		return nil
	}
	return ws[i].Load()
}

// Item is one ready task for PushBatch.
type Item struct {
	Handle      Handle
	Class       Class
	Band        Band
	ReadyMillis int64
}

// Push gives a task to the best-ranked waiting worker that can run it, or else queues it. It is
// lock-free and never fails. It is O(1) apart from the search in takeWaiter.
func (s *Scheduler) Push(h Handle, c Class, b Band, readyMillis int64) {
	cl := s.class(c)
	b = min(b, bands-1)
	if tail := cl.bands[b].tail.Load(); tail != nil && s.waiting.empty() {
		if i, ok := tail.write(h); ok && tail.publish(i, 1, readyMillis) {
			// These are the loads of queued, in the same order. Usually they find nothing to do.
			visible := cl.front.oldest[b].Load() != 0 && cl.isReady()
			if !visible || !s.waiting.empty() || !s.announced.Load() {
				s.queued(cl, b, readyMillis, 1)
			}
			return
		}
	}
	x := [1]item{{Handle: h, ReadyMillis: readyMillis}}
	s.push(cl, b, x[:])
}

// PushBatch pushes several tasks. Within each group of takeRun items, those with the same class and
// band are divided among waiting workers or queued together, in order.
func (s *Scheduler) PushBatch(list []Item) {
	for len(list) > 0 {
		part := list[:min(len(list), takeRun)]
		list = list[len(part):]
		if x := &part[0]; sameQueue(part) {
			s.push(s.class(x.Class), min(x.Band, bands-1), part)
			continue
		}
		r := runs{list: part}
		for r.next() {
			s.push(s.class(r.class), r.band, r.xs[:r.n])
		}
	}
}

// sameQueue reports whether all items have the same class and band, so that they can be queued without
// regrouping.
func sameQueue(list []Item) bool {
	class, band := list[0].Class, list[0].Band
	for i := range list {
		if list[i].Class != class || list[i].Band != band {
			return false
		}
	}
	return true
}

// runs groups up to takeRun items by class and band. It is an iterator rather than a callback so
// that its array stays on the stack.
type runs struct {
	list  []Item
	rest  uint64 // bit set of the remaining items; 0 before the first call
	class Class
	band  Band
	n     int
	xs    [takeRun]item
}

func (r *runs) next() bool {
	if len(r.list) == 0 {
		return false
	}
	if r.rest == 0 {
		r.rest = 1<<len(r.list) - 1
	}
	first := &r.list[bits.TrailingZeros64(r.rest)]
	n := 0
	for m := r.rest; m != 0; m &= m - 1 {
		i := bits.TrailingZeros64(m)
		if x := &r.list[i]; x.Class == first.Class && x.Band == first.Band {
			r.xs[n&(takeRun-1)] = *x
			n++
			r.rest &^= 1 << i
		}
	}
	r.class, r.band, r.n = first.Class, min(first.Band, bands-1), n
	if r.rest == 0 {
		r.list = nil
	}
	return true
}

// push gives xs to waiting workers, or queues them and then rechecks for waiters. See "No lost
// wake-ups" in doc.go.
func (s *Scheduler) push(c *class, b Band, xs []item) {
	if !s.waiting.empty() {
		if xs = xs[s.giveWaiters(c, xs):]; len(xs) == 0 {
			return
		}
	}
	c.bands[b].push(xs)
	s.queued(c, b, xs[0].ReadyMillis, len(xs))
}

// queued updates the hint and wakes workers after n handles are published in band b.
func (s *Scheduler) queued(c *class, b Band, millis int64, n int) {
	if c.front.oldest[b].Load() == 0 {
		s.raiseHint(c.front, b, millis)
	}
	s.announce(c, n)
}

// announce marks c ready and wakes workers after n handles are published.
func (s *Scheduler) announce(c *class, n int) {
	if !c.isReady() {
		s.ready.set(uint32(c.id))
		s.changes.Add(1) // workers that saw the bit clear skipped this class's hints
	}
	if !s.waiting.empty() || !s.announced.Load() {
		s.wakeWorkers(c, n)
	}
}

// wakeWorkers wakes up to n workers for c. If fewer are waiting, it calls OnBacklog.
func (s *Scheduler) wakeWorkers(c *class, n int) {
	for ; n > 0; n-- {
		if s.waiting.empty() || !s.wakeWaiter(c) {
			if !s.announced.Load() && s.announced.CompareAndSwap(false, true) {
				s.cfg.OnBacklog()
			}
			return
		}
	}
}

// isReady reports whether c is in Scheduler.ready.
func (c *class) isReady() bool { return c.readyWord.Load()&bit(uint32(c.id)) != 0 }

// queued reports whether any of c's injectors has a published handle.
func (c *class) queued() bool {
	for b := range c.bands {
		if _, _, _, ok := c.bands[b].front(); ok {
			return true
		}
	}
	return false
}

// stealable reports whether any lane of c has handles to steal.
func (c *class) stealable() bool {
	for _, ls := range *c.lanes.Load() {
		for b := range ls.bands {
			if l := ls.bands[b].Load(); l != nil && l.stealable() {
				return true
			}
		}
	}
	return false
}

// settle refreshes a class's hints and reports whether it has queued handles. If not, it clears the
// ready bit.
func (s *Scheduler) settle(c *class) (queued bool) {
	for b := range c.bands {
		queued = s.refreshHint(c, b) != 0 || queued
	}
	if !queued {
		s.unready(c)
	}
	return queued
}

// unready clears a class's ready bit. If a push raced with it, it announces the class again.
func (s *Scheduler) unready(c *class) {
	if s.ready.clear(uint32(c.id)) && c.queued() {
		s.announce(c, 1)
	}
}

// Depth describes the queued work for one capability.
type Depth struct {
	Capability   string
	Queued       int   // exact only when quiescent
	OldestMillis int64 // lower bound on the oldest ready time; 0 if nothing is queued
}

// Depths returns the depth of every capability, in order of first use. It re-arms OnBacklog, so
// queued work is either included in the result or triggers the callback.
func (s *Scheduler) Depths() []Depth {
	s.announced.Store(false)
	classes := *s.classes.Load()
	out := make([]Depth, 0, len(classes))
	for _, c := range classes {
		if int(c.first) == len(out) { // first class of this capability
			out = append(out, Depth{Capability: c.name})
		}
		d, o := c.depth(), &out[c.first]
		if d.Queued > 0 && (o.Queued == 0 || d.OldestMillis < o.OldestMillis) {
			o.OldestMillis = d.OldestMillis
		}
		o.Queued += d.Queued
	}
	return out
}

func (c *class) depth() Depth {
	d := Depth{Capability: c.name}
	count := func(n int, oldest int64) {
		if n > 0 && (d.Queued == 0 || oldest < d.OldestMillis) {
			d.OldestMillis = oldest
		}
		d.Queued += n
	}
	for b := range c.bands {
		if _, _, millis, ok := c.bands[b].front(); ok {
			count(max(c.bands[b].len(), 1), millis)
		}
	}
	for _, ls := range *c.lanes.Load() {
		for b := range ls.bands {
			if l := ls.bands[b].Load(); l != nil {
				count(l.size(), l.since.Load())
			}
		}
	}
	return d
}
