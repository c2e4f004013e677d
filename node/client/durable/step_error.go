package durable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/internal/causes"
)

const (
	maxErrorBytes = 4 << 10

	// wrappedPrefix precedes the message of each wrapped error at the end of a step's saved error.
	wrappedPrefix   = "\nWrapped error: "
	maxWrappedBytes = 1 << 10
)

// StepError is the saved failure of a step. If the handler goes on, every replay returns the same one.
//
// If the handler returns a function's StepError, also wrapped with %w, the task uses an attempt, and the next attempt
// runs that step again. It also resumes a child that has failed in an outage. The failure is final if the error was
// [client.Permanent], the step has its own [Retries], or it is any other child or a wait.
//
// [errors.Is] matches the errors that the function's error has wrapped, by their messages. [errors.As] finds none of them,
// because their types are not saved. It does not match [context.DeadlineExceeded] or [context.Canceled], which tell a
// handler that its own context has ended. To recognize a function's timeout, wrap an error of your own in the function.
type StepError struct {
	Name string // the step's full name
	// Code is empty for a function's error. It is "timed_out" after a [Timeout], the final state
	// or the rejection's code for a child, and "invalid_value" for a signal, answer or result of the wrong type.
	Code    string
	Message string
	TaskID  string // the child, if there is one

	retryable bool   // it may run again in the next attempt
	wrapped   string // messages, separated by wrappedPrefix
}

func (e *StepError) Error() string {
	if e.Code == "" {
		return fmt.Sprintf("step %q failed: %s", e.Name, e.Message)
	}
	return strings.TrimSuffix(fmt.Sprintf("step %q failed (%s): %s", e.Name, e.Code, e.Message), ": ")
}

// Is reports whether the error of the step's function, or one that it has wrapped, had the message of target.
func (e *StepError) Is(target error) bool {
	if target == causes.ErrSaved {
		return true
	}
	message := fmt.Sprint(target) // survives the panic of a zero value's Error method
	if isStopMessage(message) {   // only release 0.3.0 has saved these, and its runs must keep their branches
		return e.Code == "" && slices.Contains(strings.Split(e.wrapped, wrappedPrefix), message)
	}
	return e.Code == "" && message != "" && slices.Contains(e.messages(), message)
}

// stopErrors tell a handler to return, whereas it may go on after a [StepError].
var stopErrors = []error{context.Canceled, context.DeadlineExceeded, client.ErrSuspended, client.ErrStopped, client.ErrRevoked}

func isStopMessage(message string) bool {
	return slices.ContainsFunc(stopErrors, func(stop error) bool { return stop.Error() == message })
}

func (e *StepError) messages() []string {
	return append(strings.Split(e.wrapped, wrappedPrefix), e.Message)
}

var errPermanent = client.Permanent(nil)

// Unwrap marks the error as permanent, unless another attempt can run the step again.
func (e *StepError) Unwrap() error {
	if e.retryable {
		return nil
	}
	return errPermanent
}

// savedError returns the error of a failed step.
func savedError(s *api.Step) *StepError {
	e := &StepError{Name: s.Name, Code: s.ErrorCode, Message: s.Error, TaskID: s.TaskID, retryable: s.Retryable}
	if s.Kind != api.StepValue {
		return e
	}
	e.Message, e.wrapped, _ = strings.Cut(s.Error, wrappedPrefix)
	if message, ok := strings.CutPrefix(e.Message, timedOutCode+": "); ok {
		e.Code = timedOutCode
		e.Message = message
	}
	return e
}

// errorText returns the message of a failure in the form in which it is saved.
func errorText(failure error) string {
	return cutText(cmp.Or(failure.Error(), "the function failed"), maxErrorBytes)
}

func cutText(text string, limit int) string {
	return strings.ToValidUTF8(text[:min(len(text), limit)], "\uFFFD")
}

// errorWithCauses is errorText, followed by the messages of the wrapped errors.
func errorWithCauses(failure error) string {
	text, suffix := errorText(failure), ""
	seen := map[string]bool{"": true, text: true}
	for _, message := range slices.Backward(wrappedMessages(failure)) { // a sentinel is usually innermost
		line := wrappedPrefix + strings.ToValidUTF8(message, "\uFFFD")
		if !seen[message] && len(suffix)+len(line) <= maxWrappedBytes {
			suffix += line
		}
		seen[message] = true
	}
	if suffix == "" {
		return text
	}
	return strings.ToValidUTF8(text[:min(len(text), maxErrorBytes-len(suffix))], "") + suffix
}

// indirectSentinels are matched through the Is methods of errors with other messages, such as [syscall.Errno].
var indirectSentinels = []error{fs.ErrNotExist, fs.ErrExist, fs.ErrPermission, errors.ErrUnsupported}

// wrappedMessages returns the messages of the errors in failure that a program may compare it with, outermost first.
func wrappedMessages(failure error) (messages []string) {
	for err := range causes.All(failure) {
		switch e := err.(type) {
		case *url.Error, *net.OpError, *os.SyscallError, *fs.PathError: // they describe one call
		case *StepError:
			messages = append(messages, e.messages()...)
		default:
			if err != errPermanent && err != errors.Unwrap(errPermanent) {
				messages = append(messages, fmt.Sprint(err))
			}
		}
	}
	for _, sentinel := range indirectSentinels {
		if errors.Is(failure, sentinel) {
			messages = append(messages, sentinel.Error())
		}
	}
	return slices.DeleteFunc(messages, isStopMessage)
}
