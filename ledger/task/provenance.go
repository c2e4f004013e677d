package task

import (
	"bytes"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/lists"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// skipToClasses reads an encoded provenance up to its last list, and reports whether it has lists.
func skipToClasses(r *wire.Reader) bool {
	if len(r.Rest()) == 0 {
		return false
	}
	r.View()
	if len(r.Rest()) == 0 {
		return false
	}
	ancestors := r.Count(len(shard.TaskID{}))
	r.At += ancestors * len(shard.TaskID{})
	for range wire.ProvenanceLists - 1 {
		skipStrings(r)
	}
	return true
}

func skipStrings(r *wire.Reader) {
	for range r.Count(1) {
		r.View()
	}
}

// createdIn returns the CreatedIn of an encoded provenance, without allocating.
func createdIn(b []byte) (id shard.TaskID) {
	if len(b) < len(id) {
		return id
	}
	if r := wire.NewReader(b); skipToClasses(&r) {
		skipStrings(&r)
		copy(id[:], r.Rest())
	}
	return id
}

// approvedByCreator reports whether the caller counts as an earlier approver of a task.
func (t *Tasks) approvedByCreator(e *entry) bool {
	return t.journal.Caller.Name != "" && slices.ContainsFunc(e.x.Consents(), func(a Approval) bool {
		earlier := shard.Provenance{Creators: e.x.ApproverCreators}
		return earlier.Includes(a.By, &t.journal.Caller, false)
	})
}

// splitProvenance returns the token and the ancestors of an encoded provenance, without allocating.
func splitProvenance(b []byte) (token, ancestors []byte) {
	if len(b) == 0 {
		return nil, nil
	}
	r := wire.NewReader(b)
	if token = r.View(); len(r.Rest()) > 0 {
		size := r.Count(len(shard.TaskID{})) * len(shard.TaskID{})
		ancestors = r.Rest()[:size]
	}
	return token, ancestors
}

// inherits reports whether the spec's provenance has more than a token.
func (v *specView) inherits() bool {
	return len(v.provenance) > 0 && len(v.provenance) > 1+int(v.provenance[0])
}

// InheritedClasses returns the Classes of the spec's provenance.
func (s *Spec) InheritedClasses() []string {
	if v := (specView{provenance: s.Provenance}); !v.inherits() {
		return nil
	}
	return shard.DecodeProvenance(s.Provenance).Classes
}

// Brief returns the fleet, capability and lineage of the task id with this spec.
func (s *Spec) Brief(id shard.TaskID) *Brief {
	_, ancestors := splitProvenance(s.Provenance)
	return &Brief{ID: id, Fleet: s.Fleet, Capability: s.Action + ":" + s.Target, Parent: s.Parent, ancestors: string(ancestors)}
}

// Lineage yields the task and its known ancestors.
func (b *Brief) Lineage(yield func(shard.TaskID) bool) {
	more := yield(b.ID) && (b.Parent.IsZero() || yield(b.Parent))
	for rest := b.ancestors; more && rest != ""; rest = rest[len(shard.TaskID{}):] {
		var id shard.TaskID
		copy(id[:], rest)
		more = yield(id)
	}
}

// hookProvenance returns the provenance of a hook of e, whose spec is s.
func (t *Tasks) hookProvenance(e *entry, s *Spec) []byte {
	if t.journal.Rules < shard.Format4 || len(s.Provenance) == 0 && !s.Parent.IsZero() { // its ancestors are not recorded
		return nil
	}
	var p shard.Provenance
	p.Inherit(e.id, new(shard.DecodeProvenance(s.Provenance)), s.SubmittedBy, e.x.Terms.Classification)
	p.ReachedMillis = t.reachedMillis(e)
	return p.Encode()
}

// Authors returns the agents that wrote a step or checkpoint of the task, or the result of one of its descendants.
func (h StepHistory) Authors() []string {
	return strings.FieldsFunc(h.authors, func(r rune) bool { return r == 0 })
}

// hasAuthor reports whether By is an agent that wrote the step's value.
func (s *Step) hasAuthor() bool {
	return s.Error == "" && s.Kind != StepSignal && s.Kind != StepQuestion
}

// noteAuthor records agents that may have written a part of a task's result.
func (t *Tasks) noteAuthor(e *entry, agents ...string) {
	if t.journal.Rules < shard.Format4 {
		return
	}
	h := e.stepSet().historyForUpdate()
	for _, agent := range agents {
		if entry := "\x00" + agent + "\x00"; agent != "" && !strings.Contains(h.authors, entry) && strings.Count(h.authors, "\x00") < 2*shard.MaxAuthors {
			h.authors += entry
		}
	}
}

// coauthors returns the agents besides its last holder that may have written a part of a task's result.
func (t *Tasks) coauthors(e *entry) []string {
	if t.journal.Rules < shard.Format4 {
		return nil
	}
	list := e.steps.past().Authors()
	if e.x != nil {
		list = lists.Union(list, e.x.Saved.Agent)
		for _, h := range e.x.Handoffs {
			if h.State == HandoffAccepted {
				list = lists.Union(list, h.From)
			}
		}
	}
	return slices.DeleteFunc(list, func(agent string) bool { return agent == e.agent })
}

// mergeCheck is the action with which a crew's merge queue confirms its own merges. Released runners have no other checker.
const mergeCheck = "crew-check"

// barredAuthors returns the coauthors of a task that may not perform a check of it.
func (t *Tasks) barredAuthors(e *entry, check *Hook) []string {
	if t.journal.Rules < shard.Format4 || check.Action == mergeCheck {
		return nil
	}
	list := t.coauthors(e)
	t.stepRows.each(e, func(s *Step) { // also those that were saved in format 3
		if s.hasAuthor() {
			list = lists.Union(list, s.By)
		}
	})
	return list
}

// replays reports whether an attempt saved no step and returned the result of the failed attempt before it. Further
// attempts would replay the same steps.
func (t *Tasks) replays(e *entry, result []byte) bool {
	same := t.journal.Rules >= shard.Format4 && e.hasSteps() && e.ended == endFailed && e.failures() > 0 && len(result) > 0 && bytes.Equal(t.resultOf(e), result)
	if same {
		t.stepRows.each(e, func(s *Step) { same = same && s.Millis < e.ready })
	}
	return same
}
