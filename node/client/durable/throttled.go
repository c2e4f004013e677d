package durable

// Outside strict mode and without Proxy, a handler may handle a step's failure that a rate limit has caused,
// by calling another model for example. If it returns that failure, the task is deferred, and the step must
// run again. The failure is therefore returned at once, but saved only when the handler continues.

import (
	"errors"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// throttledStep is a failure that is not saved yet.
type throttledStep struct {
	request api.StepRequest
	release error // nil if the reset time is unknown
}

// defersAtOnce reports whether a rate limit in a step defers the task before the handler can see it.
func (r *run) defersAtOnce() bool {
	return repeatable(r.Lease.Guarantee) && (r.strict || r.proxy.Load() != nil)
}

// keepThrottled keeps the request of a failed step, and returns true, if a rate limit may have caused the failure.
func (s *scope) keepThrottled(q api.StepRequest, failure error) bool {
	r := s.run
	if r.defersAtOnce() || !repeatable(r.Lease.Guarantee) {
		return false
	}
	release := deferral(failure)
	suspected := release != nil || wordsOf(q.Error)["429"] && !client.Failure(failure, nil).NoRetry
	inner, _ := errors.AsType[*StepError](failure)
	s.identify(&q)
	q.Permanent = r.protocol2 // so that the cluster does not defer the task

	r.mu.Lock()
	for _, kept := range r.mu.throttled {
		if inner != nil && kept.request.Name == inner.Name {
			suspected = true
			release = kept.release
		}
	}
	if suspected {
		r.mu.throttled = append(r.mu.throttled, throttledStep{q, release})
	}
	r.mu.Unlock()
	if suspected {
		r.note(api.Step{Name: q.Name, Kind: api.StepValue, State: api.StepFailed, Error: q.Error, Fingerprint: q.Fingerprint})
	}
	return suspected
}

// saveThrottled saves the failures that the code inside s has passed, ahead of its later steps. Call with the lock held.
func (s *scope) saveThrottled() {
	r := s.run
	r.mu.throttled = slices.DeleteFunc(r.mu.throttled, func(kept throttledStep) bool {
		inside := s.parent == nil || strings.HasPrefix(kept.request.Name, s.name+"/")
		if inside {
			r.limitHandled.Store(true)
			r.enqueue(&save{request: kept.request, done: make(chan struct{})}) // a rejection stops the run
		}
		return inside
	})
}

// finishThrottled defers the task if the handler has returned an unsaved failure, and otherwise saves these
// failures. Call with the lock held.
func (r *run) finishThrottled(s *api.Settlement) {
	for i := range r.mu.throttled {
		kept := &r.mu.throttled[i]
		if r.mu.release == nil && strings.Contains(s.Error, (&StepError{Name: kept.request.Name}).Error()) {
			r.mu.release = kept.release
			kept.request.Permanent = false // without a reset time, the cluster decides
		}
	}
	if r.mu.release == nil && r.mu.suspending == nil {
		r.mu.root.saveThrottled()
	}
}
