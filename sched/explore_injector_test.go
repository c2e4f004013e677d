package sched

import (
	"fmt"
	"testing"
)

// Model of an injector block: two pushers with one run each, and two takers that take one and two
// handles at a time.
const (
	injSlots   = 8
	injPushers = 2
	injTakers  = 2
	injRun     = 2
	injTakes   = 3 // attempts per taker
	injVoided  = 255
)

// injBug selects bugs to inject into the model.
type injBug struct {
	stampFirst bool // a pusher stamps its run before writing it
	stampsOver bool // a pusher stamps with a store and misses that the run was voided
	noRun      bool // takers track only the next slot, not its run
	stores     bool // a taker claims with a store instead of a compare-and-swap
}

type injState struct {
	enq, run, at uint8
	stamps       [injSlots]uint8 // 0 (empty), injVoided, or the length of the run
	handles      [injSlots]uint8
	came         [injPushers*injRun + 1]uint8
	pushers      [injPushers]struct{ pc, at uint8 }
	takers       [injTakers]injTaker
}

type injTaker struct {
	pc, tries uint8
	run, at   uint8 // as loaded
	toRun, to uint8
	n         uint8
	slots     [injRun]uint8 // slots being claimed
}

const (
	injLoad = iota
	injScan
	injWin
	injRead
	injPass
	injVoid
	injDone
)

func (b injBug) step(s injState, p int) []injState {
	if p < injPushers {
		return b.push(s, p)
	}
	return b.take(s, p-injPushers)
}

func (b injBug) push(s injState, p int) []injState {
	x := &s.pushers[p]
	pc := x.pc
	if b.stampFirst && (pc == 1 || pc == 2) {
		pc = 3 - pc
	}
	switch pc {
	case 0:
		x.at = s.enq
		s.enq += injRun
	case 1:
		for i := range uint8(injRun) {
			s.handles[x.at+i] = uint8(p)*injRun + i + 1
		}
	case 2:
		if s.stamps[x.at] != 0 && !b.stampsOver {
			x.pc = 0 // voided: retry
			return []injState{s}
		}
		s.stamps[x.at] = injRun
	default:
		return nil
	}
	x.pc++
	return []injState{s}
}

func (b injBug) take(s injState, i int) []injState {
	t := &s.takers[i]
	switch t.pc {
	case injLoad:
		if t.tries == injTakes {
			*t = injTaker{pc: injDone}
			break
		}
		*t = injTaker{pc: injScan, tries: t.tries, run: s.run, at: s.at, toRun: s.run, to: s.at}
	case injScan:
		b.scan(&s, t, uint8(i+1))
	case injWin:
		if t.pc = injLoad; b.stores || s.run == t.run && s.at == t.at {
			if s.run, s.at, t.pc = t.toRun, t.to, injRead; b.noRun {
				s.run = t.to
			}
		}
	case injRead:
		for _, at := range t.slots[:t.n] {
			s.came[s.handles[at]]++
		}
		t.pc, t.tries = injLoad, t.tries+1
	case injPass:
		if t.pc = injLoad; s.run == t.run && s.at == t.at {
			s.run, s.at = s.at+1, s.at+1
		}
	case injVoid:
		if t.pc = injLoad; s.stamps[t.run] == 0 {
			s.stamps[t.run] = injVoided
		}
	case injDone:
		return nil
	}
	return []injState{s}
}

// scan examines one stamp while collecting up to limit handles.
func (b injBug) scan(s *injState, t *injTaker, limit uint8) {
	if t.to == injSlots {
		if t.pc = injWin; t.n == 0 {
			t.pc, t.tries = injLoad, t.tries+1
		}
		return
	}
	switch x := s.stamps[t.toRun]; {
	case x == injVoided && t.n == 0:
		t.pc = injPass
	case x == injVoided:
		t.to++
		t.toRun = t.to
	case x > 0:
		for end := t.toRun + x; t.n < limit && t.to < end; t.to++ {
			t.slots[t.n] = t.to
			t.n++
		}
		if t.to == t.toRun+x {
			t.toRun = t.to
		}
		if t.n == limit {
			t.pc = injWin
		}
	case t.n > 0:
		t.pc = injWin
	default:
		t.pc, t.tries = injLoad, t.tries+1
		for at := t.to + 1; at < min(s.enq, injSlots); at++ {
			if x := s.stamps[at]; x != 0 && x != injVoided {
				t.pc, t.tries = injVoid, t.tries-1
			}
		}
	}
}

// check drains the queue without contention and verifies that every handle was taken once.
func (s injState) check() error {
	run, at := s.run, s.at
	for at < injSlots {
		if x := s.stamps[run]; x != 0 && x != injVoided {
			for ; at < run+x; at++ {
				s.came[s.handles[at]]++
			}
		} else {
			at++
		}
		run = at
	}
	for h, n := range s.came {
		if h == 0 && n > 0 || h > 0 && n != 1 {
			return fmt.Errorf("handle %d came out %d times: %+v", h, n, s)
		}
	}
	return nil
}

// TestInjectorExhaustive explores every interleaving, without bugs and with each injected bug.
func TestInjectorExhaustive(t *testing.T) {
	states, err := explore(injState{}, injPushers+injTakers, injBug{}.step, injState.check)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d states", states)
	if states < 10_000 {
		t.Errorf("only %d states were explored", states)
	}
	for name, b := range map[string]injBug{
		"stamped before written": {stampFirst: true}, "stamped though given up": {stampsOver: true},
		"the run forgotten": {noRun: true}, "won by a store": {stores: true},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := explore(injState{}, injPushers+injTakers, b.step, injState.check); err == nil {
				t.Error("not caught")
			} else {
				t.Log("caught:", err)
			}
		})
	}
}
