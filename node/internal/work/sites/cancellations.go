package sites

// A link learns of a cancellation by reading the original, and never cancels a copy whose original is missing. Retention
// must therefore keep a cancelled task until its link has stopped the copy, however long the line is down.
//
// Each comparison tells the link the origin's time. Once the link has stopped every copy that the comparison found, it
// returns that time with its next one, which passes it to the leaders of all task shards.
//
// Invariants:
//
//   - A confirmation is only in memory. Losing it delays a deletion until the link's next comparison.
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

// noteStopped records a link's confirmation. 0 is none.
func (s *Service) noteStopped(agent string, millis int64) {
	if site := strings.TrimPrefix(agent, api.LinkAgentPrefix); millis > 0 && s.local(site) != nil {
		s.stopped.Store(site, millis)
	}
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
	return t.State == ledger.StateCancelled || t.State == ledger.StateRolledBack || t.Txn != nil && t.Txn.Cancel
}
