package files

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FS is a file system. The zero value uses the OS file system.
type FS struct{ FS vfs.FS }

// IsOS reports whether f is the OS file system.
func (f FS) IsOS() bool { return f.vfs() == vfs.Default }

func (f FS) vfs() vfs.FS { return cmp.Or(f.FS, vfs.Default) }

// File is a random-access file.
type File interface {
	io.ReaderAt
	io.WriterAt
	Sync() error
	Close() error
	Size() (int64, error)
	Truncate(size int64) error
}

// MkdirAll durably creates a directory and any missing parents.
func (f FS) MkdirAll(dir string) error {
	var made []string
	for d := filepath.Clean(dir); ; d = filepath.Dir(d) {
		there, err := f.Exists(d)
		if err != nil {
			return err
		}
		if there || d == filepath.Dir(d) {
			break
		}
		made = append(made, d)
	}
	if len(made) == 0 {
		if names, err := f.List(dir); err == nil && len(names) == 0 {
			_ = f.syncEntry(dir) // best effort: an interrupted startup may have created the directory without syncing it
		}
		return nil
	}
	var err error
	if f.IsOS() {
		err = os.MkdirAll(dir, 0o700)
	} else {
		err = f.FS.MkdirAll(dir, 0o700)
	}
	for _, d := range made { // a new directory is durable only after its entry in the parent is synced
		if err == nil {
			err = f.syncEntry(d)
		}
	}
	return err
}

// syncEntry makes a new directory's entry durable by syncing its parent. If the parent is
// unreadable, it syncs the directory itself and relies on the file system's journal to persist
// both.
func (f FS) syncEntry(dir string) error {
	err := f.SyncDir(filepath.Dir(dir))
	if errors.Is(err, os.ErrPermission) {
		return f.SyncDir(dir)
	}
	return err
}

// lostAndFound is a root-only directory that file systems create at their mount point.
const lostAndFound = "lost+found"

// List returns the names in a directory, except for lost+found.
func (f FS) List(dir string) ([]string, error) {
	fs := f.vfs()
	names, err := fs.List(dir)
	return slices.DeleteFunc(names, func(name string) bool { return name == lostAndFound }), err
}

// Exists reports whether a file or directory exists.
func (f FS) Exists(path string) (bool, error) {
	var err error
	if f.IsOS() {
		_, err = os.Lstat(path)
	} else {
		_, err = f.FS.Stat(path)
	}
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// Read reads a whole file.
func (f FS) Read(path string) ([]byte, error) {
	if f.IsOS() {
		return os.ReadFile(path)
	}
	x, err := f.FS.Open(path)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(x)
	return b, errors.Join(err, x.Close())
}

// Remove removes a file.
func (f FS) Remove(path string) error {
	if f.IsOS() {
		return os.Remove(path)
	}
	return f.FS.Remove(path)
}

// Walk calls fn with the path and size of every file under dir. It skips files that disappear
// during the walk. A missing dir is not an error.
func (f FS) Walk(dir string, fn func(path string, size int64)) error {
	there, err := f.Exists(dir)
	if err != nil || !there {
		return err
	}
	fs := f.vfs()
	names, err := f.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		path := filepath.Join(dir, name)
		st, err := fs.Stat(path)
		switch {
		case errors.Is(err, os.ErrNotExist):
		case err != nil:
			return err
		case st.IsDir():
			err = f.Walk(path, fn)
		default:
			fn(path, st.Size())
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// Replace atomically and durably replaces a file's contents with b. After an error, the file has
// either the old or the new contents.
func (f FS) Replace(path string, b []byte) error {
	tmp := path + ".new" // a leftover from a crash is overwritten
	var x interface {
		io.WriteCloser
		Sync() error
	}
	var err error
	if f.IsOS() {
		x, err = os.OpenFile(tmp, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	} else {
		b = slices.Clone(b) // a vfs.File may modify the buffer
		x, err = f.FS.Create(tmp, vfs.WriteCategoryUnspecified)
	}
	if err != nil {
		return err
	}
	if _, err = x.Write(b); err == nil {
		err = x.Sync()
	}
	if err = errors.Join(err, x.Close()); err != nil {
		return err
	}
	return f.Rename(tmp, path)
}

// Rename durably renames a file within its directory, replacing any existing file.
func (f FS) Rename(from, to string) error {
	var err error
	if f.IsOS() {
		err = os.Rename(from, to)
	} else {
		err = f.FS.Rename(from, to)
	}
	if err != nil {
		return err
	}
	return f.SyncDir(filepath.Dir(to))
}

// SyncDir makes the entries of a directory durable.
func (f FS) SyncDir(dir string) error {
	var d interface {
		Sync() error
		Close() error
	}
	var err error
	if f.IsOS() {
		d, err = os.Open(dir)
	} else {
		d, err = f.FS.OpenDir(dir)
	}
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// ErrLocked means that the lock is already held.
var ErrLocked = errors.New("the file is locked")

// Lock acquires an exclusive lock on path without blocking. Closing the result releases it.
func (f FS) Lock(path string) (io.Closer, error) {
	if !f.IsOS() {
		c, err := f.FS.Lock(path)
		if err != nil {
			return nil, lockError(err)
		}
		return c, nil
	}
	return lockOnDisk(path)
}

// lockError distinguishes a lock that is already held (ErrLocked) from other locking failures.
func lockError(err error) error {
	var errno syscall.Errno
	switch {
	case !errors.As(err, &errno), errno == syscall.EAGAIN, errno == syscall.EACCES: // fcntl may report a held lock as EACCES
		return fmt.Errorf("%w: %w", ErrLocked, err)
	case errno == syscall.ENOLCK:
		return fmt.Errorf("the file system does not support locks (%w): start the network file system's lock service, or use a local disk", err)
	}
	return fmt.Errorf("cannot lock the file: %w", err)
}

// OpenReadWrite opens a file, creating it if necessary.
func (f FS) OpenReadWrite(path string) (File, error) {
	if f.IsOS() {
		x, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			return nil, err
		}
		return onDisk{x}, nil
	}
	x, err := f.FS.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	return &vfsFile{x, f, path}, nil
}

type onDisk struct{ *os.File }

// Size implements File.
func (x onDisk) Size() (int64, error) {
	st, err := x.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

// vfsFile adapts a vfs.File, which cannot be truncated. Truncate rewrites the file and must not run
// concurrently with other methods.
type vfsFile struct {
	vfs.File
	fs   FS
	path string
}

// Size implements File.
func (x *vfsFile) Size() (int64, error) {
	st, err := x.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

// WriteAt implements File.
func (x *vfsFile) WriteAt(b []byte, at int64) (int, error) {
	return x.File.WriteAt(slices.Clone(b), at) // a vfs.File may modify the buffer
}

// Truncate implements File.
func (x *vfsFile) Truncate(size int64) error {
	b := make([]byte, size)
	if n, err := x.ReadAt(b, 0); err != nil && !(errors.Is(err, io.EOF) && int64(n) == size) {
		return err
	}
	if err := x.Close(); err != nil {
		return err
	}
	if err := x.fs.Replace(x.path, b); err != nil {
		return err
	}
	f, err := x.fs.FS.OpenReadWrite(x.path, vfs.WriteCategoryUnspecified)
	if err == nil {
		x.File = f
	}
	return err
}
