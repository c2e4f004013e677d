package steps

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/quorate/quorate/internal/stable"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Limits of a request.
const (
	maxErrorBytes       = 4 << 10 // a longer error is truncated
	maxFingerprintBytes = 64
	maxScopeBytes       = 256
	maxQuestionText     = 16 << 10
	maxQuestionSchema   = 16 << 10
	maxRequestBytes     = 6 << 20 // values and inputs of one request; it must fit in one forwarded command
)

// kindOf returns the kind of step that a request asks for, or 0 if that is ambiguous.
func kindOf(r *api.StepRequest) (kind task.StepKind) {
	given := 0
	for k, is := range [...]bool{len(r.Value) > 0, r.Error != "", r.Task != nil, r.Signal, r.Question != nil} {
		if is {
			given++
			kind = [...]task.StepKind{task.StepValue, task.StepValue, task.StepChild, task.StepSignal, task.StepQuestion}[k]
		}
	}
	switch timed := r.DueAt != nil || r.DueInSeconds != nil; {
	case timed && (given == 0 || given == 1 && r.Error != ""):
		return task.StepSleep
	case given == 1 && r.Undo && r.Task != nil:
		return task.StepUndo
	case given == 1:
		return kind
	}
	return 0
}

// misplaced returns the name of a field that has no meaning for the kind, or "".
func misplaced(r *api.StepRequest, kind task.StepKind) string {
	switch timed := r.DueAt != nil || r.DueInSeconds != nil; {
	case timed && (kind == task.StepValue || r.Task != nil):
		return "a due time"
	case kind != task.StepValue && (r.Streamed || r.TookSeconds != 0):
		return "streamed or took_seconds"
	case kind != task.StepValue && r.Tries != 0:
		return "tries"
	case kind != task.StepChild && r.Detached:
		return "detached"
	case kind != task.StepUndo && r.Undo:
		return "undo"
	case kind == task.StepUndo && (r.Task.IdempotencyKey != "" || len(r.Task.Context) > 0):
		return "a key or a context"
	case kind == task.StepUndo && (len(r.Task.After) > 0 || r.Task.NotBefore != nil):
		return "a dependency or a delay"
	case r.Publish && !bytes.HasPrefix(bytes.TrimSpace(r.Value), []byte("{")):
		return "publish without an object as its value"
	case r.Retryable && r.Error == "":
		return "retryable without an error"
	case r.Outage && r.Error == "":
		return "outage without an error"
	case kind != task.StepChild && r.OutageWaitSeconds != 0:
		return "outage_wait_seconds"
	}
	return ""
}

// parseStep validates a request and converts it. A child still lacks its task.
func (s *Service) parseStep(r *api.StepRequest) (n task.NewStep, e *api.Error) {
	n = task.NewStep{Name: r.Name, Kind: kindOf(r), Streamed: r.Streamed, Detached: r.Detached, Fingerprint: r.Fingerprint, Scope: r.Scope}
	limit := api.MaxStepNameBytes
	if n.Kind == task.StepSignal {
		limit += signalSuffixBytes
	}
	if e = checkName(r.Name, limit); e != nil {
		return n, e
	}
	if n.Kind == 0 {
		return n, invalid(r, "give exactly one of value, error, task, question and signal, or only a due time")
	}
	if field := misplaced(r, n.Kind); field != "" {
		return n, invalid(r, "a %s cannot have %s", n.Kind, field)
	}
	if len(r.Fingerprint) > maxFingerprintBytes || len(r.Scope) > maxScopeBytes {
		return n, invalid(r, "the fingerprint exceeds %d bytes, or the scope %d", maxFingerprintBytes, maxScopeBytes)
	}
	n.Error = spec.SanitizeText(spec.Abbreviate(r.Error, maxErrorBytes))
	n.Retryable = r.Retryable || n.Kind == task.StepSleep && n.Error != ""
	switch n.Kind {
	case task.StepValue:
		if r.TookSeconds < 0 || r.TookSeconds > api.MaxStepWait.Seconds() {
			return n, invalid(r, "took_seconds %g is out of range", r.TookSeconds)
		}
		n.Value, n.Millis = r.Value, int64(r.TookSeconds*1000)
		n.Publish = r.Publish
		n.Tries = r.Tries
		n.Outage = r.Outage
		return n, CheckValue(r.Name, r.Value)
	case task.StepChild:
		if !spec.Between(r.OutageWaitSeconds, 0, api.MaxStepWait) {
			return n, invalid(r, "outage_wait_seconds %g is not between 0 and a year", r.OutageWaitSeconds)
		}
		return n, childDigest(r, &n)
	case task.StepSignal:
		if n.Name = signalStep(r.Name); len(n.Name) > limit {
			return n, checkName(n.Name, limit)
		}
	case task.StepQuestion:
		if n.Value, e = s.encodeQuestion(r); e != nil {
			return n, e
		}
	}
	return n, s.parseDue(r, &n)
}

func invalid(r *api.StepRequest, format string, args ...any) *api.Error {
	return problem.InvalidStep.Errorf("step %.80q: %s", r.Name, fmt.Sprintf(format, args...))
}

// CheckValue checks the value of a step, signal or answer. An empty value passes.
func CheckValue(name string, value []byte) *api.Error {
	if len(value) > api.MaxStepValueBytes {
		return problem.StepTooLarge.Errorf("the value of %.80q has %d bytes; the limit is %d", name, len(value), api.MaxStepValueBytes)
	}
	if len(value) > 0 {
		if f := text.JSON(value); f != nil {
			return problem.InvalidStep.Errorf("the value of %.80q is not valid JSON: %v", name, f)
		}
	}
	return nil
}

// signalStep returns the step of a wait for a signal. A name without a position waits for the first signal.
func signalStep(name string) string {
	digits := len(name) - len(bytes.TrimRight([]byte(name), "0123456789"))
	if at := len(name) - digits - 1; digits > 0 && at > 0 && name[at] == '#' && name[at+1] != '0' {
		return name
	}
	return name + "#1"
}

func (s *Service) parseDue(r *api.StepRequest, n *task.NewStep) *api.Error {
	var wait time.Duration
	switch {
	case r.DueAt != nil && r.DueInSeconds != nil:
		return invalid(r, "give due_at or due_in_seconds, not both")
	case r.DueInSeconds != nil && (*r.DueInSeconds < 0 || *r.DueInSeconds > api.MaxStepWait.Seconds()):
		return invalid(r, "due_in_seconds %g is not between 0 and a year", *r.DueInSeconds)
	case r.DueInSeconds != nil:
		n.Millis, n.Relative = int64(*r.DueInSeconds*1000+0.999), true
		n.ClockBehind = s.Cfg.Clock.Behind() && s.FormatOf(spec.ControlShard) >= ledger.Format4
	case r.DueAt != nil:
		n.Millis = max(s.LedgerTimeOf(*r.DueAt), 1)
		wait = time.Duration(min(n.Millis-s.LedgerMillis(), 2*api.MaxStepWait.Milliseconds())) * time.Millisecond
	}
	if wait > api.MaxStepWait {
		return invalid(r, "due_at %s is more than a year ahead", r.DueAt.Format(time.RFC3339))
	}
	return nil
}

// childDigest sets the digest that tells whether a repeated step asks for the same child. It ignores the options,
// so that new code may change them.
func childDigest(r *api.StepRequest, n *task.NewStep) *api.Error {
	t := r.Task
	if len(t.Input) > 0 {
		if f := text.JSON(t.Input); f != nil {
			return invalid(r, "the child's input is not valid JSON: %v", f)
		}
	}
	n.Request = requestDigest(t.Action, t.Target, t.IdempotencyKey, t.Input)
	return nil
}

func requestDigest(action, target, key string, input []byte) [32]byte {
	if len(input) == 0 {
		input = []byte("null")
	}
	sum := text.Digest(input)
	return sha256.Sum256(stable.Appendf(sum[:], "%q %q %q", action, target, key))
}
