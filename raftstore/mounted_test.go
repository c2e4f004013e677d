package raftstore

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// deniedParentFS denies access to the parent of the store's directory.
type deniedParentFS struct{ vfs.FS }

var errParentDenied = errors.New("the directory above was touched")

func (fs deniedParentFS) OpenDir(name string) (vfs.File, error) {
	if name == "/" {
		return nil, errParentDenied
	}
	return fs.FS.OpenDir(name)
}

// A store in an existing directory must not access the parent, which another user may own. A newly
// created directory must be synced.
func TestInaccessibleParentDirectory(t *testing.T) {
	mem := vfs.NewMem()
	open := func(fs vfs.FS) error {
		d, err := openDisk(Config{Dir: "/data", FS: fs, RaftID: 1}.withDefaults(), func(err error) { t.Error(err) })
		return errors.Join(err, d.close())
	}
	if err := open(deniedParentFS{mem}); !errors.Is(err, errParentDenied) {
		t.Errorf("a new directory whose parent cannot be synced: %v", err)
	}
	if err := open(deniedParentFS{mem}); err != nil {
		t.Error(err)
	}
}

// Entries that a file system creates at its mount point do not make a directory non-empty.
func TestSeedOnAMount(t *testing.T) {
	fs := vfs.NewMem()
	if err := fs.MkdirAll("/data/lost+found", 0o700); err != nil {
		t.Fatal(err)
	}
	s, err := NewSeed(SeedConfig{Dir: "/data", RaftID: 9, Voters: []uint64{9}, Config: Config{FS: fs}})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.d.close(); err != nil {
		t.Error(err)
	}
}
