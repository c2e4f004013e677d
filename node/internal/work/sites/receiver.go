package sites

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

func (e *end) open(ctx context.Context, list []api.NewCarrier) ([]api.LinkResult, error) {
	verdicts, err := e.submitCarriers(ctx, list)
	results := make([]api.LinkResult, len(verdicts))
	for i, v := range verdicts {
		results[i] = api.LinkResult{CarrierID: v.TaskID, Error: v.Error}
	}
	return results, err
}

// submitCarriers is safe to repeat, because each carrier has a key.
func (e *end) submitCarriers(ctx context.Context, list []api.NewCarrier) ([]api.SubmitVerdict, error) {
	specs := make([]api.TaskSpec, len(list))
	for i, c := range list {
		input, _ := json.Marshal(c.CarrierInput) // cannot fail
		specs[i] = api.TaskSpec{FleetID: e.fleet, Action: api.CarrierAction, Target: e.site, Input: input, Priority: c.Priority,
			IdempotencyKey: fmt.Sprintf("%slink/%s/%d", e.keyScope(), c.TaskID, c.TaskEpoch)}
		if c.FindOnly {
			specs[i].IdempotencyKey += "/find"
		}
	}
	verdicts, err := e.tasks.Submit(ctx, specs)
	if err != nil {
		return nil, err
	}
	for i, v := range verdicts {
		if state, _ := ledger.ParseState(v.State); v.Error == nil && state.Terminal() { // it was cancelled, or closed too early
			specs[i].IdempotencyKey += "/" + rand.Text()
			again, err := e.tasks.Submit(ctx, specs[i:i+1])
			if err != nil {
				return nil, err
			}
			verdicts[i] = again[0]
		}
	}
	return verdicts, nil
}

// settleCarriers ends the leases of carriers in the same way.
func (e *end) settleCarriers(ctx context.Context, list []api.Held, how api.Settlement) []api.LinkResult {
	results := make([]api.LinkResult, len(list))
	settlements := make([]*api.Settlement, len(list))
	for i, h := range list {
		if results[i] = failure(e.checkCarrier(ctx, h.TaskID)); results[i].Error == nil {
			settlements[i] = new(how)
			settlements[i].TaskID, settlements[i].Epoch = h.TaskID, h.Epoch
		}
	}
	e.settle(ctx, settlements, results)
	return results
}

// close completes leased carriers, and deletes them, because each has a copy of a result that erasure would not find.
func (e *end) close(ctx context.Context, list []api.Held) []api.LinkResult {
	results := e.settleCarriers(ctx, list, api.Settlement{Verdict: api.VerdictComplete})
	byShard := map[uint32][]ledger.TaskID{}
	for i, h := range list {
		if id, err := e.r.TaskID(h.TaskID); err == nil && results[i].Error == nil {
			byShard[id.Shard()] = append(byShard[id.Shard()], id)
		}
	}
	for shard, ids := range byShard {
		evict := &task.EvictSettled{BeforeMillis: e.r.LedgerMillis() + maxClockSkew.Milliseconds(), IDs: ids}
		e.r.Background(func() { e.r.Do(e.r.Ctx, shard, []ledger.Command{evict}) }) // if this fails, retention deletes them
	}
	return results
}

// closeFirst closes the carriers that accompany another request, and returns the first error of an item.
func (e *end) closeFirst(ctx context.Context, list []api.Held) (unclosed *api.Error, _ error) {
	if len(list) > api.MaxBatch {
		return nil, problem.BatchTooLarge.Errorf("the request closes %d carriers; the limit is %d", len(list), api.MaxBatch)
	}
	for _, r := range e.close(ctx, list) {
		unclosed = cmp.Or(unclosed, r.Error)
	}
	return unclosed, nil
}

// outcomeOf translates the finished step of a carrier.
func (e *end) outcomeOf(step *api.Step, carrier *api.Task) *api.CopyOutcome {
	out := &api.CopyOutcome{State: ledger.StateCompleted.String(), Result: step.Value, Classes: tasks.DataClassesOf(carrier).Sensitive()}
	if step.State == api.StepDone {
		return out
	}
	out.State, out.Error = ledger.StateFailed.String(), step.Error
	switch {
	case step.TaskID == "" && step.ErrorCode == ledger.KeyReused.String():
		out.Error = fmt.Sprintf("at %s, %s; check that task's outcome, and submit this one with another key", e.name(), step.Error)
	case step.TaskID == "":
		out.Error = fmt.Sprintf("at %s, %s", e.name(), step.Error)
	case step.ErrorCode == ledger.StateCancelled.String(), step.ErrorCode == ledger.StateTimedOut.String():
		out.State = step.ErrorCode
		fallthrough
	case step.ErrorCode == ledger.StateRolledBack.String():
		out.Error = fmt.Sprintf("its copy is %s at %s", step.ErrorCode, e.name())
		if !ledger.IsChildStateError(step.Error, step.ErrorCode) {
			out.Error += ": " + step.Error
		}
	}
	return out
}

// openCopyOf returns the ID of the copy that a carrier waits for, or "".
func (e *end) openCopyOf(ctx context.Context, carrier string) (string, error) {
	saved, err := e.steps.Outline(ctx, carrier)
	if err != nil || len(saved) == 0 || saved[0].State != api.StepOpen {
		return "", err
	}
	return saved[0].TaskID, nil
}

// stop ends the copy of a task that no longer needs it.
func (e *end) stop(ctx context.Context, c *api.CopyStop) error {
	if err := e.checkCarrier(ctx, c.CarrierID); err != nil {
		return err
	}
	id, err := e.openCopyOf(ctx, c.CarrierID)
	if err != nil || id == "" {
		return err
	}
	t, err := e.tasks.Task(ctx, id, 0)
	switch {
	case err != nil || t.CompletedAt != nil:
		return err
	case !isUnknown(&t):
		return e.cancel(ctx, t.TaskID, "its original was cancelled, or has ended")
	case c.Resolution != "" && c.Doubted == t.Epoch:
		return e.resolve(ctx, &t, c.Resolution)
	}
	return nil
}

// resolve gives an unknown copy the resolution of its original, if the link's token may resolve tasks.
func (e *end) resolve(ctx context.Context, t *api.Task, as string) error {
	caller := api.CallerOf(ctx)
	if !ops.Unrestricted(&caller) && !ops.HasScope(&caller, ops.Approve) {
		return nil
	}
	_, err := e.tasks.Resolve(ctx, t.TaskID, api.Resolution{As: as, Evidence: "the outcome of its original", By: spec.Truncate(caller.Name, spec.MaxNameBytes), Epoch: t.Epoch})
	return err
}
