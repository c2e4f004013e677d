package tasks

import (
	"cmp"
	"context"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Each copy of a link has its own carrier, so no copy descends from another. A copy therefore stores its source as
// [ledger.Provenance].CreatedIn, which the audit log indexes, and is erased with that source. The source is the copy that
// it repeats, verifies or rolls back, or else a [RemoteSource].

// descendantByte is the byte of a remote source that is 1 for the copies of descendants. It follows the shard number.
const descendantByte = 2

// RemoteSource returns the source for the copy of a topmost task in the other cluster, or for the copies of that task's
// descendants. It is an ID in the control shard, so no task has it. For descendants, topmost may itself be a source.
// The result is never zero.
func RemoteSource(topmost string, descendant bool) (id ledger.TaskID) {
	id, err := ledger.ParseTaskID(topmost)
	if !descendant || err != nil || id.Shard() != spec.ControlShard {
		sum := sha256.Sum256([]byte(topmost))
		id = ledger.TaskID{}
		copy(id[descendantByte+1:], sum[:])
	}
	if descendant {
		id[descendantByte] = 1
	}
	return id
}

// Topmost returns the most distant task whose erasure includes t, or the remote source of such a copy. A parent that was
// only named does not count. Beyond a deleted task, or in a very long chain, it returns the first ancestor.
func Topmost(ctx context.Context, n *Tasks, t *api.Task) (string, error) {
	if t.Provenance == nil || len(t.Provenance.Ancestors) == 0 {
		return t.TaskID, nil
	}
	id, _ := ledger.ParseTaskID(t.TaskID) // a node has rendered it
	for range ledger.MaxLineage {
		if id.Shard() == spec.ControlShard || id.Shard() >= n.Shards() { // a task of another cluster
			return id.String(), nil
		}
		a, err := n.derivedFrom(ctx, derivedRequest{ID: id, Upward: true}, false)
		if err != nil {
			return "", err
		}
		if a.State == 0 {
			break
		}
		if a.Above.IsZero() {
			return id.String(), nil
		}
		id = a.Above
	}
	return t.Provenance.Ancestors[0], nil
}

func (n *Tasks) aboveHere(m *route.TaskMachine, id ledger.TaskID) (derivedResponse, error) {
	t, found, err := m.Peek(id)
	if !found || err != nil {
		return derivedResponse{}, err
	}
	o := originOfTask(new(n.renderTask(&t)))
	return derivedResponse{State: t.State, Above: cmp.Or(ledger.DecodeProvenance(t.Spec.Provenance).CreatedIn, o.owner())}, nil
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

// carrierCloseWait is how long one erasure, or one page of a purge, waits for carriers in total. A link that has reported
// a result delays the close by half a second, to send it with its next upload.
const carrierCloseWait = 2 * time.Second

// closeWait waits for links to close their carriers. Its time starts with the first wait, and not at a copy's end, because
// an outage or a slow line delays the report.
type closeWait struct {
	tasks *Tasks
	until time.Time
}

// await waits for a leased carrier that has data to erase. It ignores errors, because its caller
// reads the carrier again.
func (w *closeWait) await(ctx context.Context, id ledger.TaskID) {
	t, _ := w.tasks.readTask(ctx, id)
	state, _ := ledger.ParseState(t.State)
	leased := state == ledger.StateAssigned || state == ledger.StateRunning
	if t.Action != api.CarrierAction || !leased || w.tasks.awaitsOnlyClose(id, state) {
		return
	}
	if w.until.IsZero() {
		w.until = time.Now().Add(carrierCloseWait)
	}
	_, _ = w.tasks.Task(ctx, t.TaskID, max(time.Until(w.until), 0))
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
			a, err := n.derivedFrom(ctx, derivedRequest{ID: id}, false)
			if err != nil {
				return nil, nil, err
			}
			if !a.EmptyOutcome {
				remains = errUnreported(copied, &t)
			}
		}
	}
	return finished, remains, nil
}

// hasEmptyOutcome reports whether a carrier's copy has completed without a result. The carrier then has nothing to erase,
// and its link may leave it open until the next poll.
func hasEmptyOutcome(l *task.Tasks, carrier ledger.TaskID) (bool, error) {
	page, err := l.Steps(task.StepQuery{ID: carrier})
	if err != nil || len(page.Steps) != 1 {
		return false, err
	}
	s := &page.Steps[0]
	return s.State == task.StepDone && (s.ValueBytes() == 0 || string(s.Value) == "null"), nil
}

// awaitsOnlyClose reports whether a link has leased a carrier with an empty outcome, which no longer needs its copy.
// It returns false on error.
func (n *Tasks) awaitsOnlyClose(carrier ledger.TaskID, state ledger.State) bool {
	if state != ledger.StateAssigned && state != ledger.StateRunning {
		return false
	}
	a, err := n.derivedFrom(n.Ctx, derivedRequest{ID: carrier}, false)
	return err == nil && a.EmptyOutcome
}

func errUnreported(id ledger.TaskID, carrier *api.Task) *api.Error {
	e := problem.Refused(ledger.Outcome{Code: ledger.BadState}, id)
	e.Task = carrier.TaskID
	e.State = carrier.State
	e.Detail = "task " + id.String() + " was erased, but its carrier " + carrier.TaskID + " keeps the outcome for the link of site " + carrier.Target
	return e.WithHint("repeat this erasure once the link has reported; if it never will, run `quorate task cancel %s` first", carrier.TaskID)
}
