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

// packs holds the latest version of each built-in pack, and the earlier ones in superseded/.
//
//go:embed packs
var packs embed.FS

// Examples returns the text of the latest version of every built-in pack, by ID.
func Examples() map[string][]byte {
	out := map[string][]byte{}
	files, _ := fs.Glob(packs, "packs/*.yaml") // the pattern is valid
	for _, name := range files {
		text, _ := packs.ReadFile(name) // embedded, so it cannot fail
		out[strings.TrimSuffix(strings.TrimPrefix(name, "packs/"), ".yaml")] = text
	}
	return out
}

// ExampleNamed returns the text of a built-in pack. The name is ID@version, or an ID for the latest version.
func ExampleNamed(name string) (text []byte, ok bool) {
	if text, err := packs.ReadFile("packs/superseded/" + name + ".yaml"); err == nil {
		return text, true
	}
	id, version, versioned := strings.Cut(name, "@")
	text, ok = Examples()[id]
	if !ok || versioned && !strings.Contains(string(text), "\nversion: "+version+"\n") {
		return nil, false
	}
	return text, true
}
