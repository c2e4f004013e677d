package wal

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// The log directory may be a mount point.
func TestLogOnAMount(t *testing.T) {
	fs := vfs.NewMem()
	if err := fs.MkdirAll("/log/lost+found", 0o700); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"", "kept"} {
		l, err := Open(Config{FS: fs, Dir: "/log"})
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := l.Get([]byte("k")); string(got) != want {
			t.Errorf("%q, want %q", got, want)
		}
		var b Batch
		b.Set([]byte("k"), []byte("kept"))
		if err := l.Apply(&b); err != nil {
			t.Fatal(err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
