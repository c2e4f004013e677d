package agents

import (
	"cmp"
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

// throttleSlackMillis is how long after a budget or rate limit resets a failure is still blamed on that limit.
const throttleSlackMillis = 2000

// throttleOf returns the budget or rate limit to blame for a failure of the given attempt, or nil.
func (n *Agents) throttleOf(id ledger.TaskID, epoch uint64) *lease.Throttle {
	t := n.Holds.ThrottleOf(id, epoch)
	if t == nil {
		t = n.rejections.blamed(id, epoch)
	}
	if t != nil && n.LedgerMillis() <= t.UntilMillis+throttleSlackMillis {
		return t
	}
	return nil
}

// deferThrottled handles attempts that failed after a budget or rate limit rejected their proxied call. It
// turns each such failure into a release that lasts until the limit resets. Only the node knows of the
// rejection; a wrapper process sees just an exit code. The ledger still requires evidence before it repeats
// an effect.
func (n *Agents) deferThrottled(ctx context.Context, agent string, list []api.Settlement) {
	for i := range list {
		s := &list[i]
		if s.Verdict != api.VerdictFail && s.Verdict != api.VerdictUnknown || s.NoRetry || s.RetryAfterSeconds != 0 || s.Verdict == api.VerdictUnknown && s.NotDone {
			continue
		}
		id, _ := ledger.ParseTaskID(s.TaskID) // an invalid ID matches no lease
		throttle := n.throttleOf(id, s.Epoch)
		suspects := n.rejections.of(cmp.Or(s.AgentID, agent), s.TaskID, n.LedgerMillis())
		if throttle == nil && len(suspects) == 0 {
			continue
		}
		t, err := n.tasks.Task(ctx, s.TaskID, 0)
		if err == nil && throttle == nil { // the lease was granted through another node
			throttle = n.rejections.blame(id, s.Epoch, &t, suspects)
		}
		if err != nil || throttle == nil || t.Guarantee == ledger.BestEffort.String() && throttle.UntilMillis != lease.NeverResets || throttle.Fleet != "" && t.FleetID != throttle.Fleet {
			continue
		}
		if throttle.UntilMillis == lease.NeverResets {
			failThrottled(s, &t, throttle.Reason)
			continue
		}
		s.RetryAfterSeconds = float64(max(throttle.UntilMillis-n.LedgerMillis(), 1)) / 1000
		s.Error += " (deferred: " + throttle.Reason + ")"
		// Without a verifier, releasing a failed exactly_once task would leave its effect in doubt.
		if stranded := api.ExactlyOnce(t.Guarantee) && len(t.Verify) == 0 && s.Verdict == api.VerdictFail && !s.NotDone; !stranded {
			s.Verdict, s.Result = api.VerdictRelease, nil
		}
	}
}

// failThrottled fails a task whose own budget is spent, because every retry would be rejected too. An
// effect whose outcome is unknown stays in doubt.
func failThrottled(s *api.Settlement, t *api.Task, reason string) {
	if s.Verdict == api.VerdictUnknown && api.ExactlyOnce(t.Guarantee) {
		s.Error += " (" + reason + ")"
		return
	}
	s.Verdict, s.NoRetry = api.VerdictFail, true
	s.Error += " (not retried: " + reason + "; raise the limit, then run quorate task retry)"
}
