package tasks

import (
	"context"
	"crypto/sha256"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Each copy of a link has its own carrier, so no copy descends from another. A copy therefore stores its source as
// [ledger.Provenance].CreatedIn, which the audit log indexes, and is erased with that source. The source is the copy that
// it repeats, verifies or rolls back, or else a [RemoteSource].

// descendantByte is the byte of a remote source that is 1 for the copies of descendants. It follows the shard number.
const descendantByte = 2

// RemoteSource returns the source for the copy of a topmost task in the other cluster, or for the copies of that task's
// descendants. It is an ID in the control shard, so no task has it.
func RemoteSource(topmost string, descendant bool) (id ledger.TaskID) {
	sum := sha256.Sum256([]byte(topmost))
	copy(id[descendantByte+1:], sum[:])
	if descendant {
		id[descendantByte] = 1
	}
	return id
}

type copySourceKey struct{}

// WithCopySource returns a context in which a step creates a link's copy with the given source.
func WithCopySource(ctx context.Context, source ledger.TaskID) context.Context {
	return context.WithValue(ctx, copySourceKey{}, source)
}

// describeCopy sets Carriers and Sources if t is a link's copy. Any other task's CreatedIn is zero or an ancestor.
func (a *derivedResponse) describeCopy(t *task.Task) {
	p := ledger.DecodeProvenance(t.Spec.Provenance)
	source := p.CreatedIn
	if !t.Steps.Owned || source.IsZero() || slices.Contains(p.Ancestors, source) {
		return
	}
	a.Carriers = append([]ledger.TaskID{t.Spec.Parent}, t.Steps.AllCallers()...)
	if source.Shard() == spec.ControlShard && source[descendantByte] == 0 {
		source[descendantByte] = 1
		a.Sources = []ledger.TaskID{source}
	}
}

// finishedCarriers returns the carriers of a copy that have its outcome and are erased with it. remains reports a carrier
// that must still deliver the outcome. callers is [derivedResponse].Carriers.
func (n *Tasks) finishedCarriers(ctx context.Context, copied ledger.TaskID, callers []ledger.TaskID) (finished []ledger.TaskID, remains *api.Error, _ error) {
	for i, id := range callers {
		t, err := n.readTask(ctx, id)
		switch {
		case err != nil && !isNotFound(err):
			return nil, nil, err
		case err != nil && i == 0: // its deleted rows may still be in the files
			finished = append(finished, id)
		case t.Action != api.CarrierAction, slices.Contains(finished, id):
		case isTerminal(t.State):
			finished = append(finished, id)
		default:
			remains = errUnreported(copied, &t)
		}
	}
	return finished, remains, nil
}

func errUnreported(id ledger.TaskID, carrier *api.Task) *api.Error {
	e := problem.Refused(ledger.Outcome{Code: ledger.BadState}, id)
	e.Task = carrier.TaskID
	e.State = carrier.State
	e.Detail = "task " + id.String() + " was erased, but its carrier " + carrier.TaskID + " keeps the outcome for the link of site " + carrier.Target
	return e.WithHint("repeat this erasure once the link has reported; if it never will, run `quorate task cancel %s` first", carrier.TaskID)
}
