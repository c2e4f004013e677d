package driver

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/proc"
	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

const (
	// exitUnavailable is EX_UNAVAILABLE, with which a command reports an outage.
	exitUnavailable = 69
	// exitLimited is EX_TEMPFAIL, with which a command reports a usage limit.
	exitLimited = 75
	// maxCommandReport limits the line of JSON that may end a command's stdout.
	maxCommandReport = 256 << 10
	// maxRetryAfter limits retry_after_seconds, as in `quorate agent run`.
	maxRetryAfter = 365 * 24 * time.Hour
)

// command runs a shell line that reads the prompt from stdin. It has no conversations.
type command struct{ line shellLine }

func newCommand(c Config) (Driver, error) {
	if strings.TrimSpace(c.Command) == "" {
		return nil, errors.New("the command is empty; give a shell line that reads the prompt from stdin")
	}
	return command{shellLine{c.Command, c.Args}}, nil
}

func (c command) Check(ctx context.Context, dir string, env []string) error {
	return c.line.check(ctx, dir, env)
}

func (c command) Permissions(review bool) string {
	s := "runs with your full rights, without a sandbox"
	if review {
		s += ", also in a review"
	}
	return s + ": " + c.line.String()
}

func (command) Interactive(string) []string { return nil }

func (c command) Run(ctx context.Context, t Turn) Outcome {
	events := &eventSink{observe: t.Observe}
	stdout, stderr := &proc.Tail{Max: maxCommandReport}, &proc.Tail{Max: MaxMessage}
	outLog, errLog := &lineLog{events: events}, &lineLog{events: events}
	env := t.Env
	if t.MaxUSD > 0 {
		env = withEnv(env, "QUORATE_CREW_MAX_USD="+strconv.FormatFloat(t.MaxUSD, 'f', -1, 64))
	}
	// A shell's `read` fails on a last line without a line break.
	prompt := strings.TrimSuffix(t.Prompt, "\n") + "\n"
	err := proc.Run(ctx, proc.Spec{Args: c.line.args(), Dir: t.Dir, Env: env, Silence: t.Silence, Stdin: strings.NewReader(prompt),
		Stdout: io.MultiWriter(stdout, outLog), Stderr: io.MultiWriter(stderr, errLog)})
	outLog.flush()
	errLog.flush()
	r := parseCommandReport(stdout.String())
	for _, problem := range r.problems {
		events.log(problem)
	}
	out := Outcome{Usage: r.usage, Message: messageTail(cmp.Or(r.message, stderr.String()))}
	exit, exited := errors.AsType[*exec.ExitError](err)
	if !exited && err != nil {
		out.Usage.Known = false // it was stopped, so its last line need not be its final report
	}
	switch {
	case err == nil:
		out.Status = Finished
	case exited && (exit.ExitCode() == exitLimited || exit.Exited() && r.retryAfter > 0):
		out.Status, out.Reason = Limited, cmp.Or(finalLine(out.Message), "the command reported a usage limit")
		if r.retryAfter > 0 {
			out.ResetsAt = time.Now().Add(r.retryAfter)
		}
	default:
		out.Reason = "the command failed: " + err.Error()
		if last := cmp.Or(finalLine(stderr.String()), finalLine(out.Message)); last != "" {
			out.Reason += ": " + last
		}
		if exited && exit.ExitCode() == exitUnavailable {
			out.Cause = Unavailable
			out.NoResponse = true // the caller checks the worktree and the cost
		}
	}
	return out
}

// commandReport is the meaning of the end of a command's stdout.
type commandReport struct {
	message    string
	usage      Usage
	retryAfter time.Duration
	problems   []string // fields that were ignored
}

// parseCommandReport reads the optional last line of JSON. A line without any known field is ordinary output.
func parseCommandReport(stdout string) commandReport {
	stdout = strings.TrimSpace(stdout)
	r, start := commandReport{message: stdout}, strings.LastIndexByte(stdout, '\n')+1
	var fields map[string]json.RawMessage
	if json.Unmarshal([]byte(strings.TrimPrefix(stdout[start:], "\ufeff")), &fields) != nil {
		return r
	}
	number := func(name string, most float64) (float64, bool) {
		raw, ok := fields[name]
		if !ok {
			return 0, false
		}
		r.message = strings.TrimSpace(stdout[:start])
		v, err := strconv.ParseFloat(string(raw), 64)
		if err != nil || v < 0 || v > most {
			r.problems = append(r.problems, fmt.Sprintf("ignored %s %s; use a number from 0 to %.0f", name, shortLine(string(raw)), most))
			return 0, false
		}
		return v, true
	}
	cost := "cost_usd"
	if fields[cost] == nil {
		cost = "total_cost_usd"
	}
	r.usage.USD, r.usage.Known = number(cost, maxTurnUSD)
	seconds, _ := number("retry_after_seconds", maxRetryAfter.Seconds())
	r.retryAfter = time.Duration(seconds * float64(time.Second))
	for _, name := range []string{"message", "result"} { // `claude -p --output-format json` writes result
		if text := ""; json.Unmarshal(fields[name], &text) == nil && strings.TrimSpace(text) != "" {
			r.message = text
			break
		}
	}
	if outcome := ""; json.Unmarshal(fields["outcome"], &outcome) == nil && outcome != "" {
		r.message = strings.TrimSpace(strings.TrimSuffix(r.message, stdout[start:])) + "\nOutcome: " + strings.ReplaceAll(shortLine(outcome), " ", "-")
	}
	return r
}

// shellLine is a command line from the user, with arguments to append to it.
type shellLine struct {
	line  string
	extra []string
}

func (l shellLine) args() []string {
	if len(l.extra) == 0 {
		return proc.Shell(l.line)
	}
	return slices.Concat(proc.Shell(strings.TrimSpace(l.line)+` "$@"`), []string{"sh"}, l.extra)
}

func (l shellLine) String() string {
	return strings.Join(append([]string{strings.ReplaceAll(strings.TrimSpace(l.line), "\n", `\n`)}, l.extra...), " ")
}

// plainProgram matches a line that starts with the literal name of a program.
var plainProgram = lazyregexp.New(`^\s*([\w./][\w./+@-]*)(?:\s*$|\s+[^\s(])`)

// check verifies the line's syntax and finds its first program, without running either.
func (l shellLine) check(ctx context.Context, dir string, env []string) error {
	var stderr proc.Tail
	shell := proc.Spec{Args: slices.Insert(l.args(), 1, "-n"), Dir: dir, Env: env, Stderr: &stderr}
	err := proc.Run(ctx, shell)
	if _, exited := errors.AsType[*exec.ExitError](err); exited {
		return fmt.Errorf("%q is not valid for /bin/sh: %s; correct its syntax", l, finalLine(stderr.String()))
	}
	m := plainProgram().FindStringSubmatch(l.line)
	if err != nil || m == nil || strings.Contains(l.line, "||") { // the line may handle a missing program
		return err
	}
	test, remedy := `command -v "$0"`, "is not on the PATH; install it or give its absolute path"
	if strings.Contains(m[1], "/") {
		test, remedy = `test -f "$0" && test -x "$0"`, "is not an executable file in the agent's worktree; commit it with chmod +x, or give its absolute path"
	}
	if strings.HasPrefix(m[1], "/") {
		remedy = "is not an executable file; correct the path, or run chmod +x"
	}
	shell.Args = append(proc.Shell(test), m[1])
	err = proc.Run(ctx, shell)
	if _, exited := errors.AsType[*exec.ExitError](err); exited {
		return fmt.Errorf("the program %s %s", m[1], remedy)
	}
	return err
}

// withEnv returns an environment with more variables. A nil env is that of this process.
func withEnv(env []string, variables ...string) []string {
	if env == nil {
		env = os.Environ()
	}
	return slices.Concat(env, variables)
}

const (
	// maxLogLine is the length at which an unfinished line of output is logged.
	maxLogLine = 16 << 10
	// maxShortLine limits an activity, a denial or a quoted error, in characters.
	maxShortLine = 300
)

// eventSink passes events from several goroutines to an observer, one at a time.
type eventSink struct {
	mu      sync.Mutex
	observe func(Event) // may be nil
}

func (s *eventSink) send(e Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.observe != nil {
		s.observe(e)
	}
}

func (s *eventSink) log(line string) { s.send(Event{Log: line + "\n"}) }

// lineLog is a writer that logs whole lines, so that streams do not mix within a line and a secret
// is not split before it is redacted. It is not safe for concurrent use.
type lineLog struct {
	events *eventSink
	rest   []byte // the unfinished line
}

func (l *lineLog) Write(b []byte) (int, error) {
	l.rest = append(l.rest, b...)
	end := 0
	if i := bytes.LastIndexByte(b, '\n'); i >= 0 {
		end = len(l.rest) - len(b) + i + 1
	} else if len(l.rest) > maxLogLine {
		for end = len(l.rest) - 1; end > len(l.rest)-utf8.UTFMax && !utf8.RuneStart(l.rest[end]); end-- {
		}
	}
	l.emit(end)
	return len(b), nil
}

// flush logs the unfinished line.
func (l *lineLog) flush() { l.emit(len(l.rest)) }

func (l *lineLog) emit(end int) {
	if end > 0 {
		l.events.log(strings.TrimSuffix(strings.ToValidUTF8(string(l.rest[:end]), "?"), "\n"))
		l.rest = append(l.rest[:0], l.rest[end:]...)
	}
}

// messageTail returns the end of a text as an Outcome.Message.
func messageTail(s string) string {
	t := proc.Tail{Max: MaxMessage}
	_, _ = t.Write([]byte(strings.TrimSpace(s)))
	return t.String()
}

// finalLine returns the last line of a text that is not blank, shortened.
func finalLine(s string) string {
	s = strings.TrimSpace(s)
	return shortLine(s[strings.LastIndexByte(s, '\n')+1:])
}

// shortLine returns the start of a text as one line without control characters.
func shortLine(s string) string {
	s = s[:min(len(s), utf8.UTFMax*(maxShortLine+1))]
	s = strings.Join(strings.FieldsFunc(s, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }), " ")
	if r := []rune(s); len(r) > maxShortLine {
		return string(r[:maxShortLine]) + "…"
	}
	return strings.ToValidUTF8(s, "?")
}
