package spec

import (
	"strings"
	"unicode/utf8"
)

// SanitizeText replaces invalid UTF-8 in free text such as a reason or an error message. Such text is
// never rejected: a failure must be recorded whatever its encoding.
func SanitizeText(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

// Truncate returns at most the first limit bytes of s, without splitting a character. A truncated
// result is a copy, so storing it does not keep s in memory.
func Truncate(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return strings.Clone(strings.ToValidUTF8(s[:limit], ""))
}

// Abbreviate is like [Truncate], but appends an ellipsis to a truncated result.
func Abbreviate(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return Truncate(s, limit) + "…"
}

// Tail returns at most the last limit bytes of s, without splitting a character.
func Tail(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	s = s[len(s)-limit:]
	for len(s) > 0 && !utf8.RuneStart(s[0]) {
		s = s[1:]
	}
	return s
}
