package sched

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/quorate/quorate/chaos/testseed"
)

// laneModel pairs a lane with a reference slice.
type laneModel struct {
	l      *lane
	model  []item
	next   Handle
	hidden int // unpublished items at the end of the slice
	millis int64
}

// TestLaneModel compares a lane with a slice, step by step.
func TestLaneModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &laneModel{l: newLane(), next: 1}
		drawStart(t, m.l)
		t.Repeat(rapid.StateMachineActions(m))
	})
}

func (m *laneModel) expect(t *rapid.T, got []Handle) {
	for i, h := range got {
		if h != m.model[i].Handle {
			t.Fatalf("handle %d is %d, want %d", i, h, m.model[i].Handle)
		}
	}
	m.model = m.model[len(got):]
}

// Later advances the ready time of subsequent pushes. A lane does not rewrite an unchanged time.
func (m *laneModel) Later(t *rapid.T) { m.millis += rapid.Int64Range(0, 1).Draw(t, "millis") }

func (m *laneModel) PushRun(t *rapid.T) {
	hs := make([]Handle, rapid.IntRange(0, 300).Draw(t, "n"))
	for i := range hs {
		hs[i] = m.next + Handle(i)
	}
	n := m.l.pushRun(hs, m.millis)
	if want := min(len(hs), laneSlots-len(m.model)); n != want {
		t.Fatalf("pushRun took %d, want %d", n, want)
	}
	for _, h := range hs[:n] {
		m.model = append(m.model, item{Handle: h, ReadyMillis: m.millis})
	}
	m.next += Handle(n)
	m.hidden = 0
}

func (m *laneModel) StealHandles(t *rapid.T) {
	buf := make([]Handle, rapid.IntRange(0, 200).Draw(t, "n"))
	n, left := m.l.stealHandles(buf)
	size := len(m.model) - m.hidden
	if want := min(len(buf), max(size/2, min(size, 1))); n != want || n > 0 && left != (n < size) {
		t.Fatalf("of %d it took %d, want %d, left %t", size, n, want, left)
	}
	m.expect(t, buf[:n])
}

func (m *laneModel) Push(t *rapid.T) {
	xs := make([]item, rapid.IntRange(0, 100).Draw(t, "n"))
	for i := range xs {
		m.millis += int64(m.next % 50 / 49)
		xs[i] = item{Handle: m.next, ReadyMillis: m.millis}
		m.next++
	}
	n := m.l.push(xs)
	if want := min(len(xs), laneSlots-len(m.model)); n != want {
		t.Fatalf("push took %d, want %d", n, want)
	}
	m.model = append(m.model, xs[:n]...)
	m.hidden = 0
}

func (m *laneModel) Add(t *rapid.T) {
	if got, want := m.l.add(m.next, m.millis), len(m.model) < laneSlots; got != want {
		t.Fatalf("add is %t", got)
	} else if got {
		m.model = append(m.model, item{Handle: m.next, ReadyMillis: m.millis})
		m.next++
		m.hidden++
	}
}

func (m *laneModel) Publish(*rapid.T) {
	m.l.publish()
	m.hidden = 0
}

func (m *laneModel) Take(t *rapid.T) {
	buf := make([]Handle, rapid.IntRange(0, 300).Draw(t, "n"))
	n := m.l.take(buf)
	seen := len(m.model) - m.hidden
	switch want := min(len(buf), seen); {
	case seen > 0 && n != want:
		t.Fatalf("take returned %d, want %d", n, want)
	case seen == 0 && n != min(len(buf), m.hidden):
		t.Fatalf("take returned %d of %d unpublished", n, m.hidden)
	case seen == 0 && n > 0:
		m.hidden = 0
	}
	m.expect(t, buf[:n])
}

func (m *laneModel) Steal(t *rapid.T) {
	out := make([]item, rapid.IntRange(0, 200).Draw(t, "n"))
	halves := rapid.Uint32Range(1, 2).Draw(t, "halves")
	n, left := m.l.steal(out, halves)
	size := len(m.model) - m.hidden
	if want := min(len(out), max(size*int(halves)/2, min(size, 1))); n != want {
		t.Fatalf("steal of %d took %d, want %d", size, n, want)
	}
	if n > 0 && left != (n < size) {
		t.Fatalf("left is %t after %d of %d", left, n, size)
	}
	hs := make([]Handle, n)
	for i := range hs {
		hs[i] = out[i].Handle
		if i < len(m.model) && out[i].ReadyMillis != m.model[i].ReadyMillis {
			t.Fatalf("time %d of handle %d, want %d", out[i].ReadyMillis, hs[i], m.model[i].ReadyMillis)
		}
	}
	m.expect(t, hs)
}

func (m *laneModel) Check(t *rapid.T) {
	seen := len(m.model) - m.hidden
	if m.l.size() != seen || m.l.stealable() != (seen > 0) || m.l.unpublished() != (m.hidden > 0) {
		t.Fatalf("size %d, stealable %t, want %d", m.l.size(), m.l.stealable(), seen)
	}
	millis, ok := m.l.oldest()
	if ok != (len(m.model) > 0) || ok && millis != m.model[0].ReadyMillis {
		t.Fatalf("oldest %d %t", millis, ok)
	}
	if seen > 0 && m.l.since.Load() > millis {
		t.Fatalf("since %d is later than the oldest, %d", m.l.since.Load(), millis)
	}
}

// drawStart starts some lanes just before their positions wrap at 2³².
func drawStart(t *rapid.T, l *lane) {
	if start := uint32(0) - uint32(rapid.IntRange(0, 600).Draw(t, "before wrap")); rapid.Bool().Draw(t, "wrap") {
		l.tail.Store(start)
		l.head.Store(pack(start, start))
		l.seen, l.publishedTail, l.next = start, start, start
	}
}

// queue is implemented by lane and by lanes with injected bugs.
type queue interface {
	push(xs []item) int
	take(buf []Handle) int
	steal(out []item, halves uint32) (int, bool)
}

// runLane has an owner push and take while thieves steal. keepRest decides where handles go that do
// not fit. It returns an error unless each handle was taken once.
func runLane(q queue, handles, thieves int, keepRest bool) error {
	acc := newAccount(handles)
	var rest injector
	var stop atomic.Bool
	var wg sync.WaitGroup
	for range thieves {
		wg.Go(func() {
			out := make([]item, stealRun)
			for !stop.Load() {
				n, _ := q.steal(out, 1)
				for _, x := range out[:n] {
					if int(x.Handle) >= handles {
						continue // a slot never written
					}
					acc.got([]Handle{x.Handle})
				}
				runtime.Gosched()
			}
		})
	}
	buf := make([]Handle, 3)
	xs := make([]item, 0, 50)
	for h := 0; h < handles; {
		xs = xs[:0]
		for range min(1+h%50, handles-h) {
			xs = append(xs, item{Handle: Handle(h)})
			h++
		}
		if n := q.push(xs); n < len(xs) && keepRest {
			rest.push(xs[n:])
		}
		acc.got(buf[:q.take(buf)])
	}
	for n := 1; n > 0; {
		n = q.take(buf)
		acc.got(buf[:n])
	}
	stop.Store(true)
	wg.Wait()
	for n := 1; n > 0; {
		n, _ = rest.take(buf)
		acc.got(buf[:n])
	}
	return acc.check()
}

func TestLaneExactlyOnce(t *testing.T) {
	for _, procs := range []int{2, 4} {
		t.Run(fmt.Sprintf("procs=%d", procs), func(t *testing.T) {
			defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(procs))
			if err := runLane(newLane(), 60_000, 3, true); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// earlyReader is a ring whose takers read slots before claiming them, which is correct if the claim
// detects a moved position. Its slots are atomic, so injected bugs must be caught by the
// accounting, not by the race detector.
type earlyReader struct {
	head, tail atomic.Uint32
	slots      [8]atomic.Uint64
	unchecked  bool // a claim does not check whether the position moved
	late       bool // a claim frees the slots before they are read
}

func (l *earlyReader) push(xs []item) int {
	t := l.tail.Load()
	n := max(0, min(len(xs), len(l.slots)-int(int32(t-l.head.Load()))))
	for i, x := range xs[:n] {
		l.slots[(t+uint32(i))%8].Store(uint64(x.Handle))
	}
	l.tail.Store(t + uint32(n))
	return n
}

func (l *earlyReader) take(buf []Handle) int {
	for {
		h := l.head.Load()
		if int32(l.tail.Load()-h) <= 0 {
			return 0
		}
		buf[0] = Handle(l.slots[h%8].Load())
		if l.head.CompareAndSwap(h, h+1) {
			return 1
		}
	}
}

func (l *earlyReader) steal(out []item, _ uint32) (int, bool) {
	h := l.head.Load()
	if int32(l.tail.Load()-h) <= 0 {
		return 0, false
	}
	if l.late {
		if !l.head.CompareAndSwap(h, h+1) {
			return 0, true
		}
		for try := 0; try < 1000 && l.tail.Load()-h <= 8; try++ {
			runtime.Gosched() // let the owner overwrite the slot
		}
		out[0].Handle = Handle(l.slots[h%8].Load())
		return 1, false
	}
	out[0].Handle = Handle(l.slots[h%8].Load())
	runtime.Gosched()
	if l.unchecked {
		l.head.Store(h + 1)
		return 1, false
	}
	if !l.head.CompareAndSwap(h, h+1) {
		return 0, true
	}
	return 1, false
}

// TestInjectedBugs checks that the accounting detects injected bugs.
func TestInjectedBugs(t *testing.T) {
	if err := runLane(&earlyReader{}, 20_000, 3, true); err != nil {
		t.Errorf("the queue without an injected bug: %v", err)
	}
	caught := func(name string, run func() error) {
		t.Run(name, func(t *testing.T) {
			// On a busy machine the owner and thieves rarely overlap, so detection may take several
			// runs.
			for end := time.Now().Add(60 * time.Second); time.Now().Before(end); {
				if err := run(); err != nil {
					t.Log("caught: ", err)
					return
				}
			}
			t.Fatal("not caught")
		})
	}
	caught("partial push ignored", func() error { return runLane(newLane(), 20_000, 1, false) })
	caught("freed before read", func() error { return runLane(&earlyReader{late: true}, 20_000, 3, true) })
	caught("won unchecked", func() error { return runLane(&earlyReader{unchecked: true}, 20_000, 3, true) })
}

// TestLanePinned stalls a thief mid-copy. The owner continues, other thieves find nothing, and the
// slots are not reused.
func TestLanePinned(t *testing.T) {
	l := newLane()
	xs := make([]item, laneSlots)
	for i := range xs {
		xs[i].Handle = Handle(i)
	}
	l.push(xs)
	l.head.Store(pack(0, 100)) // a thief has claimed 100 slots and is copying
	if n, left := l.steal(make([]item, 10), 1); n != 0 || left {
		t.Errorf("a second thief took %d, left %t", n, left)
	}
	if l.stealable() {
		t.Error("stealable while pinned: a parking worker would spin forever")
	}
	buf := make([]Handle, 1)
	if l.take(buf) != 1 || buf[0] != 100 {
		t.Errorf("the owner took %d", buf[0])
	}
	if n := l.push(xs[:5]); n != 0 {
		t.Errorf("%d handles were pushed into slots that a thief is reading", n)
	}
	_, real := unpack(l.head.Load())
	l.head.Store(pack(real, real)) // the copy is done
	if n := l.push(xs[:200]); n != 101 {
		t.Errorf("%d pushed, want 101", n)
	}
}

// TestLaneTimes checks that each handle keeps its ready time, although a lane skips writing times
// when all slots share one.
func TestLaneTimes(t *testing.T) {
	r := testseed.Rand(1, 2)
	l := newLane()
	var want []item
	next, millis, laps := Handle(0), int64(1), 0
	buf, out := make([]Handle, 64), make([]item, 64)
	for range 100_000 {
		if r.IntN(300) == 0 {
			millis += int64(r.IntN(2))
		}
		if l.same == laneSlots {
			laps++
		}
		run := make([]Handle, r.IntN(40))
		for i := range run {
			run[i] = next
			next++
		}
		for _, h := range run[:l.pushRun(run, millis)] {
			want = append(want, item{Handle: h, ReadyMillis: millis})
		}
		for range r.IntN(200) / 198 * 3 {
			if l.add(next, millis+1) {
				want = append(want, item{Handle: next, ReadyMillis: millis + 1})
				next++
			}
		}
		if r.IntN(3) > 0 { // published or unpublished push
			want = want[l.take(buf):]
			continue
		}
		l.publish()
		n, _ := l.steal(out, 2)
		for i, x := range out[:n] {
			if x != want[i] {
				t.Fatalf("took %+v, want %+v", x, want[i])
			}
		}
		want = want[n:]
	}
	if laps == 0 {
		t.Error("the lane's slots never shared one ready time")
	}
}
