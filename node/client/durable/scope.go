package durable

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
)

var errFinished = errors.New("durable: the handler has returned; wait for every goroutine that uses steps")

// scope is the handler, or an operation in progress. The operations inside a step's function are
// named STEP/NAME, because a replay skips them together with that step. The run's lock guards it.
type scope struct {
	run    *run
	parent *scope
	name   string // the full name; empty for the handler

	held    []string        // the names that it has marked as active in its parent
	active  map[string]bool // the names of the operations in progress inside it, as given
	counts  map[string]int  // the last number that each of these names has had
	claimed []string        // the full names used inside it, at any depth
	inner   int             // operations in progress directly inside it
	ended   bool
}

type scopeKey struct{}

func (s *scope) context(ctx context.Context) context.Context {
	return context.WithValue(ctx, scopeKey{}, s)
}

// begin starts an operation, which the caller must end. With a name, it also claims that name.
func begin(ctx context.Context, name ...string) (*scope, error) {
	r, err := runOf(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.lockUnlessSuspended(ctx); err != nil {
		return nil, err
	}
	defer r.mu.Unlock()
	parent, _ := ctx.Value(scopeKey{}).(*scope)
	if parent == nil || parent.run != r {
		parent = &r.mu.root
	}
	s := &scope{run: r, parent: parent}
	for _, name := range name {
		if s.name, err = s.claimLocked(name, false); err != nil {
			return nil, err
		}
	}
	r.mu.busy++
	r.mu.busy -= parent.busy()
	parent.inner++
	r.reconsider()
	return s, nil
}

func (s *scope) end() {
	r := s.run
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range s.held {
		delete(s.parent.active, name)
	}
	r.mu.busy -= s.busy()
	s.ended = true
	s.parent.inner--
	r.mu.busy += s.parent.busy()
	r.reconsider()
}

// busy returns 1 if s is an operation in progress with none inside it, and otherwise 0.
func (s *scope) busy() int {
	if s.parent == nil || s.ended || s.inner > 0 {
		return 0
	}
	return 1
}

// claim returns the full step name for the next use of name in the scope that contains s.
func (s *scope) claim(name string, signal bool) (string, error) {
	s.run.mu.Lock()
	defer s.run.mu.Unlock()
	return s.claimLocked(name, signal)
}

func (s *scope) claimLocked(name string, signal bool) (full string, err error) {
	r, in, key := s.run, s.parent, name
	if err := checkName(name); err != nil {
		return "", r.failLocked(err)
	}
	if in.active == nil {
		in.active, in.counts = map[string]bool{}, map[string]int{}
	}
	switch {
	case signal && in.parent != nil:
		return "", r.failLocked(fmt.Errorf("step %q waits for the signal %q, which a replay could not count; wait for it outside the step's function", in.name, name))
	case signal:
		full = name + "#" + strconv.Itoa(r.mu.signals[name]+1)
		key = "\x00" + name // a step may have the same name
	case in.parent != nil:
		full = in.unused(in.name + "/" + name)
	default:
		full = in.unused(name)
	}
	switch {
	case in.active[key]:
		return "", r.failLocked(fmt.Errorf("two concurrent operations have the name %q, so a replay could swap their values; give each its own name, or use Map", name))
	case len(full) > api.MaxStepNameBytes:
		return "", r.failLocked(fmt.Errorf("the step name %q has %d bytes; the limit is %d", full, len(full), api.MaxStepNameBytes))
	}
	in.active[key], s.held = true, append(s.held, key)
	return full, nil
}

// unused returns the first of name, name~2, name~3… that the run has not used, and marks it as used.
func (s *scope) unused(name string) (full string) {
	for full == "" || s.run.mu.used[full] {
		if s.counts[name]++; s.counts[name] == 1 {
			full = name
		} else {
			full = name + "~" + strconv.Itoa(s.counts[name])
		}
	}
	s.run.mu.used[full] = true
	for outer := s; outer.parent != nil; outer = outer.parent {
		outer.claimed = append(outer.claimed, full)
	}
	return full
}

// restart frees the names used inside s, so that the next try of its function finds the same steps.
func (s *scope) restart() {
	s.run.mu.Lock()
	defer s.run.mu.Unlock()
	for _, name := range s.claimed {
		delete(s.run.mu.used, name)
	}
	s.claimed = nil
	clear(s.counts)
}

// consume makes the next wait for the signal name use the next number.
func (r *run) consume(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.signals[name]++
}

func checkName(name string) error {
	if name == "" || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return fmt.Errorf("invalid step name %q; use UTF-8 text without control characters", name)
	}
	return nil
}
