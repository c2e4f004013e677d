package control

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Fleet leader elections run in the control shard, because it has the agent registry. Each fleet
// with a leader adds about one log entry per minute.

// Election limits.
const (
	MaxLedFleets        = 1 << 10 // fleets with a leader or candidates
	maxCandidates       = 1 << 6  // per fleet
	electionMillis      = 1000    // how long a leaderless fleet waits for more candidates
	electionRetryMillis = 5000    // retry delay when no candidate is healthy
	maxLeadMillis       = 24 * 3600 * 1000
)

// Leadership holds a fleet's leader and candidates. A fleet has at most one leader at any ledger
// time.
type Leadership struct {
	Fleet       string
	Leader      string // empty: no leader
	Term        uint64 // increases with each new leader
	SinceMillis int64
	EndMillis   int64 // expiry of the leader's lease
	Millis      int64 // lease duration per renewal
	ElectMillis int64 // time of the next election; 0: when the leader's lease ends
	Candidates  []Candidate

	revisions map[string]uint64 // by agent; see journal.revision
}

// Candidate is an agent that is running for fleet leader.
type Candidate struct {
	Agent       string
	Trust       uint32 // in thousandths; the highest wins, and ties go to the earliest candidate
	AskedMillis int64
	Millis      int64 // requested lease duration
}

// LeaderStand makes an agent a candidate for fleet leader, or renews its lease if it is the leader.
type LeaderStand struct {
	Fleet  string
	Agent  string
	Trust  uint32
	Millis int64
}

// LeaderResign ends an agent's leader lease or withdraws its candidacy.
type LeaderResign struct{ Fleet, Agent string }

// LeadersDue expires leader leases and runs the elections that are due. The shard leader proposes
// it.
type LeadersDue struct{}

// Leaderships returns the election state of each fleet that has or had candidates, sorted by fleet.
func (c *Control) Leaderships() (list []Leadership) {
	for _, l := range c.leaderships.rows {
		if l.Fleet != "" {
			list = append(list, *l)
		}
	}
	return list
}

// LeadersEnd returns the time of the next lease expiry or election, or 0 if there is none.
func (c *Control) LeadersEnd() (next int64) {
	for _, l := range c.leaderships.rows {
		if at := l.due(); at != 0 && (next == 0 || at < next) {
			next = at
		}
	}
	return next
}

func (l *Leadership) due() int64 {
	if l.Leader != "" {
		return l.EndMillis
	}
	return l.ElectMillis
}

// leadership returns a mutable copy of a fleet's election state. Store changes with putLeadership.
func (c *Control) leadership(fleet string) *Leadership {
	l := &Leadership{Fleet: fleet}
	if old := c.leaderships.get(fleet); old != nil {
		*l = *old
		l.Candidates, l.revisions = slices.Clone(l.Candidates), l.currentRevisions()
	} else if floor := c.leaderships.get(""); floor != nil { // the "" entry holds the highest term of any evicted fleet
		l.Term = floor.Term
	}
	return l
}

func (c *Control) putLeadership(l *Leadership) {
	l.revisions = l.currentRevisions()
	c.leaderships.put(l)
}

func (c *Control) recordLeader(verb string, l *Leadership, agent, detail string) {
	c.record(shard.Record{Verb: verb, Fleet: l.Fleet, Agent: agent, Epoch: l.Term, Detail: detail})
}

func (c *Control) leaderStand(x *LeaderStand) shard.Outcome {
	switch {
	case x.Fleet == "" || x.Agent == "" || max(len(x.Fleet), len(x.Agent)) > wire.MaxNameBytes:
		return invalidf("the fleet and the agent ID must have 1 to %d bytes each", wire.MaxNameBytes)
	case x.Millis <= 0 || x.Millis > maxLeadMillis:
		return invalidf("the lease duration is %d ms; it must be 1 to %d ms", x.Millis, maxLeadMillis)
	}
	if c.agents.get(x.Agent) == nil {
		return shard.Outcome{Code: shard.NotFound, Detail: fmt.Sprintf("agent %s is not registered", x.Agent)}
	}
	if c.leaderships.get(x.Fleet) == nil && c.leaderships.full() && !c.evictLeadership() {
		return invalidf("the limit of %d fleets with leaders is reached", MaxLedFleets)
	}
	l := c.leadership(x.Fleet)
	c.endLeader(l, false)
	l.revise(x.Agent, c.journal.Revision(c.index))
	if l.Leader == x.Agent {
		return c.extendLeader(l, x.Millis)
	}
	me := Candidate{Agent: x.Agent, Trust: x.Trust, AskedMillis: c.now, Millis: x.Millis}
	switch i := l.candidate(x.Agent); {
	case i >= 0:
		me.AskedMillis = l.Candidates[i].AskedMillis
		l.Candidates[i] = me
	case len(l.Candidates) >= maxCandidates:
		return invalidf("fleet %s has reached the limit of %d candidates", l.Fleet, maxCandidates)
	default:
		l.Candidates = append(l.Candidates, me)
		c.recordLeader(shard.VerbLeaderStand, l, x.Agent, "")
	}
	if l.Leader == "" && l.ElectMillis == 0 {
		l.ElectMillis = c.now + electionMillis
	}
	c.elect(l)
	c.putLeadership(l)
	return shard.Outcome{Epoch: l.Term}
}

// extendLeader renews the leader's lease. Since Format3 it never shortens the lease, because the
// leader relies on the expiry it was given and the request may be a delayed duplicate.
func (c *Control) extendLeader(l *Leadership, millis int64) shard.Outcome {
	end := c.now + millis
	if c.journal.Rules >= shard.Format3 {
		end = max(end, l.EndMillis)
	}
	l.EndMillis, l.Millis = end, millis
	c.putLeadership(l)
	c.recordLeader(shard.VerbLeaderRenew, l, l.Leader, "")
	return shard.Outcome{Epoch: l.Term}
}

func (l *Leadership) candidate(agent string) int {
	return slices.IndexFunc(l.Candidates, func(x Candidate) bool { return x.Agent == agent })
}

// endLeader ends the leader's lease if it has expired or the leader resigned. If there are
// candidates, an election is due immediately.
func (c *Control) endLeader(l *Leadership, resigned bool) {
	if l.Leader == "" || !resigned && l.EndMillis > c.now {
		return
	}
	why := "its lease was not renewed"
	if resigned {
		why = "it resigned"
	}
	c.recordLeader(shard.VerbLeaderEnd, l, l.Leader, why)
	l.Leader, l.SinceMillis, l.EndMillis, l.Millis, l.ElectMillis = "", 0, 0, 0, 0
	if len(l.Candidates) > 0 {
		l.ElectMillis = c.now
	}
}

// elect makes the most trusted healthy candidate the leader, if the fleet is leaderless and an
// election is due.
func (c *Control) elect(l *Leadership) {
	if l.Leader != "" || l.ElectMillis == 0 || l.ElectMillis > c.now {
		return
	}
	l.Candidates = slices.DeleteFunc(l.Candidates, func(x Candidate) bool { return c.agents.get(x.Agent) == nil })
	best := -1
	for i := range l.Candidates {
		if c.agents.get(l.Candidates[i].Agent).State == AgentHealthy && (best < 0 || l.Candidates[i].before(&l.Candidates[best])) {
			best = i
		}
	}
	if l.ElectMillis = 0; best < 0 {
		if len(l.Candidates) > 0 {
			l.ElectMillis = c.now + electionRetryMillis
		}
		return
	}
	x := l.Candidates[best]
	l.Candidates = slices.Delete(l.Candidates, best, best+1)
	l.Leader, l.Term, l.SinceMillis, l.EndMillis, l.Millis = x.Agent, l.Term+1, c.now, c.now+x.Millis, x.Millis
	c.recordLeader(shard.VerbLeaderElect, l, x.Agent, fmt.Sprintf("trust %d of 1000, %d others stand", x.Trust, len(l.Candidates)))
}

func (x *Candidate) before(o *Candidate) bool {
	return cmp.Or(cmp.Compare(o.Trust, x.Trust), cmp.Compare(x.AskedMillis, o.AskedMillis)) < 0
}

func (c *Control) leaderResign(x *LeaderResign) shard.Outcome {
	if c.leaderships.get(x.Fleet) == nil || x.Fleet == "" {
		return shard.Outcome{Replayed: true}
	}
	return shard.Outcome{Replayed: !c.withdraw(x.Fleet, x.Agent)}
}

// withdraw removes an agent as a fleet's leader or candidate, and reports whether it was either.
func (c *Control) withdraw(fleet, agent string) bool {
	l := c.leadership(fleet)
	i := l.candidate(agent)
	if i >= 0 {
		l.Candidates = slices.Delete(l.Candidates, i, i+1)
	}
	if l.Leader == agent && agent != "" {
		c.endLeader(l, true)
		c.elect(l)
	} else if i < 0 {
		return false
	}
	c.putLeadership(l)
	return true
}

// withdrawEverywhere removes a deregistered agent from the elections of all fleets.
func (c *Control) withdrawEverywhere(agent string) {
	for _, l := range slices.Clone(c.leaderships.rows) {
		c.withdraw(l.Fleet, agent)
	}
}

func (c *Control) leadersDue(*LeadersDue) shard.Outcome {
	o := shard.Outcome{Code: shard.NotDue}
	for _, old := range slices.Clone(c.leaderships.rows) {
		if at := old.due(); at != 0 && at <= c.now {
			l := c.leadership(old.Fleet)
			c.endLeader(l, false)
			c.elect(l)
			c.putLeadership(l)
			o.Code = shard.OK
		}
	}
	return o
}

// evictLeadership evicts one fleet that has no leader or candidates, and keeps its term as the
// floor for new fleets. It reports whether it found such a fleet.
func (c *Control) evictLeadership() bool {
	i := slices.IndexFunc(c.leaderships.rows, func(l *Leadership) bool { return l.Fleet != "" && l.Leader == "" && len(l.Candidates) == 0 })
	if i < 0 {
		return false
	}
	gone := c.leaderships.rows[i]
	c.leaderships.remove(gone.Fleet)
	c.raiseTerms(gone.Term)
	return true
}

// raiseTerms makes the terms of new fleets start above floor.
func (c *Control) raiseTerms(floor uint64) {
	if l := c.leadership(""); floor > l.Term {
		l.Term = floor
		c.putLeadership(l)
	}
}

// restoredLeaders removes the old cluster's leaders and raises terms to floor, because terms issued
// after the backup are unknown.
func (c *Control) restoredLeaders(floor uint64) {
	if c.journal.Rules < shard.Format2 {
		return
	}
	for _, old := range slices.Clone(c.leaderships.rows) {
		c.putLeadership(&Leadership{Fleet: old.Fleet, Term: max(old.Term, floor)})
	}
	c.raiseTerms(floor)
}

func (l *Leadership) key() string { return l.Fleet }

func (l *Leadership) append(dst []byte) []byte {
	dst = wire.AppendUint(wire.AppendString(wire.AppendString(dst, l.Fleet), l.Leader), l.Term)
	dst = wire.AppendInt(wire.AppendInt(wire.AppendInt(wire.AppendInt(dst, l.SinceMillis), l.EndMillis), l.Millis), l.ElectMillis)
	dst = wire.AppendUint(dst, uint64(len(l.Candidates)))
	for i := range l.Candidates {
		x := &l.Candidates[i]
		dst = wire.AppendInt(wire.AppendInt(wire.AppendUint(wire.AppendString(dst, x.Agent), uint64(x.Trust)), x.AskedMillis), x.Millis)
	}
	if l.revisions != nil {
		for _, agent := range l.agents() {
			dst = wire.AppendUint(dst, l.revisions[agent])
		}
	}
	return dst
}

func (l *Leadership) read(r *wire.Reader) {
	*l = Leadership{Fleet: r.Str(), Leader: r.Str(), Term: r.Uint(), SinceMillis: r.Int(), EndMillis: r.Int(), Millis: r.Int(), ElectMillis: r.Int()}
	for range r.Count(4) {
		l.Candidates = append(l.Candidates, Candidate{r.Str(), r.Uint32(), r.Int(), r.Int()})
	}
	if r.Err == nil && len(r.Rest()) > 0 {
		for _, agent := range l.agents() {
			l.revise(agent, r.Uint())
		}
	}
}

// LeaderResignAsOf is [LeaderResign], unless the agent stood for election after log
// index AsOf.
type LeaderResignAsOf struct {
	Fleet, Agent string
	AsOf         uint64
}

func (c *Control) leaderResignAsOf(x *LeaderResignAsOf) shard.Outcome {
	if c.leadership(x.Fleet).revisions[x.Agent] > x.AsOf {
		return shard.Outcome{Replayed: true}
	}
	return c.leaderResign(&LeaderResign{Fleet: x.Fleet, Agent: x.Agent})
}

// agents returns the leader, which may be empty, followed by the candidates.
func (l *Leadership) agents() []string {
	list := []string{l.Leader}
	for i := range l.Candidates {
		list = append(list, l.Candidates[i].Agent)
	}
	return list
}

// currentRevisions returns a copy of the leader's and the candidates' revisions, or nil if there
// are none.
func (l *Leadership) currentRevisions() map[string]uint64 {
	var current Leadership
	for _, agent := range l.agents() {
		current.revise(agent, l.revisions[agent])
	}
	return current.revisions
}

func (l *Leadership) revise(agent string, revision uint64) {
	if revision == 0 {
		return
	}
	if l.revisions == nil {
		l.revisions = map[string]uint64{}
	}
	l.revisions[agent] = revision
}

// LeaderRenew extends the lease of a fleet's leader in Term. Unlike [LeaderStand], a
// delayed copy does not make an agent that has resigned a candidate again.
type LeaderRenew struct {
	Fleet string
	Term  uint64
}

func (c *Control) leaderRenew(x *LeaderRenew) shard.Outcome {
	l := c.leadership(x.Fleet)
	if l.Leader == "" || l.Term != x.Term || l.EndMillis <= c.now {
		return shard.Outcome{Replayed: true}
	}
	return c.extendLeader(l, l.Millis)
}
