package health

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
)

// whyUnknown explains why the outcome of a task's side effect is unknown, and which evidence would resolve it.
func (n *Health) whyUnknown(ctx context.Context, w *api.Why, t *api.Task, id ledger.TaskID) {
	x := new(ledger.Txn)
	if m := n.TaskShard(id.Shard()); m != nil {
		if stored, ok, err := m.Peek(id); err == nil && ok && stored.Txn != nil {
			x = stored.Txn
		}
	}
	q := &x.Inquiry
	switch {
	case q.Restored:
		w.Summary = "in doubt: " + t.LastError
	case q.Observed != 0:
		w.Summary = fmt.Sprintf("in doubt: %s stopped at epoch %d, and the effect may have happened (%s)", t.AgentID, t.Epoch, t.LastError)
	case len(t.Gate) > 0 && len(t.Result) > 0 && (t.VerifyTaskID == "" || q.Happened):
		n.whyUnjudged(ctx, w, t)
		return
	default:
		w.Summary = fmt.Sprintf("in doubt: %s held it at epoch %d and has not reported (%s)", t.AgentID, t.Epoch, t.LastError)
	}
	if t.VerifyTaskID != "" {
		w.Details = append(w.Details, "asked: "+t.VerifyTaskID)
	}
	if q.ActiveMillis > n.LedgerMillis() {
		w.Details = append(w.Details, fmt.Sprintf(`an agent may still perform it until %s; "did not happen" is reliable only after that`, spec.TimeOf(q.ActiveMillis).Format(time.RFC3339)))
	}
	person := x.Terms.Verifier
	if person == "" || person == ledger.AnyVerifier {
		person = "any approver"
	}
	w.Details = append(w.Details, person+" can resolve it: quorate task resolve "+t.TaskID)
}
