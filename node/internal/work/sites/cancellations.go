package sites

// A link learns of a cancellation by reading the original, and never cancels a copy whose original is missing. Retention
// must therefore keep a cancelled task until its link has stopped the copy, however long the line is down.
//
// Each comparison tells the link the origin's time. Once the link has stopped every copy that the comparison found, it
// returns that time with its next one, which passes it to the leaders of all task shards.
//
// Two other requests confirm the time of their arrival, so that an online link delays no deletion for long:
//
//   - The poll of an idle link. It has no copy to stop, and compares only once an hour.
//   - A comparison without stopped_ms. It is from a link before 0.6.0, which stops the copies next but never says so.
//
// Invariants:
//
//   - A confirmation is only in memory. Losing it delays a deletion until the link's next comparison or idle poll.
//   - A link that has confirmed nothing keeps all its cancelled tasks, but only within the fleet's extension.
//   - A site without a record keeps no task.

import (
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
)

// confirmationMargin is how long before a comparison a task must have ended for that comparison to cover it. A
// cancellation gets its time before it is committed, and from another node's clock.
const confirmationMargin = 10 * time.Second

func (s *Service) hasFormat9() bool { return s.r.FormatOf(spec.ControlShard) >= ledger.Format9 }

// confirmByComparison sets the time that a comparison confirms.
func (e *end) confirmByComparison(in *api.LinkCompare, now int64) {
	switch {
	case in.Carriers || !e.hasFormat9():
	case in.StoppedMillis == nil:
		e.stoppedMillis = now
	case *in.StoppedMillis <= now: // otherwise a clock was set back
		e.stoppedMillis = *in.StoppedMillis
	}
}

// confirmByPoll sets the time that a poll for tasks confirms. A link of any release sets watch while it has a task or a
// carrier, or may have missed one.
func (e *end) confirmByPoll(in *api.LinkLeaseRequest) {
	if !in.Watch && in.Digest == 0 && e.hasFormat9() {
		e.stoppedMillis = e.r.LedgerMillis()
	}
}

// noteStopped records a link's confirmation. 0 is none.
func (s *Service) noteStopped(agent string, millis int64) {
	site := strings.TrimPrefix(agent, api.LinkAgentPrefix)
	if millis <= 0 || s.local(site) == nil {
		return
	}
	// An idle link's comparison confirms an earlier time than its polls. A time in the future means that a clock was set back.
	if known, ok := s.stopped.Load(site); ok && millis < known.(int64) && known.(int64) <= s.r.LedgerMillis() {
		return
	}
	s.stopped.Store(site, millis)
}

func (s *Service) forgetRemovedSites() {
	for site := range s.stopped.Range {
		if s.local(site.(string)) == nil {
			s.stopped.Delete(site)
		}
	}
}

// UninformedSite implements [tasks.Links].
func (s *Service) UninformedSite(t *task.Task) string {
	site, heldByLink := strings.CutPrefix(t.Agent, api.LinkAgentPrefix)
	if !heldByLink || !wasCancelled(t) || s.local(site) == nil || !s.hasFormat9() {
		return ""
	}
	if millis, ok := s.stopped.Load(site); ok && millis.(int64) > t.CompletedMillis+confirmationMargin.Milliseconds() {
		return ""
	}
	return site
}

// wasCancelled reports whether a finished task may have ended by a cancellation, and not by its link's report. That
// includes a task that was then rolled back, and an effect that a person has then resolved.
func wasCancelled(t *task.Task) bool {
	if t.State == ledger.StateCancelled || t.Txn != nil && t.Txn.Cancel {
		return true
	}
	hadCompleted := len(t.Result) > 0 && t.Cause == "" // a large result is not loaded, so its task waits for a confirmation
	return t.State == ledger.StateRolledBack && !hadCompleted
}
