package agents

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// throttleSlackMillis is how long after a limit's reset a failure is still attributed to it.
const throttleSlackMillis = 2000

// deferThrottled turns the failure of an attempt whose proxied call was refused into a
// release until the limit resets. Only the node knows of the refusal: a wrapper just sees
// an exit code. The ledger still requires evidence before it repeats an effect.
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
		// A release would leave a failed effect unknown, with no verifier to resolve it.
		if stranded := api.ExactlyOnce(t.Guarantee) && len(t.Verify) == 0 && s.Verdict == api.VerdictFail && !s.NotDone; !stranded {
			s.Verdict, s.Result = api.VerdictRelease, nil
		}
	}
}
