package trust

import (
	"cmp"
	"slices"
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

// Limits on a shard's pending attempts. Consecutive attempts by one agent, with the same outcome and in the
// same log entry, count as one.
const (
	flushPending = 1 << 15 // triggers an early batch
	maxPending   = 1 << 18 // 10 MiB; above this limit, the older half of the attempts is never replicated
)

// Tallies counts the outcomes of attempts per agent. It is safe for concurrent use.
type Tallies struct {
	now  func() int64
	wake chan struct{} // capacity 1; requests an early batch
	// Changed is called, with no lock of Tallies held, after an agent's evidence has changed. worse is false if
	// the change was a completion. Set it before the replicas start.
	Changed func(agent string, worse bool)

	mu struct {
		sync.Mutex
		agents     map[string]*record        // by agent ID or deployment
		departed   map[string]*control.Tally // stored tallies of deployments and deregistered agents
		waiting    map[ledger.TaskID][]failure
		charged    map[chargeKey]control.Results // the bad results of ended tasks, which may be retried
		tokens     map[string]control.Token      // by name, those that submit as agents
		incidents  map[incidentKey]*incident
		paused     map[string]bool // agents for wakePaused
		format     uint8           // of the control shard
		shards     map[uint32]*shardLog
		since      int64  // ledger time when counting began
		replicated bool   // the control shard holds the counts
		loads      uint64 // number of calls of load
		unsaved    bool   // some counts have not been saved to the file
	}
}

type record struct {
	control.Tally                // the replicated counts or, until they exist, this node's own measurements
	pending       control.Counts // the sum of the agent's attempts that are not replicated yet
	forgotten     bool

	// Tally.Evidence includes the pending attempts. It aliases stored until one is added.
	stored    *control.Tally
	modified  bool
	subject   *subject             // of its last attempt
	changes   uint64               // counts the changes of the evidence
	loaded    uint64               // the last call of load that found it in the control shard
	standings map[string]*standing // by version, those that it is the holder of

	// From the agent's last registration.
	standing     *standing // never nil; its version is empty if this node has seen no registration
	joined       int64     // when it registered that version, in ledger time
	token        string
	capabilities []control.CapabilitySpec

	last  int64  // last completion seen by this process, in ms; 0: none
	run   *run   // its own failures since then
	trial *trial // nil unless it is suspended
}

func (r *record) counts() control.Counts { return r.Plus(r.pending) }

// shardLog holds a task shard's attempts that are not replicated yet.
type shardLog struct {
	applied uint64    // index of the last entry seen
	upto    uint64    // index of the last entry in the replicated counts
	pending []attempt // in log order
}

type attempt struct {
	index   uint64
	millis  int64
	agent   *record
	of      *subject
	outcome outcome
	kind    control.ResultKind
	n       uint32
}

// outcome selects a field of control.Counts. The values are stored in the counts file.
type outcome uint8

const (
	completed outcome = iota
	failed
	lost
	passed
	refused
	wrong
	correctWithdrawn
	wrongWithdrawn
	uncounted // the attempt is only evidence
)

func (o outcome) of(c *control.Counts) *uint64 {
	if o > wrong { // the control shard applies a withdrawal to the counts
		return new(uint64)
	}
	return [...]*uint64{&c.Completed, &c.Failed, &c.Lost, &c.Passed, &c.Refused, &c.Wrong}[o]
}

// NewTallies returns empty tallies. now returns the node's monotonic time in milliseconds.
func NewTallies(now func() int64) *Tallies {
	t := &Tallies{now: now, wake: make(chan struct{}, 1), Changed: func(string, bool) {}}
	t.mu.agents, t.mu.shards = map[string]*record{}, map[uint32]*shardLog{}
	t.mu.waiting, t.mu.incidents = map[ledger.TaskID][]failure{}, map[incidentKey]*incident{}
	t.mu.departed, t.mu.paused = map[string]*control.Tally{}, map[string]bool{}
	t.mu.charged = map[chargeKey]control.Results{}
	return t
}

// Of returns an agent's attempt counts. A completion that was judged wrong counts as a failure.
func (t *Tallies) Of(agent string) Tally {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.mu.agents[agent]; r != nil {
		return r.tally()
	}
	return Tally{}
}

func (r *record) tally() Tally {
	c := r.counts()
	wrong := min(c.Wrong, c.Completed)
	return Tally{c.Completed - wrong, c.Failed + wrong, c.Lost}
}

// Since returns the ledger time at which counting began.
func (t *Tallies) Since() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.since
}

// Applied counts the attempt outcomes in the events of one log entry, except those of agent tests.
func (t *Tallies) Applied(events []task.Event) {
	var buf [16]change
	for _, c := range t.count(events, buf[:0]) {
		t.Changed(c.agent, c.worse)
	}
}

// change is the argument list of a call of Changed.
type change struct {
	agent string
	worse bool
}

// outcomeOf returns how an event ends an attempt. ok is false if it ends none that counts.
func outcomeOf(e *task.Event) (o outcome, ok bool) {
	switch {
	case e.Said == task.SaidWrong:
		return wrong, true
	case e.Said == task.SaidCorrect:
		return uncounted, true
	case e.Said == task.SaidCorrectWithdrawn:
		return correctWithdrawn, true
	case e.Said == task.SaidWrongWithdrawn:
		return wrongWithdrawn, true
	case e.Said == task.SaidWait: // a result that is being checked
	case e.Settled && e.State == ledger.StateCompleted:
		return completed, true
	case e.Excused:
	case e.Settled:
		return failed, true
	case e.From == ledger.StateReady || e.From == ledger.StateRunning:
		switch e.State {
		case ledger.StateReady, ledger.StateSubmitted, ledger.StateFailed, ledger.StateUnknown:
			return lost, true
		}
	}
	return 0, false
}

func (t *Tallies) count(events []task.Event, changes []change) []change {
	t.mu.Lock()
	defer t.mu.Unlock()
	log, index := t.shard(events[0].ID.Shard()), events[0].Index
	if index <= log.applied {
		return nil // the entry was already counted and is being reapplied after a restart
	}
	log.applied = index
	var r *record
	now, first := t.now(), len(log.pending)
	for i := range events {
		e := &events[i]
		if r == nil || r.Agent != e.Agent {
			r = t.agent(e.Agent)
		}
		if r != nil {
			t.countEvent(log, e, r, now)
		}
		if len(t.mu.waiting) > 0 && e.State.Terminal() {
			t.conclude(log, e)
		}
	}
	notified := map[*standing]bool{}
	for i := first; i < len(log.pending); i++ {
		a := &log.pending[i]
		a.weigh()
		if notified[a.agent.standing] {
			continue
		}
		if a.outcome == completed { // the other replicas learn of it with the next batch
			changes = append(changes, change{a.agent.Agent, false})
			continue
		}
		notified[a.agent.standing] = true
		for member := range a.agent.standing.members {
			changes = append(changes, change{member.Agent, true})
		}
	}
	if len(log.pending) > maxPending {
		log.drop(log.pending[maxPending/2].index, true)
	}
	if len(log.pending) >= flushPending {
		t.requestBatch()
	}
	return changes
}

// countEvent counts the attempt of r that an event ends, if any. Call with the lock held.
func (t *Tallies) countEvent(log *shardLog, e *task.Event, r *record, now int64) {
	o, ok := outcomeOf(e)
	exempt := fleet.ForAgentTest(e.Fleet) || (o == failed || o == lost) && t.inExperiment(e)
	if !ok || e.Said == task.SaidReleased || exempt {
		r.run, r.standing.run = r.run.excuse(e.ID), r.standing.run.excuse(e.ID)
		return
	}
	t.mu.unsaved = true
	tally := func(o outcome) {
		log.add(attempt{e.Index, e.Millis, r, r.subjectOf(e.Capability, r.standing), o, noResult, 1})
	}
	switch e.Said {
	case task.SaidYes:
		tally(passed)
	case task.SaidNo:
		tally(refused)
	}
	if o == failed || o == lost {
		if !e.Outage { // its many attempts would ruin the score, but an agent that is cut off must still be suspended
			tally(o)
		}
		if !e.Self && !t.foreignGate(e, r) {
			t.blame(e, r)
		}
		return
	}
	t.credit(log, e, r, o)
	if o == completed && !e.Self {
		r.last, r.run, r.standing.run = now, nil, nil
		delete(t.mu.incidents, incidentKey{e.Fleet, actionOf(e.Capability)})
	}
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
	if k := len(l.pending) - 1; k >= 0 {
		if last := &l.pending[k]; last.index == a.index && last.agent == a.agent && last.outcome == a.outcome && last.kind == a.kind && last.of == a.of && last.millis == a.millis {
			last.n += a.n
			return
		}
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
		r = &record{Tally: control.Tally{Agent: agent}, standings: map[string]*standing{}}
		t.mu.agents[agent] = r
		var m control.Membership
		if stored := t.mu.departed[agent]; stored != nil {
			r.reset(stored)
			m = stored.Last
		}
		t.join(r, m)
	}
	return r
}

// agent is recordOf for a name from a request, which must not select a deployment.
func (t *Tallies) agent(id string) *record {
	if id == "" || control.IsDeployment(id) {
		return nil
	}
	return t.recordOf(id)
}

// forget deletes an agent's record. Call with the lock held.
func (t *Tallies) forget(agent string) {
	if r := t.mu.agents[agent]; r != nil {
		r.forgotten, t.mu.unsaved = true, true
		delete(t.mu.agents, agent)
	}
}

// load replaces the counts and evidence with those of the control shard, and drops the pending attempts that
// they include. It returns the agents whose stored tally has changed.
func (t *Tallies) load(c *control.Control) (changed []string) {
	state := c.TallyLog()
	if state == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.replicated, t.mu.since = true, state.SinceMillis
	t.mu.loads++
	t.mu.format = c.Format()
	for id, upto := range state.Upto {
		log := t.shard(uint32(id))
		log.upto = upto
		log.drop(upto, false)
	}
	clear(t.mu.departed)
	for stored := range c.TallyCounts {
		if stored.LeftMillis != 0 {
			t.mu.departed[stored.Agent] = stored
		}
		r := t.mu.agents[stored.Agent]
		if stored.LeftMillis == 0 {
			r = t.recordOf(stored.Agent)
		}
		if r == nil {
			continue
		}
		if stored != r.stored {
			for _, s := range r.standings {
				for member := range s.members {
					changed = append(changed, member.Agent)
				}
			}
		}
		r.reset(stored)
		r.loaded = t.mu.loads
	}
	now := t.now()
	for _, r := range t.mu.agents {
		if r.loaded != t.mu.loads {
			r.reset(nil)
		}
		if r.prune(now) {
			delete(r.standing.members, r)
			delete(t.mu.agents, r.Agent)
		}
	}
	for _, log := range t.mu.shards {
		for i := range log.pending {
			log.pending[i].weigh()
		}
	}
	return changed
}

// batch returns the command that replicates a shard's oldest pending attempts, or nil if there are none. The
// batch ends after the log entry with which it reaches maxBatchAgents agents, or as many capabilities.
func (t *Tallies) batch(shard uint32) *control.TalliesAdd {
	t.mu.Lock()
	defer t.mu.Unlock()
	log := t.shard(shard)
	if len(log.pending) == 0 {
		return nil
	}
	c, at := &control.TalliesAdd{Shard: shard, From: log.upto}, map[*record]int{}
	logs := resultLogs{at: map[resultKey]int{}}
	for _, a := range log.pending {
		if max(len(c.Tallies), len(logs.list)) >= maxBatchAgents && a.index != c.To {
			break
		}
		if c.To = a.index; a.agent.forgotten {
			continue
		}
		i, ok := at[a.agent]
		if !ok {
			i, at[a.agent] = len(c.Tallies), len(c.Tallies)
			c.Tallies = append(c.Tallies, control.Tally{Agent: a.agent.Agent})
		}
		*a.outcome.of(&c.Tallies[i].Counts) += uint64(a.n)
		logs.add(&a, a.of.holder)
		if a.outcome == wrongWithdrawn && a.of.holder != a.agent { // corrects the agent's own counts
			logs.add(&a, a.agent)
		}
	}
	c.Results = logs.finish()
	return c
}

// measurements returns an agent's uptime and daily scores. It uses the replicated values or, before the
// import into the control shard, the values in the node's files.
func (t *Tallies) measurements(c *control.Control, agent string, now int64) (m control.Tally) {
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

// Checkers returns the agents that check results, ordered by pass rate and then by passes, highest
// first.
func (t *Tallies) Checkers() []api.Checker {
	var list []api.Checker
	t.mu.Lock()
	for id, r := range t.mu.agents {
		c := r.counts()
		if all := c.Passed + c.Refused; all > 0 {
			list = append(list, api.Checker{AgentID: id, Passed: c.Passed, Refused: c.Refused, Rate: float64(c.Passed) / float64(all)})
		}
	}
	t.mu.Unlock()
	slices.SortFunc(list, func(a, b api.Checker) int {
		return cmp.Or(cmp.Compare(b.Rate, a.Rate), cmp.Compare(b.Passed, a.Passed), cmp.Compare(a.AgentID, b.AgentID))
	})
	return list[:min(len(list), api.MaxPage)]
}
