package lease

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/sched"
)

// An agent that fails its tasks is always free, and would get their retries as
// well. So a task that an agent failed, or was lost with, goes past it for a while
// if another is able and well: to the best of those that wait, here or at a peer,
// or else, if another completes tasks these days, to the next that asks for work.
// How long depends on the agent: one that nearly always succeeds gets it again
// almost at once, one that never did after RetryPatience. (By then it has probably
// backed off: see agents/backoff.go.)
const (
	RetryPatience = 10_000 // ms; who completed nothing for so long is not waited for
	retryLook     = 1_000  // ms until it is tried again whether another waits
	maxTried      = 8      // agents that a task remembers, the last ones
)

// tried is what a task remembers of its failed attempts, in the term.
type tried struct {
	agents []string
	until  int64 // ms: it is any agent's from then on; 0: nobody was passed over since the last attempt
}

// Passed is a task that went past an agent.
type Passed struct {
	Ready
	Without []string
	Later   bool // it waits for one that is at work, too
}

// failedBy remembers whose attempt ended without success. Call with the lock held.
func (d *Desk) failedBy(s *slot, agent string) {
	list := []string{agent}
	if s.tried == nil {
		d.Retried.Add(1)
	} else {
		list = append(slices.DeleteFunc(slices.Clone(s.tried.agents), func(a string) bool { return a == agent }), agent)
	}
	s.tried = &tried{agents: list[max(len(list)-maxTried, 0):]}
}

// PassOver takes out of handles, which agent is about to be given, the tasks that
// go past it. They are on the shelf until others are looked for again.
func (d *Desk) PassOver(handles []sched.Handle, agent string, nowMillis int64) (rest []sched.Handle, past []Passed) {
	d.mu.Lock()
	defer d.mu.Unlock()
	rest = handles[:0]
	for _, h := range handles {
		i, ok := d.slotOf(h)
		if !ok {
			continue
		}
		s := d.mu.slots[i]
		if s.tried == nil || !s.waits() {
			rest = append(rest, h)
			continue
		}
		able, until := d.others(s, agent, nowMillis)
		if able && until <= nowMillis { // if one waits
			past = append(past, Passed{Ready: d.ready(i), Without: s.tried.agents})
			continue
		}
		if able {
			s.gen++
			s.shelved, s.nextTry = true, min(until, nowMillis+retryLook)
			d.rearm(i)
			past = append(past, Passed{Ready: d.ready(i), Without: s.tried.agents, Later: true})
			continue
		}
		s.shelved, s.nextTry = false, 0
		rest = append(rest, h)
	}
	return rest, past
}

// others says that slot s may go past agent, and until when it waits for one that is
// at work. Call with the lock held.
func (d *Desk) others(s *slot, agent string, nowMillis int64) (able bool, until int64) {
	x := s.tried
	if !slices.Contains(x.agents, agent) {
		return false, 0
	}
	why := d.Why(s.brief.Capability, agent)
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
		x.until = nowMillis + max(int64(RetryPatience*(1-why.Success)*(1-why.Success)), 1)
	}
	return able, x.until
}

// RetryList has the tasks that went past an agent and wait for another. What else
// becomes of them makes their handles stale.
type RetryList struct {
	Some atomic.Bool
	mu   sync.Mutex
	of   map[sched.Handle]Passed // by shard and slot
}

// maxRetryList bounds what waits so; more is on its desk's shelf alone.
const maxRetryList = 4096

// Add enters a task that went past an agent.
func (x *RetryList) Add(p Passed) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.of == nil {
		x.of = map[sched.Handle]Passed{}
	}
	if len(x.of) < maxRetryList {
		x.of[p.Handle&^((1<<handleGenBits-1)<<handleSlotBits)] = p
		x.Some.Store(true)
	}
}

// Take gives up to room of them to an agent that can do them and did not fail.
func (x *RetryList) Take(agent string, caps []string, room int) (out []sched.Handle) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for key, p := range x.of {
		if len(out) < room && !slices.Contains(p.Without, agent) && sched.Matches(caps, p.Capability) {
			out = append(out, p.Handle)
			delete(x.of, key)
		}
	}
	x.Some.Store(len(x.of) > 0)
	return out
}

// Depths is what waits so, by capability.
func (x *RetryList) Depths() (list []Depth) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, p := range x.of {
		i := slices.IndexFunc(list, func(d Depth) bool { return d.Capability == p.Capability })
		if i < 0 {
			i, list = len(list), append(list, Depth{Capability: p.Capability, Oldest: p.Millis})
		}
		list[i].Queued++
		list[i].Oldest = min(list[i].Oldest, p.Millis)
	}
	return list
}
