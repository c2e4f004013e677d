package nodetest

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"path"
	"runtime"
	"slices"
	"sync/atomic"
	"syscall"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/quorate/quorate/node/internal/files"
)

// badSectorMark stands for a bad sector in a file's content. The sector thus follows the file through renames and
// copies of the disk, and ends when it is overwritten or deleted.
var badSectorMark = []byte("\xbaD\x5eC\x70R\xe1\x05")

// diskFaults holds the faults that outlast a node's restarts. The node's goroutines read them.
type diskFaults struct {
	injector     atomic.Pointer[errorfs.InjectorFunc]
	badSectors   atomic.Bool  // reads must look for badSectorMark
	damaged      atomic.Bool  // see editFile
	stalledUntil atomic.Int64 // Unix nanoseconds; see StallLog
}

func (c *Cluster) newDisk() vfs.FS {
	if c.options.DiskFaults {
		return vfs.NewCrashableMem()
	}
	return vfs.NewMem()
}

// loadDisk gives the node a new disk with a synced copy of dir.
func (n *Node) loadDisk(from vfs.FS, dir string) {
	n.c.t.Helper()
	n.FS = n.c.newDisk()
	_, err := vfs.Clone(from, n.FS, dir, DataDir, vfs.CloneSync)
	n.c.check(errors.Join(err, files.FS{FS: n.FS}.SyncDir("/")))
}

// mount returns the disk as the node's process sees it.
func (n *Node) mount() vfs.FS {
	if !n.c.options.DiskFaults {
		return n.FS
	}
	return errorfs.Wrap(sectorFS{n.FS, &n.faults}, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData && path.Ext(op.Path) == ".wal" {
			time.Sleep(time.Until(time.Unix(0, n.faults.stalledUntil.Load())))
			runtime.Gosched() // an fsync takes no virtual time, but code that does not wait for it must get ahead
		}
		if inject := n.faults.injector.Load(); inject != nil && *inject != nil {
			return (*inject)(op)
		}
		return nil
	}))
}

func (n *Node) requireDiskFaults() {
	n.c.t.Helper()
	if !n.c.options.DiskFaults {
		n.c.t.Fatal("this fault needs Options.DiskFaults")
	}
}

// PowerCut is like [Node.Kill], but the disk loses the writes that were not synced. If rng is not nil, a random
// half of the unsynced blocks and directory entries survives. It needs Options.DiskFaults.
func (n *Node) PowerCut(rng *rand.Rand) {
	n.c.t.Helper()
	n.requireDiskFaults()
	cfg := vfs.CrashCloneCfg{RNG: rng}
	if rng != nil {
		cfg.UnsyncedDataPercent = 50
	}
	n.kill(func() { n.FS = n.FS.(*vfs.MemFS).CrashClone(cfg) })
}

// InjectErrors fails each disk operation of the node for which inject returns an error, also on open files and
// after a restart. The node calls inject concurrently. Nil ends the fault. It needs Options.DiskFaults.
func (n *Node) InjectErrors(inject errorfs.InjectorFunc) {
	n.c.t.Helper()
	n.requireDiskFaults()
	n.faults.injector.Store(&inject)
}

// StallLog blocks every fsync of the node's raft log for the next d. Other files do not stall: their writers hold
// mutexes, which would stop virtual time. It needs Options.DiskFaults.
func (n *Node) StallLog(d time.Duration) {
	n.c.t.Helper()
	n.requireDiskFaults()
	n.faults.stalledUntil.Store(max(n.faults.stalledUntil.Load(), time.Now().Add(d).UnixNano()))
}

// LogStalled reports whether a [Node.StallLog] is in effect.
func (n *Node) LogStalled() bool { return time.Now().UnixNano() <= n.faults.stalledUntil.Load() }

// Files returns the sorted paths of the non-empty files that match a pattern, such as "state/*.sst".
func (n *Node) Files(pattern string) (paths []string) {
	n.c.t.Helper()
	n.c.check(files.FS{FS: n.FS}.Walk(DataDir, func(p string, size int64) {
		if matches, _ := path.Match(DataDir+"/"+pattern, p); matches && size > 0 {
			paths = append(paths, p)
		}
	}))
	slices.Sort(paths)
	return paths
}

// FlipBit inverts a bit of the byte at an offset of a file.
func (n *Node) FlipBit(path string, offset int) {
	n.c.t.Helper()
	n.editFile(path, func(content []byte) { content[offset] ^= 1 })
}

// BadSector makes the node's reads across an offset of a file fail with EIO, until the node overwrites that place or
// deletes the file. It needs Options.DiskFaults.
func (n *Node) BadSector(path string, offset int) {
	n.c.t.Helper()
	n.requireDiskFaults()
	n.faults.badSectors.Store(true)
	n.editFile(path, func(content []byte) {
		copy(content[max(0, min(offset, len(content)-len(badSectorMark))):], badSectorMark)
	})
}

// editFile changes a file in place, so that open handles see the change.
func (n *Node) editFile(path string, edit func(content []byte)) {
	n.c.t.Helper()
	synctest.Wait() // the node does not write meanwhile
	n.faults.damaged.Store(true)
	content, err := files.FS{FS: n.FS}.Read(path)
	n.c.check(err)
	edit(content)
	f, err := n.FS.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	n.c.check(err)
	_, err = f.WriteAt(content, 0)
	n.c.check(errors.Join(err, f.Sync(), f.Close()))
}

// sectorFS fails the reads that meet badSectorMark.
type sectorFS struct {
	vfs.FS
	faults *diskFaults
}

func (s sectorFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := s.FS.Open(name, opts...)
	return sectorFile{f, name, s.faults}, err
}

func (s sectorFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := s.FS.OpenReadWrite(name, category, opts...)
	return sectorFile{f, name, s.faults}, err
}

func (s sectorFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := s.FS.Create(name, category)
	return sectorFile{f, name, s.faults}, err
}

func (s sectorFS) Unwrap() vfs.FS { return s.FS }

type sectorFile struct {
	vfs.File
	path   string
	faults *diskFaults
}

func (f sectorFile) Read(b []byte) (int, error) {
	size, err := f.File.Read(b)
	return f.checked(b[:size], err)
}

func (f sectorFile) ReadAt(b []byte, offset int64) (int, error) {
	size, err := f.File.ReadAt(b, offset)
	return f.checked(b[:size], err)
}

func (f sectorFile) checked(read []byte, err error) (int, error) {
	if f.faults.badSectors.Load() {
		if intact := bytes.Index(read, badSectorMark); intact >= 0 {
			return intact, &fs.PathError{Op: "read", Path: f.path, Err: syscall.EIO}
		}
	}
	return len(read), err
}
