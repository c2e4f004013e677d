package ledger

import (
	"fmt"
	"slices"
	"strings"
)

// policies holds at most one policy per fleet, sorted by fleet.
type policies[P any, R policy[P]] []P

// policy is a per-fleet setting, such as [Retention] or [Autonomy].
type policy[P any] interface {
	*P
	names() (fleet, by string)
	what() string               // names the policy type in rejections
	flaw() string               // validation error; empty: valid
	detail(removed bool) string // audit record text; also used to compare policies
	append(dst []byte) []byte
	read(r *reader)
}

func (l policies[P, R]) at(fleet string) (int, bool) {
	return slices.BinarySearchFunc(l, fleet, func(p P, fleet string) int {
		of, _ := R(&p).names()
		return strings.Compare(of, fleet)
	})
}

// set creates or replaces a fleet's policy, or deletes it if remove is set.
func (l *policies[P, R]) set(c *Control, row byte, p P, remove bool) Outcome {
	x := R(&p)
	fleet, by := x.names()
	i, known := l.at(fleet)
	flaw := x.flaw()
	switch {
	case fleet == "" || max(len(fleet), len(by)) > maxNameBytes:
		return invalid("the fleet's name is missing, or a name is too long")
	case flaw != "":
		return invalid(flaw)
	case remove && !known, !remove && known && R(&(*l)[i]).detail(false) == x.detail(false):
		return Outcome{Replayed: true}
	case !known && len(*l) == MaxRetentionFleets:
		return invalid(fmt.Sprintf("%d fleets have %s, the most that may", MaxRetentionFleets, x.what()))
	}
	switch {
	case remove:
		*l = slices.Delete(*l, i, i+1)
	case known:
		(*l)[i] = p
	default:
		*l = slices.Insert(*l, i, p)
	}
	c.touch(row, fleet)
	c.record(Record{Verb: VerbFleetRetention, Actor: by, Fleet: fleet, Detail: x.detail(remove)})
	return Outcome{}
}

// row appends a fleet's policy to b, or returns nil if the fleet has none.
func (l policies[P, R]) row(fleet string, b []byte) []byte {
	if i, ok := l.at(fleet); ok {
		return R(&l[i]).append(b)
	}
	return nil
}

// restore restores one row. Rows must arrive in fleet order.
func (l *policies[P, R]) restore(r *reader) (fleet string) {
	var p P
	R(&p).read(r)
	*l = append(*l, p)
	fleet, _ = R(&p).names()
	return fleet
}

// digest returns h unchanged if there are no policies, so that clusters without policies keep their
// digests.
func (l policies[P, R]) digest(h uint64) uint64 {
	var buf []byte
	for i := range l {
		buf = R(&l[i]).append(buf[:0])
		h = hashBytes(h, buf)
	}
	return h
}
