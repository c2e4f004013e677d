package restore

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Restore validates member names and addresses, and accepts a freshly formatted disk.
func TestRestoredMembers(t *testing.T) {
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "n1", "lost+found"), 0o700); err != nil {
		t.Fatal(err)
	}
	r := restore{cfg: RestoreConfig{DataDir: dir, Members: []RestoreMember{{"n1", "10.0.0.1:7701"}, {" n2", " n2.lan "}}}}
	if _, err := r.dirs(); err != nil || fmt.Sprint(r.cfg.Members) != "[{n1 10.0.0.1:7701} {n2 n2.lan:7701}]" {
		t.Errorf("%v, %v", r.cfg.Members, err)
	}
	if err := r.undo([]string{filepath.Join(dir, "n1")}); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(dir, "n1", "lost+found")); err != nil {
		t.Error(err)
	}
	for want, m := range map[string]RestoreMember{"letters, digits": {"n 2", "h:1"}, "cannot be advertised": {"n2", "0.0.0.0:7701"}, "is not an address": {"n2", "h:1:2"}} {
		r := restore{cfg: RestoreConfig{DataDir: dir, Members: []RestoreMember{m}}}
		if _, err := r.dirs(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v", m, err)
		}
	}
}
