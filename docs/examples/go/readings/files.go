package main

import (
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// The program uses the file system interface of node.Config.FS, so that its tests can cut the power.

func writeAndSync(file vfs.File, data []byte) error {
	if _, err := file.Write(data); err != nil {
		return err
	}
	return file.Sync()
}

// syncDir makes the creation, renaming and deletion of a directory's files durable.
func syncDir(fs vfs.FS, dir string) error {
	file, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

// makeDir creates a directory durably. Its parent must be durable already.
func makeDir(fs vfs.FS, dir string) error {
	if err := fs.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return syncDir(fs, fs.PathJoin(dir, ".."))
}
