package files

import (
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Limits for [FS.Overwrite].
const (
	SectorBytes = 512  // a device writes this much atomically
	BlockBytes  = 4096 // a power loss can leave a mix of old and new sectors
)

// Overwrite is like [FS.Replace], but writes in place if the file already has the size of b and that is at most limit.
// This costs the device one block instead of about a dozen.
func (f FS) Overwrite(path string, b []byte, limit int) error {
	fs := f.vfs()
	if st, err := fs.Stat(path); err != nil || st.Size() != int64(len(b)) || len(b) > limit {
		return f.Replace(path, b)
	}
	x, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if _, err = x.WriteAt(slices.Clone(b), 0); err == nil { // a vfs.File may modify the buffer
		err = x.SyncData()
	}
	return errors.Join(err, x.Close())
}
