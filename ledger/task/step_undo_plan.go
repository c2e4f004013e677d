package task

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/shard"
)

// A retry must repeat exactly the work that was undone, so each undo step is bound to a call: a step, or a map or
// function with all steps inside it. NAME!undo belongs to the latest call NAME that has no undo, and otherwise to the
// next one. If no call has that name, it belongs to the call before it, provided that the run has gone on to something
// else. Where the binding stays in doubt, the undo still runs, but a retry needs a person's choice.

const undoSuffix = "!undo"

// withoutRepeat returns a name without the "~n" of a repeated call.
func withoutRepeat(name string) string {
	if base, found := strings.CutSuffix(strings.TrimRight(name, "0123456789"), "~"); found {
		return base
	}
	return name
}

// undoneName returns the name of the call that an undo step names.
func undoneName(name string) string { return strings.TrimSuffix(withoutRepeat(name), undoSuffix) }

// undoItem is one action of a rollback: an undo step with the Seq of its call, or a child step.
type undoItem struct{ seq, target uint32 }

const (
	undoItemBytes = 8
	wholeChild    = math.MaxUint32 // as the target of a child step: see UndoChild.Whole
	childClaim    = wholeChild - 1 // as the target of a child step: the next item that is no claim undoes it; since format 6
)

func (x undoItem) append(dst []byte) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(dst, x.seq), x.target)
}

func (u *undoProgress) first() undoItem {
	b := []byte(u.queue[:undoItemBytes])
	return undoItem{binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:])}
}

func (u *undoProgress) pop() {
	u.queue = u.queue[undoItemBytes:]
	u.busy = false
}

// undoCall is a call that an undo step can cover.
type undoCall struct {
	own   *Step   // nil for a map or an unfinished function
	steps []*Step // including own
	bound bool
}

func (c *undoCall) failed() bool { return c.own != nil && c.own.State == StepFailed }

// renamed reports whether a newer call, which has its own undo, has taken over all children of this one.
func (c *undoCall) renamed(covered map[shard.TaskID]*undoCall) bool {
	return c != nil && !slices.ContainsFunc(c.steps, func(s *Step) bool {
		return s.Child.IsZero() || covered[s.Child] == nil || covered[s.Child] == c
	})
}

// undoFamily is the calls and undo steps with one name.
type undoFamily struct {
	free      []*undoCall
	waiting   []*Step
	latest    *Step // the newest undo step
	called    bool
	irregular bool // not every call has exactly one undo step before it
}

// undoBinding relates the undo steps of a task to its calls.
type undoBinding struct {
	calls    map[string]*undoCall
	families map[string]*undoFamily
	target   map[*Step]*undoCall
}

func (b *undoBinding) family(name string) *undoFamily {
	if b.families[name] == nil {
		b.families[name] = new(undoFamily)
	}
	return b.families[name]
}

func (b *undoBinding) bind(undo *Step, c *undoCall) {
	b.target[undo] = c
	c.bound = true
}

// bindUndos binds the undo steps among steps, which are in the order of the run. ranToEnd says that the handler itself has ended the task.
func bindUndos(steps []*Step, ranToEnd bool) *undoBinding {
	b := &undoBinding{calls: map[string]*undoCall{}, families: map[string]*undoFamily{}, target: map[*Step]*undoCall{}}
	scopes := map[string][]*Step{}
	var names []string
	for _, s := range steps {
		if s.hidden() || s.Unread || s.backoff() {
			continue
		}
		if s.Kind == StepUndo {
			b.addUndo(s)
		} else {
			b.addStep(s)
		}
		scope := parentName(callName(s))
		if scopes[scope] == nil {
			names = append(names, scope)
		}
		scopes[scope] = append(scopes[scope], s)
	}
	for _, s := range steps {
		if f := b.families[undoneName(s.Name)]; f != nil && f.latest == s { // it may also cover the calls without an undo
			s.unbound = slices.ContainsFunc(f.free, func(c *undoCall) bool { return !c.failed() })
		}
	}
	for _, scope := range names {
		b.bindByPosition(scopes[scope], ranToEnd || b.finished(scope))
	}
	return b
}

// callName returns the name of a step, or of its map.
func callName(s *Step) string { return strings.TrimSuffix(mapOf(s.Name), "/") }

// finished reports whether the step with a name is saved.
func (b *undoBinding) finished(name string) bool {
	return b.calls[name] != nil && b.calls[name].own != nil
}

func (b *undoBinding) addUndo(s *Step) {
	f := b.family(undoneName(s.Name))
	f.latest = s
	for len(f.free) > 0 {
		c := f.free[len(f.free)-1]
		f.free = f.free[:len(f.free)-1]
		if !c.failed() {
			b.bind(s, c)
			return
		}
	}
	f.waiting = append(f.waiting, s)
}

func (b *undoBinding) addStep(s *Step) {
	for name := s.Name; name != ""; name = parentName(name) {
		if b.calls[name] == nil {
			b.addCall(name)
		}
		b.calls[name].steps = append(b.calls[name].steps, s)
	}
	b.calls[s.Name].own = s
}

func (b *undoBinding) addCall(name string) {
	c, f := new(undoCall), b.family(withoutRepeat(name))
	b.calls[name] = c
	f.called = true
	f.irregular = f.irregular || len(f.waiting) != 1
	if tried := b.target[f.latest]; len(f.waiting) == 0 && tried != nil && tried.failed() && (tried.own.Effect || !tried.own.hasChild()) {
		f.waiting = append(f.waiting, f.latest) // the handler tries the call again
	}
	if len(f.waiting) == 0 {
		f.free = append(f.free, c)
		return
	}
	b.bind(f.waiting[0], c)
	f.waiting = f.waiting[1:]
}

// bindByPosition binds the undo steps of one function that name no call, and marks those that stay in doubt.
func (b *undoBinding) bindByPosition(list []*Step, ranToEnd bool) {
	unbound := func(k int) *undoCall {
		if k < 0 || k >= len(list) || list[k].Kind != StepValue && list[k].Kind != StepChild {
			return nil
		}
		if c := b.calls[callName(list[k])]; c != nil && !c.bound && !c.failed() {
			return c
		}
		return nil
	}
	var unnamed []int
	byName := slices.ContainsFunc(list, func(s *Step) bool { return b.target[s] != nil })
	for k, s := range list {
		if s.Kind != StepUndo || b.family(undoneName(s.Name)).called {
			continue
		}
		if byName && k == len(list)-1 && !ranToEnd { // like the others, it names a step, which was interrupted
			continue
		}
		unnamed = append(unnamed, k)
		wentOn := ranToEnd
		if k+1 < len(list) {
			wentOn = list[k+1].Kind != StepUndo
		}
		if c := unbound(k - 1); c != nil && wentOn {
			b.bind(s, c)
		}
	}
	for _, k := range unnamed {
		list[k].unbound = unbound(k-1) != nil || unbound(k+1) != nil && list[k+1].Kind == StepChild
	}
}

// didNotHappen reports whether a step is an effect that has failed, or a child that was rejected.
func (s *Step) didNotHappen() bool {
	return s.Kind == StepChild && s.State == StepFailed && (s.Effect || s.Child.IsZero())
}

// mayStillRun reports whether a step is a child that was stopped without waiting for its holder.
func (s *Step) mayStillRun() bool {
	stopped := s.Code == shard.StateCancelled.String() || s.Code == shard.StateTimedOut.String() || s.hasCause(cause.AttemptTimeout)
	return s.Kind == StepChild && !s.Effect && stopped
}

// needless reports whether an undo step certainly has nothing to undo.
func (b *undoBinding) needless(undo *Step) bool {
	c := b.target[undo]
	return c != nil && c.own != nil && c.own.didNotHappen() && !b.family(undoneName(undo.Name)).irregular
}

// mayBeRunning reports whether the work that an undo step covers may be in a function that has not returned.
func (b *undoBinding) mayBeRunning(undo *Step) bool {
	if c := b.target[undo]; c != nil {
		return c.own == nil && c.steps[0].Kind != StepChild
	}
	return !undo.hidden() && !b.finished(parentName(undo.Name))
}

// planUndo fills the queue of a rollback whose children have finished.
func (t *Tasks) planUndo(i uint32, e *entry) {
	r := e.steps.recovery
	var steps []*Step
	r.Undos = 0 // counted again, because damage may have deleted a step
	t.stepRows.each(e, func(s *Step) {
		steps = append(steps, s)
		if s.pendingUndo() {
			r.Undos++
		}
	})
	slices.SortStableFunc(steps, compareOrder)
	b := bindUndos(steps, e.ended == endFailed && r.UndoCause == shard.StateFailed || r.UndoCause == shard.StateCompleted)
	var queue []byte
	running, covered := false, map[shard.TaskID]*undoCall{}
	for _, s := range slices.Backward(steps) {
		switch c := b.target[s]; {
		case !s.pendingUndo():
		case s.Kind == StepChild:
			queue = undoItem{seq: s.Seq}.append(t.queueClaims(queue, s))
		case b.needless(s), c.renamed(covered):
			t.markUndone(i, e, s)
		default:
			running = running || b.mayBeRunning(s)
			t.writeStep(i, e, s)
			c = cmp.Or(c, new(undoCall))
			r.undo.childActive = r.undo.childActive || slices.ContainsFunc(c.steps, (*Step).mayStillRun)
			for _, child := range c.steps {
				covered[child.Child] = c
				if child.State == StepFailed && child.hasChild() && !child.Effect { // waits for the effects below it
					queue = undoItem{child.Seq, wholeChild}.append(queue)
				}
			}
			queue = t.queueClaims(queue, c.steps...)
			queue = undoItem{s.Seq, cmp.Or(c.own, new(Step)).Seq}.append(queue)
			queue = t.coverSteps(i, e, c.steps, queue)
		}
	}
	if r.Undone {
		queue = t.coverSteps(i, e, steps, queue)
	}
	if r.undo.childActive {
		r.undo.activeMillis = t.now + min(e.leaseMs, maxDelayMillis)
	} else if !running {
		r.undo.activeMillis = 0
	}
	r.undo.planned = true
	r.undo.queue = string(queue)
}

// coverSteps marks steps as undone, and appends their children to the queue.
func (t *Tasks) coverSteps(i uint32, e *entry, steps []*Step, queue []byte) []byte {
	for _, s := range steps {
		switch {
		case s.Kind == StepUndo, s.State == StepOpen, s.didNotHappen():
		case s.Kind == StepChild:
			queue = undoItem{s.Seq, wholeChild}.append(queue)
		case !s.hidden():
			t.markUndone(i, e, s)
		}
	}
	return queue
}

func compareOrder(a, b *Step) int { return cmp.Compare(a.order(), b.order()) }

// dropRepeatedUndos drops the undo steps of the calls that a fork makes itself, so that it declares them again.
func (w *rewind) dropRepeatedUndos() *undoBinding {
	b := bindUndos(slices.SortedStableFunc(slices.Values(w.steps), compareOrder), false)
	repeated := func(s *Step) bool { return w.dropped[s] && !s.Effect }
	for _, s := range w.steps {
		if s.Kind != StepUndo {
			continue
		}
		s.unbound = false
		if c := b.target[s]; b.mayBeRunning(s) || c != nil && slices.ContainsFunc(c.steps, repeated) {
			w.dropped[s] = true
		}
	}
	return b
}

// undoesOnlyChildren reports whether a step has a pending undo that covers nothing but children. Several tasks can
// hold such an undo, because their claims decide which one runs it.
func (b *undoBinding) undoesOnlyChildren(s *Step) bool {
	if c := b.target[s]; c != nil && s.pendingUndo() {
		return !slices.ContainsFunc(c.steps, func(x *Step) bool { return x.Kind != StepChild })
	}
	return s.undoable
}
