package durable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
)

const (
	maxScopeBytes = 256
	signalKey     = "\x00" // precedes the name of an active signal, because a step may have the same name
)

var errFinished = errors.New("durable: the handler has returned; wait for every goroutine that uses steps")

// scope is the handler, or an operation in progress. The operations inside a step's function are
// named STEP/NAME, because a replay skips them together with that step. The run's lock guards it.
type scope struct {
	run    *run
	parent *scope
	name   string // the full name; empty for the handler

	fingerprint string
	input       any      // from which the fingerprint was derived; nil with [Identity], and for a map
	enclosing   []string // the fingerprints of the functions around it, outermost first
	steps       []string // the full names that its outcome consists of
	taken       []string // the full names that count towards [StepCount]
	turn        turn
	order       order // of the operations inside it

	held     []string           // the names that it has marked as active in its parent
	active   map[string]bool    // the names of the operations in progress inside it, as given
	families map[string]*family // by the name as given
	claimed  []string           // the full names used inside it, at any depth
	inner    int                // operations in progress directly inside it
	ended    bool

	busyInside int       // busy operations at any depth inside it; the handler's count omits those in [run.block]
	released   bool      // it only waits for the end of the attempt
	unwinder   *unwinder // nil unless it is a step whose function has started, and may be unwound
	toolWait   error     // see awaitTool and unwindIfIdle

	// Only the operation's own goroutine sets these, while nothing runs inside it.
	outageWait    time.Duration // the nearest [OutageWait]
	hasOutageWait bool          // there is one, even if it is 0
	backoffs      backoffs
	rounds        *rounds // of a map of a Func

	tokens atomic.Pointer[tokens] // of a stream's current try

	// These describe the proxied calls of its own function; see proxy_resend.go.
	callsInFlight atomic.Int32
	toolRan       atomic.Bool
	modelAnswered atomic.Bool
	limitWaits    atomic.Int32 // calls that wait in place after a tool call, or have abandoned that wait

	begun  int            // operations that have started directly inside it
	blocks map[string]int // calls of Reserve inside it, by digest
}

type scopeKey struct{}

func (s *scope) context(ctx context.Context) context.Context {
	return context.WithValue(ctx, scopeKey{}, s)
}

// begin starts an operation, which the caller must end. claim, if set, claims its names with the lock held.
func begin(ctx context.Context, claim func(*scope) error) (*scope, error) {
	r, err := runOf(ctx)
	if err != nil {
		return nil, err
	}
	r.attempt.releaseFailed(ctx, "")
	s, err := r.startOperation(ctx, claim)
	if err != nil {
		return nil, err
	}
	if wait := s.enclosingWait(); wait != nil && r.unwindsWaits() { // a function that handles the wait's error must not pay for more work
		defer s.end()
		return nil, s.release(wait)
	}
	if s.parent.parent == nil {
		if err := cmp.Or(r.saveRequests(), r.saveAbandoned(ctx)); err != nil {
			s.end()
			return nil, err
		}
	}
	return s, nil
}

func (r *run) startOperation(ctx context.Context, claim func(*scope) error) (*scope, error) {
	if err := r.lockUnlessSuspended(ctx); err != nil {
		return nil, err
	}
	defer r.mu.Unlock()
	parent, _ := ctx.Value(scopeKey{}).(*scope)
	if parent == nil || parent.run != r {
		parent = &r.mu.root
	}
	if r.mu.failing && parent.parent == nil {
		return nil, errFinished
	}
	s := &scope{run: r, parent: parent, outageWait: parent.outageWait, hasOutageWait: parent.hasOutageWait}
	if parent.parent != nil {
		s.enclosing = append(slices.Clip(parent.enclosing), cmp.Or(parent.fingerprint, "-"))
	}
	if claim != nil {
		if err := claim(s); err != nil {
			return nil, err
		}
	}
	s.start()
	return s, nil
}

// beginStep starts an operation that saves the outcome of a function.
func beginStep(ctx context.Context, name string, set *settings, input any) (*scope, error) {
	explicit := set.identity != nil // the caller accepts that a call without a fingerprint matches by position
	fingerprint := set.fingerprint(ctx, input)
	if explicit || fingerprint == "" {
		input = nil
	}
	return begin(ctx, func(s *scope) (err error) {
		if s.run.strict && fingerprint == "" && !explicit && s.parent.families[name] != nil && !s.parent.active[name] {
			return s.run.failLocked(fmt.Errorf("the step name %q is repeated without an input, so a replay could swap the values; "+
				"pass Identity with the data that the function uses, or Identity(nil) to match by position", name))
		}
		s.input = input
		s.fingerprint = fingerprint
		if s.name, err = s.claim(operation{name, api.StepValue, s.fingerprint}); err == nil {
			s.enter(s.name)
		}
		return err
	})
}

// start counts s as in progress. Call with the lock held.
func (s *scope) start() {
	s.addBusy(1)
	s.parent.addBusy(-s.parent.busy())
	s.parent.inner++
	s.parent.begun++
	s.run.reconsider()
}

func (s *scope) end() {
	r := s.run
	r.mu.Lock()
	defer r.mu.Unlock()
	defer s.leave() // last, because it wakes the next operation
	s.freeNames(true)
	if s.parent.parent == nil {
		for _, name := range s.taken {
			r.mu.stepCount += r.mu.size(name)
		}
	}
	s.parent.inner--
	s.parent.addBusy(s.parent.busy()) // first, so that no enclosing step seems idle
	s.addBusy(-s.busy())
	s.ended = true
	r.reconsider()
}

// busy returns 1 if s is an operation in progress with none inside it, and otherwise 0.
func (s *scope) busy() int {
	isOver := s.ended || s.released
	if s.parent == nil || isOver || s.inner > 0 {
		return 0
	}
	return 1
}

// addBusy reports a change of s.busy to the scopes around s. Call with the lock held.
func (s *scope) addBusy(change int) {
	for outer := s.parent; outer != nil; outer = outer.parent {
		outer.busyInside += change
	}
	for outer := s.parent; outer != nil; outer = outer.parent {
		outer.unwindIfIdle()
	}
}

// freeNames lets other operations use the names of s. Call with the lock held.
func (s *scope) freeNames(signals bool) {
	s.held = slices.DeleteFunc(s.held, func(key string) bool {
		free := signals || !strings.HasPrefix(key, signalKey)
		if free {
			delete(s.parent.active, key)
		}
		return free
	})
}

// claim returns the full step name for op in the scope that contains s. Call with the lock held.
func (s *scope) claim(op operation) (full string, err error) {
	r, in, key := s.run, s.parent, op.name
	if err := checkName(op.name); err != nil {
		return "", r.failLocked(err)
	}
	if in.active == nil {
		in.active, in.families = map[string]bool{}, map[string]*family{}
	}
	signal := op.kind == api.StepSignal
	if signal {
		key = signalKey + op.name
	}
	switch {
	case in.active[key]:
		return "", r.failLocked(fmt.Errorf("two concurrent operations have the name %q, so a replay could swap their values; give each its own name, or use Map", op.name))
	case signal && in.parent != nil:
		return "", r.failLocked(fmt.Errorf("step %q waits for the signal %q, which a replay could not count; wait for it outside the step's function", in.name, op.name))
	case signal:
		full = r.nextSignalStep(op.name)
		r.mu.unreceived[full] = true
	default:
		if full, err = s.match(op); err != nil {
			return "", err
		}
	}
	if err := checkLength(full); err != nil {
		return "", r.failLocked(err)
	}
	if r.attempt != nil && r.mu.has(full) && !r.mu.steps[full].Unread {
		r.attempt.log.dropHeld()
	}
	in.active[key], s.held = true, append(s.held, key)
	return s.take(full), nil
}

// take marks a full name as used by s.
func (s *scope) take(full string) string {
	s.run.mu.used[full] = true
	s.run.mu.claims = append(s.run.mu.claims, full)
	s.taken = append(s.taken, full)
	for outer := s.parent; outer.parent != nil; outer = outer.parent {
		outer.claimed = append(outer.claimed, full)
	}
	return full
}

// identify adds the enclosing calls to a request of s, or removes what an older cluster would reject.
func (s *scope) identify(q *api.StepRequest) {
	switch {
	case !s.run.protocol2 && q.Task == nil:
		q.Fingerprint = ""
	case s.run.protocol2 && slices.ContainsFunc(s.enclosing, isOurs):
		if q.Scope = strings.Join(s.enclosing, " "); len(q.Scope) > maxScopeBytes {
			q.Scope = q.Scope[:strings.LastIndexByte(q.Scope[:maxScopeBytes+1], ' ')]
		}
	}
}

// restart frees the names used inside s, so that the next try of its function finds the same steps.
func (s *scope) restart() {
	s.run.mu.Lock()
	defer s.run.mu.Unlock()
	for _, name := range s.claimed {
		delete(s.run.mu.used, name)
	}
	s.claimed = nil
	s.order.listed = false
	clear(s.families)
	clear(s.blocks)
	for _, name := range s.run.mu.below[s.name] {
		s.run.mu.expect(name)
	}
}

// consume makes the next wait for the signal name use the number after that of the step full.
func (r *run) consume(name, full string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.nextInput != nil { // the continuation gets the signal
		return stopError(r.Context)
	}
	r.mu.signals[name]++
	delete(r.mu.unreceived, full)
	return nil
}

func checkLength(full string) error {
	if len(full) > api.MaxStepNameBytes {
		return fmt.Errorf("the step name %q has %d bytes; the limit is %d", full, len(full), api.MaxStepNameBytes)
	}
	return nil
}

func checkName(name string) error {
	if name == "" || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return fmt.Errorf("invalid step name %q; use UTF-8 text without control characters", name)
	}
	return nil
}
