package compliance

import (
	"crypto/sha256"
	"fmt"
	"testing"
)

// A cluster rejects a pack whose name and version it already stores with a different text, and the
// audit log records the text's digest. Even a change to a comment therefore needs a new version.
func TestReleasedPacksKeepTheirText(t *testing.T) {
	for name, want := range map[string]string{
		"ai-act-records": "f55d7414ca60a023",
		"dtac-basics":    "e0dab8c57fcf5c2a",
		"gdpr-basics":    "66c0e3ae5605d97c",
		"soc2-basics":    "eced6ea95a0ab691",
	} {
		sum := sha256.Sum256(Examples()[name])
		if got := fmt.Sprintf("%x", sum[:8]); got != want {
			t.Errorf("pack %s has digest %s, want %s", name, got, want)
		}
	}
}
