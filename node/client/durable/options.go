package durable

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Option sets a field of a submission. At a declaration, it sets the default for the tasks that are
// submitted through it.
type Option interface{ apply(*settings) error }

type settings struct {
	spec        api.TaskSpec
	declaring   bool
	verifyAfter time.Duration
}

type option func(*settings) error

func (o option) apply(s *settings) error { return o(s) }

// Spec sets any field of the submission, such as its priority, session or dependencies.
func Spec(set func(*api.TaskSpec)) Option {
	return option(func(s *settings) error {
		set(&s.spec)
		return nil
	})
}

// Key sets the idempotency key. With the same key and input, a submission returns the existing task.
func Key(key string) Option {
	return option(func(s *settings) error {
		switch s.spec.IdempotencyKey = key; {
		case s.declaring:
			return errors.New("a key identifies one task; pass it to Submit")
		case key == "":
			return errors.New("the key is empty, which would not prevent a duplicate; pass a non-empty key or omit it")
		}
		return nil
	})
}

// Retries sets the number of attempts beyond the first.
func Retries(n int) Option {
	return Spec(func(s *api.TaskSpec) { retryPolicy(s).MaxRetries = &n })
}

// RetryDelay sets the delay before the first retry.
func RetryDelay(d time.Duration) Option {
	return Spec(func(s *api.TaskSpec) { retryPolicy(s).InitialDelaySeconds = d.Seconds() })
}

func retryPolicy(s *api.TaskSpec) *api.RetryPolicy {
	if s.RetryPolicy == nil {
		s.RetryPolicy = &api.RetryPolicy{}
	}
	return s.RetryPolicy
}

// Lease sets how long a worker may be silent before it loses the task.
func Lease(d time.Duration) Option {
	return Spec(func(s *api.TaskSpec) { s.LeaseSeconds = d.Seconds() })
}

// AttemptTimeout limits the duration of one attempt.
func AttemptTimeout(d time.Duration) Option {
	return Spec(func(s *api.TaskSpec) { s.AttemptTimeoutSeconds = d.Seconds() })
}

// Deadline limits the time from the submission to the end of the task.
func Deadline(d time.Duration) Option {
	return Spec(func(s *api.TaskSpec) { s.Deadline = new(time.Now().Add(d)) })
}

// Delay postpones the start of the task.
func Delay(d time.Duration) Option {
	return Spec(func(s *api.TaskSpec) { s.NotBefore = new(time.Now().Add(d)) })
}

// Approvers sets the number of people who must approve the task.
func Approvers(n int) Option {
	return option(func(s *settings) (err error) {
		if n < 1 {
			return fmt.Errorf("%d approvers: want at least 1; to need none, omit the option and run `quorate fleet put F --auto-approve`", n)
		}
		s.spec.Approval, err = json.Marshal(api.Approval{Approvers: n})
		return err
	})
}

// VerifyAfter is how long a request of an [Effect] can still take effect after its handler has
// failed. A verifier's earlier "no" does not count.
func VerifyAfter(d time.Duration) Option {
	return option(func(s *settings) error {
		if s.verifyAfter = d; !s.declaring || !api.ExactlyOnce(s.spec.Guarantee) {
			return errors.New("the option VerifyAfter applies only to the declaration of an effect")
		}
		return nil
	})
}

func (s *settings) set(options []Option) error {
	for _, o := range options {
		if err := o.apply(s); err != nil {
			return fmt.Errorf("durable: %s:%s: %w", s.spec.Action, s.spec.Target, err)
		}
	}
	return nil
}
