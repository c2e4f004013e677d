package task

import (
	"slices"
	"strings"
	"unicode/utf8"
)

// spaceName identifies a scope in which reservations can conflict: a repository, or one name in a
// fleet.
type spaceName struct{ fleet, repository, name string }

// space holds the held and queued reservations of one scope, in queue order.
type space struct {
	name   spaceName
	list   []*booking
	queued int // number of queued reservations

	// A path without wildcards can conflict only with itself, its ancestors, its descendants and
	// patterns. This index avoids comparing it with every reservation.
	paths    map[string]*pathNode
	patterns []*booking // reservations with a wildcard path, in queue order
}

// pathNode is the index entry for a reserved path or one of its ancestors.
type pathNode struct {
	here  []*booking // reservations of this path, in queue order
	below int        // number of reserved descendant paths
}

func (s *reservations) spaceOf(x *Reservation) *space {
	name := x.space()
	at := s.spaces[name]
	if at == nil {
		at = &space{name: name}
		if name.repository != "" {
			at.paths = map[string]*pathNode{}
		}
		s.spaces[name] = at
	}
	return at
}

func (r *Reservation) space() spaceName {
	if r.Repository != "" {
		return spaceName{"", r.Repository, ""}
	}
	return spaceName{r.Fleet, "", r.Things[0].Key}
}

// above calls fn for each ancestor directory of path, nearest first.
func above(path string, fn func(dir string)) {
	for i := strings.LastIndexByte(path, '/'); i > 0; i = strings.LastIndexByte(path[:i], '/') {
		fn(path[:i])
	}
}

func insert(list []*booking, b *booking) []*booking {
	i, known := slices.BinarySearchFunc(list, &b.Reservation, (*booking).order)
	if known { // already added for another of its paths
		return list
	}
	return slices.Insert(list, i, b)
}

func remove(list []*booking, b *booking) []*booking {
	if i, known := slices.BinarySearchFunc(list, &b.Reservation, (*booking).order); known {
		return slices.Delete(list, i, i+1)
	}
	return list
}

func (at *space) spot(path string) *pathNode {
	p := at.paths[path]
	if p == nil {
		p = new(pathNode)
		at.paths[path] = p
	}
	return p
}

func (at *space) enter(b *booking) {
	at.list = insert(at.list, b)
	if !b.Held() {
		at.queued++
	}
	if at.paths == nil {
		return
	}
	for i := range b.Things {
		key := b.Things[i].Key
		if !plain(key) {
			at.patterns = insert(at.patterns, b)
			continue
		}
		p := at.spot(key)
		p.here = insert(p.here, b)
		above(key, func(dir string) { at.spot(dir).below++ })
	}
}

func (at *space) leave(b *booking) {
	at.list = remove(at.list, b)
	if !b.Held() {
		at.queued--
	}
	if at.paths == nil {
		return
	}
	tidy := func(path string, p *pathNode) {
		if len(p.here) == 0 && p.below == 0 {
			delete(at.paths, path)
		}
	}
	for i := range b.Things {
		key := b.Things[i].Key
		if !plain(key) {
			at.patterns = remove(at.patterns, b)
			continue
		}
		p := at.paths[key]
		p.here = remove(p.here, b)
		tidy(key, p)
		above(key, func(dir string) {
			p := at.paths[dir]
			p.below--
			tidy(dir, p)
		})
	}
}

// candidates returns the reservations that may conflict with x, in queue order.
func (at *space) candidates(x *Reservation) []*booking {
	if at == nil {
		return nil
	}
	if at.paths == nil || len(at.list) <= linearScanMax {
		return at.list
	}
	var out []*booking
	for i := range x.Things {
		key := x.Things[i].Key
		if !plain(key) {
			return at.list
		}
		if p := at.paths[key]; p != nil {
			if p.below > 0 {
				return at.list
			}
			out = append(out, p.here...)
		}
		above(key, func(dir string) {
			if p := at.paths[dir]; p != nil {
				out = append(out, p.here...)
			}
		})
	}
	if len(out) == 0 {
		return at.patterns
	}
	out = append(out, at.patterns...)
	slices.SortFunc(out, func(a, b *booking) int { return a.compare(&b.Reservation) })
	return slices.Compact(out)
}

// linearScanMax is the list length up to which a linear scan is as fast as the index.
const linearScanMax = 4

// blocks reports whether x must wait for r. A queued r does not block x if r waits for x's owner,
// because that would deadlock. For the same reason, a borrower waits only for holders.
func (at *space) blocks(r, x *Reservation) bool {
	if !r.Held() && len(x.loans.lenders) > 0 {
		return false
	}
	return r.blocks(x) && (r.Held() || !slices.ContainsFunc(at.candidates(r), func(b *booking) bool { return b.sameOwner(x) && b.blocks(r) }))
}

// free reports whether nothing blocks the queued reservation w.
func (at *space) free(w *booking) bool {
	return !slices.ContainsFunc(at.candidates(&w.Reservation), func(b *booking) bool { return at.blocks(&b.Reservation, &w.Reservation) })
}

// heldInOtherTree reports whether another owner holds an overlapping reservation in a different working
// tree.
func (at *space) heldInOtherTree(x *Reservation) bool {
	return x.Tree != "" && slices.ContainsFunc(at.candidates(x), func(b *booking) bool { return b.Held() && b.inSeparateTrees(x) && b.conflicts(x) })
}

// maxDeadlockSteps limits deadlock detection. It bounds both the waiters visited and the blockers
// examined per waiter.
const maxDeadlockSteps = 16

// wouldDeadlock reports whether queueing x would cause a deadlock.
func (at *space) wouldDeadlock(x *Reservation) bool {
	next := []*Reservation{x}
	for i := 0; i < len(next); i++ {
		looked := 0
		for _, b := range at.candidates(next[i]) {
			if !at.blocks(&b.Reservation, next[i]) {
				continue
			}
			if i > 0 && b.sameOwner(x) {
				return true
			}
			if looked++; looked > maxDeadlockSteps {
				break
			}
			for _, w := range at.list { // follow the queued requests of b's owner
				if !w.Held() && w.sameOwner(&b.Reservation) && len(next) < maxDeadlockSteps && !slices.Contains(next, &w.Reservation) {
					next = append(next, &w.Reservation)
				}
			}
		}
	}
	return false
}

// Overlap reports whether some file could match both a and b, each a slash-separated path or glob
// pattern. Within a segment, * matches any text and ? matches one character. The segment ** matches
// any number of segments. A path without wildcards also matches everything below it.
//
// If both patterns have wildcards, Overlap compares only their fixed prefixes and suffixes, because
// each wildcard can absorb the middle of the other pattern.
func Overlap(a, b string) bool {
	for {
		x, restA, moreA := strings.Cut(a, "/")
		y, restB, moreB := strings.Cut(b, "/")
		if x == "**" || y == "**" {
			return overlapDeep(a, b)
		}
		if !segmentsOverlap(x, y) {
			return false
		}
		switch {
		case !moreA && !moreB:
			return true
		case !moreA: // b is deeper than a
			return plain(x) || onlyDeep(restB)
		case !moreB:
			return plain(y) || onlyDeep(restA)
		}
		a, b = restA, restB
	}
}

func plain(segment string) bool { return !strings.ContainsAny(segment, "*?") }

// onlyDeep reports whether rest can match zero segments.
func onlyDeep(rest string) bool { return rest == "**" }

// overlapDeep is Overlap for two patterns, at least one of which starts with **.
func overlapDeep(a, b string) bool {
	deepA, deepB := hasDeep(a), hasDeep(b)
	if deepA && deepB { // only the suffixes need to match
		for {
			i, j := strings.LastIndexByte(a, '/'), strings.LastIndexByte(b, '/')
			x, y := a[i+1:], b[j+1:]
			if x == "**" || y == "**" {
				return true
			}
			if !segmentsOverlap(x, y) {
				return false
			}
			a, b = a[:i], b[:j] // i and j are valid, because both patterns still contain **
		}
	}
	if deepB {
		a, b = b, a
	}
	return matchSegments(strings.Split(a, "/"), strings.Split(b, "/"))
}

func hasDeep(p string) bool {
	return p == "**" || strings.HasPrefix(p, "**/") || strings.HasSuffix(p, "/**") || strings.Contains(p, "/**/")
}

// matchSegments matches path segments against a pattern with **. On a mismatch it backtracks, and the
// last ** consumes one more segment.
func matchSegments(pattern, path []string) bool {
	i, k, star, from := 0, 0, -1, 0
	for k < len(path) {
		switch {
		case i < len(pattern) && pattern[i] == "**":
			star, from = i, k
			i++
		case i < len(pattern) && segmentsOverlap(pattern[i], path[k]):
			i, k = i+1, k+1
		case star >= 0:
			from++
			i, k = star+1, from
		default:
			return false
		}
	}
	for i < len(pattern) && pattern[i] == "**" {
		i++
	}
	return i == len(pattern)
}

// segmentsOverlap reports whether some name matches both segment patterns.
func segmentsOverlap(a, b string) bool {
	if a == b {
		return true
	}
	starA, starB := strings.IndexByte(a, '*'), strings.IndexByte(b, '*')
	switch {
	case starA < 0 && starB < 0:
		return prefixesMatch(a, b, true)
	case starA >= 0 && starB >= 0:
		return prefixesMatch(a[:starA], b[:starB], false) && suffixesMatch(a[strings.LastIndexByte(a, '*')+1:], b[strings.LastIndexByte(b, '*')+1:])
	case starB >= 0:
		a, b = b, a
	}
	return matchWildcard(a, b)
}

// prefixesMatch reports whether a and b match, treating ? as any character. Unless whole is set, it
// compares only up to the shorter length.
func prefixesMatch(a, b string, whole bool) bool {
	for a != "" && b != "" {
		x, n := utf8.DecodeRuneInString(a)
		y, m := utf8.DecodeRuneInString(b)
		if x != y && x != '?' && y != '?' {
			return false
		}
		a, b = a[n:], b[m:]
	}
	return !whole || a == b
}

// suffixesMatch is like prefixesMatch but compares suffixes.
func suffixesMatch(a, b string) bool {
	for a != "" && b != "" {
		x, n := utf8.DecodeLastRuneInString(a)
		y, m := utf8.DecodeLastRuneInString(b)
		if x != y && x != '?' && y != '?' {
			return false
		}
		a, b = a[:len(a)-n], b[:len(b)-m]
	}
	return true
}

// matchWildcard matches s against a pattern with * wildcards. On a mismatch it backtracks, and the last
// * consumes one more character.
func matchWildcard(pattern, s string) bool {
	i, k, star, from := 0, 0, -1, 0
	for k < len(s) {
		y, m := utf8.DecodeRuneInString(s[k:])
		if i < len(pattern) {
			x, n := utf8.DecodeRuneInString(pattern[i:])
			if x == '*' {
				i++
				star, from = i, k
				continue
			}
			if x == y || x == '?' || y == '?' {
				i, k = i+n, k+m
				continue
			}
		}
		if star < 0 {
			return false
		}
		_, m = utf8.DecodeRuneInString(s[from:])
		from += m
		i, k = star, from
	}
	return strings.Trim(pattern[i:], "*") == ""
}
