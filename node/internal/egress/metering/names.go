package metering

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxModelBytes limits the length of a model's name in a quote or charge.
const maxModelBytes = 128

// cleanModel makes a name from a request or response safe to store and print.
func cleanModel(s string) string {
	if len(s) > maxModelBytes {
		s = s[:maxModelBytes]
	}
	return strings.Map(func(r rune) rune {
		if r == utf8.RuneError || !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, s)
}

// snapshot matches the suffixes that select a version of a model rather than another model:
// -2025-08-07, -20250929, @20250929, -0613, -001 and -latest. After -preview or -exp, it also matches
// -05-20 and -09-2025.
var snapshot = regexp.MustCompile(`(?:[-@]20\d\d-?\d\d-?\d\d|-(?:0[1-9]|1[0-2])[0-3]\d|[-@]00\d|[-@]latest|@default|(-preview|-exp)-\d\d-(?:\d\d|20\d\d))$`)

// undated removes the snapshot suffix from a lowercase name.
func undated(name string) string { return snapshot.ReplaceAllString(name, "$1") }

// vendorPrefixes are put before a model's name by gateways and by Google's resource names.
var vendorPrefixes = []string{"openai/", "anthropic/", "google/", "gemini/", "models/"}

// spellings returns the names under which a model's price may be listed, the most specific first.
func spellings(model string) []string {
	name := strings.ToLower(model)
	bare := name
	for _, prefix := range vendorPrefixes {
		bare = strings.TrimPrefix(bare, prefix)
	}
	list := []string{model}
	for _, s := range []string{name, bare, strings.Replace(bare, "@", "-", 1), undated(name), undated(bare)} {
		if !slices.Contains(list, s) {
			list = append(list, s)
		}
	}
	return list
}
