package files

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// both runs fn on the disk and on a caller-supplied file system.
func both(t *testing.T, fn func(t *testing.T, f FS, dir string)) {
	t.Run("disk", func(t *testing.T) { fn(t, FS{}, t.TempDir()) })
	t.Run("brought", func(t *testing.T) { fn(t, FS{vfs.NewMem()}, "/") })
}

func TestFiles(t *testing.T) {
	both(t, func(t *testing.T, f FS, dir string) {
		dir = filepath.Join(dir, "a", "b")
		path := filepath.Join(dir, "x")
		if err := f.MkdirAll(dir); err != nil {
			t.Fatal(err)
		}
		if _, err := f.Read(path); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("read what is not there: %v", err)
		}
		if there, err := f.Exists(path); there || err != nil {
			t.Errorf("%v, %v", there, err)
		}
		for _, want := range []string{"first", "2"} {
			if err := f.Replace(path, []byte(want)); err != nil {
				t.Fatal(err)
			}
			if b, err := f.Read(path); err != nil || string(b) != want {
				t.Errorf("read %q: %v", b, err)
			}
		}
		if there, err := f.Exists(path); !there || err != nil {
			t.Errorf("%v, %v", there, err)
		}
		x, err := f.OpenReadWrite(filepath.Join(dir, "y"))
		if err != nil {
			t.Fatal(err)
		}
		_, err = x.WriteAt([]byte("0123456789"), 0)
		if err = errors.Join(err, x.Truncate(4)); err != nil {
			t.Fatal(err)
		}
		_, err = x.WriteAt([]byte("ab"), 4)
		if size, serr := x.Size(); size != 6 || errors.Join(err, serr, x.Sync(), x.Close()) != nil {
			t.Errorf("%d bytes: %v, %v", size, err, serr)
		}
		if b, err := f.Read(filepath.Join(dir, "y")); err != nil || string(b) != "0123ab" {
			t.Errorf("read %q: %v", b, err)
		}
		if err := errors.Join(f.Remove(path), f.Remove(filepath.Join(dir, "y"))); err != nil {
			t.Error(err)
		}
		lock, err := f.Lock(filepath.Join(dir, "LOCK"))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.Lock(filepath.Join(dir, "LOCK")); !errors.Is(err, ErrLocked) {
			t.Errorf("locked twice: %v", err)
		}
		if err := lock.Close(); err != nil {
			t.Error(err)
		}
		if lock, err = f.Lock(filepath.Join(dir, "LOCK")); err != nil {
			t.Fatal(err)
		}
		lock.Close()
	})
}

// The effects of Replace and MkdirAll survive a power loss.
func TestDurable(t *testing.T) {
	fs := vfs.NewCrashableMem()
	f := FS{fs}
	if err := errors.Join(f.MkdirAll("/a/b/c"), f.Replace("/a/b/c/x", []byte("kept"))); err != nil {
		t.Fatal(err)
	}
	after := FS{fs.CrashClone(vfs.CrashCloneCfg{})}
	if b, err := after.Read("/a/b/c/x"); err != nil || string(b) != "kept" {
		t.Errorf("read %q: %v", b, err)
	}
}

// The parent of an existing directory is never accessed.
func TestParentIsNotTouched(t *testing.T) {
	fs := &parentless{FS: vfs.NewMem()}
	if err := (FS{fs}).MkdirAll("/private/data"); err != nil {
		t.Errorf("one above that can't be read: %v", err)
	}
	fs.err = errors.New("no fsync here")
	if err := (FS{fs}).MkdirAll("/private/data"); err != nil {
		t.Error(err)
	}
	if err := (FS{fs}).MkdirAll("/private/other"); !errors.Is(err, fs.err) {
		t.Errorf("an entry that is not durable: %v", err)
	}
}

// parentless fails to open /private, by default with a permission error.
type parentless struct {
	vfs.FS
	err error
}

func (p *parentless) OpenDir(name string) (vfs.File, error) {
	if name == "/private" && p.err != nil {
		return nil, p.err
	} else if name == "/private" {
		return nil, os.ErrPermission
	}
	return p.FS.OpenDir(name)
}

// A mount point's lost+found directory does not count as node data.
func TestLostAndFound(t *testing.T) {
	both(t, func(t *testing.T, f FS, dir string) {
		found := filepath.Join(dir, "lost+found")
		if err := errors.Join(f.MkdirAll(found), f.Replace(filepath.Join(found, "#12"), []byte("x")), f.Replace(filepath.Join(dir, "own"), []byte("abc"))); err != nil {
			t.Fatal(err)
		}
		if names, err := f.List(dir); err != nil || !slices.Equal(names, []string{"own"}) {
			t.Errorf("%q, %v", names, err)
		}
		total := int64(0)
		if err := f.Walk(dir, func(_ string, size int64) { total += size }); err != nil || total != 3 {
			t.Errorf("%d bytes, %v", total, err)
		}
	})
}

func TestWhyNotLocked(t *testing.T) {
	for _, x := range []struct {
		err    error
		locked bool
		want   string
	}{
		{syscall.EWOULDBLOCK, true, "the file is locked"},
		{syscall.EACCES, true, "the file is locked"},
		{errors.New("lock held by current process"), true, "current process"},
		{syscall.ENOLCK, false, "does not support locks"},
		{&os.PathError{Op: "flock", Path: "LOCK", Err: syscall.ENOSYS}, false, "cannot lock the file"},
	} {
		if err := lockError(x.err); errors.Is(err, ErrLocked) != x.locked || !errors.Is(err, x.err) || !strings.Contains(err.Error(), x.want) {
			t.Errorf("%v: %v", x.err, err)
		}
	}
}
