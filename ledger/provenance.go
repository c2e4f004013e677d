package ledger

import (
	"bytes"
	"slices"
	"strings"
)

// A control that reads only a task's own request can be bypassed by having another task make the request. Since format 4,
// each task therefore stores its provenance. Invariants:
//
//   - It is complete when the task is created, so it needs no ancestor, which retention may have deleted.
//     A task gains classes with the data that it receives (task_classes.go), and a keyed run gains people (joinRun).
//   - People and data classes pass down a tree. The authors of results pass up; see noteAuthor.
//   - It is not part of the request's hash.

// Limits of a provenance.
const (
	MaxLineage    = 32  // beyond this, the most distant ones but the root are dropped
	MaxRequesters = 64  // of each other list; a task keeps its first and last requesters, and is otherwise rejected
	MaxAuthors    = 256 // agents of deleted steps and of grandchildren; further ones are dropped
)

// Provenance describes where a task comes from. Its fleet and its own submitter are in its [Spec].
type Provenance struct {
	Token      string   // the ID of the submitter's token
	Ancestors  []TaskID // creators, parents and the originals of forks; the root is first
	Requesters []string // the other people behind it: the submitters of its ancestors, and the authors of their schedule
	Tokens     []string // the IDs of their tokens
	Creators   []string // the [Principal].Creators of the submitter and the requesters
	Sponsors   []string // the same for the tokens of agents that created a child or declared an action
	Classes    []string // the data classes of the data that it has received, then those of its ancestors, nearest last
	CreatedIn  TaskID   // the ancestor whose holder created it other than by a step; since format 5

	// ResultClass replaces the task's classes for its result. It is not inherited. Since format 6.
	ResultClass string
}

// Encode returns the value of [Spec].Provenance, which is nil for the zero Provenance.
func (p *Provenance) Encode() []byte {
	b := appendString(nil, p.Token)
	if len(p.Ancestors)+len(p.Requesters)+len(p.Tokens)+len(p.Creators)+len(p.Sponsors)+len(p.Classes)+len(p.ResultClass) == 0 {
		if p.Token == "" {
			return nil
		}
		return b
	}
	b = appendIDs(b, p.Ancestors)
	for _, list := range p.lists() {
		b = appendStrings(b, *list)
	}
	if !p.CreatedIn.IsZero() || p.ResultClass != "" {
		b = append(b, p.CreatedIn[:]...)
	}
	if p.ResultClass != "" {
		b = appendString(b, p.ResultClass)
	}
	return b
}

const provenanceLists = 5

func (p *Provenance) lists() [provenanceLists]*[]string {
	return [...]*[]string{&p.Requesters, &p.Tokens, &p.Creators, &p.Sponsors, &p.Classes}
}

// DecodeProvenance decodes [Spec].Provenance.
func DecodeProvenance(b []byte) (p Provenance) {
	if len(b) == 0 {
		return p
	}
	r := newReader(b)
	if p.Token = r.string(); len(r.rest()) > 0 {
		p.Ancestors = readIDs(&r)
		for _, list := range p.lists() {
			*list = readStrings(&r)
		}
		copy(p.CreatedIn[:], r.rest())
		p.ResultClass = readResultClass(&r)
	}
	return p
}

// readResultClass reads the part of an encoded provenance that follows its classes.
func readResultClass(r *reader) string {
	if len(r.rest()) <= len(TaskID{}) {
		return ""
	}
	r.at += len(TaskID{})
	return r.string()
}

// skipToClasses reads an encoded provenance up to its last list, and reports whether it has lists.
func skipToClasses(r *reader) bool {
	if len(r.rest()) == 0 {
		return false
	}
	r.view()
	if len(r.rest()) == 0 {
		return false
	}
	ancestors := r.count(len(TaskID{}))
	r.at += ancestors * len(TaskID{})
	for range provenanceLists - 1 {
		skipStrings(r)
	}
	return true
}

func skipStrings(r *reader) {
	for range r.count(1) {
		r.view()
	}
}

// createdIn returns the CreatedIn of an encoded provenance, without allocating.
func createdIn(b []byte) (id TaskID) {
	if len(b) < len(id) {
		return id
	}
	if r := newReader(b); skipToClasses(&r) {
		skipStrings(&r)
		copy(id[:], r.rest())
	}
	return id
}

// Merge adds the people, tokens and classes of another provenance, whose submitter is by.
func (p *Provenance) Merge(from *Provenance, by string) {
	for i, list := range p.lists() {
		*list = union(*list, *from.lists()[i]...)
	}
	p.Requesters, p.Tokens = union(p.Requesters, by), union(p.Tokens, from.Token)
	p.Tokens = p.Tokens[max(len(p.Tokens)-MaxRequesters, 0):] // tokens are rotated, and no control reads them
}

// Inherit makes p the provenance of a task that the task id has created. If p already has ancestors, they stay,
// and so does its root.
func (p *Provenance) Inherit(id TaskID, from *Provenance, by, class string) {
	p.Merge(from, by)
	p.Classes = union(p.Classes, class)
	if extra := len(p.Requesters) - MaxRequesters; extra > 0 { // the workers of an endless chain
		p.Requesters = slices.Concat(p.Requesters[:MaxRequesters/2], p.Requesters[MaxRequesters/2+extra:])
	}
	added := slices.DeleteFunc(append(slices.Clone(from.Ancestors), id), func(a TaskID) bool { return slices.Contains(p.Ancestors, a) })
	p.Ancestors = slices.Concat(p.Ancestors, added)
	if extra := len(p.Ancestors) - MaxLineage; extra > 0 {
		p.Ancestors = slices.Delete(p.Ancestors, 1, 1+extra)
	}
}

// TooLarge reports whether a list exceeds [MaxRequesters].
func (p *Provenance) TooLarge() bool {
	return max(len(p.Requesters), len(p.Creators), len(p.Sponsors), len(p.Classes)) > MaxRequesters
}

// Includes reports whether an approver is behind a task that by has submitted. A token counts as its creators. That
// extends to the tokens of working agents only if strict is set.
func (p *Provenance) Includes(by string, approver *Principal, strict bool) bool {
	people := slices.Concat([]string{by}, p.Requesters, p.Creators)
	if strict {
		people = append(people, p.Sponsors...)
	}
	return anySameActor(people, approver.Name) || anySameActor(people, approver.Creators...)
}

// approvedByCreator reports whether the caller counts as an earlier approver of a task.
func (t *Tasks) approvedByCreator(e *entry) bool {
	return t.journal.caller.Name != "" && slices.ContainsFunc(e.x.Consents(), func(a Approval) bool {
		earlier := Provenance{Creators: e.x.ApproverCreators}
		return earlier.Includes(a.By, &t.journal.caller, false)
	})
}

// union returns list with the names that it lacks. It does not modify list.
func union(list []string, names ...string) []string {
	for _, name := range names {
		if name != "" && !slices.Contains(list, name) {
			list = append(slices.Clip(list), name)
		}
	}
	return list
}

// splitProvenance returns the token and the ancestors of an encoded provenance, without allocating.
func splitProvenance(b []byte) (token, ancestors []byte) {
	if len(b) == 0 {
		return nil, nil
	}
	r := newReader(b)
	if token = r.view(); len(r.rest()) > 0 {
		size := r.count(len(TaskID{})) * len(TaskID{})
		ancestors = r.rest()[:size]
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
	return DecodeProvenance(s.Provenance).Classes
}

// Brief returns the fleet, capability and lineage of the task id with this spec.
func (s *Spec) Brief(id TaskID) *Brief {
	_, ancestors := splitProvenance(s.Provenance)
	return &Brief{ID: id, Fleet: s.Fleet, Capability: s.Action + ":" + s.Target, Parent: s.Parent, ancestors: string(ancestors)}
}

// Lineage yields the task and its known ancestors.
func (b *Brief) Lineage(yield func(TaskID) bool) {
	more := yield(b.ID) && (b.Parent.IsZero() || yield(b.Parent))
	for rest := b.ancestors; more && rest != ""; rest = rest[len(TaskID{}):] {
		var id TaskID
		copy(id[:], rest)
		more = yield(id)
	}
}

// hookProvenance returns the provenance of a hook of e, whose spec is s.
func (t *Tasks) hookProvenance(e *entry, s *Spec) []byte {
	if t.journal.rules < Format4 || len(s.Provenance) == 0 && !s.Parent.IsZero() { // its ancestors are not recorded
		return nil
	}
	var p Provenance
	p.Inherit(e.id, new(DecodeProvenance(s.Provenance)), s.SubmittedBy, e.x.Terms.Classification)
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
	if t.journal.rules < Format4 {
		return
	}
	h := e.stepSet().historyForUpdate()
	for _, agent := range agents {
		if entry := "\x00" + agent + "\x00"; agent != "" && !strings.Contains(h.authors, entry) && strings.Count(h.authors, "\x00") < 2*MaxAuthors {
			h.authors += entry
		}
	}
}

// coauthors returns the agents besides its last holder that may have written a part of a task's result.
func (t *Tasks) coauthors(e *entry) []string {
	if t.journal.rules < Format4 {
		return nil
	}
	list := e.steps.past().Authors()
	if e.x != nil {
		list = union(list, e.x.Saved.Agent)
		for _, h := range e.x.Handoffs {
			if h.State == HandoffAccepted {
				list = union(list, h.From)
			}
		}
	}
	return slices.DeleteFunc(list, func(agent string) bool { return agent == e.agent })
}

// anySameActor reports whether two lists have a person in common.
func anySameActor(a []string, b ...string) bool {
	return slices.ContainsFunc(a, func(x string) bool {
		return slices.ContainsFunc(b, func(y string) bool { return SameActor(x, y) })
	})
}

// mergeCheck is the action with which a crew's merge queue confirms its own merges. Released runners have no other checker.
const mergeCheck = "crew-check"

// barredAuthors returns the coauthors of a task that may not perform a check of it.
func (t *Tasks) barredAuthors(e *entry, check *Hook) []string {
	if t.journal.rules < Format4 || check.Action == mergeCheck {
		return nil
	}
	list := t.coauthors(e)
	t.eachStep(e, func(s *Step) { // also those that were saved in format 3
		if s.hasAuthor() {
			list = union(list, s.By)
		}
	})
	return list
}

// replays reports whether an attempt saved no step and returned the result of the failed attempt before it. Further
// attempts would replay the same steps.
func (t *Tasks) replays(e *entry, result []byte) bool {
	same := t.journal.rules >= Format4 && e.hasSteps() && e.ended == endFailed && e.failures() > 0 && len(result) > 0 && bytes.Equal(t.resultOf(e), result)
	if same {
		t.eachStep(e, func(s *Step) { same = same && s.Millis < e.ready })
	}
	return same
}
