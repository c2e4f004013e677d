package tasks

import (
	"context"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/keyowner"
	"github.com/quorate/quorate/node/internal/problem"
)

// A link's copy is the child of one carrier after another; see package sites.

// Links connects copies with the links that have created them.
type Links interface {
	// KeyScopes returns, by fleet, the scopes of the copies' keys. An empty fleet selects all.
	KeyScopes(fleet string) map[string][]string
	// FollowRetry makes the original of a failed copy complete if the copy's next retry does.
	FollowRetry(ctx context.Context, copied *api.Task) error
	// UnreportedCopies returns the IDs of a fleet's retried copies whose results have not reached their originals.
	UnreportedCopies(ctx context.Context, fleet string) (map[string]bool, error)
	// UninformedSite returns the site whose link may not have heard that a finished task was cancelled, or "".
	UninformedSite(t *task.Task) string
}

func (n *Tasks) keyScopes(fleet string) map[string][]string {
	if n.Links == nil {
		return nil
	}
	return n.Links.KeyScopes(fleet)
}

type originalKey struct{}

// WithOriginal returns a context in which a step creates a copy with the given [ledger.Provenance].Original.
func WithOriginal(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, originalKey{}, id)
}

type copyOriginKey struct{}

// WithCopyOrigin returns a context in which a step creates a copy with the given [ledger.Provenance].CopyOf.
func WithCopyOrigin(ctx context.Context, origin shard.CopyOrigin) context.Context {
	return context.WithValue(ctx, copyOriginKey{}, origin)
}

// EffectKeyMillis returns the minimum retention of an effect's key; 0 means forever.
func EffectKeyMillis(n *Tasks) int64 { return n.effectKeyMillis() }

// IsCopy reports whether a link has created a task since format 7.
func IsCopy(t *api.Task) bool {
	return t.CreatedByStep && t.Provenance != nil && t.Provenance.KeyScope != ""
}

// OriginalFollows reports whether a task is a copy whose original completes after a successful retry here.
func OriginalFollows(t *api.Task) bool {
	cancelled := t.State == "cancelled" || t.UndoCause == "cancelled"
	return IsCopy(t) && t.Provenance.Original != "" && !cancelled
}

// WhyOriginalStays explains a copy for which [OriginalFollows] is false.
const WhyOriginalStays = "its original cannot take the result of a retry here: it has a parent, a rollback or a quality gate, was cancelled, or crossed the link before an upgrade"

// followRetry prepares the retry of a workflow whose root may be a copy.
func (n *Tasks) followRetry(ctx context.Context, w *workflow) error {
	if w.copied == nil || w.passedBy != "" {
		return nil
	}
	return n.Links.FollowRetry(ctx, w.copied)
}

// isRetriedCopy reports whether a retry of a task's original may still look for its result.
func isRetriedCopy(t *task.Task) bool {
	return t.Steps.RetriedMillis != 0 && shard.PlainKey(t.Spec.Key) != t.Spec.Key
}

type acceptedChildKey struct{}

// AcceptingChild returns a context in which a step finds the given task by its key, even if their options differ.
func AcceptingChild(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, acceptedChildKey{}, id)
}

func acceptsChild(ctx context.Context, id ledger.TaskID) bool {
	accepted, ok := ctx.Value(acceptedChildKey{}).(string)
	return ok && accepted == id.String()
}

// isFailedCopy reports whether a task is a link's copy that has not completed. It is kept like a dead letter, because a
// retry of its original resumes it.
func isFailedCopy(state ledger.State, createdByStep bool, submitter string) bool {
	return createdByStep && state.Terminal() && state != ledger.StateCompleted && strings.HasPrefix(submitter, api.LinkAgentPrefix)
}

// ByKey returns the task that has an idempotency key, also if only its tombstone is left, or nil.
func ByKey(ctx context.Context, n *Tasks, fleet, key string) (*api.Task, error) {
	var found ledger.Outcome
	err := keyowner.At(ctx, n.Router, fleet, key, func(shard uint32) error {
		a := n.Do(ctx, shard, []ledger.Command{&task.Recall{Fleet: fleet, Key: key}})[0]
		if found = a.Outcome; a.Err == nil && found.Code == ledger.Moved {
			return problem.KeyMoved()
		}
		return a.Err
	})
	if err != nil || found.ID.IsZero() {
		return nil, err
	}
	t, err := n.readStored(ctx, found.ID)
	if err != nil {
		return nil, err
	}
	return &t, nil
}

// RetryCopy is like [Tasks.Retry] for a finished task, but ignores the carriers that have waited for it.
func RetryCopy(ctx context.Context, n *Tasks, t *api.Task) error {
	id, by, err := n.taskAndCaller(ctx, t.TaskID)
	if err != nil {
		return err
	}
	call := n.newRetryCall(id, by, RetryChoice{})
	if stoppedInRollback(t) {
		_, err = n.retryUndo(ctx, t, call)
		return err
	}
	if err := n.checkChoice(ctx, id, RetryChoice{}); err != nil {
		return err
	}
	_, err = n.retryAlone(ctx, call, "", task.RetryRequest{})
	return err
}
