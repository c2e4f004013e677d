package sched

import (
	"errors"
	"testing"
)

// Model of parking, steps 1 to 5 in doc.go. There are as many pushers as workers, each with one
// handle. A worker takes handles until it parks permanently.
const (
	wakePushers = 2
	wakeWorkers = 2
)

type wakeBug struct {
	lookFirst   bool // a worker checks the queue before it registers
	searchFirst bool // a pusher searches for a waiting worker before it publishes
	clearOnly   bool // a taker clears a ready bit and does not recheck
	noDuty      bool // a woken worker does not recheck before it parks
	plain       bool // a withdrawing worker whose bit was cleared does not consume the token
}

type wakeState struct {
	queued  uint8
	ready   bool
	waiting [wakeWorkers]bool
	token   [wakeWorkers]bool
	taken   uint8
	doubled bool // a token was sent while another was pending
	pusher  [wakePushers]uint8
	worker  [wakeWorkers]wakeWorker
	found   [wakePushers]uint8 // index + 1 of the waiting worker found
}

type wakeWorker struct {
	pc       uint8
	resettle uint8 // step at which it cleared the ready bit
}

const (
	wTake = iota
	wRegister
	wLook
	wClear    // clear the ready bit of an empty queue
	wAgain    // recheck the queue
	wMark     // not empty after all: set the bit
	wWakeNext // wake another worker
	wParked   //
	wWithdraw
	wToken
)

func (b wakeBug) step(s wakeState, p int) []wakeState {
	if p < wakePushers {
		return b.push(s, p)
	}
	return b.work(s, p-wakePushers)
}

// push publishes, sets the ready bit, searches for a worker and wakes it.
func (b wakeBug) push(s wakeState, p int) []wakeState {
	pc := &s.pusher[p]
	if *pc == 4 {
		return nil
	}
	at := *pc
	if b.searchFirst {
		at = [...]uint8{2, 0, 1, 3}[at]
	}
	*pc++
	switch at {
	case 0:
		s.queued++
	case 1:
		s.ready = true
	case 2:
		for w := range s.waiting {
			if s.waiting[w] {
				s.found[p] = uint8(w) + 1
				break
			}
		}
	case 3:
		return s.wake(s.found[p])
	}
	return []wakeState{s}
}

// wake claims worker w-1 and sends its token. Zero means no worker.
func (s wakeState) wake(w uint8) []wakeState {
	if w > 0 && s.waiting[w-1] {
		s.doubled = s.doubled || s.token[w-1]
		s.waiting[w-1], s.token[w-1] = false, true
	}
	return []wakeState{s}
}

func (b wakeBug) work(s wakeState, i int) []wakeState {
	w := &s.worker[i]
	switch w.pc {
	case wTake: // modelled as one step; the injector has its own tests
		switch {
		case s.ready && s.queued > 0:
			s.queued--
			s.taken++
		case s.ready:
			w.pc, w.resettle = wClear, wTake
		case b.lookFirst:
			w.pc = wLook
		default:
			w.pc = wRegister
		}
	case wRegister, wLook:
		b.register(&s, i)
	case wClear:
		s.ready = false
		if w.pc = wAgain; b.clearOnly {
			w.pc = w.resettle
		}
	case wAgain:
		if w.pc = w.resettle; s.queued > 0 {
			w.pc = wMark
		}
	case wMark:
		s.ready, w.pc = true, wWakeNext
	case wWakeNext:
		w.pc = w.resettle
		for k := range s.waiting {
			if s.waiting[k] {
				return s.wake(uint8(k) + 1)
			}
		}
	case wParked:
		if !s.token[i] {
			return nil
		}
		if s.token[i], w.pc = false, wTake; b.noDuty {
			s.waiting[i], w.pc = true, wParked // park again without rechecking
		}
	case wWithdraw:
		switch {
		case s.waiting[i]:
			s.waiting[i], w.pc = false, wTake
		case b.plain:
			w.pc = wTake
		default:
			w.pc = wToken
		}
	case wToken:
		if !s.token[i] {
			return nil
		}
		s.token[i], w.pc = false, wTake
	}
	return []wakeState{s}
}

// register sets the waiting bit and checks the queue, in reverse order with lookFirst.
func (b wakeBug) register(s *wakeState, i int) {
	w := &s.worker[i]
	if w.pc == wRegister {
		s.waiting[i] = true
		if w.pc = wLook; b.lookFirst {
			w.pc = wParked
		}
		return
	}
	switch {
	case s.ready && s.queued > 0:
		if w.pc = wWithdraw; b.lookFirst {
			w.pc = wTake
		}
	case s.ready:
		w.pc, w.resettle = wClear, wLook
	case b.lookFirst:
		w.pc = wRegister
	default:
		w.pc = wParked
	}
}

// check verifies a final state: every handle was taken, and every worker is parked with no pending
// token.
func (s wakeState) check() error {
	if s.queued > 0 || s.taken != wakePushers {
		return errors.New("everybody is parked, and something is queued")
	}
	for i := range s.token {
		if s.doubled || s.token[i] || !s.waiting[i] || s.worker[i].pc != wParked {
			return errors.New("a token was left over: the next wait would end at once")
		}
	}
	return nil
}

// TestWakeExhaustive explores every interleaving of two pushers and two parking workers, without
// bugs and with each injected bug.
func TestWakeExhaustive(t *testing.T) {
	run := func(b wakeBug) (int, error) {
		return explore(wakeState{}, wakePushers+wakeWorkers, b.step, wakeState.check)
	}
	states, err := run(wakeBug{})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d states", states)
	for name, b := range map[string]wakeBug{
		"looked before registering": {lookFirst: true}, "searched before publishing": {searchFirst: true},
		"ready bit cleared, not looked again": {clearOnly: true}, "roused, and did not look": {noDuty: true},
		"token left when withdrawing": {plain: true},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := run(b); err == nil {
				t.Error("not caught")
			}
		})
	}
}
