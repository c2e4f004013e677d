package dispatch

import (
	"math/rand/v2"
	"sync"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/sched"
)

// An idle agent may only be between two tasks of a key that it owns. If it takes over another key, the cold start
// delays its own key until that is stolen too, and so on. The usual ranking makes this worse, because it favors agents
// on the shard leader and agents with a record.
//
// An agent that is about to take over a key therefore passes the task on, once, if a sample has a better idle agent.
// Best is one whose keys are no longer in use, judging by the usual interval between two tasks of a key. Failing that,
// the agent that served a key most recently has the most time before its next task. The task does not wait for
// the chosen agent.
const (
	spreadChoices = 128 // capable agents to compare
	spreadScan    = 512 // maximum agents to examine
	unusedAfter   = 1.5 // intervals after which an agent's keys count as unused
	offerMillis   = 10  // time for which an agent that was offered a task counts as busy
	intervalGain  = 16  // samples over which the interval is averaged
)

// lastServed records when each agent last served an affinity key, as far as this node knows.
type lastServed struct {
	mu       sync.Mutex
	by       map[string]servedKey
	interval float64 // moving average of the time between two tasks of a key on one agent, in ms
}

type servedKey struct {
	key lease.AffinityKey // zero if the agent was only offered a task
	at  int64             // ms
}

func (l *lastServed) note(agent string, key lease.AffinityKey, nowMillis int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.by == nil || len(l.by) >= lease.MaxAgents { // most entries are for departed agents
		l.by = map[string]servedKey{}
	}
	if last := l.by[agent]; key.Key != "" && last.key == key {
		sample := float64(nowMillis - last.at)
		if l.interval == 0 {
			l.interval = sample
		} else {
			l.interval += (min(sample, intervalGain*l.interval) - l.interval) / intervalGain
		}
	}
	l.by[agent] = servedKey{key, nowMillis}
}

// of returns when an agent last served a key, or 0, and whether its keys count as unused.
func (l *lastServed) of(agent string, nowMillis int64) (at int64, unused bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at = l.by[agent].at
	return at, at == 0 || l.interval > 0 && float64(nowMillis-at) > unusedAfter*l.interval
}

// passOn offers a dequeued task to a better thief than the given agent, and reports whether there was one.
func (d *Dispatcher) passOn(table *lease.Table, h sched.Handle, p *lease.Preference, agent string) bool {
	if p.Key == "" || namesAgent(p.Key) || p.Free || p.Owner == agent {
		return false
	}
	now := d.router.NowMillis()
	served, unused := d.keys.served.of(agent, now)
	if unused {
		return false
	}
	if owner := d.firstAble(d.keys.Of(p.AffinityKey), p); owner == agent || owner != "" && d.stillWaits(p) {
		return false // the agent does not take over the key
	}
	r, ok := table.PassOn(h)
	if !ok {
		return false
	}
	thief := d.betterThief(table, r.Capability, served, now)
	class, err := d.classOf(&r)
	if thief == "" || err != nil {
		return false
	}
	ls := d.openLanes(thief)
	if _, ok = ls.Push(sched.Item{Handle: h, Class: class, Band: r.Band, ReadyMillis: r.Millis}, lease.NoWait); ok {
		d.keys.served.note(thief, lease.AffinityKey{}, now) // the next task goes to another agent
		d.announceLanes(thief, ls)
	}
	return ok
}

// betterThief returns an agent for a class that holds no lease and whose keys are unused. Failing that, it returns
// the one that served a key most recently, if that was after the given time, and otherwise "".
func (d *Dispatcher) betterThief(table *lease.Table, class string, afterMillis, nowMillis int64) (best string) {
	c := d.Ranker.Current.Load()
	if c == nil || len(c.cards) == 0 || sched.Unguarded(class) != class { // restricted tasks are only pulled by eligible agents
		return ""
	}
	of, from, compared := c.ranking(class, d.Ranker.weights), rand.N(len(c.cards)), 0
	for i := 0; i < min(len(c.cards), spreadScan) && compared < spreadChoices; i++ {
		card := &c.cards[(from+i)%len(c.cards)]
		if s, able := c.able(of, card.agent); !able || s.Bad > s.Good+1 { // an agent that mostly fails is always idle
			continue
		}
		compared++
		at, unused := d.keys.served.of(card.agent, nowMillis)
		switch {
		case !unused && (at <= afterMillis || nowMillis-at < offerMillis) || table.HoldsAny(card.agent):
		case unused:
			return card.agent
		default:
			best, afterMillis = card.agent, at
		}
	}
	return best
}
