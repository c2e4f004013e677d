package ledger

import (
	"strings"
	"unicode/utf8"
)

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
