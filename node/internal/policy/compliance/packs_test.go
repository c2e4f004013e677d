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
		"ai-act-records@1.0.0": "f55d7414ca60a023",
		"ai-act-records@1.1.0": "a410b16f6db2fc8c",
		"dtac-basics@1.0.0":    "e0dab8c57fcf5c2a",
		"dtac-basics@1.1.0":    "1bd25035a1b5238a",
		"gdpr-basics@1.0.0":    "66c0e3ae5605d97c",
		"gdpr-basics@1.1.0":    "1fdf04cc80a3fe15",
		"soc2-basics@1.0.0":    "eced6ea95a0ab691",
		"soc2-basics@1.1.0":    "6eddd4794f0115a1",
	} {
		text, _ := ExampleNamed(name)
		sum := sha256.Sum256(text)
		if got := fmt.Sprintf("%x", sum[:8]); got != want {
			t.Errorf("pack %s has digest %s, want %s", name, got, want)
		}
	}
}
