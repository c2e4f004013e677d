package durable

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// revisionRetry is the delay of a run whose revision cannot be saved yet.
const revisionRetry = 5 * time.Second

// Revision declares the revision of the handler of a [Task] or a [Keyed] workflow. To change a workflow only for new
// runs, raise it, and test [Attempt.Revision]. A run keeps the revision with which it began, which is 0 if none was
// declared. A run with a higher revision than n waits for a worker with newer code.
//
// Upgrade every worker to 0.6.0 first, because an older SDK ignores a run's revision.
func Revision(n int) Option {
	const where = "the option Revision applies only to the declaration of a Task or a Keyed workflow"
	return option{forHandler, where, func(s *settings) error {
		if api.ExactlyOnce(s.spec.Guarantee) {
			return errors.New(where)
		}
		if n < 0 || n > api.MaxRevision {
			return fmt.Errorf("the revision is %d; use a number from 0 to %d", n, api.MaxRevision)
		}
		s.revision = n
		return nil
	}}
}

// decideRevision sets a.Revision before the handler starts. After an error, the handler must not start.
func (a *Attempt) decideRevision(ctx context.Context, declared int) error {
	if a.Revision == 0 && declared == 0 {
		return nil
	}
	r, err := runOf(ctx)
	if err != nil {
		return err
	}
	if a.Revision == 0 && !r.hasBegun() {
		a.Revision, err = r.offerRevision(ctx, declared)
		if err != nil {
			a.app.log.Warn("the run waits to save its revision", "layer", "L1", "task", a.ID, "error", err)
			return client.Release(client.NotDone(err), revisionRetry)
		}
	}
	if a.Revision > declared {
		return r.decline(newerRevision(a.Revision, declared))
	}
	return nil
}

func newerRevision(ofRun, declared int) error {
	return fmt.Errorf("step_differs: the run has revision %d, but this handler declares %d; deploy code with revision %d or later", ofRun, declared, ofRun)
}

// hasBegun reports whether the lease shows that an earlier attempt has saved something. Otherwise the cluster decides.
func (r *run) hasBegun() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.mu.steps {
		if !s.Unread {
			return true
		}
	}
	return r.Lease.Checkpoint != nil
}

// offerRevision returns the revision that the cluster has given to the run.
func (r *run) offerRevision(ctx context.Context, declared int) (int, error) {
	if r.Lease.LedgerFormat < api.RevisionFormat && !r.attempt.inTest() {
		return 0, fmt.Errorf("upgrade_not_finished: revision %d needs ledger format %d; finish the upgrade (see `quorate cluster format`), or remove the revision",
			declared, api.RevisionFormat)
	}
	page, err := persist(ctx, r, func(ctx context.Context) (api.StepPage, error) {
		in := api.StepsRequest{AgentID: r.attempt.AgentID, Epoch: r.Lease.Epoch, Steps: []api.StepRequest{}, Revision: declared}
		return r.store.SaveSteps(ctx, r.Lease.TaskID, in)
	})
	if err != nil {
		return 0, fmt.Errorf("cannot save the run's revision: %w", err)
	}
	return page.Revision, nil
}
