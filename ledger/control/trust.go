package control

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Tallies are the measurements from which nodes compute an agent's trust score. Attempts end in the
// task shards, so each shard's leader adds them here in batches. A log index per shard makes each
// attempt count once. Uptime follows from the agent's state changes and needs no command. None of
// these commands writes an audit record: the attempts have their own.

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

	LeftMillis int64      // when the agent deregistered; 0 while it is registered. Of a deployment: its last batch
	Owner      string     // the fleet that owned its ID then
	Last       Membership // its membership then; since Format4
}

const minTallyBytes = 13

func (t *Tally) key() string { return t.Agent }

// append encodes a row. It has the fields of Format4, and those of Format5, only if one is set.
func (t *Tally) append(dst []byte) []byte {
	dst = t.appendFields(dst)
	live := slices.ContainsFunc(t.Evidence, func(e Evidence) bool { return e.LiveMillis != 0 })
	if !live && t.Last == (Membership{}) && !slices.ContainsFunc(t.Evidence, func(e Evidence) bool { return e.Wrong+e.Declined > 0 }) {
		return dst
	}
	dst = wire.AppendString(wire.AppendString(wire.AppendString(dst, t.Last.Deployment), t.Last.RegisteredBy), t.Last.Version)
	for _, e := range t.Evidence {
		dst = wire.AppendUint(wire.AppendUint(dst, e.Wrong), e.Declined)
	}
	if live {
		for _, e := range t.Evidence {
			dst = wire.AppendInt(dst, e.LiveMillis)
		}
	}
	return dst
}

func (t *Tally) read(r *wire.Reader) {
	t.readFields(r)
	if r.Err != nil || len(r.Rest()) == 0 {
		return
	}
	t.Last = Membership{r.Str(), r.Str(), r.Str()}
	for i := range t.Evidence {
		t.Evidence[i].Wrong, t.Evidence[i].Declined = r.Uint(), r.Uint()
	}
	if r.Err == nil && len(r.Rest()) > 0 {
		for i := range t.Evidence {
			t.Evidence[i].LiveMillis = r.Int()
		}
	}
}

func (t *Tally) appendFields(dst []byte) []byte {
	dst = wire.AppendString(dst, t.Agent)
	for _, n := range [...]uint64{t.Completed, t.Failed, t.Lost, t.Passed, t.Refused, t.Wrong} {
		dst = wire.AppendUint(dst, n)
	}
	dst = wire.AppendUint(wire.AppendInt(wire.AppendInt(dst, t.UpMillis), t.WatchedMillis), uint64(len(t.Days)))
	for _, d := range t.Days {
		dst = wire.AppendUint(wire.AppendUint(dst, uint64(d.Day)), uint64(d.Score))
	}
	return wire.AppendString(wire.AppendInt(appendEvidence(dst, t.Evidence), t.LeftMillis), t.Owner)
}

func (t *Tally) readFields(r *wire.Reader) {
	*t = Tally{Agent: r.Str(), Counts: Counts{r.Uint(), r.Uint(), r.Uint(), r.Uint(), r.Uint(), r.Uint()}, UpMillis: r.Int(), WatchedMillis: r.Int()}
	for range r.Count(2) {
		t.Days = append(t.Days, DayScore{r.Uint32(), r.Uint32()})
	}
	t.Evidence, t.LeftMillis, t.Owner = readEvidence(r), r.Int(), r.Str()
}

func appendTallies(dst []byte, list []Tally) []byte {
	dst = wire.AppendUint(dst, uint64(len(list)))
	for i := range list {
		dst = list[i].appendFields(dst)
	}
	return dst
}

func readTallies(r *wire.Reader) (list []Tally) {
	for i := range r.Count(minTallyBytes) {
		list = append(list, Tally{})
		list[i].readFields(r)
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
	return wire.AppendInt(appendRaftIDs(wire.AppendInt(dst, l.SinceMillis), l.Upto), l.importedMillis)
}

func (l *TallyLog) read(r *wire.Reader) { *l = TallyLog{r.Int(), readRaftIDs(r), r.Int()} }

// TalliesImport stores the tallies that a node kept before Format3. A command with Upto completes
// the import, and all later ones are ignored.
type TalliesImport struct {
	Tallies     []Tally
	SinceMillis int64
	Upto        []uint64 // one log index per shard; empty: more tallies follow
}

// Append implements Command.
func (c *TalliesImport) Append(dst []byte) []byte {
	return appendRaftIDs(wire.AppendInt(appendTallies(wire.AppendHead(dst, kindTalliesImport), c.Tallies), c.SinceMillis), c.Upto)
}

func (c *TalliesImport) read(r *wire.Reader) {
	*c = TalliesImport{readTallies(r), r.Int(), readRaftIDs(r)}
}

// TalliesAdd adds the attempts that ended in a task shard after log index From, up to and including
// To. The outcome is [shard.NotDue] unless the shard is counted exactly up to From. A command
// without tallies may move backwards, for a shard whose log a restore has shortened.
type TalliesAdd struct {
	Shard    uint32
	From, To uint64
	Tallies  []Tally     // only Agent and Counts are used
	Results  []ResultLog // of the agents in Tallies, grouped by agent
}

// Append implements Command.
func (c *TalliesAdd) Append(dst []byte) []byte {
	dst = wire.AppendUint(wire.AppendUint(wire.AppendUint(wire.AppendHead(dst, kindTalliesAdd), uint64(c.Shard)), c.From), c.To)
	return appendResultLogs(appendTallies(dst, c.Tallies), c.Results)
}

func (c *TalliesAdd) read(r *wire.Reader) {
	*c = TalliesAdd{r.Uint32(), r.Uint(), r.Uint(), readTallies(r), readResultLogs(r)}
}

// ScoresPut appends to the score history of agents. Days that are not newer than an agent's last
// stored day are ignored.
type ScoresPut struct {
	Tallies []Tally // only Agent and Days are used
}

// Append implements Command.
func (c *ScoresPut) Append(dst []byte) []byte {
	return appendTallies(wire.AppendHead(dst, kindScoresPut), c.Tallies)
}

func (c *ScoresPut) read(r *wire.Reader) { c.Tallies = readTallies(r) }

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

func (c *Control) talliesImport(x *TalliesImport) shard.Outcome {
	switch {
	case c.TallyLog() != nil:
		return shard.Outcome{Replayed: true}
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
	return shard.Outcome{}
}

func (c *Control) talliesAdd(x *TalliesAdd) shard.Outcome {
	log, imported := c.tallyLog.value("")
	switch {
	case x.Shard == shard.ControlShard || x.Shard >= c.cluster.Shards || x.To <= x.From && len(x.Tallies)+len(x.Results) > 0:
		return invalid("a batch of tallies needs a task shard and a range of log indexes")
	case !imported || int(x.Shard) >= len(log.Upto) || log.Upto[x.Shard] != x.From:
		return shard.Outcome{Code: shard.NotDue, Detail: "the batch does not start at the shard's last counted log index"}
	}
	c.updateTallies(x.Tallies, func(t, x *Tally) { t.Counts = t.Plus(x.Counts) })
	c.addEvidence(x.Results)
	log.Upto = slices.Clone(log.Upto)
	log.Upto[x.Shard] = x.To
	c.tallyLog.put(&log)
	return shard.Outcome{}
}

func (c *Control) scoresPut(x *ScoresPut) shard.Outcome {
	c.updateTallies(x.Tallies, (*Tally).appendDays)
	return shard.Outcome{}
}

// An agent's tally outlives its registration, so that registering again does not clear a bad record.

// MaxTallies limits the agents, registered or not, that the control shard remembers.
const MaxTallies = 1 << 17

// addEvidence adds results to the evidence of their agents.
func (c *Control) addEvidence(logs []ResultLog) {
	var t *Tally
	for i := range logs {
		l := &logs[i]
		version := l.Version
		if a := c.agents.get(l.Agent); version == "" && a != nil {
			version = AgentVersion(a.Manifest)
		}
		if t == nil || t.Agent != l.Agent {
			stored, ok := c.tallies.value(l.Agent)
			if !ok && (c.journal.Rules < shard.Format4 || !IsDeployment(l.Agent)) {
				continue
			}
			if IsDeployment(l.Agent) {
				stored.Agent, stored.LeftMillis = l.Agent, c.now
			}
			t, stored.Evidence = &stored, CloneEvidence(stored.Evidence)
			c.tallies.put(t) // no reader sees it before the command ends
		}
		for _, r := range l.Results {
			if r.Kind&ResultInEvaluation != 0 && c.journal.Rules < shard.Format6 {
				continue
			}
			t.Evidence = AddResults(t.Evidence, l.Capability, version, r)
			if r.Kind&^ResultInEvaluation == ResultWrongWithdrawn { // the task stays completed
				t.Wrong -= min(t.Wrong, uint64(r.N))
			}
		}
	}
}

// keepTally prepares the tally of an agent that is about to deregister, and reports whether it has one.
// An empty tally is kept too, because the agent's last attempts may not be replicated yet.
func (c *Control) keepTally(agent string) bool {
	if c.TallyLog() == nil {
		c.tallies.remove(agent)
		return false
	}
	c.forgetDeparted()
	t, _ := c.Tally(agent, c.now)
	t.LeftMillis, t.Owner = c.now, c.Owner(agent)
	if c.journal.Rules >= shard.Format4 {
		t.Last = c.agents.get(agent).Membership
	}
	c.tallies.put(&t)
	return true
}

// resumeTally continues the tally of an agent ID that registers again. If the ID has passed from one
// fleet to another, it names a different agent, which starts without a record.
func (c *Control) resumeTally(agent string) {
	t, ok := c.tallies.value(agent)
	switch owner := c.Owner(agent); {
	case !ok:
	case t.Owner != "" && owner != "" && t.Owner != owner:
		c.tallies.remove(agent)
		c.opinions.remove(agent)
	default:
		t.LeftMillis, t.Owner = 0, ""
		c.tallies.put(&t)
	}
}

// forgetDeparted deletes the tallies of half of the deregistered agents if the table is full. Agents without
// failures go first, and then those that left first. Deployments go last.
func (c *Control) forgetDeparted() {
	if !c.tallies.full() {
		return
	}
	worth := func(t *Tally) uint64 {
		if IsDeployment(t.Agent) {
			return 2
		}
		return min(t.Failed+t.Lost+t.Wrong, 1)
	}
	departed := slices.DeleteFunc(slices.Clone(c.tallies.rows), func(t *Tally) bool { return c.agents.get(t.Agent) != nil })
	slices.SortStableFunc(departed, func(a, b *Tally) int {
		return cmp.Or(cmp.Compare(worth(a), worth(b)), cmp.Compare(a.LeftMillis, b.LeftMillis))
	})
	gone := map[string]bool{}
	for _, t := range departed[:(len(departed)+1)/2] {
		gone[t.Agent] = true
	}
	removeRows(&c.tallies, func(t *Tally) bool { return gone[t.Agent] })
	removeRows(&c.opinions, func(r *ratings) bool { return gone[r.key()] })
}

// Evidence is what is known about the results of one version of an agent for one capability. The
// arithmetic uses integers, so the control shard and a node that adds pending results agree exactly.
type Evidence struct {
	Capability  string // action:target; ACTION:* or AnyCapability for pooled evidence
	Version     string // see AgentVersion; empty for AnyCapability
	Good, Bad   uint64 // weights as of FadedMillis; a new result weighs ResultWeight
	FirstMillis int64  // time of the first result
	FadedMillis int64
	Recent      []RecentResult // oldest first

	Wrong, Declined uint64 // the parts of Bad that are wrong answers and refused inputs; since Format4
	LiveMillis      int64  // time of its first ResultFirstLive, or 0; neverLive in an entry of evaluations
}

const neverLive = -1

// OfEvaluations reports whether the entry holds the verdicts of evaluations, and no other result. Since Format6.
func (e Evidence) OfEvaluations() bool { return e.LiveMillis == neverLive }

// RecentResult is one of the latest results in an [Evidence].
type RecentResult struct {
	Millis int64
	Bad    bool
	Kind   ResultKind // ResultGood, ResultBad, ResultRejected or ResultDeclined
}

func recentResult(millis int64, kind ResultKind) RecentResult {
	return RecentResult{millis, kind != ResultGood, kind}
}

// Limits and units of [Evidence].
const (
	MaxEvidence      = 128 // entries per agent; the lightest are pooled by action
	EvidenceWindow   = 500 // total weight of an entry, in results; each further one fades the others
	MaxRecentResults = 24
	ResultWeight     = 1_000_000
	// EvidenceHalfLifeDays is the age at which a result has half its weight.
	EvidenceHalfLifeDays = 30
	// AnyCapability holds the evidence whose capability is no longer known.
	AnyCapability = "*:*"
)

const (
	dailyFading = 977_160 // of ResultWeight: 2^(-1/EvidenceHalfLifeDays)
	// failureMemory makes an entry with failures this much harder to pool, so that an agent cannot bury
	// it under easy tasks.
	failureMemory = 8
)

// ResultKind says how [Results] change evidence. The values are part of the encoding.
type ResultKind uint8

// The kinds of results.
const (
	ResultGood             ResultKind = iota // a completion
	ResultBad                                // a failure, a lost lease or a result that a gate refused
	ResultWrong                              // a verdict turns the completion at Millis into a failure
	ResultCorrectWithdrawn                   // since Format4: the result at Millis no longer counts
	ResultWrongWithdrawn

	// Since Format4, these tell wrong answers from failures.
	ResultRejected // a wrong answer that a gate refused
	ResultDeclined // the agent refused the input
	ResultJudged   // a verdict turns the given version's completion at Millis into a wrong answer
	ResultRetried  // the failure at Millis no longer counts, because a retry of its task succeeded

	ResultFirstLive // since Format5: like ResultGood, for a version's first completion outside an evaluation
)

// ResultInEvaluation is a flag of a kind. It selects the entry for which [Evidence.OfEvaluations] is true. Since Format6.
const ResultInEvaluation ResultKind = 1 << 6

// Amends reports whether the kind changes an earlier result instead of adding one.
func (k ResultKind) Amends() bool {
	k &^= ResultInEvaluation
	adds := k == ResultRejected || k == ResultDeclined || k == ResultFirstLive
	return k >= ResultWrong && !adds
}

// Results are consecutive attempts that ended in the same way.
type Results struct {
	Kind   ResultKind
	Millis int64 // when the attempts ended, in their shard's ledger time
	N      uint32
}

// ResultLog lists an agent's results for one capability, oldest first.
type ResultLog struct {
	Agent, Capability string
	Version           string // empty: the registered version
	Results           []Results
}

// At returns e with its weights faded until now. They fade after each whole day.
func (e Evidence) At(now int64) Evidence {
	days := max(0, now-e.FadedMillis) / dayMillis
	e.FadedMillis += days * dayMillis
	for factor := uint64(dailyFading); days > 0; days, factor = days/2, factor*factor/ResultWeight {
		if days%2 == 1 {
			e.Good, e.Bad = e.Good*factor/ResultWeight, e.Bad*factor/ResultWeight
			e.Wrong, e.Declined = e.Wrong*factor/ResultWeight, e.Declined*factor/ResultWeight
		}
	}
	return e
}

// weigh adds results, and scales the weights down to the window.
func (e *Evidence) weigh(good, bad uint64) {
	const window = EvidenceWindow * ResultWeight
	if all := good + bad; all >= window {
		parts := all / ResultWeight
		e.Good = min(good/parts*EvidenceWindow, window)
		e.Bad, e.Wrong, e.Declined = window-e.Good, 0, 0
		return
	}
	if old, room := e.Good+e.Bad, window-good-bad; old > room {
		e.Good = e.Good * room / old
		e.Bad, e.Wrong, e.Declined = room-e.Good, e.Wrong*room/old, e.Declined*room/old
	}
	e.Good, e.Bad = e.Good+good, e.Bad+bad
}

func (e *Evidence) weighAs(kind ResultKind, weight uint64) {
	if kind == ResultGood {
		e.weigh(weight, 0)
		return
	}
	e.weigh(0, weight)
	switch kind {
	case ResultRejected:
		e.Wrong += weight
	case ResultDeclined:
		e.Declined += weight
	}
}

func (e *Evidence) add(r Results) {
	*e = e.At(r.Millis)
	if r.Kind == ResultFirstLive {
		r.Kind = ResultGood
		e.LiveMillis = cmp.Or(e.LiveMillis, r.Millis)
	}
	weight := uint64(min(r.N, EvidenceWindow)) * ResultWeight
	if r.Kind == ResultWrong || r.Kind == ResultJudged {
		kind := ResultBad
		if r.Kind == ResultJudged {
			kind = ResultRejected
		}
		e.Good -= min(e.Good, weight)
		for i, left := len(e.Recent)-1, r.N; i >= 0 && left > 0; i-- {
			if e.Recent[i] == (RecentResult{Millis: r.Millis}) {
				e.Recent[i], left = recentResult(r.Millis, kind), left-1
			}
		}
		e.weighAs(kind, weight)
		return
	}
	e.weighAs(r.Kind, weight)
	n := int(min(r.N, MaxRecentResults))
	e.Recent = slices.Delete(e.Recent, 0, max(0, len(e.Recent)+n-MaxRecentResults))
	for range n {
		e.Recent = append(e.Recent, recentResult(r.Millis, r.Kind))
	}
}

// CloneEvidence returns a copy of list that [AddResults] may modify.
func CloneEvidence(list []Evidence) []Evidence {
	list = slices.Clone(list)
	for i := range list {
		list[i].Recent = slices.Clone(list[i].Recent)
	}
	return list
}

// AddResults adds results of the given version to an agent's evidence, in place, and returns the list.
// A wrong answer goes to the version that gave it.
func AddResults(list []Evidence, capability, version string, r Results) []Evidence {
	if r.Kind&ResultInEvaluation != 0 {
		r.Kind &^= ResultInEvaluation
		return addEvaluated(list, capability, version, r)
	}
	i := -1
	switch r.Kind {
	case ResultCorrectWithdrawn, ResultWrongWithdrawn, ResultRetried:
		removeResults(list, capability, version, r)
		return list
	case ResultWrong:
		i = AuthorOf(list, capability, "", RecentResult{Millis: r.Millis})
	case ResultJudged:
		i = AuthorOf(list, capability, version, RecentResult{Millis: r.Millis})
	}
	if i < 0 {
		i = findEvidence(list, capability, version)
	}
	if i < 0 {
		list = makeRoom(list, version, r.Millis)
		i, list = len(list), append(list, Evidence{Capability: capability, Version: version, FirstMillis: r.Millis, FadedMillis: r.Millis})
	}
	list[i].add(r)
	return list
}

// addEvaluated is AddResults for the verdicts of an evaluation, or their withdrawal.
func addEvaluated(list []Evidence, capability, version string, r Results) []Evidence {
	i := slices.IndexFunc(list, func(e Evidence) bool { return e.OfEvaluations() && e.Capability == capability && e.Version == version })
	if r.Kind.Amends() {
		if i >= 0 {
			list[i].remove(r)
		}
		return list
	}
	if i < 0 && len(list) >= MaxEvidence {
		list = dropEvaluation(list)
	}
	if i < 0 && len(list) < MaxEvidence {
		i = len(list)
		list = append(list, Evidence{Capability: capability, Version: version, FirstMillis: r.Millis, FadedMillis: r.Millis, LiveMillis: neverLive})
	}
	if i >= 0 {
		list[i].add(r)
	}
	return list
}

// dropEvaluation deletes the oldest entry of evaluations, if there is one. Such entries never displace live results.
func dropEvaluation(list []Evidence) []Evidence {
	if i := slices.IndexFunc(list, Evidence.OfEvaluations); i >= 0 {
		return slices.Delete(list, i, i+1)
	}
	return list
}

func findEvidence(list []Evidence, capability, version string) int {
	for i := range list {
		if list[i].Capability == capability && list[i].Version == version && !list[i].OfEvaluations() {
			return i
		}
	}
	return -1
}

// AuthorOf returns the entry that counted a result, or -1. An empty version matches all.
func AuthorOf(list []Evidence, capability, version string, result RecentResult) int {
	for _, name := range [...]string{capability, poolOf(capability), AnyCapability} {
		found := -1
		for i := range list {
			switch e := &list[i]; {
			case e.OfEvaluations(), e.Capability != name || e.FirstMillis > result.Millis || version != "" && e.Version != version:
			case slices.Contains(e.Recent, result):
				return i
			case found < 0 || e.FirstMillis >= list[found].FirstMillis:
				found = i
			}
		}
		if found >= 0 {
			return found
		}
	}
	return -1
}

func poolOf(capability string) string {
	action, _, _ := strings.Cut(capability, ":")
	return action + ":*"
}

// makeRoom pools the lightest entries until the list has room for another one. It deletes no live result.
func makeRoom(list []Evidence, version string, now int64) []Evidence {
	if len(list) >= MaxEvidence {
		list = dropEvaluation(list)
	}
	for created := -1; len(list) >= MaxEvidence; {
		from := lightest(list, version, created, now)
		e := list[from].At(now)
		to := findEvidence(list, poolOf(e.Capability), e.Version)
		if to < 0 && created < 0 {
			list[from].Capability, created = poolOf(e.Capability), from
			continue
		}
		if to < 0 || to == from {
			to = findEvidence(list, AnyCapability, "")
		}
		if to < 0 {
			list[from].Capability, list[from].Version = AnyCapability, ""
			continue
		}
		list[to] = list[to].At(now)
		list[to].weigh(e.Good, e.Bad)
		list[to].Wrong += e.Wrong
		list[to].Declined += e.Declined
		list[to].FirstMillis = min(list[to].FirstMillis, e.FirstMillis)
		list[to].LiveMillis = cmp.Or(min(list[to].LiveMillis, e.LiveMillis), list[to].LiveMillis, e.LiveMillis)
		recent := append(list[to].Recent, e.Recent...)
		slices.SortStableFunc(recent, func(a, b RecentResult) int { return cmp.Compare(a.Millis, b.Millis) })
		list[to].Recent = slices.Delete(recent, 0, max(0, len(recent)-MaxRecentResults))
		list = slices.Delete(list, from, from+1)
	}
	return list
}

// lightest returns the entry that says the least about the given version, other than the one at except.
func lightest(list []Evidence, version string, except int, now int64) int {
	found, least := -1, uint64(0)
	for i := range list {
		if i == except || list[i].Capability == AnyCapability && list[i].Version == "" {
			continue
		}
		e := list[i].At(now)
		weight := failureMemory * e.Bad
		if e.Version == version {
			weight += e.Good
		}
		if found < 0 || weight < least {
			found, least = i, weight
		}
	}
	return found
}

// CountedEvidence returns the evidence of attempts whose capabilities and versions were not recorded.
func CountedEvidence(c Counts, now int64) []Evidence {
	const most = 1 << 40 // keeps the weights from overflowing
	e := Evidence{Capability: AnyCapability, FadedMillis: now}
	if e.weigh(min(c.Completed, most)*ResultWeight, min(c.Failed+c.Lost, most)*ResultWeight); e.Good+e.Bad == 0 {
		return nil
	}
	return []Evidence{e}
}

func appendEvidence(dst []byte, list []Evidence) []byte {
	dst = wire.AppendUint(dst, uint64(len(list)))
	for i := range list {
		e := &list[i]
		dst = wire.AppendUint(wire.AppendUint(wire.AppendString(wire.AppendString(dst, e.Capability), e.Version), e.Good), e.Bad)
		dst = wire.AppendUint(wire.AppendInt(wire.AppendInt(dst, e.FirstMillis), e.FadedMillis), uint64(len(e.Recent)))
		last := e.FadedMillis
		for _, x := range e.Recent {
			if x.Bad && x.Kind == ResultGood { // from a program that predates Kind
				x.Kind = ResultBad
			}
			dst, last = append(wire.AppendInt(dst, x.Millis-last), uint8(x.Kind)), x.Millis
		}
	}
	return dst
}

func readEvidence(r *wire.Reader) (list []Evidence) {
	for range r.Count(7) {
		e := Evidence{r.Str(), r.Str(), r.Uint(), r.Uint(), r.Int(), r.Int(), nil, 0, 0, 0}
		last := e.FadedMillis
		for range r.Count(2) {
			last += r.Int()
			e.Recent = append(e.Recent, recentResult(last, ResultKind(r.U8())))
		}
		list = append(list, e)
	}
	return list
}

func appendResultLogs(dst []byte, list []ResultLog) []byte {
	dst = wire.AppendUint(dst, uint64(len(list)))
	for i := range list {
		l := &list[i]
		dst = wire.AppendUint(wire.AppendString(wire.AppendString(wire.AppendString(dst, l.Agent), l.Capability), l.Version), uint64(len(l.Results)))
		last := int64(0)
		for _, x := range l.Results {
			dst, last = wire.AppendUint(wire.AppendInt(append(dst, uint8(x.Kind)), x.Millis-last), uint64(x.N)), x.Millis
		}
	}
	return dst
}

func readResultLogs(r *wire.Reader) (list []ResultLog) {
	for range r.Count(4) {
		l := ResultLog{r.Str(), r.Str(), r.Str(), nil}
		last := int64(0)
		for range r.Count(3) {
			kind := ResultKind(r.U8())
			last += r.Int()
			l.Results = append(l.Results, Results{kind, last, r.Uint32()})
		}
		list = append(list, l)
	}
	return list
}
