package trust

import (
	"slices"
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/work/lease"
)

// Limits on a shard's pending attempts. Consecutive attempts by one agent, with the same outcome and in the
// same log entry, count as one.
const (
	flushPending = 1 << 15 // triggers an early batch
	maxPending   = 1 << 18 // 6 MiB; above this limit, the older half of the attempts is never replicated
)

// Tallies counts the outcomes of attempts per agent. It is safe for concurrent use.
type Tallies struct {
	now  func() int64
	wake chan struct{} // capacity 1; requests an early batch

	mu struct {
		sync.Mutex
		agents     map[string]*record
		shards     map[uint32]*shardLog
		since      int64 // ledger time when counting began
		replicated bool  // the control shard holds the counts
		unsaved    bool  // some counts have not been saved to the file
	}
}

type record struct {
	ledger.Tally               // the replicated counts or, until they exist, this node's own measurements
	pending      ledger.Counts // the sum of the agent's attempts that are not replicated yet
	forgotten    bool

	last   int64   // last completion seen by this process, in ms; 0: none
	streak *Streak // failures since that completion; nil if there are none
}

func (r *record) counts() ledger.Counts { return r.Plus(r.pending) }

// shardLog holds a task shard's attempts that are not replicated yet.
type shardLog struct {
	applied uint64    // index of the last entry seen
	upto    uint64    // index of the last entry in the replicated counts
	pending []attempt // in log order
}

type attempt struct {
	index   uint64
	agent   *record
	outcome outcome
	n       uint32
}

// outcome selects a field of ledger.Counts. The values are stored in the counts file.
type outcome uint8

const (
	completed outcome = iota
	failed
	lost
	passed
	refused
)

func (o outcome) of(c *ledger.Counts) *uint64 {
	return [...]*uint64{&c.Completed, &c.Failed, &c.Lost, &c.Passed, &c.Refused}[o]
}

// Streak is an agent's run of failed attempts, counted from the log.
type Streak struct {
	Length int
	Recent [api.RestAfter]string // capabilities of the latest failed attempts
}

// NewTallies returns empty tallies. now returns the node's monotonic time in milliseconds.
func NewTallies(now func() int64) *Tallies {
	t := &Tallies{now: now, wake: make(chan struct{}, 1)}
	t.mu.agents, t.mu.shards = map[string]*record{}, map[uint32]*shardLog{}
	return t
}

// Of returns an agent's attempt counts.
func (t *Tallies) Of(agent string) Tally {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.mu.agents[agent]; r != nil {
		c := r.counts()
		return Tally{c.Completed, c.Failed, c.Lost}
	}
	return Tally{}
}

// Progress returns an agent's current run of failures and when it last completed a task. Neither is replicated.
func (t *Tallies) Progress(agent string) (s Streak, completedMillis int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.mu.agents[agent]
	if r == nil {
		return s, 0
	}
	if r.streak != nil {
		s = *r.streak
	}
	return s, r.last
}

// Since returns the ledger time at which counting began.
func (t *Tallies) Since() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.since
}

// Applied counts the attempt outcomes in the events of one log entry.
func (t *Tallies) Applied(events []ledger.Event) {
	t.mu.Lock()
	defer t.mu.Unlock()
	log, index := t.shard(events[0].ID.Shard()), events[0].Index
	if index <= log.applied {
		return // the entry was already counted and is being reapplied after a restart
	}
	log.applied = index
	var r *record
	now := int64(0)
	for i := range events {
		e := &events[i]
		if e.Agent == "" || e.Said == ledger.SaidReleased {
			continue
		}
		if r == nil || r.Agent != e.Agent {
			if r = t.recordOf(e.Agent); r == nil {
				continue
			}
		}
		switch e.Said {
		case ledger.SaidYes:
			log.add(attempt{index, r, passed, 1})
		case ledger.SaidNo:
			log.add(attempt{index, r, refused, 1})
		}
		switch t.mu.unsaved = true; {
		case e.Said == ledger.SaidWait: // a result that is being checked
		case e.Settled && e.State == ledger.StateCompleted:
			if log.add(attempt{index, r, completed, 1}); now == 0 {
				now = t.now()
			}
			r.last, r.streak = now, nil
		case e.Settled:
			log.add(attempt{index, r, failed, 1})
			r.extendStreak(e.Capability)
		case e.From == ledger.StateReady || e.From == ledger.StateRunning:
			switch e.State {
			case ledger.StateReady, ledger.StateSubmitted, ledger.StateFailed, ledger.StateUnknown:
				log.add(attempt{index, r, lost, 1})
			}
		}
	}
	if len(log.pending) > maxPending {
		log.drop(log.pending[maxPending/2].index, true)
	}
	if len(log.pending) >= flushPending {
		t.requestBatch()
	}
}

func (r *record) extendStreak(capability string) {
	if r.streak == nil {
		r.streak = &Streak{}
	}
	r.streak.Recent[r.streak.Length%len(r.streak.Recent)] = capability
	r.streak.Length++
}

func (t *Tallies) requestBatch() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

func (l *shardLog) add(a attempt) {
	if a.index <= l.upto { // this replica lags, and a replicated batch already includes the attempt
		return
	}
	*a.outcome.of(&a.agent.pending) += uint64(a.n)
	if k := len(l.pending) - 1; k >= 0 && l.pending[k].index == a.index && l.pending[k].agent == a.agent && l.pending[k].outcome == a.outcome {
		l.pending[k].n += a.n
		return
	}
	l.pending = append(l.pending, a)
}

// drop removes the pending attempts up to a log index. If keep is true, it adds them to the node's own counts.
func (l *shardLog) drop(upto uint64, keep bool) {
	n := 0
	for ; n < len(l.pending) && l.pending[n].index <= upto; n++ {
		a := &l.pending[n]
		if *a.outcome.of(&a.agent.pending) -= uint64(a.n); keep {
			*a.outcome.of(&a.agent.Counts) += uint64(a.n)
		}
	}
	if l.pending = slices.Delete(l.pending, 0, n); n == 0 && len(l.pending) == 0 {
		l.pending = nil // an idle shard releases its buffer
	}
}

// shard returns a shard's log. Call with the lock held.
func (t *Tallies) shard(id uint32) *shardLog {
	if t.mu.shards[id] == nil {
		t.mu.shards[id] = &shardLog{}
	}
	return t.mu.shards[id]
}

// recordOf returns an agent's record, creating it if necessary. It returns nil if the agent limit
// is reached. Call with the lock held.
func (t *Tallies) recordOf(agent string) *record {
	r := t.mu.agents[agent]
	if r == nil && len(t.mu.agents) < lease.MaxAgents {
		r = &record{Tally: ledger.Tally{Agent: agent}}
		t.mu.agents[agent] = r
	}
	return r
}

// forget deletes an agent's record. Call with the lock held.
func (t *Tallies) forget(agent string) {
	if r := t.mu.agents[agent]; r != nil {
		r.forgotten, t.mu.unsaved = true, true
		delete(t.mu.agents, agent)
	}
}

// load replaces the counts with those of the control shard, and drops the pending attempts that
// they include.
func (t *Tallies) load(c *ledger.Control) {
	state := c.TallyLog()
	if state == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.replicated, t.mu.since = true, state.SinceMillis
	for id, upto := range state.Upto {
		log := t.shard(uint32(id))
		log.upto = upto
		log.drop(upto, false)
	}
	for agent, r := range t.mu.agents {
		r.Tally = ledger.Tally{Agent: agent}
	}
	for stored := range c.TallyCounts {
		if r := t.recordOf(stored.Agent); r != nil {
			r.Counts = stored.Counts
		}
	}
}

// batch returns the command that replicates a shard's oldest pending attempts, or nil if there are none. The
// batch ends after the log entry with which it reaches maxBatchAgents agents.
func (t *Tallies) batch(shard uint32) *ledger.TalliesAdd {
	t.mu.Lock()
	defer t.mu.Unlock()
	log := t.shard(shard)
	if len(log.pending) == 0 {
		return nil
	}
	c, at := &ledger.TalliesAdd{Shard: shard, From: log.upto}, map[*record]int{}
	for _, a := range log.pending {
		if len(c.Tallies) >= maxBatchAgents && a.index != c.To {
			break
		}
		if c.To = a.index; a.agent.forgotten {
			continue
		}
		i, ok := at[a.agent]
		if !ok {
			i, at[a.agent] = len(c.Tallies), len(c.Tallies)
			c.Tallies = append(c.Tallies, ledger.Tally{Agent: a.agent.Agent})
		}
		*a.outcome.of(&c.Tallies[i].Counts) += uint64(a.n)
	}
	return c
}

// measurements returns an agent's uptime and daily scores. It uses the replicated values or, before the
// import into the control shard, the values in the node's files.
func (t *Tallies) measurements(c *ledger.Control, agent string, now int64) (m ledger.Tally) {
	if c.TallyLog() != nil {
		m, _ = c.Tally(agent, now)
		return m
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.mu.agents[agent]; r != nil {
		m = r.Tally
	}
	return m
}
