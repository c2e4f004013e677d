package agents

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// throttleSlackMillis is how long after a budget or rate limit resets a failure is still blamed on that limit.
const throttleSlackMillis = 2000

// deferThrottled handles attempts that failed after a budget or rate limit rejected their proxied call. It
// turns each such failure into a release that lasts until the limit resets. Only the node knows of the
// rejection; a wrapper process sees just an exit code. The ledger still requires evidence before it repeats
// an effect.
func (n *Agents) deferThrottled(ctx context.Context, list []api.Settlement) {
	for i := range list {
		s := &list[i]
		if s.Verdict != api.VerdictFail && s.Verdict != api.VerdictUnknown || s.NoRetry || s.RetryAfterSeconds != 0 || s.Verdict == api.VerdictUnknown && s.NotDone {
			continue
		}
		id, _ := ledger.ParseTaskID(s.TaskID) // an invalid ID matches no lease
		throttle := n.Holds.ThrottleOf(id, s.Epoch)
		if throttle == nil || n.LedgerMillis() > throttle.UntilMillis+throttleSlackMillis {
			continue
		}
		t, err := n.tasks.Task(ctx, s.TaskID, 0)
		if err != nil || t.Guarantee == ledger.BestEffort.String() || throttle.Fleet != "" && t.FleetID != throttle.Fleet {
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
