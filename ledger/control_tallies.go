package ledger

import "slices"

// Tallies are the measurements from which nodes compute an agent's trust score. Attempts end in the
// task shards, so each shard's leader adds them here in batches. A log index per shard makes each
// attempt count once. Uptime follows from the agent's state changes and needs no command. None of
// these commands writes an audit record: the attempts have their own.

// Since Format3.
const (
	kindTalliesImport kind = 232
	kindTalliesAdd    kind = 233
	kindScoresPut     kind = 234
)

// MaxScoreDays is the number of daily scores kept per agent.
const MaxScoreDays = 30

// Counts are an agent's attempts by outcome, and its verdicts on other agents' results. Wrong
// counts the completions that were judged wrong.
type Counts struct{ Completed, Failed, Lost, Passed, Refused, Wrong uint64 }

// Plus returns the sum of two counts.
func (a Counts) Plus(b Counts) Counts {
	return Counts{a.Completed + b.Completed, a.Failed + b.Failed, a.Lost + b.Lost, a.Passed + b.Passed, a.Refused + b.Refused, a.Wrong + b.Wrong}
}

// DayScore is an agent's trust score from the end of a day until the next DayScore.
type DayScore struct {
	Day   uint32 // since 1970, UTC
	Score uint32 // in thousandths
}

// Tally holds the measurements of an agent.
type Tally struct {
	Agent string
	Counts
	UpMillis, WatchedMillis int64      // time healthy or draining, and time registered
	Days                    []DayScore // oldest first
	Evidence                []Evidence

	LeftMillis int64  // when the agent deregistered; 0 while it is registered
	Owner      string // the fleet that owned its ID then
}

const minTallyBytes = 13

func (t *Tally) key() string { return t.Agent }

func (t *Tally) append(dst []byte) []byte {
	dst = appendString(dst, t.Agent)
	for _, n := range [...]uint64{t.Completed, t.Failed, t.Lost, t.Passed, t.Refused, t.Wrong} {
		dst = appendUint(dst, n)
	}
	dst = appendUint(appendInt(appendInt(dst, t.UpMillis), t.WatchedMillis), uint64(len(t.Days)))
	for _, d := range t.Days {
		dst = appendUint(appendUint(dst, uint64(d.Day)), uint64(d.Score))
	}
	return appendString(appendInt(appendEvidence(dst, t.Evidence), t.LeftMillis), t.Owner)
}

func (t *Tally) read(r *reader) {
	*t = Tally{Agent: r.string(), Counts: Counts{r.uint(), r.uint(), r.uint(), r.uint(), r.uint(), r.uint()}, UpMillis: r.int(), WatchedMillis: r.int()}
	for range r.count(2) {
		t.Days = append(t.Days, DayScore{r.uint32(), r.uint32()})
	}
	t.Evidence, t.LeftMillis, t.Owner = readEvidence(r), r.int(), r.string()
}

func appendTallies(dst []byte, list []Tally) []byte {
	dst = appendUint(dst, uint64(len(list)))
	for i := range list {
		dst = list[i].append(dst)
	}
	return dst
}

func readTallies(r *reader) (list []Tally) {
	for i := range r.count(minTallyBytes) {
		list = append(list, Tally{})
		list[i].read(r)
	}
	return list
}

// TallyLog records which log entries the tallies include.
type TallyLog struct {
	SinceMillis int64    // when counting began
	Upto        []uint64 // by shard: the last log index that is counted

	importedMillis int64 // uptime before this time is in the stored tallies
}

func (*TallyLog) key() string { return "" }

func (l *TallyLog) append(dst []byte) []byte {
	return appendInt(appendRaftIDs(appendInt(dst, l.SinceMillis), l.Upto), l.importedMillis)
}

func (l *TallyLog) read(r *reader) { *l = TallyLog{r.int(), readRaftIDs(r), r.int()} }

// TalliesImport stores the tallies that a node kept before Format3. A command with Upto completes
// the import, and all later ones are ignored.
type TalliesImport struct {
	Tallies     []Tally
	SinceMillis int64
	Upto        []uint64 // one log index per shard; empty: more tallies follow
}

func (*TalliesImport) kind() kind { return kindTalliesImport }

// Append implements Command.
func (c *TalliesImport) Append(dst []byte) []byte {
	return appendRaftIDs(appendInt(appendTallies(appendHead(dst, kindTalliesImport), c.Tallies), c.SinceMillis), c.Upto)
}

func (c *TalliesImport) read(r *reader) { *c = TalliesImport{readTallies(r), r.int(), readRaftIDs(r)} }

// TalliesAdd adds the attempts that ended in a task shard after log index From, up to and including
// To. The outcome is [NotDue] unless the shard is counted exactly up to From. A command
// without tallies may move backwards, for a shard whose log a restore has shortened.
type TalliesAdd struct {
	Shard    uint32
	From, To uint64
	Tallies  []Tally     // only Agent and Counts are used
	Results  []ResultLog // of the agents in Tallies, grouped by agent
}

func (*TalliesAdd) kind() kind { return kindTalliesAdd }

// Append implements Command.
func (c *TalliesAdd) Append(dst []byte) []byte {
	dst = appendUint(appendUint(appendUint(appendHead(dst, kindTalliesAdd), uint64(c.Shard)), c.From), c.To)
	return appendResultLogs(appendTallies(dst, c.Tallies), c.Results)
}

func (c *TalliesAdd) read(r *reader) {
	*c = TalliesAdd{r.uint32(), r.uint(), r.uint(), readTallies(r), readResultLogs(r)}
}

// ScoresPut appends to the score history of agents. Days that are not newer than an agent's last
// stored day are ignored.
type ScoresPut struct {
	Tallies []Tally // only Agent and Days are used
}

func (*ScoresPut) kind() kind { return kindScoresPut }

// Append implements Command.
func (c *ScoresPut) Append(dst []byte) []byte {
	return appendTallies(appendHead(dst, kindScoresPut), c.Tallies)
}

func (c *ScoresPut) read(r *reader) { c.Tallies = readTallies(r) }

// TallyLog returns the progress of the tallies, or nil before [TalliesImport] has completed. Callers
// must not modify it.
func (c *Control) TallyLog() *TallyLog { return c.tallyLog.get("") }

// Tally returns an agent's measurements, with its uptime until ledger time now. It reports whether
// the agent is registered. Callers must not modify Days or Evidence.
func (c *Control) Tally(agent string, now int64) (Tally, bool) {
	t, _ := c.tallies.value(agent)
	t.Agent = agent
	a := c.agents.get(agent)
	if log := c.TallyLog(); a != nil && log != nil {
		elapsed := max(0, now-max(a.UpdatedMillis, log.importedMillis))
		if t.WatchedMillis += elapsed; a.State == AgentHealthy || a.State == AgentDraining {
			t.UpMillis += elapsed
		}
	}
	return t, a != nil
}

// StoredTally returns an agent's stored tally, whose uptime is not current, or nil. Callers must not modify it.
func (c *Control) StoredTally(agent string) *Tally { return c.tallies.get(agent) }

// TallyCounts iterates over the stored tallies, whose uptime is not current. Callers must not modify
// them.
func (c *Control) TallyCounts(yield func(*Tally) bool) { slices.Values(c.tallies.rows)(yield) }

// storeUptime stores an agent's uptime. Call it before changing the agent's UpdatedMillis.
func (c *Control) storeUptime(agent string) {
	if t, ok := c.Tally(agent, c.now); ok && c.TallyLog() != nil {
		c.tallies.put(&t)
	}
}

// skipDowntime stores all uptimes as of the previous log entry, and resumes counting now. The time
// between a backup and its restore must not earn an agent trust.
func (c *Control) skipDowntime() {
	log := c.TallyLog()
	if log == nil {
		return
	}
	for _, a := range c.agents.rows {
		t, _ := c.Tally(a.ID, c.previous)
		c.tallies.put(&t)
	}
	c.tallyLog.put(&TallyLog{log.SinceMillis, log.Upto, c.now})
}

// updateTallies calls update with the stored tally of each current or former agent in list.
func (c *Control) updateTallies(list []Tally, update func(stored, x *Tally)) {
	for i := range list {
		if x := &list[i]; c.agents.get(x.Agent) != nil || c.tallies.get(x.Agent) != nil {
			t, _ := c.tallies.value(x.Agent)
			t.Agent = x.Agent
			update(&t, x)
			c.tallies.put(&t)
		}
	}
}

// appendDays appends the newer days of x to t, and keeps the last MaxScoreDays.
func (t *Tally) appendDays(x *Tally) {
	days := slices.Clone(t.Days)
	for _, d := range x.Days {
		if len(days) == 0 || d.Day > days[len(days)-1].Day {
			days = append(days, DayScore{d.Day, min(d.Score, maxScore)})
		}
	}
	t.Days = days[max(0, len(days)-MaxScoreDays):]
}

func (c *Control) talliesImport(x *TalliesImport) Outcome {
	switch {
	case c.TallyLog() != nil:
		return Outcome{Replayed: true}
	case len(x.Upto) != 0 && len(x.Upto) != int(c.cluster.Shards):
		return invalid("an import needs one log index per shard")
	}
	c.updateTallies(x.Tallies, func(t, x *Tally) {
		*t = Tally{Agent: x.Agent, Counts: x.Counts, UpMillis: x.UpMillis, WatchedMillis: x.WatchedMillis, Evidence: x.Evidence}
		if len(t.Evidence) == 0 || len(t.Evidence) > MaxEvidence {
			t.Evidence = CountedEvidence(x.Counts, c.now)
		}
		t.appendDays(x)
	})
	if len(x.Upto) != 0 {
		c.tallyLog.put(&TallyLog{x.SinceMillis, x.Upto, c.now})
	}
	return Outcome{}
}

func (c *Control) talliesAdd(x *TalliesAdd) Outcome {
	log, imported := c.tallyLog.value("")
	switch {
	case x.Shard == ControlShard || x.Shard >= c.cluster.Shards || x.To <= x.From && len(x.Tallies)+len(x.Results) > 0:
		return invalid("a batch of tallies needs a task shard and a range of log indexes")
	case !imported || int(x.Shard) >= len(log.Upto) || log.Upto[x.Shard] != x.From:
		return Outcome{Code: NotDue, Detail: "the batch does not start at the shard's last counted log index"}
	}
	c.updateTallies(x.Tallies, func(t, x *Tally) { t.Counts = t.Plus(x.Counts) })
	c.addEvidence(x.Results)
	log.Upto = slices.Clone(log.Upto)
	log.Upto[x.Shard] = x.To
	c.tallyLog.put(&log)
	return Outcome{}
}

func (c *Control) scoresPut(x *ScoresPut) Outcome {
	c.updateTallies(x.Tallies, (*Tally).appendDays)
	return Outcome{}
}
