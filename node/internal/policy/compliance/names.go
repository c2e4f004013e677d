package compliance

import (
	"slices"
	"strings"
	"unicode"
)

// normalize returns the form in which actions, targets, regions and forbidden values are compared: in lower
// case, without surrounding space and invisible characters, and with _ for every dash and space.
func normalize(s string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '-' || r == ' ':
			return '_'
		case r <= unicode.MaxASCII && r > ' ':
			return unicode.ToLower(r)
		case unicode.Is(unicode.Cf, r):
			return -1
		case unicode.IsSpace(r) || unicode.Is(unicode.Pd, r):
			return '_'
		}
		return unicode.ToLower(unicode.ToUpper(r))
	}, strings.TrimFunc(s, invisible))
}

func invisible(r rune) bool {
	return unicode.IsSpace(r) || r > unicode.MaxASCII && unicode.Is(unicode.Cf, r)
}

// fold returns the form in which data classes and keys are compared. It also drops the separators, so that
// legalHold equals legal_hold.
func fold(s string) string { return strings.ReplaceAll(normalize(s), "_", "") }

// Shorter names are too often one edit away from an unrelated word, as host is from cost.
const (
	minTypoLetters     = 4 // for a missing, extra or swapped letter
	minReplacedLetters = 5 // for a replaced letter
)

// isTypo reports whether two folded names differ by one missing, extra, swapped or replaced letter. Names
// that differ in a digit, such as tier1 and tier2, are distinct.
func isTypo(x, y string) bool {
	a, b := []rune(x), []rune(y)
	if len(a) < len(b) {
		a, b = b, a
	}
	letters := len(a)
	if letters < minTypoLetters || letters-len(b) > 1 {
		return false
	}
	for len(b) > 0 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	switch {
	case len(a) == 0 || unicode.IsDigit(a[0]):
		return false
	case len(a) > len(b):
		return slices.Equal(a[1:], b)
	case len(a) > 1 && a[0] == b[1] && a[1] == b[0]:
		return slices.Equal(a[2:], b[2:])
	}
	// A different last letter usually numbers a series, as in zone_a and zone_b.
	return letters >= minReplacedLetters && len(a) > 1 && slices.Equal(a[1:], b[1:])
}

// comparisonOf returns the function that maps all spellings of a field's value to one form, if the field holds
// a data class or a region. It returns nil for other fields, in which the spelling may matter.
func comparisonOf(key string) func(string) string {
	switch key = fold(key); {
	case key == "dataclassification":
		return fold
	case strings.HasSuffix(key, "region") || strings.HasSuffix(key, "country"):
		return normalize
	}
	return nil
}
