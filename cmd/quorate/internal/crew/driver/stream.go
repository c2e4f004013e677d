package driver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/proc"
	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

const (
	pollInterval = 200 * time.Millisecond
	// maxDenials limits Outcome.Denied.
	maxDenials = 20
	// An agent that retries a rejected request is stopped after maxRejections in a row for its login,
	// or before it waits for maxRetryWait.
	maxRejections = 3
	maxRetryWait  = time.Minute
)

// conversationID matches the IDs that are safe as an argument and in a file pattern.
var conversationID = lazyregexp.New(`^\w[\w.:-]{0,127}$`)

// streamParser interprets the output of one agent. Its methods are never called concurrently.
type streamParser interface {
	// parse handles one line of stdout, and reports whether it was JSON.
	parse(line []byte) bool
	// poll is called periodically while the agent runs.
	poll()
	// total returns the turn's usage after the agent has exited.
	total() Usage
}

// stream is one turn of an agent that takes its prompt on stdin and writes lines of JSON.
type stream struct {
	Turn
	program string
	events  eventSink
	stop    func() // ends the process

	// out is the outcome if the agent stopped now. Its Status is Finished only if ended is set.
	out        Outcome
	ended      bool // the agent's final line was read, and no work followed it
	worked     bool // the model has responded
	rejections int
	limitEnds  time.Time // from an event about the limit itself
	gaveUp     Outcome   // out at the time of giveUp; the agent may report the signal as another error
}

// errGaveUp is the cause with which a driver stops an agent that would only wait.
var errGaveUp = errors.New("stopped by the driver")

func newStream(program string, t Turn) *stream {
	return &stream{Turn: t, program: program, events: eventSink{observe: t.Observe}, stop: func() {}, out: Outcome{Conversation: t.Conversation}}
}

// run runs the agent's program.
func (s *stream) run(ctx context.Context, args []string, p streamParser) Outcome {
	if s.Conversation != "" && !conversationID().MatchString(s.Conversation) {
		return Outcome{Status: Forgotten, Reason: fmt.Sprintf("%.64q is not a conversation ID", s.Conversation), Usage: Usage{Known: true}}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s.stop = func() { cancel(errGaveUp) }
	var mu sync.Mutex // serializes p
	var stderr, plain proc.Tail
	lines := &jsonLines{line: func(line []byte) {
		mu.Lock()
		defer mu.Unlock()
		if !p.parse(line) && line[0] != '{' {
			_, _ = plain.Write(append(line, '\n'))
		}
	}}
	exited := make(chan error, 1)
	go func() {
		exited <- proc.Run(ctx, proc.Spec{Args: append([]string{s.program}, args...), Dir: s.Dir, Env: s.Env, Silence: s.Silence,
			Stdin: strings.NewReader(strings.ToValidUTF8(s.Prompt, "\uFFFD")), Stdout: lines, Stderr: &stderr})
	}()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			mu.Lock()
			p.poll()
			mu.Unlock()
		case err := <-exited:
			lines.flush()
			return s.conclude(err, p.total(), cmp.Or(strings.TrimSpace(stderr.String()), plain.String()))
		}
	}
}

// conclude combines the stream with the way in which the process ended, and with its other output.
func (s *stream) conclude(err error, usage Usage, other string) Outcome {
	out, last := s.out, errorLine(other)
	exit, crashed := errors.AsType[*exec.ExitError](err)
	_, missing := errors.AsType[*exec.Error](err)
	silent := errors.Is(err, proc.ErrSilent)
	switch {
	case s.gaveUp.Status != Failed && out.Status != Finished:
		out.Status, out.Reason, out.ResetsAt = s.gaveUp.Status, s.gaveUp.Reason, s.gaveUp.ResetsAt
	case errors.Is(err, errGaveUp): // it recovered in time
	case err != nil && !crashed && !silent: // cancelled, or not started
		onlyErrors := !s.worked && out.Reason != "" // an agent retries for minutes during an outage
		usage.Known = usage.Known || onlyErrors
		out.Status, out.Reason = Failed, fmt.Sprintf("%s: %v", s.program, err)
	case out.Status == Finished && crashed:
		out.Status, out.Reason = Failed, joinReason(fmt.Sprintf("%s failed after its result (%v)", s.program, err), last)
	case out.Status != Failed: // includes an agent that did not exit after its final line
	case s.Conversation != "" && !s.worked && forgottenText().MatchString(out.Reason+"\n"+last):
		out.Status, out.Reason = Forgotten, cmp.Or(last, out.Reason)
	case s.ended:
	case silent:
		out.Reason = joinReason(fmt.Sprintf("%s: %v", s.program, err), out.Reason)
	default:
		if !crashed || exit.Exited() { // the last words of a killed process are not its reason
			out.Status = errorStatus(0, last)
		}
		out.Reason = joinReason(fmt.Sprintf("%s ended without a result (%v)", s.program, cmp.Or(err, errors.New("exit status 0"))), cmp.Or(out.Reason, last))
		out.ResetsAt = resetTime(last, time.Now())
	}
	if out.Status != Limited {
		out.ResetsAt = time.Time{}
	}
	if out.Status == Failed && other != "" {
		s.events.log(strings.TrimSpace(other))
	}
	// A rejected request is free.
	usage.Known = usage.Known || !s.worked && (missing || out.Status == Limited || out.Status == Unauthorized || out.Status == Forgotten)
	out.Usage = usage
	out.NoResponse = out.Status == Failed && !s.worked
	return out
}

// errorLine returns the last line of a program's output that starts with "error", or else its last line.
func errorLine(output string) string {
	for _, line := range slices.Backward(strings.Split(output, "\n")) {
		if strings.HasPrefix(strings.ToLower(line), "error:") {
			return shortLine(line)
		}
	}
	return finalLine(output)
}

func joinReason(reason, detail string) string {
	if detail == "" {
		return reason
	}
	return reason + ": " + detail
}

func (s *stream) setConversation(id string) {
	if conversationID().MatchString(id) {
		s.out.Conversation = id
		s.events.send(Event{Conversation: id})
	}
}

// progress records a model response, which makes earlier errors and endings obsolete.
func (s *stream) progress() {
	s.worked, s.ended, s.rejections = true, false, 0
	s.out.Status, s.out.Reason, s.limitEnds = Failed, "", time.Time{}
	s.out.Cause = OtherError
}

func (s *stream) say(text string) {
	if text = strings.TrimSpace(text); text != "" {
		s.out.Message = messageTail(text)
		s.events.log(text)
	}
}

// describe returns one line about a tool call. Paths in the worktree are relative.
func (s *stream) describe(tool, subject string) string {
	if rel, err := filepath.Rel(s.Dir, subject); err == nil && filepath.IsAbs(subject) && filepath.IsLocal(rel) {
		subject = rel
	}
	return shortLine(tool + " " + subject)
}

func (s *stream) deny(call string) {
	if len(s.out.Denied) < maxDenials && !slices.Contains(s.out.Denied, call) {
		s.out.Denied = append(s.out.Denied, call)
	}
}

// fail records an error. The turn ends with it, unless the agent recovers.
func (s *stream) fail(status Status, text string) {
	s.out.Status, s.out.Reason = status, cmp.Or(shortLine(text), s.program+" reported an error")
	s.out.ResetsAt = cmp.Or(s.limitEnds, resetTime(text, time.Now()))
}

// retrying records an error that the agent may retry at a given time, which is zero if unknown. It stops
// an agent that would hold its slot in vain.
func (s *stream) retrying(status Status, text string, at time.Time) {
	if s.fail(status, text); at.After(s.out.ResetsAt) {
		s.out.ResetsAt = at
	}
	s.events.log(s.out.Reason)
	if s.rejections++; status != Unauthorized {
		s.rejections = 0
	}
	if s.rejections >= maxRejections || status != Failed && time.Until(s.out.ResetsAt) >= maxRetryWait {
		s.giveUp()
	}
}

// giveUp stops the agent, and keeps the current error as the outcome.
func (s *stream) giveUp() {
	if s.gaveUp.Status == Failed {
		s.gaveUp = s.out
	}
	s.stop()
}
