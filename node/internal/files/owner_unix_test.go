//go:build unix

package files

import (
	"errors"
	"os"
	"syscall"
	"testing"
)

func TestInheritOwnerChangesOnlyTheTree(t *testing.T) {
	const service = 4242
	t.Chdir(t.TempDir())
	if err := os.Chown(".", service, service); err != nil {
		t.Skip("needs root:", err) // only root may chown
	}
	apply := InheritOwner("new/data")
	err := errors.Join(os.MkdirAll("new/data/lost+found", 0o700), os.WriteFile("new/data/key", nil, 0o600), os.WriteFile("a", nil, 0o600),
		os.WriteFile("b", nil, 0o600), os.Symlink("../../a", "new/data/symbolic"), os.Link("b", "new/data/hard"), apply())
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]uint32{"new": service, "new/data/key": service, "new/data/lost+found": 0, "a": 0, "b": 0} {
		var stat syscall.Stat_t
		if err := syscall.Stat(path, &stat); err != nil || stat.Uid != want {
			t.Errorf("%s: owner %d, %v; want %d", path, stat.Uid, err, want)
		}
	}
}
