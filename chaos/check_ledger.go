package chaos

import (
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// ledgers checks that each ledger passes verification and has no gaps, and that for any two ledgers, one is
// a prefix of the other. Later checks of tasks use each shard's longest ledger.
func (c *checker) ledgers() {
	longest := map[uint32]chain{}
	for _, b := range c.h.Books {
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
	state, epoch, ended := "", uint64(0), false
	stolen := uint64(0) // epoch of the last steal record; the next record may repeat it
	for _, r := range l.records {
		if !isTransition(r) {
			continue
		}
		switch {
		case ended && !undoes(r):
			c.report(RuleTerminal, id, "ledger record %d/%d (%s → %s) follows a terminal state", r.Shard, r.Seq, r.From, r.To)
		case r.From != state:
			c.report(RuleSteps, id, "ledger record %d/%d starts from %q, but the previous state is %q", r.Shard, r.Seq, r.From, state)
		case isUnsafeRetry(r):
			c.report(RuleOnce, id, "ledger record %d/%d moves the task from %s to %s by %s", r.Shard, r.Seq, r.From, r.To, r.Verb)
		case r.Epoch != 0 && (r.Epoch < epoch || r.Epoch == epoch && !logged(r) && (r.Epoch != stolen || r.Verb == "stolen")):
			c.report(RuleEpoch, id, "ledger record %d/%d has epoch %d after %d", r.Shard, r.Seq, r.Epoch, epoch)
		}
		if stolen = 0; r.Verb == "stolen" {
			stolen = r.Epoch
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
