package backup

import (
	"os"
	"path/filepath"
	"testing"
)

func TestPublishReplacesNoBackup(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "backup.qbk")
	for _, name := range []string{"first", "second"} {
		partial := filepath.Join(dir, name)
		if err := os.WriteFile(partial, []byte(name), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := publish(partial, path); (err == nil) != (name == "first") {
			t.Errorf("the %s backup: %v", name, err)
		}
	}
	if got, err := os.ReadFile(path); string(got) != "first" {
		t.Errorf("the file contains %q: %v", got, err)
	}
}
