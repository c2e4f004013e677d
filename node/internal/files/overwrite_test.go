package files

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOverwrite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	for _, x := range []struct {
		text    string
		inPlace bool
	}{{"one", false}, {"two", true}, {"to", false}, {"three", false}, {"seven", false}} {
		before, _ := os.Stat(path) // nil at first
		if err := (FS{}).Overwrite(path, []byte(x.text), 4); err != nil {
			t.Fatal(err)
		}
		after, _ := os.Stat(path)
		if b, err := os.ReadFile(path); err != nil || string(b) != x.text || os.SameFile(before, after) != x.inPlace {
			t.Errorf("%+v: read %q, %v", x, b, err)
		}
	}
}
