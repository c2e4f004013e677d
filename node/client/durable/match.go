package durable

// The names poll~2 and read/0 are positions, and a replay may make its calls in another order. A call
// therefore takes the saved step with its own identity, and falls back to its position only if there
// is none. Each name is claimed at most once. Call everything here with the run's lock held.

import (
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// kindMap is the kind of a [Map], which has no step of its own.
const kindMap = "map"

// operation is a call as the handler has made it.
type operation struct {
	name, kind string
	identity   string // empty if it matches by position
}

// family is the uses of one name in a scope.
type family struct {
	base              string
	saved             map[string][]string     // names by identity, lowest first
	givenAway         map[string]reassignment // by the identity with which the step was saved
	displaced         map[string]Wait         // undos that are not saved, by the fingerprint at their position
	reordered         bool                    // a call has matched out of position, so arguments identify the calls
	varies            bool                    // the arguments vary between runs, so the calls match by position
	unclaimed, unused int                     // no lower number is
}

// reassignment is a saved step whose outcome went to a call with another identity.
type reassignment struct {
	step      string
	recipient string // see [scope.withoutCredentials]
}

func numbered(base string, n int) string {
	if n <= 1 {
		return base
	}
	return base + "~" + strconv.Itoa(n)
}

func isOurs(fingerprint string) bool { return strings.HasPrefix(fingerprint, fingerprintTag) }

func questionIdentity(q *api.Question) string {
	return string([]rune(q.To + "\x00" + q.Text)) // replaces invalid UTF-8 as JSON does
}

func mapIdentity(fingerprints []string) string {
	return strings.Join(slices.Sorted(slices.Values(fingerprints)), " ")
}

// familyOf returns the family of a name in the scope that contains s.
func (s *scope) familyOf(name string) *family {
	h, in := &s.run.mu.history, s.parent
	if f := in.families[name]; f != nil {
		return f
	}
	f := &family{base: name, saved: map[string][]string{}, givenAway: map[string]reassignment{}, unclaimed: 1}
	if in.parent != nil {
		f.base = in.name + "/" + name
	}
	in.families[name] = f
	slices.Sort(h.repeats[f.base])
	for _, n := range append([]int{1}, h.repeats[f.base]...) {
		member := numbered(f.base, n)
		add := func(identity string) {
			if identity != "" {
				f.saved[identity] = append(f.saved[identity], member)
			}
		}
		f.varies = f.varies || h.record(member).Mismatched && h.steps[member].Question == nil && !s.run.strict
		add(h.fingerprintOf(member, len(s.enclosing)))
		if step, saved := h.steps[member]; step.Question != nil {
			add(questionIdentity(step.Question))
		} else if !saved && h.has(member) {
			_, fingerprints := h.items(member, len(s.enclosing))
			add(mapIdentity(fingerprints))
		}
	}
	return f
}

// match returns the unclaimed name that belongs to op.
func (s *scope) match(op operation) (string, error) {
	r, f := s.run, s.familyOf(op.name)
	for r.mu.used[numbered(f.base, f.unclaimed)] {
		f.unclaimed++
	}
	lowest := numbered(f.base, f.unclaimed)
	if op.identity == "" || s.isAnonymous(lowest, op.kind) {
		return lowest, nil
	}
	// A call that a deploy has changed keeps its position, or it would take the step of its own repetition.
	edited := r.mu.record(lowest).Mismatched && r.mu.fromOtherCode(lowest) && op.kind != kindMap
	if edited || f.varies && op.kind == api.StepValue {
		return lowest, s.checkPosition(f, lowest, op)
	}
	if exact := r.firstUnclaimed(f.saved, op.identity); exact != "" {
		f.reordered = f.reordered || exact != lowest
		return exact, nil
	}
	if f.reordered && op.kind != api.StepChild && op.kind != kindMap {
		for r.mu.used[lowest] || r.mu.has(lowest) {
			f.unused++
			lowest = numbered(f.base, f.unused)
		}
	}
	return lowest, s.checkPosition(f, lowest, op)
}

// checkPosition decides whether op may take name. The cluster compares children and questions.
func (s *scope) checkPosition(f *family, name string, op operation) error {
	switch op.kind {
	case api.StepValue:
		return s.checkMismatch(f, name, op.identity)
	case api.StepChild, api.StepQuestion:
		return s.checkSwap(f, op.identity)
	}
	return nil
}

// isAnonymous reports whether name was saved without a comparable fingerprint, as by another SDK. It
// must keep its position, even if a later step has the call's fingerprint.
func (s *scope) isAnonymous(name, kind string) bool {
	h := &s.run.mu.history
	if kind == kindMap {
		names, _ := h.items(name, len(s.enclosing))
		return slices.ContainsFunc(names, func(item string) bool {
			return h.steps[item].Kind != api.StepChild && s.isAnonymous(item, api.StepValue)
		})
	}
	return kind == api.StepValue && h.has(name) && !isOurs(h.fingerprintOf(name, len(s.enclosing)))
}

func (r *run) firstUnclaimed(saved map[string][]string, identity string) string {
	for i, name := range saved[identity] {
		if !r.mu.used[name] {
			saved[identity] = saved[identity][i:]
			return name
		}
	}
	delete(saved, identity)
	return ""
}

// checkSwap returns an error if another call has received the outcome that was saved for this identity.
func (s *scope) checkSwap(f *family, identity string) error {
	given, swapped := f.givenAway[identity]
	if !swapped || given.recipient != "" && given.recipient == s.withoutCredentials() {
		return nil
	}
	return s.run.mismatch(given.step, "for this call, but a call with other arguments has received its outcome")
}

// noteReassigned records if the cluster has answered w with a child or question that was saved for another call.
func (s *scope) noteReassigned(w *Wait, before *api.Step) {
	saved, asked := before.Fingerprint, w.request.Fingerprint
	switch {
	case before.Question != nil:
		saved = questionIdentity(before.Question)
		asked = questionIdentity(w.request.Question)
	case before.Kind != api.StepChild, w.request.Task.IdempotencyKey != "": // calls with one key share their child
		return
	case before.TaskID == "", before.TaskID != s.run.mu.steps[before.Name].TaskID:
		return
	}
	if saved != "" && saved != asked {
		s.familyOf(w.name).givenAway[saved] = reassignment{step: before.Name}
		s.run.mu.markMismatched(before.Name)
	}
}

// checkMismatch decides whether a call may take name because of its position.
func (s *scope) checkMismatch(f *family, name, fingerprint string) error {
	r := s.run
	saved := r.mu.fingerprintOf(name, len(s.enclosing))
	if fingerprint == "" || fingerprint == saved {
		return nil
	}
	if err := s.checkSwap(f, fingerprint); err != nil || !isOurs(saved) {
		return err
	}
	f.givenAway[saved] = reassignment{name, s.withoutCredentials()}
	if s.input != nil && r.mu.fromOtherCode(name) { // an explicit identity and a map's item hold under any code
		r.mu.markMismatched(name)
		return nil
	}
	if r.strict {
		return r.mismatch(name, "for a call with other arguments")
	}
	if r.mu.markMismatched(name) {
		r.log.Warn("a saved step is replayed for a call with other arguments", "layer", "L1", "task", r.Lease.TaskID, "step", name, "hint", mismatchHint)
	}
	return nil
}

// matchItems claims a name for each item of the map s: first the exact matches, and then the others.
func (s *scope) matchItems(f *family, kind string, effect bool, fingerprints []string) ([]string, error) {
	r, names := s.run, make([]string, len(fingerprints))
	saved, savedFingerprints := r.mu.items(s.name, len(s.enclosing))
	byFingerprint := map[string][]string{}
	for i, name := range saved {
		byFingerprint[savedFingerprints[i]] = append(byFingerprint[savedFingerprints[i]], name)
	}
	matched, moved := false, false
	for i, fingerprint := range fingerprints {
		own := s.unclaimedItem(i)
		exact := fingerprint != "" && fingerprint == r.mu.fingerprintOf(own, len(s.enclosing))
		if exact || fingerprint == "" || s.isAnonymous(own, kind) {
			names[i] = s.take(own)
			matched = matched || exact
		}
	}
	for i, fingerprint := range fingerprints {
		if exact := r.firstUnclaimed(byFingerprint, fingerprint); names[i] == "" && exact != "" {
			names[i] = s.take(exact)
			matched, moved = true, true
		}
	}
	// A function's item that has changed in place may vary in every run.
	areNew, next := matched && !effect && (moved || kind == api.StepChild), 0
	for i, fingerprint := range fingerprints {
		for ; names[i] == ""; next++ {
			name := itemName(s.name, next)
			if r.mu.used[name] || areNew && r.mu.has(name) {
				continue
			}
			names[i] = s.take(name)
			if err := s.checkMismatch(f, name, fingerprint); err != nil {
				return nil, err
			}
		}
		if err := checkLength(names[i]); err != nil {
			return nil, r.failLocked(err)
		}
	}
	return names, nil
}

// unclaimedItem returns the name of the item i, with a number if another operation has used that name.
func (s *scope) unclaimedItem(i int) string {
	for n := 1; ; n++ {
		if name := numbered(itemName(s.name, i), n); !s.run.mu.used[name] {
			return name
		}
	}
}
