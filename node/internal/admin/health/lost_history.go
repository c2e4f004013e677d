package health

import (
	"time"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

const endPeriodAdvice = "once all lost work is reconciled, a cluster administrator can let new effects run unverified: quorate cluster verification --end"

// checkVerificationPeriod explains why new effects are verified, while that applies to a shard of this node.
func (n *Health) checkVerificationPeriod(add route.AddCheck) {
	var end int64
	for _, replica := range *n.Replicas.Of.Load() {
		replica.Machine.View(func(t *task.Tasks) { end = max(end, t.VerificationPeriodEndMillis()) })
	}
	if end > n.LedgerMillis() {
		add(route.LayerVerification, "lost history", route.CheckOK, "", "after a loss of history, new effects that have a verifier are verified before their first run until %s; %s",
			spec.TimeOf(end).Format(time.RFC3339), endPeriodAdvice)
	}
}
