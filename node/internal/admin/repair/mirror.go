package repair

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/node/internal/auth/security"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/cluster/pki"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/raftstore"
)

// mirrored lists the files that have a spare copy, with the function that verifies each.
var mirrored = map[string]func([]byte) bool{
	bootstrap.FileName: bootstrap.Intact,
	security.StateFile: security.Intact,
	security.KeyFile:   intactKey,
}

// SpareDir returns the directory that holds the spare copies of a data directory's small files.
func SpareDir(dir string) string { return filepath.Join(dir, ownDir) }

const damagedSuffix = ".damaged"

func intactKey(b []byte) bool {
	_, err := pki.ReadRing(b)
	return err == nil
}

// Mirror updates the spare copies in a member's locked data directory. An intact file always wins, because an
// operator or an older release may have changed it. A damaged or missing one is restored, and its name returned.
func Mirror(fs files.FS, dir string) (restored []string, err error) {
	if member, err := fs.Exists(filepath.Join(dir, "state")); !member {
		return nil, err
	}
	for name, intact := range mirrored {
		path, sparePath := filepath.Join(dir, name), filepath.Join(dir, ownDir, name)
		b, unreadable := fs.Read(path)
		spare, _ := fs.Read(sparePath)
		switch {
		case unreadable == nil && bytes.Equal(b, spare), unreadable != nil && !errors.Is(unreadable, os.ErrNotExist) && !raftstore.IsMediaError(unreadable):
		case unreadable == nil && intact(b):
			if name == security.KeyFile && intact(spare) { // a rotation retires the damaged key too
				_ = fs.Remove(path + damagedSuffix) // it rarely exists
			}
			err = errors.Join(err, fs.MkdirAll(filepath.Dir(sparePath)), fs.Replace(sparePath, b))
		case intact(spare):
			if err := fs.Replace(path, spare); err != nil {
				return restored, err
			}
			restored = append(restored, name)
		}
	}
	return restored, err
}

// SetAsideKey renames a damaged cluster key, so that the node uses the one in its configuration. It reports whether
// it did so.
func SetAsideKey(fs files.FS, dir string) bool {
	path := filepath.Join(dir, security.KeyFile)
	b, err := fs.Read(path)
	damaged := raftstore.IsMediaError(err) || err == nil && !intactKey(b)
	return damaged && fs.Rename(path, path+damagedSuffix) == nil
}
