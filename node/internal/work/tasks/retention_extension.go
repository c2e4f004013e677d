package tasks

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/advice"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// MaxRetentionExtension is the longest time for which its session or its dependents keep a task beyond its own
// retention, unless a setting states another.
const MaxRetentionExtension = 30 * 24 * time.Hour

// extensionMillis returns a fleet's extension; 0 means none. A setting that states none follows the setting for every
// fleet, so that a fleet's admin cannot lift the cluster's limit by omission.
func (p *retentionPolicy) extensionMillis(fleet string) int64 {
	for _, x := range []control.Retention{p.fleets[fleet], p.rest} {
		if millis, stated := x.StatedExtensionMillis(); stated {
			return millis
		}
	}
	return MaxRetentionExtension.Milliseconds()
}

// extensionEnd returns the ledger time after which no relative keeps a task that has a finite retention.
func (p *retentionPolicy) extensionEnd(t *task.Task) int64 {
	return t.CompletedMillis + p.keep(t) + p.withClockJumps(p.extensionMillis(t.Spec.Fleet))
}

// extensionSetting returns the [control.FleetRetention].ExtensionMillis of a request.
func (n *Tasks) extensionSetting(ctx context.Context, in *api.Retention) (int64, error) {
	if in.ExtensionMillis == nil {
		return 0, nil
	}
	millis := *in.ExtensionMillis
	if millis < 0 || millis > control.MaxRetentionMillis {
		return 0, problem.RetentionInvalid.Errorf("the extension is %d ms", millis).WithHint("use 0 (no extension) or a period of up to 100 years")
	}
	if millis == 0 {
		millis = control.NoExtension
	}
	return millis, n.RequireFormat(ctx, ledger.Format9, "setting the extension of retention")
}

// WhyKept explains why a finished task outlives its fleet's period for tasks. It returns nothing for any other task.
// The caller must lead the task's shard.
func (n *Tasks) WhyKept(id ledger.TaskID) []string {
	m := n.TaskShard(id.Shard())
	if m == nil {
		return nil
	}
	t, found, err := m.Peek(id)
	if err != nil || !found || !t.State.Terminal() { // the explanation is optional
		return nil
	}
	p := n.retentionPolicy()
	now := n.LedgerMillis()
	period := p.ofFleet(t.Spec.Fleet, false)
	if period == 0 || t.CompletedMillis >= now-period {
		return nil
	}
	return n.newEvictions(id.Shard(), p, now).whyKept(&t)
}

// whyKept follows the order of expired and withoutKept.
func (s *evictions) whyKept(t *task.Task) []string {
	keep := s.policy.keep(t)
	switch {
	case keep == 0:
		return []string{"retention keeps it forever, " + s.policy.longerPeriodReason(t)}
	case t.CompletedMillis >= s.now-keep:
		return []string{fmt.Sprintf("retention keeps it until %s, %s", formatMillis(t.CompletedMillis+keep), s.policy.longerPeriodReason(t))}
	case s.policy.ancestors.neededByCallers(t) >= s.now-keep:
		return []string{"retention keeps it for an ancestor or a calling workflow that is unfinished or can still be retried"}
	case t.Txn != nil && t.Txn.Stuck:
		return []string{"retention keeps it until its failed rollback is resolved"}
	}
	relative := s.keepingRelative(t)
	switch {
	case relative != "" && s.mayExtend(t):
		return []string{
			fmt.Sprintf("retention keeps it for %s; the extension ends at %s", relative, formatMillis(s.policy.extensionEnd(t))),
			"an admin can shorten the extension: quorate ledger retention" + advice.Flag("fleet", t.Spec.Fleet) + " --extension DURATION",
		}
	case relative != "":
		return []string{"retention keeps it for " + relative + ", because a rollback of the session would undo it"}
	case fleet.ClusterPaused(s.n.Router):
		return []string{"its retention has ended, but no task is deleted while the cluster is paused"}
	}
	return []string{"its retention has ended, and it is about to be deleted"}
}

// longerPeriodReason says why keep exceeds the fleet's period for tasks.
func (p *retentionPolicy) longerPeriodReason(t *task.Task) string {
	switch {
	case p.keep(t) == p.ofFleet(t.Spec.Fleet, deduplicates(t)):
		return "for its idempotency key"
	case inBacklog(t):
		return "as the record of a crew's backlog"
	}
	return "as a dead letter"
}

// keepingRelative describes the session, the dependent or the link that keeps an expired task, or returns "".
func (s *evictions) keepingRelative(t *task.Task) string {
	session, dependents := s.relationsOf(t)
	if session.Session != "" && s.resolve([]task.Relation{session})[session] && len(s.unreadable) == 0 {
		return fmt.Sprintf("its session %q, which has an unfinished or recent task", session.Session)
	}
	if !dependents.Dependency.IsZero() {
		found := slices.Concat(s.findRelatives([]task.Relation{dependents}, nil)...)
		if found = slices.DeleteFunc(found, ledger.TaskID.IsZero); len(found) > 0 {
			return fmt.Sprintf("task %s, which runs after it", found[0])
		}
	}
	if site := s.awaitedSite(t); site != "" {
		return "the link of site " + site + ", which has not confirmed that its copy was stopped"
	}
	if s.sessions[session] || s.waitsForUnreadableShard(t) {
		return "the relatives that it may have on an unavailable shard"
	}
	return ""
}

func formatMillis(millis int64) string { return spec.TimeOf(millis).Format(time.RFC3339) }
