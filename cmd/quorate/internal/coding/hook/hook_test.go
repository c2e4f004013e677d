package hook

import (
	"strings"
	"testing"
)

func TestExcerptNeverEndsInPartOfASecret(t *testing.T) {
	if testing.Short() {
		t.Skip("redacts many long texts")
	}
	const url = " postgres://app:Zq7Zq7Zq7Zq7Zq7Zq7@db/app"
	for into := range len(url) {
		for _, before := range []string{strings.Repeat("x", MaxExcerpt-into), strings.Repeat(" ", maxRedacted-into)} {
			if got := redactedExcerpt(before+url, MaxExcerpt); strings.Contains(got, "Z") {
				t.Errorf("after %d bytes: %q", len(before), got)
			}
		}
	}
}
