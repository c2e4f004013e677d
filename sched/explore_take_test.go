package sched

import "testing"

// pendingState extends the model of block reuse with each taker's pendingReads.
type pendingState struct {
	reuseState
	read    [reuseNodes]uint8 // by block
	pending [reuseTakers]pendingCount
}

type pendingCount struct{ block, count uint8 }

// pendingBug selects bugs to inject into the model.
type pendingBug struct {
	keepsCount bool // a taker does not clear the count that it reported
	wrongBlock bool // a taker carries its count over to the next block
}

// Steps of a reuseTaker.
const (
	reuseIdle  = 0
	reuseCount = 5 // the handle has been read
)

func (b pendingBug) step(s pendingState, p int) []pendingState {
	if p >= len(reuseEach) {
		return b.take(s, p-len(reuseEach))
	}
	if s.pushers[p].pushed == reuseEach[p] {
		return nil
	}
	reuseBug{}.push(&s.reuseState, p)
	return []pendingState{s}
}

func (b pendingBug) take(s pendingState, i int) (next []pendingState) {
	t := &s.takers[i]
	pending := &s.pending[i]
	if t.pc == reuseIdle && pending.count > 0 { // it parks, or its take calls done directly
		reported := s
		pendingBug{}.report(&reported, i)
		next = append(next, reported.ordered())
	}
	switch {
	case t.tries == reuseTakes:
		return next
	case t.pc == reuseCount:
		block := s.nodes[t.node].block
		if pending.block != block && !b.wrongBlock {
			b.report(&s, i)
		}
		pending.block = block
		pending.count++
		*t = reuseTaker{tries: t.tries + 1}
	default:
		reuseBug{}.take(&s.reuseState, i)
	}
	return append(next, s.ordered())
}

// report models pendingReads.moveTo.
func (b pendingBug) report(s *pendingState, i int) {
	pending := s.pending[i]
	s.read[pending.block] += pending.count
	if s.read[pending.block] == reuseSlots {
		s.read[pending.block] = 0
		s.blocks[pending.block].free = true
	}
	if !b.keepsCount {
		s.pending[i] = pendingCount{}
	}
}

// ordered sorts the two interchangeable takers.
func (s pendingState) ordered() pendingState {
	if s.takers[0].rank() > s.takers[1].rank() {
		s.takers[0], s.takers[1] = s.takers[1], s.takers[0]
		s.pending[0], s.pending[1] = s.pending[1], s.pending[0]
	}
	return s
}

// TestPendingReadsExhaustive checks that every handle is taken once, however late reads are reported.
func TestPendingReadsExhaustive(t *testing.T) {
	if testing.Short() {
		t.Skip("explores a large model")
	}
	var start pendingState
	start.grow()
	for start.pushers[1].pushed < reuseSlots { // starting with a full block keeps the state space small
		reuseBug{}.push(&start.reuseState, 1)
	}
	const processes = len(reuseEach) + reuseTakers
	states, err := explore(start, processes, pendingBug{}.step, pendingState.check)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d states", states)
	for _, bug := range []pendingBug{{keepsCount: true}, {wrongBlock: true}} {
		if _, err := explore(start, processes, bug.step, pendingState.check); err == nil {
			t.Errorf("the injected bug %+v was not detected", bug)
		}
	}
}

// scanStep changes the injector model so that a taker stops at an invalidated slot, and copies its
// handles from adjacent slots. skipsVoided injects a bug.
func scanStep(skipsVoided bool) func(injState, int) []injState {
	return func(s injState, p int) []injState {
		if p < injPushers {
			return injBug{}.step(s, p)
		}
		t := &s.takers[p-injPushers]
		extending := t.pc == injScan && t.n > 0 && t.to < injSlots
		if extending && s.stamps[t.toRun] == injVoided && !skipsVoided {
			t.pc = injWin
			return []injState{s}
		}
		if t.pc == injRead {
			for i := range t.n {
				t.slots[i] = t.at + i
				if s.stamps[t.at+i] == injVoided {
					s.handles[t.at+i] = 0 // its content is undefined
				}
			}
		}
		return injBug{}.step(s, p)
	}
}

// TestScanExhaustive checks the bulk copy of injector.take. Consumers invalidate only the front
// slot, so a second start state puts an invalidated run between two published ones.
func TestScanExhaustive(t *testing.T) {
	var gap injState
	gap.stamps[injRun] = injVoided
	gap.stamps[injRun+1] = injVoided
	for name, start := range map[string]injState{"empty": {}, "gap": gap} {
		if _, err := explore(start, injPushers+injTakers, scanStep(false), injState.check); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := explore(gap, injPushers+injTakers, scanStep(true), injState.check); err == nil {
		t.Error("a copy across an invalidated slot was not detected")
	}
}
