package metering

import (
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxModelBytes limits the length of a model's name in a quote or charge.
const maxModelBytes = 128

// cleanModel makes a name from a request or response safe to store and print.
func cleanModel(s string) string {
	s = s[:min(len(s), maxModelBytes)]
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

// fineTuned matches OpenAI's ft:BASE:ORG:SUFFIX:ID. Price files list it as ft:BASE, which costs more than BASE.
var fineTuned = regexp.MustCompile(`^(ft:[^:]+):`)

// bedrockID matches a Bedrock model ID, alone or after a gateway's prefix or in an ARN. The ID keeps its region and
// its vendor, because both change the price.
var bedrockID = regexp.MustCompile(`^(?:bedrock/(?:converse/|invoke/)?)?(?:arn:aws:bedrock:[^/]*:(?:inference-profile|foundation-model)/)?((?:[a-z-]+\.)+[a-z][^/]*)$`)

// spellings returns the names under which a model's price may be listed, the most specific first.
func spellings(model string) []string {
	name := strings.ToLower(model)
	bare := name
	for _, prefix := range vendorPrefixes {
		bare = strings.TrimPrefix(bare, prefix)
	}
	names := []string{model, name, bare, strings.Replace(bare, "@", "-", 1), undated(name), undated(bare)}
	if m := fineTuned.FindStringSubmatch(bare); m != nil {
		names = append(names, m[1], undated(m[1]))
	} else if m := bedrockID.FindStringSubmatch(name); m != nil {
		names = append(names, m[1], strings.TrimPrefix(m[1], "global.")) // the global profile has no regional surcharge
	}
	return names
}
