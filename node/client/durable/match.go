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
	saved             map[string][]string        // names by identity, lowest first
	givenAway         map[string]string          // steps that went to a call with other arguments, by fingerprint
	recipients        map[string]map[string]bool // the words in the inputs of those calls, by step
	reordered         bool                       // a call has matched out of position, so arguments identify the calls
	varies            bool                       // the arguments vary between runs, so the calls match by position
	unclaimed, unused int                        // no lower number is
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
	f := &family{base: name, saved: map[string][]string{}, givenAway: map[string]string{}, recipients: map[string]map[string]bool{}, unclaimed: 1}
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
	f.varies = f.varies || s.rotates(f)
	if op.identity == "" || f.varies && op.kind == api.StepValue || s.isAnonymous(lowest, op.kind) {
		return lowest, nil
	}
	if exact := r.firstUnclaimed(f.saved, op.identity); exact != "" {
		f.reordered = f.reordered || exact != lowest
		return exact, nil
	}
	if f.reordered && (op.kind == api.StepValue || op.kind == api.StepQuestion) {
		for r.mu.used[lowest] || r.mu.has(lowest) {
			f.unused++
			lowest = numbered(f.base, f.unused)
		}
	}
	if op.kind == api.StepValue {
		return lowest, s.checkMismatch(f, lowest, op.identity)
	}
	return lowest, nil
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

// checkMismatch decides whether a call that has matched no step may take name.
func (s *scope) checkMismatch(f *family, name, fingerprint string) error {
	r := s.run
	if swapped := f.givenAway[fingerprint]; swapped != "" {
		return r.mismatch(swapped, "for this call, but a call with other arguments has received its outcome")
	}
	saved := r.mu.fingerprintOf(name, len(s.enclosing))
	if fingerprint == "" || !isOurs(saved) {
		return nil
	}
	if r.strict {
		return r.mismatch(name, "for a call with other arguments")
	}
	f.givenAway[saved] = name
	f.recipients[name] = s.inputWords()
	if step := r.mu.record(name); !step.Mismatched {
		r.log.Warn("a saved step is replayed for a call with other arguments", "layer", "L1", "task", r.Lease.TaskID, "step", name, "hint", mismatchHint)
		r.mu.mismatched = append(r.mu.mismatched, step.Name)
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
