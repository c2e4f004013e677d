package sched

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
)

const (
	// MaxClasses limits the number of (fleet, capability) pairs. Classes are never freed and take
	// about 2 KiB each, or 64 MiB at the limit.
	MaxClasses = 1 << 15
	// MaxFleets limits the fleets that have their own fair share. Further fleets have one share in
	// common.
	MaxFleets = 1024
	// MaxFleetWeight bounds Config.FleetWeights.
	MaxFleetWeight = 1000
	// fairRun limits the handles taken from one queue in a row while another fleet has work for the
	// same worker.
	fairRun = 8
	// oneTurn is the virtual-time cost of one handle for a fleet of weight 1.
	oneTurn = 1_000_000
)

// ErrTooManyClasses is returned by ClassOf when MaxClasses classes exist.
var ErrTooManyClasses = errors.New("sched: too many classes")

// className is the interning key of a class.
type className struct{ fleet, capability string }

// ClassOf interns a fleet's capability. Each fleet has its own queues, and a worker that serves
// several fleets divides its capacity by Config.FleetWeights. Lookups of an existing class are
// lock-free after the first few.
func (s *Scheduler) ClassOf(fleet, capability string) (Class, error) {
	n := className{fleet, capability}
	if c, ok := (*s.names.Load())[n]; ok {
		return c, nil
	}
	return s.classSlow(n)
}

// Class is ClassOf without a fleet, for callers with a small fixed set of capabilities. It panics
// beyond MaxClasses.
func (s *Scheduler) Class(capability string) Class {
	c, err := s.ClassOf("", capability)
	if err != nil {
		panic(err)
	}
	return c
}

// fleetIndex returns a fleet's index, assigning one if needed. The caller must hold the scheduler's
// lock.
func (s *Scheduler) fleetIndex(name string) uint32 {
	i, ok := s.mu.fleets[name]
	if !ok {
		i = uint32(len(s.mu.fleets))
		if i >= MaxFleets {
			return MaxFleets
		}
		s.mu.fleets[name] = i
	}
	return i
}

// strideOf returns the virtual-time cost of one handle for a fleet. The caller must hold the
// scheduler's lock.
func (s *Scheduler) strideOf(fleet string) uint64 {
	return oneTurn / uint64(min(max(cmp.Or(s.mu.weights[fleet], s.cfg.FleetWeights[fleet]), 1), MaxFleetWeight))
}

// SetFleetWeights replaces the weights of an earlier call. They override Config.FleetWeights, apply to
// queued handles too, and are clamped to the range from 1 to MaxFleetWeight.
func (s *Scheduler) SetFleetWeights(weights map[string]int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if maps.Equal(s.mu.weights, weights) {
		return
	}
	s.mu.weights = maps.Clone(weights)
	for _, c := range *s.classes.Load() {
		c.front.stride.Store(s.strideOf(c.fleet))
	}
}

func (c *Config) validateFleets() (errs []error) {
	for name, w := range c.FleetWeights {
		if w < 1 || w > MaxFleetWeight {
			errs = append(errs, fmt.Errorf("sched: weight %d of fleet %q must be between 1 and %d", w, name, MaxFleetWeight))
		}
	}
	return errs
}

// shares is one consumer's state for start-time fair queueing (Goyal, Vin, Cheng, SIGCOMM '96). It
// is updated only while several fleets have work. The fleet with the lowest virtual time is served
// next, and each handle advances that time in inverse proportion to the fleet's weight. A fleet
// that was idle resumes at the current virtual time, so it cannot save up credit.
//
// The state is private to the consumer, so it needs no atomics and each worker is fair on its own.
// With global state, a fleet that some workers serve well could starve on the others. Initial
// virtual times are random and weighted, so that many consumers that each take once are also fair.
type shares struct {
	at          uint64   // current virtual time: the start time of the fleet served last
	virtualTime []uint64 // virtual time by fleet; 0 if not seen yet
}

// of returns the virtual time of a class's fleet.
func (sh *shares) of(c *front) uint64 {
	if int(c.fleet) >= len(sh.virtualTime) {
		sh.virtualTime = append(sh.virtualTime, make([]uint64, int(c.fleet)+1-len(sh.virtualTime))...)
	}
	p := &sh.virtualTime[c.fleet]
	if *p == 0 {
		*p = sh.at + 1 + uint64(rand.ExpFloat64()*float64(c.stride.Load()))
	}
	*p = max(*p, sh.at)
	return *p
}

// charge accounts for n handles taken from a class.
func (sh *shares) charge(c *front, n int) {
	sh.at = sh.of(c)
	sh.virtualTime[c.fleet] += uint64(n) * c.stride.Load()
}
