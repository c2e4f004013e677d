package sites

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/agents"
)

// pastDeadline is how long after its deadline a timed-out task would be ready again. The deadline ends it first.
const pastDeadline = 10 * time.Minute

// minRenewal is the time that a task must have left for its expired copy to continue.
const minRenewal = 2 * time.Second

// resultRefused replaces the result of an effect if this cluster cannot store it.
const resultRefused = `{"result_refused":true}`

// report ends tasks as their copies have ended.
func (e *end) report(ctx context.Context, list []api.CopyReport) []api.LinkResult {
	type decided struct {
		settlement *api.Settlement
		err        error
	}
	results := make([]api.LinkResult, len(list))
	settlements := make([]*api.Settlement, len(list))
	for i, d := range forEach(list, func(r *api.CopyReport) (d decided) {
		d.settlement, d.err = e.settlementOf(ctx, r)
		return d
	}) {
		settlements[i], results[i] = d.settlement, failure(d.err)
	}
	e.settle(ctx, settlements, results)
	for i, s := range settlements {
		settlements[i] = e.withoutResult(ctx, s, results[i].Error)
	}
	e.settle(ctx, settlements, results)
	e.reports.notify(e.site)
	return results
}

// settlementOf translates a report. It returns nil if nothing is left to settle.
func (e *end) settlementOf(ctx context.Context, r *api.CopyReport) (*api.Settlement, error) {
	if err := e.checkOutbound(ctx, r.TaskID); err != nil {
		return nil, err
	}
	if err := e.tasks.NoteRead(api.WithCreator(ctx, r.TaskID), r.Classes); err != nil {
		return nil, err
	}
	if r.Epoch == 0 && r.State == ledger.StateCompleted.String() {
		return nil, e.completeFailed(ctx, r)
	}
	if r.Expired {
		t, err := e.read(ctx, r.TaskID)
		if err != nil {
			return nil, err
		}
		if t.Deadline != nil && t.Deadline.Sub(spec.TimeOf(e.r.LedgerMillis())) > minRenewal { // the receiver's clock was wrong
			return &api.Settlement{TaskID: r.TaskID, Epoch: r.Epoch, Verdict: api.VerdictRelease, NotDone: true, Error: "its copy has timed out early, and gets the remaining time"}, nil
		}
	}
	failed := &api.Settlement{TaskID: r.TaskID, Epoch: r.Epoch, Verdict: api.VerdictFail, Error: r.Error, NoRetry: true, NotDone: true}
	switch r.State {
	case ledger.StateCompleted.String():
		if rejection := e.refuseResult(r); rejection != nil {
			return e.settlementWithoutResult(ctx, r.Held, rejection)
		}
		return &api.Settlement{TaskID: r.TaskID, Epoch: r.Epoch, Verdict: api.VerdictComplete, Result: r.Result}, nil
	case ledger.StateFailed.String():
		return failed, nil
	case api.CopyLost:
		return &api.Settlement{TaskID: r.TaskID, Epoch: r.Epoch, Verdict: api.VerdictRelease, Error: r.Error}, nil
	case api.CopyWaiting:
		return nil, e.note(ctx, r)
	}
	t, err := e.read(ctx, r.TaskID)
	if err != nil || t.Epoch != r.Epoch || t.AgentID != e.agent || t.CompletedAt != nil {
		return nil, err
	}
	effect := api.ExactlyOnce(t.Guarantee)
	switch r.State {
	case ledger.StateUnknown.String():
		if !effect { // it would be retried
			return nil, e.note(ctx, r)
		}
		if _, err := e.saveMark(ctx, t, r.Doubted); err != nil {
			return nil, err
		}
		return &api.Settlement{TaskID: r.TaskID, Epoch: r.Epoch, Verdict: api.VerdictUnknown, Error: r.Error}, nil
	case ledger.StateCancelled.String():
		if err := e.cancel(ctx, r.TaskID, spec.Tail(r.Error, agents.MaxErrorBytes)); err != nil || !effect {
			return nil, err
		}
		return failed, nil
	case ledger.StateTimedOut.String():
		if t.Deadline == nil {
			return failed, nil
		}
		left := max(t.Deadline.Sub(spec.TimeOf(e.r.LedgerMillis())), 0)
		return &api.Settlement{TaskID: r.TaskID, Epoch: r.Epoch, Verdict: api.VerdictRelease, Error: r.Error, NotDone: true,
			RetryAfterSeconds: min(left+pastDeadline, spec.MaxDelay).Seconds()}, nil
	}
	return nil, problem.InvalidSite.Errorf("a report has the unknown state %.40q", r.State)
}

// note shows what a copy waits for as its original's progress.
func (e *end) note(ctx context.Context, r *api.CopyReport) error {
	progress, _ := json.Marshal(api.CopyProgress{Copy: spec.Truncate(r.Error, api.MaxProgressBytes/8)}) // cannot fail, and fits if every byte is escaped
	return e.delegate(ctx, []api.Held{r.Held}, progress)
}

// withoutResult returns the settlement that replaces a completion whose result was rejected, or nil for any other.
func (e *end) withoutResult(ctx context.Context, s *api.Settlement, rejection *api.Error) *api.Settlement {
	if s == nil || len(s.Result) == 0 || !isInvalid(rejection) {
		return nil
	}
	replacement, _ := e.settlementWithoutResult(ctx, api.Held{TaskID: s.TaskID, Epoch: s.Epoch}, rejection) // after an error, the rejection stands
	return replacement
}

// settlementWithoutResult ends a task whose copy has completed with a result that this cluster rejects.
func (e *end) settlementWithoutResult(ctx context.Context, h api.Held, rejection *api.Error) (*api.Settlement, error) {
	t, err := e.read(ctx, h.TaskID)
	if err != nil {
		return nil, err
	}
	if api.ExactlyOnce(t.Guarantee) { // it has happened
		return &api.Settlement{TaskID: h.TaskID, Epoch: h.Epoch, Verdict: api.VerdictComplete, Result: json.RawMessage(resultRefused)}, nil
	}
	return &api.Settlement{TaskID: h.TaskID, Epoch: h.Epoch, Verdict: api.VerdictFail, NoRetry: true, Error: "the result was refused: " + rejection.Detail}, nil
}

// isInvalid reports whether an error rejects the content of a request, so that repeating it cannot help.
func isInvalid(e *api.Error) bool {
	if e == nil || e.Retry != api.RetryNo {
		return false
	}
	return e.Status == http.StatusBadRequest || e.Status == http.StatusRequestEntityTooLarge || e.Status == http.StatusUnprocessableEntity
}
