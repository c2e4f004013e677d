package chaos

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/quorate/quorate/chaos/internal/orders"
	"github.com/quorate/quorate/chaos/internal/tally"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
)

// Rules that a history can violate, as used in [Violation].
const (
	RuleLost       = "lost"        // an acknowledged task is missing or unfinished
	RuleTerminal   = "terminal"    // a task has two terminal states, or nodes disagree
	RuleCompletion = "completion"  // the final state differs from an acknowledged completion
	RuleEpoch      = "epoch"       // epochs repeat or decrease
	RuleStale      = "stale"       // a stale epoch was accepted
	RuleAfterEnd   = "after_end"   // a task was leased after it finished
	RuleKey        = "key"         // idempotency keys and tasks are not one-to-one
	RuleLedger     = "ledger"      // a ledger does not verify, or two differ
	RuleUnrecorded = "unrecorded"  // an acknowledged operation is not in the ledger
	RuleOnce       = "once"        // an exactly_once task was retried while its outcome was unknown
	RuleEffect     = "effect"      // an exactly_once effect happened twice, or contradicts the task's state
	RuleSteps      = "ledger_step" // the ledger has an impossible state transition
	RuleReserved   = "reserved"    // two agents held the same exclusive reservation at once
)

// Violation is one broken rule.
type Violation struct {
	Rule   string `json:"rule"`
	Task   string `json:"task_id,omitempty"`
	Detail string `json:"detail"`
	// Guarantee names the guarantee that the rule checks. It is set only in a [RunReport].
	Guarantee string `json:"guarantee,omitempty"`
}

func (v Violation) String() string {
	if v.Task == "" {
		return v.Rule + ": " + v.Detail
	}
	return v.Rule + ": task " + v.Task + ": " + v.Detail
}

// terminal reports whether state is a terminal task state.
func terminal(state string) bool {
	switch state {
	case "completed", "failed", "cancelled", "timed_out", "rolled_back":
		return true
	}
	return false
}

// taskHistory is the history of one task.
type taskHistory struct {
	submissions []Submission // only those that were acknowledged
	grants      []Grant
	settlings   []Settling
	sights      []Sight
	records     []api.Record // from the longest ledger of the task's shard
}

// checker collects violations while it walks a history.
type checker struct {
	h      *History
	tasks  map[string]*taskHistory
	latest map[uint32]uint64 // see latestTerms
	found  []Violation
	checks *tally.Tally
}

// Check returns every violation in h, ordered by task and rule, or nil. Clients must have stopped
// and the cluster must be idle.
func Check(h *History) []Violation { return checkHistory(h, newHistoryTally()) }

func newHistoryTally() *tally.Tally {
	return tally.New("history", RuleLost, RuleTerminal, RuleCompletion, RuleEpoch, RuleStale, RuleAfterEnd, RuleKey, RuleLedger,
		RuleUnrecorded, RuleOnce, RuleEffect, RuleSteps, RuleReserved)
}

// checkHistory implements [Check], and counts the checks of each rule.
func checkHistory(h *History, checks *tally.Tally) []Violation {
	c := &checker{h: h, tasks: map[string]*taskHistory{}, checks: checks}
	c.collect()
	c.latest = c.latestTerms()
	c.keys()
	c.ledgers()
	c.effects()
	c.reservations()
	for _, id := range slices.Sorted(maps.Keys(c.tasks)) {
		l := c.tasks[id]
		c.terminalState(id, l)
		c.completion(id, l)
		c.epochs(id, l)
		c.stale(id, l)
		c.recorded(id, l)
		c.steps(id, l)
	}
	return c.found
}

func (c *checker) report(rule, task, format string, args ...any) {
	c.found = append(c.found, Violation{Rule: rule, Task: task, Detail: fmt.Sprintf(format, args...)})
}

// countIf counts a check of a rule if its premise holds.
func (c *checker) countIf(premise bool, rule string) {
	if premise {
		c.checks.Checked(rule)
	}
}

func (c *checker) task(id string) *taskHistory {
	l := c.tasks[id]
	if l == nil {
		l = &taskHistory{}
		c.tasks[id] = l
	}
	return l
}

func (c *checker) collect() {
	for _, s := range c.h.Submissions {
		if s.Answer == Acked {
			l := c.task(s.TaskID)
			l.submissions = append(l.submissions, s)
		}
	}
	for _, g := range c.h.Grants {
		l := c.task(g.TaskID)
		l.grants = append(l.grants, g)
	}
	for _, s := range c.h.Settlings {
		l := c.task(s.TaskID)
		l.settlings = append(l.settlings, s)
	}
	for _, s := range c.h.Sights {
		l := c.task(s.TaskID)
		l.sights = append(l.sights, s)
	}
}

// keys checks that idempotency keys and tasks are one-to-one.
func (c *checker) keys() {
	tasks, keys := map[string]string{}, map[string]string{}
	for _, s := range c.h.Submissions {
		if s.Answer != Acked {
			continue
		}
		c.countIf(tasks[s.Key] != "", RuleKey)
		if first, ok := tasks[s.Key]; ok && first != s.TaskID {
			c.report(RuleKey, s.TaskID, "key %s previously returned task %s", s.Key, first)
		}
		if first, ok := keys[s.TaskID]; ok && first != s.Key {
			c.report(RuleKey, s.TaskID, "returned for both key %s and key %s", first, s.Key)
		}
		tasks[s.Key], keys[s.TaskID] = s.TaskID, s.Key
	}
}

// terminalState checks that an acknowledged task exists and has exactly one terminal state.
func (c *checker) terminalState(id string, l *taskHistory) {
	c.countIf(len(l.submissions) > 0, RuleLost)
	if len(l.submissions) > 0 && len(l.sights) == 0 {
		c.report(RuleLost, id, "not found on any node")
	}
	states := map[string]bool{}
	for _, s := range l.sights {
		if terminal(s.State) {
			states[s.State] = true
		} else if len(l.submissions) > 0 {
			c.report(RuleLost, id, "%s reports the non-terminal state %q", s.NodeID, s.State)
		}
	}
	for _, s := range l.submissions { // a replayed submission may report a terminal state
		if terminal(s.State) {
			states[s.State] = true
		}
	}
	for _, s := range l.settlings {
		if s.Answer == Acked && terminal(s.State) {
			states[s.State] = true
		}
	}
	c.countIf(len(states) > 0, RuleTerminal)
	if len(states) > 1 {
		c.report(RuleTerminal, id, "has several terminal states: %v", slices.Sorted(maps.Keys(states)))
	}
}

// completion checks that at most one completion is acknowledged, and that it matches the final
// state.
func (c *checker) completion(id string, l *taskHistory) {
	var done *Settling
	for i, s := range l.settlings {
		if s.Answer != Acked || s.Verdict != "complete" {
			continue
		}
		if done != nil && (done.Epoch != s.Epoch || done.AgentID != s.AgentID) {
			c.report(RuleCompletion, id, "completed by %s at epoch %d and by %s at epoch %d", done.AgentID, done.Epoch, s.AgentID, s.Epoch)
		}
		done = &l.settlings[i]
	}
	if done == nil {
		return
	}
	c.checks.Checked(RuleCompletion)
	for _, s := range l.sights {
		if s.State != "completed" || s.AgentID != done.AgentID || s.Epoch != done.Epoch || s.Result != done.Result {
			c.report(RuleCompletion, id, "%s reports %s by %s at epoch %d with %q, but completion by %s at epoch %d with %q was acknowledged",
				s.NodeID, s.State, s.AgentID, s.Epoch, s.Result, done.AgentID, done.Epoch, done.Result)
		}
	}
}

// epochs checks that grants have unique, increasing epochs and that none follows a terminal state.
func (c *checker) epochs(id string, l *taskHistory) {
	grants := slices.Clone(l.grants)
	slices.SortStableFunc(grants, func(a, b Grant) int { return cmp.Compare(a.Epoch, b.Epoch) })
	for i, g := range grants {
		c.countIf(i > 0, RuleEpoch)
		if i > 0 && grants[i-1].Epoch == g.Epoch {
			c.report(RuleEpoch, id, "epoch %d was granted to both %s and %s", g.Epoch, grants[i-1].AgentID, g.AgentID)
		}
		// A grant with a lower epoch must not have been requested after this grant was received.
		for _, low := range grants[:i] {
			if low.Epoch < g.Epoch && g.before(low.Span) {
				c.report(RuleEpoch, id, "epoch %d (%s) was granted after epoch %d (%s)", low.Epoch, low.AgentID, g.Epoch, g.AgentID)
			}
		}
		for _, s := range l.settlings {
			c.countIf(i == 0 && s.Answer == Acked && terminal(s.State), RuleAfterEnd)
			if s.Answer == Acked && terminal(s.State) && s.before(g.Span) {
				c.report(RuleAfterEnd, id, "leased to %s at epoch %d after it was %s", g.AgentID, g.Epoch, s.State)
			}
		}
	}
}

// latestTerms returns the highest Raft term seen in any grant, by shard.
func (c *checker) latestTerms() map[uint32]uint64 {
	latest := map[uint32]uint64{}
	for _, g := range c.h.Grants {
		if id, err := ledger.ParseTaskID(g.TaskID); err == nil {
			latest[id.Shard()] = max(latest[id.Shard()], g.Epoch>>task.EpochTermShift)
		}
	}
	return latest
}

// stale checks that a settlement sent after a newer grant is rejected, unless it is a replay.
//
// There is one exception. Ordinary leases are not in the Raft log. If the leader that made the newer grant
// is replaced, the next leader may not know of that grant and may accept the older holder's result. The
// exception never applies to handoffs, whose leases are in the log.
func (c *checker) stale(id string, l *taskHistory) {
	for _, s := range l.settlings {
		superseded := func(g Grant) bool { return g.Epoch > s.Epoch && g.before(s.Span) }
		c.countIf(slices.ContainsFunc(l.grants, superseded), RuleStale)
		if s.Answer != Acked || s.Replayed {
			continue
		}
		for _, g := range l.grants {
			if superseded(g) && (g.Handed || !c.forgotten(id, s.Epoch, g.Epoch)) {
				c.report(RuleStale, id, "%s by %s at epoch %d was accepted although %s held epoch %d", s.Verdict, s.AgentID, s.Epoch, g.AgentID, g.Epoch)
			}
		}
	}
}

// forgotten reports whether a leader change may have lost the newer of two grants. That is possible if the
// newer epoch is from a later Raft term than the old one, and yet another term followed.
func (c *checker) forgotten(taskID string, old, newer uint64) bool {
	id, err := ledger.ParseTaskID(taskID)
	return err == nil && old>>task.EpochTermShift < newer>>task.EpochTermShift && c.latest[id.Shard()] > newer>>task.EpochTermShift
}

// ledgers checks that each ledger passes verification and has no gaps, and that for any two ledgers, one is
// a prefix of the other. Later checks of tasks use each shard's longest ledger.
func (c *checker) ledgers() {
	longest := map[uint32]chain{}
	for _, b := range c.h.Books {
		c.checks.Checked(RuleLedger)
		for _, bad := range b.Bad {
			c.report(RuleLedger, "", "%s: shard %d record %d: %s", b.NodeID, bad.Shard, bad.Seq, bad.Reason)
		}
		shards := map[uint32][]api.Record{}
		for _, r := range b.Records {
			if want := uint64(len(shards[r.Shard])) + 1; r.Seq != want {
				c.report(RuleLedger, "", "%s: shard %d has record %d, want %d", b.NodeID, r.Shard, r.Seq, want)
				return
			}
			shards[r.Shard] = append(shards[r.Shard], r)
		}
		for _, shard := range slices.Sorted(maps.Keys(shards)) {
			current := chain{b.NodeID, shards[shard]}
			c.prefix(shard, longest[shard], current)
			if len(current.records) > len(longest[shard].records) {
				longest[shard] = current
			}
		}
	}
	for _, l := range longest {
		for _, r := range l.records {
			if r.TaskID != "" {
				l := c.task(r.TaskID)
				l.records = append(l.records, r)
			}
		}
	}
}

// chain is one shard's records on one node.
type chain struct {
	nodeID  string
	records []api.Record
}

func (c *checker) prefix(shard uint32, a, b chain) {
	for i := range min(len(a.records), len(b.records)) {
		if a.records[i].Hash != b.records[i].Hash {
			c.report(RuleLedger, "", "shard %d: %s and %s diverge at record %d", shard, a.nodeID, b.nodeID, i+1)
			return
		}
	}
}

// isTransition reports whether r is a task state transition. An immediate retry, from ready to ready,
// counts as one. Rejections, unaccepted handoffs and compliance decisions do not.
func isTransition(r api.Record) bool {
	switch r.Verb {
	case "refused", "handoff_queued", "handoff_refused", "handoff_withdrawn", "handoff_ended", ledger.VerbCompliance:
		return false
	}
	return true
}

// recorded checks that every acknowledged operation is in the ledger.
func (c *checker) recorded(id string, l *taskHistory) {
	if len(c.h.Books) == 0 {
		return
	}
	c.countIf(len(l.submissions) > 0, RuleUnrecorded)
	if len(l.submissions) > 0 && (len(l.records) == 0 || l.records[0].From != "") {
		c.report(RuleUnrecorded, id, "submission was acknowledged but is not in the ledger")
	}
	for _, s := range l.settlings {
		if s.Answer != Acked {
			continue
		}
		if !slices.ContainsFunc(l.records, func(r api.Record) bool {
			return isTransition(r) && r.Verb != "stolen" && r.AgentID == s.AgentID && r.Epoch == s.Epoch
		}) {
			c.report(RuleUnrecorded, id, "%s by %s at epoch %d was acknowledged but is not in the ledger", s.Verdict, s.AgentID, s.Epoch)
		}
	}
}

// steps checks that each of a task's records starts from the previous record's state, that the task
// finishes once, and that attempt epochs strictly increase.
func (c *checker) steps(id string, l *taskHistory) {
	if len(l.records) > 0 && orders.Owns(l.records[0].Action, l.records[0].Target) {
		return // these tasks are retried after their end, and have their own rules
	}
	c.countIf(len(l.records) > 0, RuleSteps)
	state, epoch, ended := "", uint64(0), false
	stolen := uint64(0)   // epoch of the last steal record; the next record may repeat it
	var expiry api.Record // the last one
	for _, r := range l.records {
		if !isTransition(r) {
			continue
		}
		c.countIf(r.From == "unknown", RuleOnce)
		switch {
		case ended && !undoes(r):
			c.report(RuleTerminal, id, "ledger record %d/%d (%s → %s) follows a terminal state", r.Shard, r.Seq, r.From, r.To)
		case r.From != state:
			c.report(RuleSteps, id, "ledger record %d/%d starts from %q, but the previous state is %q", r.Shard, r.Seq, r.From, state)
		case isUnsafeRetry(r):
			c.report(RuleOnce, id, "ledger record %d/%d moves the task from %s to %s by %s", r.Shard, r.Seq, r.From, r.To, r.Verb)
		case r.Epoch != 0 && (r.Epoch < epoch || r.Epoch == epoch && !logged(r) && !late(r, expiry) && (r.Epoch != stolen || r.Verb == "stolen")):
			c.report(RuleEpoch, id, "ledger record %d/%d (%s from %s) has epoch %d after %d", r.Shard, r.Seq, r.Verb, r.From, r.Epoch, epoch)
		}
		if stolen = 0; r.Verb == "stolen" {
			stolen = r.Epoch
		}
		if isExpiry(r) {
			expiry = r
		}
		state, ended = r.To, terminal(r.To)
		epoch = max(epoch, r.Epoch)
	}
	for _, s := range l.sights {
		if len(l.records) > 0 && s.State != state {
			c.report(RuleSteps, id, "%s reports %q, but the last state in the ledger is %q", s.NodeID, s.State, state)
		}
	}
}

// isExpiry reports whether the cluster ended a lease that its agent may have used. It records the end of a logged lease in
// doubt as a release with an error and without an actor. The release of a lease that was never sent has no error.
func isExpiry(r api.Record) bool {
	byCluster := r.Verb == "release" && r.Actor == ""
	inDoubt := byCluster && r.From == "running" && r.Detail != ""
	return r.Verb == "expire" || inDoubt
}

// late reports whether r is the completion of an attempt whose lease had expired.
func late(r, expiry api.Record) bool {
	return r.Verb == "complete" && r.Epoch == expiry.Epoch && r.AgentID == expiry.AgentID
}

// logged reports whether r belongs to a lease that is stored in the ledger. The epoch of such a lease
// appears twice: at the grant, and when the attempt finishes or is rolled back.
func logged(r api.Record) bool {
	return r.From == "running" || r.From == "unknown" || r.To == "rolling_back" || r.From == "rolling_back" || r.Verb == "resolve"
}

// undoes reports whether r starts a rollback or resolves a failed one. Such a record may move a task out of
// a terminal state.
func undoes(r api.Record) bool {
	return r.To == "rolling_back" || r.From == "failed" && (r.To == "rolled_back" || r.Verb == "resolve")
}

// isUnsafeRetry reports whether r retries an exactly_once task without confirmation that its effect did not
// happen.
func isUnsafeRetry(r api.Record) bool {
	if r.Guarantee != "exactly_once" || r.From != "running" && r.From != "unknown" || r.To != "ready" && r.To != "submitted" {
		return false
	}
	switch r.Verb {
	case "fail", "release", "verified", "resolve":
		return false
	}
	return true
}
