package wal

import (
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// List returns the names in a directory, excluding the lost+found of a mount point.
func List(fs vfs.FS, dir string) ([]string, error) {
	names, err := fs.List(dir)
	return slices.DeleteFunc(names, func(name string) bool { return name == "lost+found" }), err
}
