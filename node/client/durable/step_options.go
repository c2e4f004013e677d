package durable

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Timeout limits the wait for a signal or an answer, counted from the first attempt that reached it.
//
// For a step's function, it limits each try. The function's context then ends, and the try fails with the code
// "timed_out". A function that ignores its context is abandoned, except in an [Effect], and its result is discarded.
func Timeout(d time.Duration) Option {
	const where = "the option Timeout applies only to a signal or a question, or to a step's function; a task has Deadline"
	return option{forSignal | forQuestion | forFunction, where, func(s *settings) error {
		if d <= 0 && s.use&forFunction != 0 {
			return fmt.Errorf("the timeout %v leaves the function no time; use a positive one, or omit the option", d)
		}
		if s.timeout = new(d.Seconds()); d < 0 || d > api.MaxStepWait {
			return fmt.Errorf("the timeout %v is out of range; use 0 to 366 days", d)
		}
		return nil
	}}
}

// To names the only caller who may answer a question.
func To(name string) Option {
	return option{forQuestion, "the option To applies only to a question", func(s *settings) error {
		if s.question.To = name; name == "" {
			return errors.New("the addressee is empty, which would let anybody answer; pass a name or omit the option")
		}
		return nil
	}}
}

// Schema sets a JSON Schema that the answer to a question must match.
func Schema(schema string) Option {
	return option{forQuestion, "the option Schema applies only to a question", func(s *settings) error {
		if s.question.Schema = json.RawMessage(schema); !json.Valid(s.question.Schema) {
			return errors.New("the schema is not JSON")
		}
		return nil
	}}
}

// Detached lets a child continue when its parent ends.
func Detached() Option {
	return option{forChild | forChildren, "the option Detached applies only to a child", func(s *settings) error {
		s.detached = true
		return nil
	}}
}

// Concurrency sets how many items [Map] gives to a [Func] at once.
func Concurrency(n int) Option {
	return option{forMap, "the option Concurrency applies only to a Map of a Func; declare a Limit for a task", func(s *settings) error {
		if s.concurrency = n; n < 1 {
			return fmt.Errorf("a concurrency of %d: want at least 1", n)
		}
		return nil
	}}
}

// ContentType sets the media type of a [File]. The default follows from the name's extension.
func ContentType(mediaType string) Option {
	return option{forFile, "the option ContentType applies only to a file", func(s *settings) error {
		s.contentType = mediaType
		if _, _, err := mime.ParseMediaType(mediaType); err != nil {
			return fmt.Errorf("the content type %q: %w", mediaType, err)
		}
		return nil
	}}
}

// Identity replaces the input of a step, or the text of a question, as the value by which a replay recognizes
// the call. Use it for the variables that a closure captures, or to leave out a part that varies harmlessly.
// With nil, a step matches by position and its input is not read.
func Identity(value any) Option {
	return option{forStep | forQuestion, "the option Identity applies only to Step, Do, Stream or a question; a Map has IdentityBy", func(s *settings) error {
		s.identity = &value
		return nil
	}}
}

// IdentityBy is [Identity] for the items of a [Map] of a [Func].
func IdentityBy[In, ID any](identity func(In) ID) Option {
	return option{forMap, "the option IdentityBy applies only to a Map of a Func", func(s *settings) error {
		s.identityBy = func(item In) any { return identity(item) }
		return nil
	}}
}

func (s *settings) fingerprint(ctx context.Context, input any) string {
	if s.identity != nil {
		return fingerprint(*s.identity)
	}
	return inputFingerprint(ctx, input)
}

// stepSettings applies the options of the step name.
func stepSettings(name string, u use, options []Option) (s settings, err error) {
	s.use = u
	for _, o := range options {
		if err := o.apply(&s); err != nil {
			return s, client.Permanent(fmt.Errorf("durable: step %q: %w", name, err))
		}
	}
	return s, nil
}

func (s *settings) hasRetries() bool {
	return s.spec.RetryPolicy != nil && s.spec.RetryPolicy.MaxRetries != nil
}

func (s *settings) stepRetries(effect bool) (retries int, delay time.Duration) {
	if retries, delay = defaultStepRetries, defaultStepDelay; effect {
		retries = 0 // a second try could repeat the effect
	}
	if p := s.spec.RetryPolicy; p != nil {
		if p.MaxRetries != nil {
			retries = *p.MaxRetries
		}
		if p.InitialDelaySeconds > 0 {
			delay = time.Duration(p.InitialDelaySeconds * float64(time.Second))
		}
	}
	return retries, delay
}
