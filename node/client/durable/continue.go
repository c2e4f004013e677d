package durable

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type continuer interface {
	Continue(ctx context.Context, id string, in api.ContinueRequest) (api.SettleVerdict, error)
}

// Continue starts the task again with a new input and without steps. The task keeps its ID and its unread
// signals. Its checkpoint is deleted, and its open children are cancelled unless they are [Detached].
//
// It ends the handler's context and always returns an error, which the handler must return. Calling it in
// a step's function or in an [Effect] fails the task.
func Continue[In any](ctx context.Context, in In) error {
	s, err := begin(ctx, nil)
	if err != nil {
		return err
	}
	defer s.end()
	r := s.run
	input, err := json.Marshal(in)
	if err == nil && r.strict {
		err = checkPayload("input", in)
	}
	switch _, supported := r.store.(continuer); {
	case len(s.enclosing) > 0 || r.isEffect():
		return r.fail(errors.New("a step's function or an effect has called Continue; call it in a task's handler itself"))
	case err != nil:
		return r.fail(fmt.Errorf("cannot continue: %w", err))
	case !supported || !r.protocol2:
		return s.release(client.Release(errors.New("continuing needs step protocol 2; finish the cluster's upgrade"), time.Minute))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Context.Err() == nil {
		r.mu.nextInput = input
	}
	return r.interrupt(errors.New("durable: the task continues with a new input"))
}

// StepCount returns the number of steps that the handler's finished operations have used. Without
// goroutines, it is the same at this point of every replay. Call [Continue] before it reaches [api.MaxSteps].
func StepCount(ctx context.Context) int {
	r, err := runOf(ctx)
	if err != nil {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.stepCount
}

// sendContinuation reports whether it has ended the lease.
func (r *run) sendContinuation() bool {
	r.mu.Lock()
	in := api.ContinueRequest{AgentID: r.AgentID, Epoch: r.Lease.Epoch, Input: r.mu.nextInput}
	in.Withdrawn = slices.DeleteFunc(slices.Sorted(maps.Keys(r.mu.unreceived)), func(name string) bool { return !r.mu.has(name) })
	due := in.Input != nil && r.mu.release == nil
	r.mu.Unlock()
	if !due {
		return false
	}
	_, err := persist(r.requests, r, func(ctx context.Context) (api.SettleVerdict, error) {
		return r.store.(continuer).Continue(ctx, r.Lease.TaskID, in)
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	switch e := rejection(err); {
	case err == nil:
		return true
	case e != nil && !leaseLost(e) && e.Status < http.StatusInternalServerError:
		r.mu.fatal = fmt.Errorf("durable: cannot continue: %s", describe(e))
	default: // if the lease has ended, the cluster ignores this
		r.mu.release = client.Release(fmt.Errorf("cannot continue: %w", err), 0)
	}
	return false
}
