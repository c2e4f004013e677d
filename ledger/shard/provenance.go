package shard

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/ledger/internal/lists"
	"github.com/quorate/quorate/ledger/internal/wire"
)

// A control that reads only a task's own request can be bypassed by having another task make the request. Since format 4,
// each task therefore stores its provenance. Invariants:
//
//   - It is complete when the task is created, so it needs no ancestor, which retention may have deleted.
//     A task gains classes with the data that it receives (ledger/task/classes.go), and a keyed run gains people (joinRun).
//   - People and data classes pass down a tree. The authors of results pass up; see noteAuthor.
//   - It is not part of the request's hash.

// Limits of a provenance.
const (
	MaxLineage    = 32  // beyond this, the most distant ones but the root are dropped
	MaxRequesters = 64  // of each other list; a task keeps its first and last requesters, and is otherwise rejected
	MaxAuthors    = 256 // agents of deleted steps and of grandchildren; further ones are dropped

	MaxCustomerBytes = 128 // of a customer's name
)

// Provenance describes where a task comes from. Its fleet and its own submitter are in its task.Spec.
type Provenance struct {
	Token      string   // the ID of the submitter's token
	Ancestors  []TaskID // creators, parents and the originals of forks; the root is first
	Requesters []string // the other people behind it: the submitters of its ancestors, and the authors of their schedule
	Tokens     []string // the IDs of their tokens
	Creators   []string // the [Principal].Creators of the submitter and the requesters
	Sponsors   []string // the same for the tokens of agents that created a child or declared an action
	Classes    []string // the data classes of the data that it has received, then those of its ancestors, nearest last
	CreatedIn  TaskID   // the ancestor whose holder created it other than by a step, or the source of a link's copy; since format 5

	// ResultClass replaces the task's classes for its result. It is not inherited. Since format 6.
	ResultClass string
	// Original is set for a link's copy that may be retried here: the ID of its task in the other cluster. It is not
	// inherited. Since format 7.
	Original string
	// ReachedMillis is the earliest time at which a lost history can have created the task, as its creator or parent has
	// reported it. It is 0 if neither is affected by a loss, or if their IDs tell the time. Since format 8.
	ReachedMillis int64
	// CopyOf is set for a link's copy whose key its origin may reuse. It is not inherited. Since format 8.
	CopyOf CopyOrigin
	// Customer is the name under which the task is listed and charged, in its fleet. It never changes. Since format 9.
	Customer string
	// ForeignCustomer is set if an ancestor in another fleet has a customer, which descendants in that fleet get. Since format 9.
	ForeignCustomer bool
}

// Encode returns the value of task.Spec.Provenance, which is nil for the zero Provenance.
func (p *Provenance) Encode() []byte {
	b := wire.AppendString(nil, p.Token)
	hasLists := len(p.Ancestors)+len(p.Requesters)+len(p.Tokens)+len(p.Creators)+len(p.Sponsors)+len(p.Classes) > 0
	hasFormat9 := p.Customer != "" || p.ForeignCustomer
	hasCopyOf := p.CopyOf.Original != "" || hasFormat9 // each field needs all that precede it
	if !hasLists && !hasCopyOf && len(p.ResultClass)+len(p.Original) == 0 {
		if p.Token == "" {
			return nil
		}
		return b
	}
	b = wire.AppendIDs(b, p.Ancestors)
	for _, list := range p.lists() {
		b = wire.AppendStrings(b, *list)
	}
	hasFormat8 := p.ReachedMillis != 0 || hasCopyOf
	hasText := p.ResultClass != "" || p.Original != "" || hasFormat8
	if !p.CreatedIn.IsZero() || hasText {
		b = append(b, p.CreatedIn[:]...)
	}
	if hasText {
		b = wire.AppendString(b, p.ResultClass)
	}
	if p.Original != "" || hasFormat8 {
		b = wire.AppendString(b, p.Original)
	}
	if hasFormat8 {
		b = wire.AppendInt(b, p.ReachedMillis)
	}
	if hasCopyOf {
		b = wire.AppendString(wire.AppendString(b, p.CopyOf.Original), p.CopyOf.History)
	}
	if hasFormat9 {
		b = wire.AppendString(b, p.Customer)
	}
	if p.ForeignCustomer {
		b = wire.AppendBool(b, true)
	}
	return b
}

func (p *Provenance) lists() [wire.ProvenanceLists]*[]string {
	return [...]*[]string{&p.Requesters, &p.Tokens, &p.Creators, &p.Sponsors, &p.Classes}
}

// DecodeProvenance decodes task.Spec.Provenance.
func DecodeProvenance(b []byte) (p Provenance) {
	if len(b) == 0 {
		return p
	}
	r := wire.NewReader(b)
	if p.Token = r.Str(); len(r.Rest()) > 0 {
		p.Ancestors = wire.ReadIDs[TaskID](&r)
		for _, list := range p.lists() {
			*list = wire.ReadStrings(&r)
		}
		copy(p.CreatedIn[:], r.Rest())
		hasText := len(r.Rest()) > len(p.CreatedIn)
		p.ResultClass = wire.ReadResultClass(&r)
		if hasText && len(r.Rest()) > 0 {
			p.Original = r.Str()
		}
		if hasText && len(r.Rest()) > 0 {
			p.ReachedMillis = r.Int()
		}
		if hasText && len(r.Rest()) > 0 {
			p.CopyOf = CopyOrigin{Original: r.Str(), History: r.Str()}
		}
		if hasText && len(r.Rest()) > 0 {
			p.Customer = r.Str()
			p.ForeignCustomer = len(r.Rest()) > 0 && r.Bool()
		}
	}
	return p
}

// Merge adds the people, tokens and classes of another provenance, whose submitter is by.
func (p *Provenance) Merge(from *Provenance, by string) {
	for i, list := range p.lists() {
		*list = lists.Union(*list, *from.lists()[i]...)
	}
	p.Requesters, p.Tokens = lists.Union(p.Requesters, by), lists.Union(p.Tokens, from.Token)
	p.Tokens = p.Tokens[max(len(p.Tokens)-MaxRequesters, 0):] // tokens are rotated, and no control reads them
}

// Inherit makes p the provenance of a task that the task id has created. If p already has ancestors, they stay,
// and so does its root. If it already has a customer, that stays too.
func (p *Provenance) Inherit(id TaskID, from *Provenance, by, class string) {
	p.Merge(from, by)
	p.Customer = cmp.Or(p.Customer, from.Customer)
	p.ForeignCustomer = p.ForeignCustomer || from.ForeignCustomer
	p.Classes = lists.Union(p.Classes, class)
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
