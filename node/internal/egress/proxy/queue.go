package proxy

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
)

const (
	maxBackoff     = 24 * time.Hour // cap on an origin's Retry-After
	defaultBackoff = time.Second    // backoff if the origin sends no Retry-After
)

// shareTable holds the wait queue of each credential.
type shareTable struct{ lines sync.Map }

func (p *shareTable) line(credential string) *waitQueue {
	l, ok := p.lines.Load(credential)
	if !ok {
		l, _ = p.lines.LoadOrStore(credential, new(waitQueue))
	}
	return l.(*waitQueue)
}

// waitQueue is a wait queue for calls, ordered by task priority and then by arrival.
type waitQueue struct {
	mu      sync.Mutex
	waiting []*waiter
	last    uint64
	until   int64 // Unix milliseconds; no call proceeds before this time
	served  bool  // the serve goroutine is running
}

type waiter struct {
	urgency int
	place   uint64
	ready   chan struct{} // closed when the call may proceed
}

// pace is the interval between releasing queued calls after a backoff. If the first call finds the origin
// still busy, the gap leaves time to pause the others again.
const pace = 25 * time.Millisecond

// place returns a new sequence number. A call passes it to each wait to keep its position in the queue.
func (l *waitQueue) place() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last++
	return l.last
}

// open reports whether a call may proceed without waiting.
func (l *waitQueue) open(now int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.waiting) == 0 && now >= l.until
}

// hold pauses the queue until the given time.
func (l *waitQueue) hold(until int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.until = max(l.until, until)
}

// held returns the time until which the queue is paused.
func (l *waitQueue) held() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.until
}

// wait blocks until the queue releases the call. It returns false if ctx is done first. The function now must
// read the same clock that l.until is based on.
func (l *waitQueue) wait(ctx context.Context, urgency int, place uint64, now func() int64) bool {
	t := &waiter{urgency, place, make(chan struct{})}
	l.mu.Lock()
	i, _ := slices.BinarySearchFunc(l.waiting, t, func(a, b *waiter) int {
		if a.urgency != b.urgency {
			return b.urgency - a.urgency
		}
		return cmp.Compare(int64(a.place-b.place), 0)
	})
	l.waiting = slices.Insert(l.waiting, i, t)
	if !l.served {
		l.served = true
		go l.serve(now) // exits when the queue is empty
	}
	l.mu.Unlock()
	select {
	case <-t.ready:
		return true
	case <-ctx.Done():
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.Index(l.waiting, t); i >= 0 {
		l.waiting = slices.Delete(l.waiting, i, i+1)
	}
	return false
}

// serve releases the waiting calls one at a time.
func (l *waitQueue) serve(now func() int64) {
	for {
		l.mu.Lock()
		left := time.Duration(l.until-now()) * time.Millisecond
		if len(l.waiting) == 0 {
			l.served = false
			l.mu.Unlock()
			return
		}
		if left <= 0 {
			l.next()
		}
		l.mu.Unlock()
		time.Sleep(min(max(left, pace), 4*pace)) // wake often enough to exit soon after the queue empties
	}
}

// next releases the first waiting call. The caller must hold l.mu.
func (l *waitQueue) next() {
	if len(l.waiting) > 0 {
		close(l.waiting[0].ready)
		l.waiting = slices.Delete(l.waiting, 0, 1)
	}
}
