package orders

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
)

// ending is how a user treats one submission of a purchase.
type ending int

const (
	completes ending = iota
	fails
	cancelledEarly // around its payment
	cancelledLate  // after its payment, if no fault delays that
	rolledBack     // after it has completed
)

// erasureRefused is the code with which the cluster protects a task whose undo may be needed.
const erasureRefused = "bad_state"

// submitDuplicates submits one purchase under several keys, so that the workflows share an effect or a child workflow.
// Any of them may be cancelled, fail or be rolled back.
func (s *scenario) submitDuplicates(ctx context.Context) error {
	p := purchase{Payment: payment{Account: s.name, TimesOut: s.oneIn(4)}, Nested: s.oneIn(2)}
	endings := make([]ending, pick(s.rng, 2, 2, 2, 3))
	ids := make([]string, len(endings))
	for i := range endings {
		endings[i] = pick(s.rng, completes, completes, fails, cancelledEarly, cancelledLate, cancelledLate, rolledBack)
		p.Fails = endings[i] == fails
		p.Wait = time.Duration(1+s.rng.IntN(4)) * time.Second
		if endings[i] == cancelledLate {
			p.Wait += 10 * time.Second
		}
		var err error
		if ids[i], err = s.submit(ctx, p.spec(fmt.Sprint(s.name, ".", i))); err != nil {
			return err
		}
		s.hesitate(ctx, pick(s.rng, 10*time.Millisecond, time.Second, 4*time.Second))
		if endings[i] == cancelledEarly {
			if err := s.cancel(ctx, ids[i]); err != nil {
				return err
			}
		}
	}
	for _, i := range s.rng.Perm(len(ids)) {
		if err := s.end(ctx, ids[i], endings[i]); err != nil {
			return err
		}
	}
	for i, id := range ids {
		if endings[i] == completes {
			if err := s.requireCompleted(ctx, id); err != nil {
				return err
			}
		}
	}
	return s.settlePurchases(ctx, ids...)
}

// reorder cancels a purchase during its payment, and submits it again under a new key.
func (s *scenario) reorder(ctx context.Context) error {
	p := purchase{Payment: payment{Account: s.name, Slow: true}, Wait: time.Second}
	first, err := s.submit(ctx, p.spec(s.name+".0"))
	if err != nil {
		return err
	}
	s.hesitate(ctx, slowPayment)
	if err := s.cancel(ctx, first); err != nil {
		return err
	}
	if _, err := s.await(ctx, first); err != nil {
		return err
	}
	second, err := s.submit(ctx, p.spec(s.name+".1"))
	if err != nil {
		return err
	}
	if err := s.requireCompleted(ctx, second); err != nil {
		return err
	}
	return s.settlePurchases(ctx, first, second)
}

// requireCompleted waits for a purchase that its user has left alone. Balanced books do not excuse its failure.
func (s *scenario) requireCompleted(ctx context.Context, id string) error {
	t, err := s.await(ctx, id)
	if err == nil && t.State != "completed" {
		s.main.violation("completion", fmt.Sprintf("has the valid purchase %s, which is %s", id, t.State))
	}
	return err
}

func (s *scenario) end(ctx context.Context, id string, how ending) error {
	switch how {
	case cancelledLate:
		s.hesitate(ctx, pick(s.rng, 10*time.Millisecond, 6*time.Second))
		return s.cancel(ctx, id)
	case rolledBack:
		if t, err := s.await(ctx, id); err != nil || t.State != "completed" {
			return err
		}
		return s.attempt("roll back "+id, errOf(s.admin.Rollback(ctx, id, "", "a mistake")), "bad_state")
	}
	return nil
}

// settlePurchases waits for the callers of one payment, which must stand if and only if one of them has completed.
func (s *scenario) settlePurchases(ctx context.Context, ids ...string) error {
	completed := false
	for _, id := range ids {
		t, err := s.await(ctx, id)
		if err != nil {
			return err
		}
		completed = completed || t.State == "completed"
	}
	s.main.expect(balanceIf(completed))
	return nil
}

// eraseChild erases the completed child of an open purchase, cancels the purchase, and erases it too.
func (s *scenario) eraseChild(ctx context.Context) error {
	p := purchase{Payment: payment{Account: s.name}, Nested: !s.oneIn(4), Wait: 12 * time.Second}
	id, err := s.submit(ctx, p.spec(s.name))
	if err != nil {
		return err
	}
	child, err := s.awaitKey(ctx, api.DefaultFleet, p.childKey())
	if err != nil {
		return err
	}
	if err := s.attempt("erase "+child.TaskID, errOf(s.admin.Erase(ctx, child.TaskID, "a mistake")), erasureRefused); err != nil {
		return err
	}
	if err := s.cancel(ctx, id); err != nil {
		return err
	}
	if err := s.settlePurchases(ctx, id); err != nil {
		return err
	}
	return s.attempt("erase "+id, errOf(s.admin.Erase(ctx, id, "a request")), erasureRefused)
}

// awaitKey returns the task with an idempotency key, once it exists and has finished.
func (s *scenario) awaitKey(ctx context.Context, fleet, key string) (api.Task, error) {
	s.awaited = "a task with the key " + key
	for sleep(ctx, time.Second) {
		page, err := s.admin.Tasks(ctx, api.TaskFilter{FleetID: fleet, IdempotencyKey: key})
		if err != nil {
			return api.Task{}, err
		}
		if len(page.Tasks) > 0 {
			return s.await(ctx, page.Tasks[0].TaskID)
		}
	}
	return api.Task{}, ctx.Err()
}
