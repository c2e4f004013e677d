package compliance

import (
	"embed"
	"io/fs"
	"strings"
)

// Example is the text of a built-in pack that serves as a starting point.
//
//go:embed packs/gdpr-basics.yaml
var Example []byte

//go:embed packs
var packs embed.FS

// Examples returns the text of every built-in pack, by ID.
func Examples() map[string][]byte {
	out := map[string][]byte{}
	files, _ := fs.Glob(packs, "packs/*.yaml") // the pattern is valid
	for _, name := range files {
		text, _ := packs.ReadFile(name) // embedded, so it cannot fail
		out[strings.TrimSuffix(strings.TrimPrefix(name, "packs/"), ".yaml")] = text
	}
	return out
}
