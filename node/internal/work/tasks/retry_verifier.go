package tasks

import (
	"cmp"
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// An unknown effect must not run again, so its retry is that of its verifier, which has failed or is in a backoff.

// verifierOf returns the verify task of an unknown effect, or nil.
func (n *Tasks) verifierOf(ctx context.Context, effect *api.Task) (*api.Task, error) {
	id, _ := ledger.ParseTaskID(effect.VerifyTaskID) // zero if it has none
	if effect.State != "unknown" || id.IsZero() {
		return nil, nil
	}
	v, err := n.readTask(ctx, id)
	switch {
	case err != nil && !isNotFound(err):
		return nil, err
	case err != nil:
		return nil, nil
	}
	return &v, nil
}

// endedWithoutResult reports whether a verifier exists and has finished without completing.
func endedWithoutResult(v *api.Task) bool {
	return v != nil && v.CompletedAt != nil && v.State != "completed"
}

// retryVerifier retries an effect's failed verifier, and returns the effect.
func (n *Tasks) retryVerifier(ctx context.Context, call retryCall, verifier *api.Task) (api.Task, error) {
	id, _ := ledger.ParseTaskID(verifier.TaskID) // a node has rendered it
	q := task.RetryRequest{Next: id}
	if err := n.rememberRetry(ctx, call, q); err != nil {
		return api.Task{}, err
	}
	return n.finishRetry(ctx, call, q)
}

// bulkRetryUnknown replaces the verb retry if the filter names the state unknown.
func bulkRetryUnknown() bulkVerb {
	verb := bulkVerbs[api.BulkRetry]
	verb.states = append(slices.Clone(verb.states), "unknown")
	verb.selects = func(b *bulk, t *api.Task) bool { return t.State == "unknown" || bulkVerbs[api.BulkRetry].selects(b, t) }
	verb.apply = (*bulk).retryOrEndBackoff
	return verb
}

func (b *bulk) retryOrEndBackoff(ctx context.Context, items []*bulkItem) {
	var waiting, finished []*bulkItem
	for _, x := range items {
		if x.InBackoff {
			waiting = append(waiting, x)
		} else {
			finished = append(finished, x)
		}
	}
	b.endBackoff(ctx, waiting)
	b.retry(ctx, finished)
}

// replaceUnknown replaces each unknown effect by its verifier, if that has failed before the cutoff or is in a backoff.
// It drops the other unknown effects.
func (b *bulk) replaceUnknown(ctx context.Context, items []*bulkItem) (_ []*bulkItem, err error) {
	concurrently(items, func(x *bulkItem) {
		v, err := b.tasks.verifierOf(ctx, x.Task)
		x.err = problem.FromOrNil(err)
		stalled := endedWithoutResult(v) || v != nil && v.InBackoff && b.tasks.canEndBackoffs()
		if stalled && b.cutoff.covers(x.id, v) { // a verifier is in its effect's shard
			id, _ := ledger.ParseTaskID(v.TaskID) // a node has rendered it
			*x = bulkItem{Task: v, id: id, target: id}
		}
	})
	for _, x := range items {
		if x.err != nil {
			err = cmp.Or(err, error(x.err))
		}
	}
	return slices.DeleteFunc(items, func(x *bulkItem) bool { return x.State == "unknown" }), err
}
