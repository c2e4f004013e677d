package sched

import (
	"math"
	"math/bits"
	"math/rand/v2"
)

const (
	// rankChoices limits the waiting workers compared for one task, which bounds the cost of Push.
	// With more waiters, the best of this many from a rotating start approximates the best overall.
	rankChoices = 32
	maxWeight   = 1000
	// stealRun is the maximum number of handles per steal, and the size of the steal buffer.
	stealRun = 32
)

// giveWaiters writes a prefix of xs directly into the buffers of waiting workers and returns its
// length.
func (s *Scheduler) giveWaiters(c *class, xs []item) (given int) {
	share := 1
	if len(xs) > 1 {
		n := s.countWaiting(c, len(xs))
		if n == 0 {
			return 0
		}
		share = (len(xs) + n - 1) / n
	}
	for given < len(xs) {
		w := s.takeWaiter(c)
		if w == nil {
			break
		}
		k := min(share, len(w.buf), len(xs)-given)
		for i, x := range xs[given : given+k] {
			w.buf[i] = x.Handle
		}
		given += k
		w.send(k, nil)
	}
	return given
}

// Offer gives a task to the best-ranked waiting worker for whose name the predicate may returns
// true, and reports whether there was one. It never queues the task, so ineligible workers cannot
// take it. It is lock-free and O(waiting workers).
func (s *Scheduler) Offer(h Handle, id Class, may func(worker string) bool) bool {
	c := s.class(id)
	for {
		var best *Worker
		var most int64
		s.eachWaiting(c, c.turn.Load(), func(i uint32) bool {
			if w := s.worker(i); w != nil && may(w.name) {
				if score := w.score.Load(); best == nil || score > most {
					best, most = w, score
				}
			}
			return true
		})
		if best == nil {
			return false
		}
		w := s.takeAt(c, best.index)
		switch {
		case w == nil: // claimed by another goroutine; retry
		case !may(w.name):
			w.send(0, nil) // the index was reassigned to another worker
		default:
			c.turn.Store(w.index + 1)
			w.buf[0] = h
			w.send(1, nil)
			return true
		}
	}
}

// Waiting returns the names of up to limit waiting workers that can run a class, in search order.
// It is lock-free, and the result may be stale.
func (s *Scheduler) Waiting(id Class, limit int) (names []string) {
	c := s.class(id)
	s.eachWaiting(c, c.turn.Load(), func(i uint32) bool {
		if w := s.worker(i); w != nil {
			names = append(names, w.name)
		}
		return len(names) < limit
	})
	return names
}

// Queued returns the number of queued handles of a class and its derived classes. It is lock-free, and exact only when
// quiescent.
func (s *Scheduler) Queued(id Class) int {
	c := s.class(id)
	n := c.depth().Queued
	for _, part := range *c.parts.Load() {
		if !part.front.tickets {
			n += part.depth().Queued
		}
	}
	if started := c.started.Load(); started != nil && started != c {
		n += s.Queued(started.id)
	}
	return n
}

// wakeWaiter wakes the best worker waiting for c and reports whether there was one. If that worker takes
// other work and leaves c non-empty, it must wake the next waiter.
func (s *Scheduler) wakeWaiter(c *class) bool {
	w := s.takeWaiter(c)
	if w == nil {
		return false
	}
	w.send(0, c)
	return true
}

// nudge wakes the worker at index i, if it is waiting, without giving it work.
func (s *Scheduler) nudge(i uint32) {
	if s.waiting.clear(i) {
		s.worker(i).send(0, nil)
	}
}

// takeWaiter claims the best-ranked worker waiting for c, breaking ties round-robin. The caller
// must send it a token immediately, because its Take cannot return until then.
//
// It is lock-free: it retries only if another goroutine claimed the worker.
func (s *Scheduler) takeWaiter(c *class) *Worker {
	for {
		i, ok := s.bestWaiter(c)
		if !ok {
			return nil
		}
		if w := s.takeAt(c, i); w != nil {
			c.turn.Store(i + 1)
			return w
		}
	}
}

// takeAt claims the worker at index i if it is waiting and can run c.
func (s *Scheduler) takeAt(c *class, i uint32) *Worker {
	if !s.waiting.clear(i) {
		return nil
	}
	w := s.worker(i) // cannot be removed: it is blocked in Take until it gets a token
	if !c.able.has(i) {
		w.send(0, nil) // the index was reassigned after the search
		return nil
	}
	return w
}

// bestWaiter returns the best of up to rankChoices workers waiting for c, starting where the last
// search ended. It costs one load per 64 workers, and skips pages without waiters.
func (s *Scheduler) bestWaiter(c *class) (best uint32, ok bool) {
	var bestScore int64
	seen := 0
	scores := s.scores.pages.Load()
	s.eachWaiting(c, c.turn.Load(), func(i uint32) bool {
		if score := (*scores)[i/pageBits][i%pageBits].Load(); !ok || score > bestScore {
			best, bestScore, ok = i, score, true
		}
		seen++
		return seen < rankChoices
	})
	return best, ok
}

// countWaiting counts the workers waiting for c, up to limit.
func (s *Scheduler) countWaiting(c *class, limit int) (n int) {
	s.eachWaiting(c, 0, func(uint32) bool {
		n++
		return n < limit
	})
	return n
}

// eachWaiting calls fn for each waiting worker that can run c, from start and wrapping around,
// until fn returns false. It never misses a worker that waits for the whole call.
func (s *Scheduler) eachWaiting(c *class, start uint32, fn func(uint32) bool) {
	waiting, able := s.waiting.all(), c.able.all()
	words := min(len(waiting)*pageWords, len(able)*pageWords, (len(*s.workers.Load())+wordBits-1)/wordBits)
	if words == 0 {
		return
	}
	if int(start/wordBits) >= words {
		start = 0
	}
	first := int(start / wordBits)
	low := bit(start) - 1 // the first word's bits before start come last
	for k := 0; k <= words; k++ {
		i := (first + k) % words
		p := waiting[i/pageWords]
		if rest := min(pageWords-i%pageWords, words-i); p.count.Load() == 0 && k+rest <= words {
			k += rest - 1
			continue
		}
		x := p.words[i%pageWords].Load()
		if x == 0 {
			continue
		}
		x &= able[i/pageWords].words[i%pageWords].Load()
		if k == 0 {
			x &^= low
		} else if k == words {
			x &= low
		}
		for ; x != 0; x &= x - 1 {
			if !fn(uint32(i*wordBits + bits.TrailingZeros64(x))) {
				return
			}
		}
	}
}

// eachClass calls fn for each class in both set and mask until fn returns false. It reads set
// before mask, because a class is added to the masks before it can appear in set.
func (s *Scheduler) eachClass(set *bitmap, mask *mask, fn func(Class) bool) {
	words := (len(*s.classes.Load()) + wordBits - 1) / wordBits
	for pi, p := range set.all() {
		if p.count.Load() == 0 {
			continue
		}
		for wi := range min(pageWords, max(0, words-pi*pageWords)) {
			x := p.words[wi].Load()
			if x == 0 {
				continue
			}
			for x &= mask.word(pi*pageWords + wi); x != 0; x &= x - 1 {
				if !fn(Class(pi*pageBits + wi*wordBits + bits.TrailingZeros64(x))) {
					return
				}
			}
		}
	}
}

// collect takes up to len(buf) handles from the own lanes and injectors in priority order. If they
// are empty, it steals from another lane. w is nil when taking for a remote agent.
func (s *Scheduler) collect(w *Worker, own []*laneSet, mask *mask, buf []Handle, sh *shares) int {
	n := 0
	c := choice{s: s, sh: sh}
	changes := s.changes.Load() // load before searching; pairs with the Add calls in fronts.go
	for n < len(buf) && c.pick(own, mask) {
		src, room := &c.best, buf[n:]
		if src.shared {
			room = room[:min(len(room), fairRun)]
		} else if src.others {
			room = room[:min(len(room), takeRun)]
		}
		k := c.takeInOrder(&visible{mask: mask, sets: own}, room)
		if n += k; src.shared {
			sh.charge(src.front, k)
		}
		if w != nil && k > 0 && src.lane == nil && !src.others && !src.front.tickets {
			w.sole, w.changes = src.classQueue, changes
			w.soleQueue = &s.class(src.class).bands[src.band]
			if n == len(buf) {
				return n
			}
			k, sole := w.takeSole(buf[n:])
			if n += k; sole {
				return n
			}
		}
	}
	if n > 0 || len(buf) == 0 || s.laned.empty() {
		return n
	}
	if w == nil {
		return s.steal(mask, buf)
	}
	backOff(w.misses)
	if n = s.steal(mask, buf); n > 0 {
		// A short steal means that the thief has caught up with the owner, so it backs off too.
		w.misses = uint32(min(min(len(buf), stealRun)-n, maxMisses))
	} else if w.misses < maxMisses {
		w.misses++
	}
	return n
}

// maxMisses caps the backoff between failed steals at 16·32 loop iterations, about 200 ns. Each
// attempt reads cache lines that owners are writing, which slows them far more than the thief.
const maxMisses = 16

// backOff spins without touching memory.
func backOff(misses uint32) {
	for range misses * 32 {
		continue
	}
}

// steal takes half of another worker's lane, up to stealRun handles. It prefers the highest band
// and starts at a random victim.
func (s *Scheduler) steal(mask *mask, buf []Handle) (n int) {
	buf = buf[:min(len(buf), stealRun)]
	for b := bands - 1; b >= 0 && n == 0; b-- {
		s.eachClass(&s.laned, mask, func(id Class) bool {
			c := s.class(id)
			sets := *c.lanes.Load()
			if len(sets) == 0 {
				return true
			}
			from := rand.IntN(len(sets))
			for i := range sets {
				l := sets[(from+i)%len(sets)].bands[b].Load()
				if l == nil {
					continue
				}
				k, left := l.stealHandles(buf)
				if k == 0 {
					continue
				}
				if n = k; left {
					s.wakeWorkers(c, 1)
				}
				return false
			}
			return true
		})
	}
	return n
}

// hasWork reports whether there is work for mask. A worker calls it after registering as waiting
// and before parking.
func (s *Scheduler) hasWork(mask *mask) (found bool) {
	s.eachClass(&s.ready, mask, func(id Class) bool {
		c := s.class(id)
		found = c.queued() || s.settle(c)
		return !found
	})
	if found {
		return true
	}
	s.eachClass(&s.laned, mask, func(id Class) bool {
		found = s.class(id).stealable()
		return !found
	})
	return found
}

// scoreOf returns a worker's rank in millionths. Integers compare identically on all platforms.
func (c *Config) scoreOf(success, load, trust float64) int64 {
	x := c.WeightSuccess*success + c.WeightTrust*trust - c.WeightLoad*load
	if math.IsNaN(x) {
		return math.MinInt64 // ranks last but remains selectable
	}
	return int64(max(-maxWeight*10, min(maxWeight*10, x)) * 1e6)
}
