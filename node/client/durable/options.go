package durable

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Option configures a task, a step or a wait. At a handler's declaration, it sets the default for every
// submitter, and at a [Remote] for the tasks that are submitted through it. [Delay] and [KeyBy] never
// apply to other submitters. An option that does not apply where it is given is an error.
type Option interface{ apply(*settings) error }

// use is a set of places where options are given.
type use uint16

const (
	forHandler use = 1 << iota // Task and Effect
	forRemote
	forSubmit
	forChild
	forChildren // of a Map
	forStep
	forMap // of a Func
	forFile
	forSignal
	forQuestion
	forSend    // Handle.Signal and Declared.Send
	forKeyed   // together with forHandler
	forSignals // together with forSignal
	forMessage // Declared.Send, together with forSend

	forDeclaration = forHandler | forRemote
	forTask        = forDeclaration | forSubmit | forChild | forChildren
	forFunction    = forStep | forMap | forFile
)

type settings struct {
	use         use
	spec        api.TaskSpec // for a step, only its retry policy is set
	verifyAfter time.Duration
	deadline    time.Duration
	limit       *declaredLimit
	schedule    api.Schedule
	keyOf       func(input any) string
	customerOf  func(input any) string
	undo        func(name, customer string) Wait
	detached    bool
	timeout     *float64 // in seconds
	question    api.Question
	concurrency int
	contentType string
	stateTTL    time.Duration
	quiet       time.Duration
	maxSignals  int
	revision    int
	identity    *any
	identityBy  any // a func(In) any

	outageWait        *time.Duration // of a step, map or call
	handlerOutageWait *time.Duration
}

type option struct {
	uses  use
	where string // the error for any other use
	set   func(*settings) error
}

func (o option) apply(s *settings) error {
	if o.uses&s.use == 0 {
		return errors.New(o.where)
	}
	return o.set(s)
}

// Spec sets any field of the submission, such as its priority, session or dependencies.
func Spec(set func(*api.TaskSpec)) Option { return specOption("Spec", set) }

func specOption(name string, set func(*api.TaskSpec)) Option {
	return option{forTask, "the option " + name + " applies only to a task", func(s *settings) error {
		set(&s.spec)
		return nil
	}}
}

// Key sets the idempotency key. With the same key and input, a submission returns the existing task.
// Signals with the same name and key are delivered once, and so are messages with the same key.
func Key(key string) Option {
	return option{forSubmit | forChild | forSend, "a key identifies one task or signal; pass it to Submit, Call or Handle.Signal, or use KeyBy", func(s *settings) error {
		if s.spec.IdempotencyKey = key; key == "" {
			return errors.New("the key is empty, which would not prevent a duplicate; pass a non-empty key or omit it")
		}
		return nil
	}}
}

// KeyBy is like [Key], with a key that depends on the input, as [Map] needs it.
func KeyBy[In any](key func(In) string) Option {
	return option{forTask, "the option KeyBy applies only to a task", func(s *settings) error {
		s.keyOf = func(input any) string {
			if in, ok := input.(In); ok {
				return key(in)
			}
			return ""
		}
		return nil
	}}
}

// Retries sets the number of attempts beyond the first: of a task (default 3), or of a step's function
// (default 2). A step with this option does not use the task's attempts. For a task, this option and [RetryDelay]
// also replace the 30 minutes of retries in an outage.
func Retries(n int) Option {
	return option{forTask | forFunction, "the option Retries applies only to a task or a step's function", func(s *settings) error {
		if retryPolicy(&s.spec).MaxRetries = &n; n < 0 {
			return fmt.Errorf("%d retries: want 0 or more", n)
		}
		return nil
	}}
}

// RetryDelay sets the delay before the first retry. A step waits for more than a second as in [Sleep].
func RetryDelay(d time.Duration) Option {
	return option{forTask | forFunction, "the option RetryDelay applies only to a task or a step's function", func(s *settings) error {
		if retryPolicy(&s.spec).InitialDelaySeconds = d.Seconds(); d < 0 {
			return fmt.Errorf("the retry delay %v is negative", d)
		}
		return nil
	}}
}

func retryPolicy(s *api.TaskSpec) *api.RetryPolicy {
	if s.RetryPolicy == nil {
		s.RetryPolicy = &api.RetryPolicy{}
	}
	return s.RetryPolicy
}

// Lease sets how long a worker may be silent before it loses the task.
func Lease(d time.Duration) Option {
	return specOption("Lease", func(s *api.TaskSpec) { s.LeaseSeconds = d.Seconds() })
}

// AttemptTimeout limits the duration of one attempt.
func AttemptTimeout(d time.Duration) Option {
	return specOption("AttemptTimeout", func(s *api.TaskSpec) { s.AttemptTimeoutSeconds = d.Seconds() })
}

// Deadline limits the time from the submission to the end of the task.
func Deadline(d time.Duration) Option {
	return option{forTask, "the option Deadline applies only to a task", func(s *settings) error {
		s.deadline = d
		s.spec.Deadline = new(time.Now().Add(d))
		return nil
	}}
}

// Delay postpones the start of the task.
func Delay(d time.Duration) Option {
	return specOption("Delay", func(s *api.TaskSpec) { s.NotBefore = new(time.Now().Add(d)) })
}

// Approvers sets the number of people who must approve the task.
func Approvers(n int) Option {
	return option{forTask, "the option Approvers applies only to a task", func(s *settings) (err error) {
		if n < 1 {
			return fmt.Errorf("%d approvers: want at least 1; to need none, omit the option and run `quorate fleet put F --auto-approve`", n)
		}
		s.spec.Approval, err = json.Marshal(api.Approval{Approvers: n})
		return err
	}}
}

// DataClass sets the classification of the data that the task accesses, for compliance rules.
func DataClass(class string) Option { return Compliance(api.Compliance{Classification: class}) }

// Compliance sets the task's regulations and data classification. An empty field keeps its earlier value.
func Compliance(c api.Compliance) Option {
	return option{forTask, "the options Compliance and DataClass apply only to a task", func(s *settings) (err error) {
		if c.Classification == "" && len(c.Regulations) == 0 {
			return errors.New("the data class is empty; pass a class or a regulation, or omit the option")
		}
		var merged map[string]json.RawMessage
		given, _ := json.Marshal(c) // has only strings
		for _, fields := range [][]byte{s.spec.Compliance, given} {
			if len(fields) > 0 && json.Unmarshal(fields, &merged) != nil {
				return errors.New("the task's compliance is not a JSON object")
			}
		}
		s.spec.Compliance, err = json.Marshal(merged)
		return err
	}}
}

// VerifyAfter is how long a request of an [Effect] can still take effect after its handler has
// failed. A verifier's earlier "no" does not count.
func VerifyAfter(d time.Duration) Option {
	const where = "the option VerifyAfter applies only to the declaration of an effect"
	return option{forHandler, where, func(s *settings) error {
		if s.verifyAfter = d; !api.ExactlyOnce(s.spec.Guarantee) {
			return errors.New(where)
		}
		return nil
	}}
}

func (s *settings) set(u use, options []Option) error {
	s.use = u
	for _, o := range options {
		if err := o.apply(s); err != nil {
			return fmt.Errorf("durable: %s:%s: %w", s.spec.Action, s.spec.Target, err)
		}
	}
	return nil
}
