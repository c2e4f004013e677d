package health

import (
	"context"
	"fmt"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
)

// whyUnverified explains why the verifier of an unknown effect has not resolved it.
func (n *Health) whyUnverified(ctx context.Context, w *api.Why, t *api.Task) {
	if t.VerifyTaskID == "" {
		return
	}
	w.Details = append(w.Details, "asked: "+t.VerifyTaskID)
	v, err := n.tasks.Task(ctx, t.VerifyTaskID, 0)
	switch {
	case err != nil: // omit the detail
	case v.State == "completed":
		w.Details = append(w.Details, fmt.Sprintf("the verifier's result did not resolve it: %.200s", v.Result))
	case v.CompletedAt != nil:
		w.Details = append(w.Details, fmt.Sprintf("the verifier ended in state %s: %s", v.State, v.LastError))
	case v.LastError != "":
		w.Details = append(w.Details, fmt.Sprintf("attempt %d of the verifier: %s", v.Attempts, v.LastError))
	}
	if err == nil && (v.InBackoff || v.CompletedAt != nil && v.State != "completed") {
		w.Details = append(w.Details, "fix the verifier, then retry all that have failed or are in a backoff: quorate task retry --state unknown")
	}
}

// whyInPeriod names the command that releases an effect, if only the verification period keeps it in doubt.
func (n *Health) whyInPeriod(w *api.Why, id ledger.TaskID) {
	var waits bool
	if m := n.TaskShard(id.Shard()); m != nil {
		m.View(func(t *task.Tasks) { waits = t.WaitsOnlyForPeriod(id) })
	}
	if waits {
		w.Details = append(w.Details, endPeriodAdvice)
	}
}
