package lease

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/sched"
)

// An agent that fails its tasks is always idle, so it would also receive their retries. A retry therefore
// avoids the agents that failed or lost the task, if another healthy agent has the capability. The retry goes
// to the best waiting agent, local or remote. If none is waiting but another agent completed a task recently,
// the retry waits for the next other agent that requests work.
//
// The delay depends on the failed agent's success rate. An agent that never succeeds is eligible again only after
// MaxRetryWait. By then it is probably suspended; see trust/suspension.go. Even the best agent waits for
// minRetryWait, because a failure enters its rate only when the task ends: in a burst, an agent that fails
// every other task still looks perfect.
const (
	MaxRetryWait     = 10_000 // in ms; also the window in which a completion counts as recent
	minRetryWait     = 1_000  // in ms
	retryCheckMillis = 1_000  // ms between checks for another waiting agent
	maxTried         = 8      // how many of the agents that failed a task are remembered
)

// failedAttempts records a task's failed attempts in the current term.
type failedAttempts struct {
	agents []string
	until  int64 // when the failed agents may take the task again, in ms; 0 if not set since the last attempt

	unreadable Unreadable
}

// WithheldRetry is a retry that was withheld from an agent.
type WithheldRetry struct {
	Ready
	Without []string
	Later   bool // the task may also wait for a busy agent
}

// failedBy records that the agent's attempt at the task in slot s failed. Call with the lock held.
func (d *Table) failedBy(s *slot, agent string) {
	x := d.attemptsOf(s)
	list := append(slices.DeleteFunc(slices.Clone(x.agents), func(a string) bool { return a == agent }), agent)
	x.agents, x.until = list[max(len(list)-maxTried, 0):], 0
}

// attemptsOf returns a slot's failed attempts, which it creates if necessary. Call with the lock held.
func (d *Table) attemptsOf(s *slot) *failedAttempts {
	if s.tried == nil {
		d.Retried.Add(1)
		s.tried = new(failedAttempts)
	}
	return s.tried
}

// Tried returns the agents that have failed a queued task. The caller must not modify the list.
func (d *Table) Tried(h sched.Handle) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.slotOf(h); ok && d.slot(i).tried != nil {
		return d.slot(i).tried.avoided()
	}
	return nil
}

// SplitRetries splits handles into the tasks that the agent may lease, and the retries that should go to
// another agent. A retry that waits for a busy agent is deferred until the next check.
func (d *Table) SplitRetries(handles []sched.Handle, agent string, nowMillis int64) (rest []sched.Handle, past []WithheldRetry) {
	d.mu.Lock()
	defer d.mu.Unlock()
	rest = handles[:0]
	for _, h := range handles {
		i, ok := d.slotOf(h)
		if !ok {
			continue
		}
		s := d.slot(i)
		if s.tried == nil || !s.waits() || s.classes != d.classes.Load() {
			rest = append(rest, h)
			continue
		}
		able, until := d.others(s, agent, nowMillis)
		if able && until <= nowMillis { // prefer another agent only if one is waiting
			past = append(past, WithheldRetry{Ready: d.ready(i), Without: s.tried.avoided()})
			continue
		}
		if able {
			s.gen++
			s.deferred, s.nextTry = true, min(until, nowMillis+retryCheckMillis)
			d.rearm(i)
			past = append(past, WithheldRetry{Ready: d.ready(i), Without: s.tried.avoided(), Later: true})
			continue
		}
		s.deferred, s.nextTry = false, 0
		rest = append(rest, h)
	}
	return rest, past
}

// others reports whether a different agent could take the task in slot s. It also returns the time until
// which the task should wait for such an agent if all are busy. Call with the lock held.
func (d *Table) others(s *slot, agent string, nowMillis int64) (able bool, until int64) {
	x := s.tried
	if u := &x.unreadable; len(u.Agents) > 0 {
		return u.withheldFrom(agent, nowMillis), u.UntilMillis
	}
	if !slices.Contains(x.agents, agent) {
		return false, 0
	}
	why := d.Why(d.Scoped(&s.brief), agent)
	if why == nil {
		return false, 0
	}
	works := false
	for _, r := range why.Of.Best {
		if !slices.Contains(x.agents, r.Agent) {
			able, works = true, works || r.Works
		}
	}
	if works && x.until == 0 {
		x.until = nowMillis + max(int64(MaxRetryWait*(1-why.Success)*(1-why.Success)), minRetryWait)
	}
	return able, x.until
}

// RetryList holds the retries that wait for a different agent. Any other change to such a task makes its
// scheduler handle stale.
type RetryList struct {
	Some atomic.Bool
	mu   sync.Mutex
	of   map[sched.Handle]WithheldRetry // by shard and slot
}

// maxRetryList is the maximum size of a RetryList. A retry that does not fit is only deferred in its lease table.
const maxRetryList = 4096

// Add adds a retry to the list, unless it is full.
func (x *RetryList) Add(p WithheldRetry) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.of == nil {
		x.of = map[sched.Handle]WithheldRetry{}
	}
	if len(x.of) < maxRetryList {
		x.of[withoutGeneration(p.Handle)] = p
		x.Some.Store(true)
	}
}

// Take removes and returns the first tasks that the agent has not failed and that accept selects, up to room.
func (x *RetryList) Take(agent string, room int, accept func(Ready) bool) (out []sched.Handle) {
	x.mu.Lock()
	defer x.mu.Unlock()
	var first []Ready
	for _, p := range x.of {
		at, _ := slices.BinarySearchFunc(first, p.Position(), func(r Ready, q sched.Position) int { return r.Position().Compare(q) })
		if at < room && !slices.Contains(p.Without, agent) && accept(p.Ready) {
			first = slices.Insert(first[:min(len(first), room-1)], at, p.Ready)
		}
	}
	for i := range first {
		out = append(out, first[i].Handle)
		delete(x.of, withoutGeneration(first[i].Handle))
	}
	x.Some.Store(len(x.of) > 0)
	return out
}

// Prune removes the retries whose handles are stale.
func (x *RetryList) Prune(stale func(sched.Handle) bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	maps.DeleteFunc(x.of, func(_ sched.Handle, p WithheldRetry) bool { return stale(p.Handle) })
	x.Some.Store(len(x.of) > 0)
}

func withoutGeneration(h sched.Handle) sched.Handle {
	return h &^ ((1<<handleGenBits - 1) << handleSlotBits)
}

// Depths returns the number of waiting retries by queue.
func (x *RetryList) Depths() (list []Depth) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, p := range x.of {
		i := slices.IndexFunc(list, func(d Depth) bool {
			return d.Capability == p.Capability && d.Fleet == p.Fleet && d.Band == p.Band && d.Started == p.Started
		})
		if i < 0 {
			i, list = len(list), append(list, Depth{Fleet: p.Fleet, Band: p.Band, Started: p.Started, Capability: p.Capability, Oldest: p.Millis})
		}
		list[i].Queued++
		list[i].Oldest = min(list[i].Oldest, p.Millis)
	}
	return list
}
