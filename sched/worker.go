package sched

import (
	"context"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
)

// spinTries is how many times a worker retries before it parks. Waking a parked goroutine on an
// idle CPU costs the waker 12 µs and takes 110 µs. More than about 8 tries is a net loss when
// workers outnumber cores.
const spinTries = 8

// WorkerConfig describes a worker.
type WorkerConfig struct {
	Name         string
	Capabilities []string // "action:target", "*" as wildcard
	Success      float64  // measured share of completed attempts, 0 to 1
	Load         float64  // 0 to 1
	Trust        float64  // 0 to 1
}

// Worker takes the handles that match its capabilities. Only one goroutine at a time, the owner,
// may call the Push methods, Flush, TryTake and Take. The other methods are safe for concurrent
// use.
type Worker struct {
	// Fields used by TryTake come first and are adjacent, because with thousands of workers they
	// are rarely cached.
	s     *Scheduler
	index uint32
	// Owner-only fields. misses grows with failed or short steals, and lanes counts the worker's
	// lanes. hot is the lane pushed to last, and the only one that may hold unpublished handles.
	misses uint32
	lanes  int
	hot    *lane
	last   *laneSet
	class  Class // class of last
	band   Band
	closed atomic.Bool
	// sole was the worker's only non-empty queue when Scheduler.changes equalled changes. A push to
	// the worker's own lanes resets changes to 0.
	sole      classQueue
	soleQueue *injector // the injector of sole
	reads     pendingReads
	changes   uint64
	sets      []*laneSet // read by the owner; modified under Scheduler.mu
	shares    shares
	mask      mask // runnable classes; modified under Scheduler.mu

	name  string
	caps  []string      // guarded by Scheduler.mu
	score *atomic.Int64 // its cell in Scheduler.scores
	since atomic.Int64  // time at which it parked, in ms; 0 if not parked

	// Wait state. The worker writes these fields before setting its bit in Scheduler.waiting. The
	// goroutine that clears the bit owns them until it sends the token.
	buf      []Handle
	given    int    // handles put in buf
	wokenFor *class // class for which the worker was woken
	token    chan struct{}
	ready    func() // replaces the token during a Watch

	woken   atomic.Bool // set by Wake; pairs with the check in park
	busy    atomic.Bool // wait is running and will retire the worker if it is closed
	retired atomic.Bool
}

// AddWorker registers a worker. It takes a mutex and is O(classes).
func (s *Scheduler) AddWorker(cfg WorkerConfig) *Worker {
	w := &Worker{s: s, name: cfg.Name, caps: slices.Clone(cfg.Capabilities), token: make(chan struct{}, 1)}
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := len(s.mu.free); k > 0 {
		w.index = s.mu.free[k-1]
		s.mu.free = s.mu.free[:k-1]
	} else {
		w.index = uint32(len(s.mu.all))
	}
	w.score = s.scores.cell(w.index)
	w.score.Store(s.cfg.scoreOf(cfg.Success, cfg.Load, cfg.Trust))
	s.storeWorker(w)
	s.mu.all[w] = struct{}{}
	classes := *s.classes.Load()
	w.mask.grow(len(classes))
	for _, c := range classes {
		c.able.grow(int(w.index) + 1)
		if Matches(w.caps, c.name) {
			w.mask.set(uint32(c.id))
			c.able.set(w.index)
		}
	}
	return w
}

// storeWorker stores w at its index, doubling the array if needed.
func (s *Scheduler) storeWorker(w *Worker) {
	ws := *s.workers.Load()
	if int(w.index) >= len(ws) {
		more := make([]atomic.Pointer[Worker], max(16, 2*len(ws)))
		for i := range ws {
			more[i].Store(ws[i].Load())
		}
		ws = more
		s.workers.Store(&ws)
	}
	s.waiting.grow(len(ws))
	ws[w.index].Store(w)
}

// Name returns the name the worker was added with.
func (w *Worker) Name() string { return w.name }

// Update sets the worker's ranking inputs. It is wait-free and does nothing after Close.
func (w *Worker) Update(success, load, trust float64) {
	if w.closed.Load() {
		return // the score cell may have been reassigned
	}
	w.score.Store(w.s.cfg.scoreOf(success, load, trust))
}

// UpdateCapabilities replaces the worker's capabilities. The worker remains responsible for handles
// that it already received, and its lanes keep their contents.
func (w *Worker) UpdateCapabilities(caps []string) {
	s := w.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.mu.all[w]; !ok || slices.Equal(w.caps, caps) {
		return
	}
	w.caps = slices.Clone(caps)
	for _, c := range *s.classes.Load() {
		if Matches(caps, c.name) {
			w.mask.grow(int(c.id) + 1)
			w.mask.set(uint32(c.id))
			c.able.grow(int(w.index) + 1)
			c.able.set(w.index)
		} else {
			w.mask.clear(uint32(c.id))
			c.able.clear(w.index)
		}
	}
	s.changes.Add(1)
	s.nudge(w.index) // make a parked worker search with the new mask
}

// TryTake takes up to len(buf) handles without blocking. It takes from the worker's lanes and the
// shared queues in priority order, or else steals from another worker. It is lock-free.
func (w *Worker) TryTake(buf []Handle) int {
	if w.sole.front != nil && len(buf) == 1 && w.s.changes.Load() == w.changes {
		// This is takeSole for one handle, without the calls, which would cost as much as the take.
		b := w.soleQueue.head.Load()
		from := b.deq.Load()
		if to := b.afterOne(from); to != 0 && b.deq.CompareAndSwap(from, to) {
			buf[0] = b.handles[placeOf(from).at]
			if w.sole.front.oldest[w.sole.band].Load() != unsure {
				w.sole.setHint(w.s, b.hint(placeOf(to)))
			}
			if w.reads.block != b.block {
				w.reads.moveTo(b.block)
			}
			w.reads.count++
			w.misses = 0
			return 1
		}
	}
	var n int
	if w.lanes == 1 && w.s.ready.empty() { // the only possible source
		n = w.hot.take(buf)
	} else if w.sole.front != nil {
		if n, ok := w.takeFast(buf); ok {
			return n
		}
	}
	if n == 0 {
		n = w.s.collect(w, w.sets, &w.mask, buf, &w.shares)
	}
	if l := w.hot; l != nil && l.unpublished() {
		w.Flush() // the caller may be busy for a long time
	}
	return n
}

// Take takes up to len(buf) handles, blocking until at least one is available. It returns 0 and nil
// after Wake or Close, or if buf is empty. It returns the context's error if ctx is done first. The
// caller owns the returned handles even if the error is non-nil.
//
// Taking is lock-free. While parked, Take waits for a producer or ctx. If a producer has already
// claimed the worker, Take also waits briefly for its token.
func (w *Worker) Take(ctx context.Context, buf []Handle) (int, error) {
	if len(buf) == 0 {
		return 0, nil
	}
	n := 0
	if w.closed.Load() {
		w.Flush()
	} else {
		n = w.TryTake(buf)
	}
	if w.woken.Load() {
		w.woken.Store(false)
		return n, nil
	}
	if n > 0 || w.closed.Load() {
		return n, nil
	}
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	return w.wait(ctx, buf)
}

func (w *Worker) wait(ctx context.Context, buf []Handle) (int, error) {
	if w.busy.Swap(true) {
		panic("sched: concurrent calls to Take on one worker")
	}
	defer w.leave()
	if w.closed.Load() { // pairs with Close, which stores closed and then loads busy
		return 0, nil
	}
	for {
		if n := w.spin(buf); n > 0 {
			return n, nil
		}
		n, err := w.park(ctx, buf)
		if n > 0 {
			w.woken.Store(false)
			return n, nil
		}
		if w.woken.Swap(false) || w.closed.Load() || err != nil {
			return 0, err
		}
	}
}

// spin retries TryTake a few times, unless half of the CPUs are already spinning.
func (w *Worker) spin(buf []Handle) int {
	s := w.s
	defer s.spinners.Add(-1)
	if s.spinners.Add(1) > s.maxSpinners {
		return 0
	}
	for range spinTries {
		runtime.Gosched()
		if n := w.TryTake(buf); n > 0 {
			return n
		}
	}
	return 0
}

// park registers the worker as waiting and blocks for a token, unless it finds work first. The
// worker registers before its last check of the queues, and a producer publishes before its last
// check for waiters. At least one of them therefore sees the other.
func (w *Worker) park(ctx context.Context, buf []Handle) (n int, err error) {
	s := w.s
	if !w.register(buf) {
		if !s.waiting.clear(w.index) {
			<-w.token
		}
	} else {
		select {
		case <-w.token:
		case <-ctx.Done():
			err = ctx.Err()
			if !s.waiting.clear(w.index) {
				<-w.token
			}
		}
	}
	w.since.Store(0)
	w.buf = nil
	n = w.given
	n += s.collect(w, w.sets, &w.mask, buf[n:], &w.shares)
	w.passDuty()
	return n, err
}

// register marks the worker as waiting, and then reports whether it has to wait.
func (w *Worker) register(buf []Handle) bool {
	w.reads.moveTo(nil) // a waiting worker must not keep a block from reuse
	w.buf, w.given, w.wokenFor = buf, 0, nil
	w.since.Store(max(w.s.cfg.NowMillis(), 1))
	w.s.waiting.set(w.index)
	return !w.closed.Load() && !w.woken.Load() && !w.s.hasWork(&w.mask)
}

// passDuty wakes the next waiter if the class for which the worker was woken still has work.
func (w *Worker) passDuty() {
	if duty := w.wokenFor; duty != nil && (duty.queued() || duty.stealable()) {
		w.s.wakeWorkers(duty, 1) // reports a backlog if no other worker is waiting
	}
}

// send wakes the worker. Only the goroutine that claimed the worker may call it. It never blocks,
// because each claim sends one token and the worker consumes it before waiting again.
func (w *Worker) send(given int, duty *class) {
	w.given, w.wokenFor = given, duty
	if w.ready != nil {
		w.ready()
		return
	}
	w.token <- struct{}{}
}

// leave clears busy and retires the worker if it was closed during the wait.
func (w *Worker) leave() {
	w.busy.Store(false)
	if w.closed.Load() { // pairs with Close
		w.retire()
	}
}

// Wake makes the worker's current or next Take return without blocking, for example because another
// node has work. It is lock-free.
func (w *Worker) Wake() {
	w.woken.Store(true)
	w.s.nudge(w.index) // if the index was reassigned, the spurious wake-up is harmless
}

// Close removes the worker and moves the handles in its lanes to the shared queues. A blocked Take
// returns, but Close does not wait for it.
func (w *Worker) Close() {
	w.closed.Store(true)
	w.s.nudge(w.index)
	// Either a concurrent Take sees closed, or Close sees busy and that Take retires the worker on
	// return.
	if !w.busy.Load() {
		w.retire()
	}
}

// retire unregisters the worker and drains its lanes. It is idempotent and takes a mutex.
func (w *Worker) retire() {
	if w.retired.Swap(true) {
		return
	}
	for _, ls := range w.delist() {
		w.drain(ls)
	}
}

func (w *Worker) delist() []*laneSet {
	s := w.s
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range *s.classes.Load() {
		c.able.clear(w.index)
	}
	for _, ls := range w.sets {
		sets := slices.DeleteFunc(slices.Clone(*ls.class.lanes.Load()), func(x *laneSet) bool { return x == ls })
		ls.class.lanes.Store(&sets)
	}
	(*s.workers.Load())[w.index].Store(nil)
	delete(s.mu.all, w)
	s.mu.free = append(s.mu.free, w.index)
	return w.sets
}

// drain moves the handles in a closed worker's lanes to the class's queues. It steals them, because
// the owner may still be pushing, and waits for any active thief.
func (w *Worker) drain(ls *laneSet) {
	var xs [stealRun]item
	for b := range ls.bands {
		l := ls.bands[b].Load()
		for l != nil && l.size() > 0 {
			n, _ := l.steal(xs[:], 2)
			if n == 0 {
				runtime.Gosched()
				continue
			}
			w.s.push(ls.class, Band(b), xs[:n])
		}
	}
}

// WorkerStatus describes a worker.
type WorkerStatus struct {
	Name          string
	Capabilities  []string
	Score         float64 // see Config's weights
	WaitingMillis int64   // time at which it parked; 0 if not waiting
}

// Workers returns the status of all workers, sorted by name. It takes a mutex.
func (s *Scheduler) Workers() []WorkerStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]WorkerStatus, 0, len(s.mu.all))
	for w := range s.mu.all {
		out = append(out, WorkerStatus{Name: w.name, Capabilities: slices.Clone(w.caps), Score: float64(w.score.Load()) / 1e6, WaitingMillis: w.since.Load()})
	}
	slices.SortFunc(out, func(a, b WorkerStatus) int { return strings.Compare(a.Name, b.Name) })
	return out
}
