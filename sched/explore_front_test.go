package sched

import (
	"cmp"
	"errors"
	"slices"
	"testing"
)

// Model of hints, steps 1 to 4 of front. Each pusher has two handles, and each taker takes twice. A
// queue is modelled by its length. An observer reads the hint once and trusts it until the change
// counter moves. An unsure hint counts as set.
const (
	hintPushers = 2
	hintTakers  = 2
	hintEach    = 2
)

type hintBug struct {
	raiseFirst bool // a pusher reads the hint before it publishes
	noAgain    bool // a taker that lowered the hint does not recheck the queue
	countSeen  bool // a taker increments the counter based on the hint it read, not the one it replaced
	lookFirst  bool // the observer reads the counter after the hint
	quiet      bool // a taker that changes an empty hint to unsure does not increment the counter

	unsure bool // not a bug: a taker's first take leaves the hint unsure
}

type hintState struct {
	queued, changes uint8
	hint            bool
	proc            [hintPushers + hintTakers]hintProc
	believer        struct {
		pc, changes uint8
		none        bool // it saw no hint
	}
}

type hintProc struct {
	pc, done uint8
	seen     bool // last value loaded
}

func (x *hintProc) end() { x.pc, x.done = 0, x.done+1 }

func (b hintBug) step(s hintState, p int) []hintState {
	switch {
	case p == hintPushers+hintTakers:
		x := &s.believer
		if x.pc == 2 {
			return nil
		}
		if x.pc++; x.pc == 1 != b.lookFirst {
			x.changes = s.changes
		} else {
			x.none = !s.hint
		}
	case s.proc[p].done == hintEach:
		return nil
	case p < hintPushers:
		b.push(&s, &s.proc[p])
	default:
		b.take(&s, &s.proc[p])
	}
	return []hintState{s.ordered()}
}

// ordered sorts the interchangeable pushers and takers, which cuts the state space to a quarter.
func (s hintState) ordered() hintState {
	for _, alike := range [][]hintProc{s.proc[:hintPushers], s.proc[hintPushers:]} {
		slices.SortFunc(alike, func(a, b hintProc) int { return cmp.Compare(a.rank(), b.rank()) })
	}
	return s
}

func (x hintProc) rank() int {
	r := int(x.done)<<8 | int(x.pc)<<1
	if x.seen {
		r++
	}
	return r
}

func (b hintBug) push(s *hintState, x *hintProc) {
	at := x.pc
	if b.raiseFirst && at < 3 {
		at = [...]uint8{1, 2, 0}[at]
	}
	x.pc++
	switch at {
	case 0:
		s.queued++
	case 1:
		x.seen = s.hint
	case 2:
		if !x.seen { // a compare-and-swap from 0
			x.seen, s.hint = s.hint, true
		}
	}
	if x.pc == 3 && x.seen {
		x.end()
	} else if x.pc == 4 {
		s.changes++
		x.end()
	}
}

func (b hintBug) take(s *hintState, x *hintProc) {
	switch x.pc {
	case 0: // take, using a possibly stale hint
		if s.queued > 0 {
			s.queued--
		}
		if x.pc = 1; b.unsure && x.done == 0 {
			x.pc = 6
		}
	case 1: // note
		x.seen, x.pc = s.hint, 2
	case 2: // check the queue
		if x.pc = 4; s.queued > 0 {
			x.pc = 3
		}
	case 3:
		if !b.countSeen {
			x.seen = s.hint
		}
		if s.hint, x.pc = true, 5; x.seen {
			x.end()
		}
	case 4:
		if !x.seen {
			x.end()
		} else if s.hint, x.pc = false, 1; b.noAgain {
			x.end()
		}
	case 5:
		s.changes++
		x.end()
	case 6: // take: a swap
		if x.seen, s.hint, x.pc = s.hint, true, 5; x.seen || b.quiet {
			x.end()
		}
	}
}

// TestHintExhaustive checks that a non-empty queue has a hint once all processes finish, and that
// an observer that saw no hint can detect the change.
func TestHintExhaustive(t *testing.T) {
	if testing.Short() {
		t.Skip("explores a large model")
	}
	judge := func(s hintState) error {
		switch {
		case s.queued > 0 && !s.hint:
			return errors.New("queued, and no hint says so")
		case s.queued > 0 && s.believer.none && s.believer.changes == s.changes:
			return errors.New("queued, and nothing was counted since there was no hint")
		}
		return nil
	}
	for _, model := range []hintBug{{}, {unsure: true}} {
		n, err := explore(hintState{}, hintPushers+hintTakers+1, model.step, judge)
		if err != nil {
			t.Error(err)
		}
		t.Logf("%d states", n)
	}
	for name, bug := range map[string]hintBug{"raiseFirst": {raiseFirst: true}, "noAgain": {noAgain: true},
		"countSeen": {countSeen: true}, "lookFirst": {lookFirst: true}, "quiet": {quiet: true, unsure: true}} {
		if _, err := explore(hintState{}, hintPushers+hintTakers+1, bug.step, judge); err == nil {
			t.Errorf("the injected bug %s was not detected", name)
		}
	}
}

// readyState models ready bits: pushers to a class whose hints are set, takers that clear the bit,
// and an observer that saw it clear.
type readyState struct {
	queued, changes uint8
	ready           bool
	pusher          [2]uint8
	taker           [2]uint8
	believer        struct {
		pc, changes uint8
		clear       bool
	}
}

// readyStep returns the step function. Processes 0 and 1 push, 2 and 3 take and clear, and 4
// observes. uncounted injects a bug.
func readyStep(uncounted bool) func(s readyState, p int) []readyState {
	return func(s readyState, p int) []readyState {
		if p == 4 {
			switch x := &s.believer; x.pc {
			case 0:
				x.changes = s.changes
			case 1:
				x.clear = !s.ready
			default:
				return nil
			}
			s.believer.pc++
			return []readyState{s}
		}
		var pc *uint8
		if p < 2 {
			if pc = &s.pusher[p]; *pc == 0 { // publishes, then does the rest of announce
				s.queued++
				*pc = 3
				return []readyState{s}
			}
		} else {
			pc = &s.taker[p-2]
		}
		switch *pc {
		case 0:
			s.queued -= min(s.queued, 1)
		case 1:
			s.ready = false
		case 2:
			if s.queued == 0 {
				*pc = 5
			}
		case 3:
			if s.ready {
				*pc = 5
			}
		case 4:
			s.ready = true
		case 5:
			if !uncounted {
				s.changes++
			}
		default:
			return nil
		}
		*pc++
		return []readyState{s}
	}
}

// TestReadyExhaustive checks that an observer can detect that a class became ready.
func TestReadyExhaustive(t *testing.T) {
	judge := func(s readyState) error {
		switch {
		case s.queued > 0 && !s.ready:
			return errors.New("queued, and not ready")
		case s.queued > 0 && s.believer.clear && s.believer.changes == s.changes:
			return errors.New("queued, and nothing was counted since it was not ready")
		}
		return nil
	}
	n, err := explore(readyState{}, 5, readyStep(false), judge)
	if err != nil {
		t.Error(err)
	}
	t.Logf("%d states", n)
	if _, err := explore(readyState{}, 5, readyStep(true), judge); err == nil {
		t.Error("a missing increment of the change counter was not detected")
	}
}

// TestHints checks that hints track pushes and takes, and that takers repair stale and missing
// hints.
func TestHints(t *testing.T) {
	s := New(Config{NowMillis: func() int64 { return 100 }})
	id := s.Class("a:x")
	c := s.class(id)
	w := s.AddWorker(WorkerConfig{Capabilities: []string{"a:x"}})
	defer w.Close()
	says := func(want ...int64) {
		t.Helper()
		for b, x := range want {
			if got := c.front.oldest[b].Load(); got != x {
				t.Errorf("band %d: the hint is %d, want %d", b, got, x)
			}
		}
	}
	says(0, 0, 0, 0)
	s.Push(1, id, 1, 0)
	s.Push(2, id, 1, 7)
	s.Push(3, id, 3, 9)
	says(0, 1, 0, 19)
	buf := make([]Handle, 1)
	w.TryTake(buf)
	says(0, 1, 0, unsure)
	w.TryTake(buf)
	says(0, 15, 0, 0)
	s.show(&c.front.oldest[3], 1) // stale: that queue was emptied
	if n := w.TryTake(buf); n != 1 || buf[0] != 2 {
		t.Errorf("took %d: %d", n, buf[0])
	}
	says(0, unsure, 0, 0)
	s.Push(4, id, 2, 5)
	c.front.oldest[2].Store(0) // the push is still in progress
	if n := w.TryTake(buf); n != 1 || buf[0] != 4 {
		t.Errorf("took %d: %d", n, buf[0])
	}
	for range maxMisses + 1 { // the worker retries its last queue a few times
		if n := w.TryTake(buf); n != 0 {
			t.Errorf("took %d", n)
		}
	}
	if says(0, 0, 0, 0); s.ready.has(uint32(id)) {
		t.Error("an empty class is ready")
	}
}

// TestSoleQueue checks that a worker sticks to its only non-empty queue until another gets work or
// its capabilities change.
func TestSoleQueue(t *testing.T) {
	s := New(Config{NowMillis: func() int64 { return 100 }})
	a, b := s.Class("a:x"), s.Class("b:x")
	w := s.AddWorker(WorkerConfig{Capabilities: []string{"*:x"}})
	defer w.Close()
	buf := make([]Handle, 1)
	take := func(want ...Handle) {
		t.Helper()
		if n := w.TryTake(buf); n != len(want) || n > 0 && buf[0] != want[0] {
			t.Errorf("took %v, want %v", buf[:n], want)
		}
	}
	for h := range Handle(5) {
		s.Push(h, a, 0, 1)
	}
	take(0)
	if w.sole.class != a || w.sole.front == nil {
		t.Errorf("%+v", w.sole)
	}
	take(1)
	s.Push(10, b, 3, 1)
	take(10)
	take(2)
	take(3)
	w.Push(11, b, 3, 1) // its own lane counts as well
	take(11)
	w.UpdateCapabilities([]string{"b:x"})
	take()
	w.UpdateCapabilities([]string{"*:x"})
	take(4)
	take()
}

// TestClassesBeyondInlineMask covers classes beyond the worker's inline mask.
func TestClassesBeyondInlineMask(t *testing.T) {
	s := New(Config{})
	var ids []Class
	for i := range nearBits + 2 {
		ids = append(ids, s.Class("a:"+string(rune('A'+i%26))+string(rune('a'+i/26))))
	}
	w := s.AddWorker(WorkerConfig{Capabilities: []string{"a:*"}})
	defer w.Close()
	for _, id := range ids[nearBits-1:] {
		s.Push(Handle(id), id, 1, 0)
	}
	if n := w.TryTake(make([]Handle, 8)); n != 3 {
		t.Errorf("took %d of 3", n)
	}
	w.UpdateCapabilities([]string{s.class(ids[nearBits]).name})
	for _, id := range ids[nearBits-1:] {
		s.Push(Handle(id), id, 1, 0)
	}
	buf := make([]Handle, 8)
	if n := w.TryTake(buf); n != 1 || buf[0] != Handle(ids[nearBits]) {
		t.Errorf("took %d: %d", n, buf[0])
	}
}
