package merkle

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/internal/files"
)

// Journal is a shard's audit records, in order (raftstore.Journal).
type Journal interface {
	Size() int64
	Read(offset int64, fn func(offset, next int64, record []byte) bool) error
	// Floor returns the journal's start offset and its encoded [Floor].
	Floor() (start int64, note []byte)
}

// ErrAltered means that a journal no longer hashes to a previously saved root.
var ErrAltered = errors.New("the journal does not match its saved Merkle root: records were altered")

// ErrHashes means that the stored hashes do not form a consistent tree. Call [Log.Renew] to rebuild
// them.
var ErrHashes = errors.New("the stored hashes are damaged")

const (
	// passRecords limits the records hashed per call to Advance, which bounds how long readers
	// wait.
	passRecords = 1 << 12
	hashSize    = tlog.HashSize
	// recordHead is the size of the record header, which includes the version, shard and sequence
	// number.
	recordHead = 49
	chainHash  = 32 // size of the hash that follows each version 1 record in the journal
)

// mark is a tree root that was saved after its hashes were synced.
type mark struct {
	Size   uint64 `json:"size"`
	Offset int64  `json:"journal_offset"`
	Root   string `json:"root"`
}

// Log is the Merkle tree of one shard's records.
type Log struct {
	shard   uint32
	journal Journal
	fs      files.FS
	path    string // without extension

	advance sync.Mutex // held by Advance and Save
	hashes  []byte     // buffer reused by Advance
	hasher  *proof.Hasher
	index   *Index // receives every hashed record
	mu      struct {
		sync.RWMutex
		tree   proof.Tree
		offset int64     // journal offset after the tree's last record
		file   *hashFile // replaced only while advance is held too
		stored int64     // number of hashes in the file
		closed bool
	}
	saved         mark
	floor         int64  // last journal floor seen
	rebuildReason string // reason for rebuilding the hashes at open, if any
}

// OpenLog opens a shard's tree in dir. If the tree is missing or damaged, calls to Advance rebuild
// it from the journal.
func OpenLog(fs files.FS, dir string, shard uint32, j Journal) (*Log, error) {
	l := &Log{fs: fs, shard: shard, journal: j, path: filepath.Join(dir, fmt.Sprintf("%04d", shard)), hasher: proof.NewHasher()}
	f, err := openHashFile(fs, l.path+".hashes")
	if err != nil {
		return nil, fmt.Errorf("audit log: shard %d: %w", shard, err)
	}
	l.mu.file = f
	if err := l.recover(); err != nil {
		f.Close()
		return nil, fmt.Errorf("audit log: shard %d: %w", shard, err)
	}
	return l, nil
}

// recover loads the saved root (the mark). It keeps the stored hashes that the mark covers if they yield that root.
func (l *Log) recover() error {
	b, err := l.fs.Read(l.path + ".tree")
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := json.Unmarshal(b, &l.saved); err != nil {
		l.saved, l.rebuildReason = mark{}, fmt.Sprintf("cannot parse %s.tree: %v", l.path, err)
		return nil
	}
	l.mu.stored = tlog.StoredHashCount(int64(l.saved.Size))
	tree, err := proof.EdgeOf(l.saved.Size, tlog.HashReaderFunc(l.readLocked))
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, ErrGap) {
		return err
	}
	if root := tree.Root(); err == nil && fmt.Sprintf("%x", root[:]) == l.saved.Root {
		l.mu.tree, l.mu.offset = tree, l.saved.Offset
		return nil
	}
	l.mu.stored = 0 // keep the mark: Advance must reproduce its root
	l.rebuildReason = fmt.Sprintf("%s.hashes does not match the saved root of %d records", l.path, l.saved.Size)
	return nil
}

// RebuildReason returns the reason why OpenLog discarded the stored hashes, or "" if it did not.
func (l *Log) RebuildReason() string { return l.rebuildReason }

// Renew makes Advance recompute all hashes from the journal and check them against the saved mark.
// Hashes of trimmed records are kept, unless the file already omits some.
func (l *Log) Renew() {
	l.advance.Lock()
	defer l.advance.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.tree, l.mu.offset, l.mu.stored, l.floor = proof.Tree{}, 0, 0, 0
}

// Feed makes Advance also pass each record to x.
func (l *Log) Feed(x *Index) {
	l.advance.Lock()
	defer l.advance.Unlock()
	l.index = x
}

// Advance hashes a batch of new journal records and reports whether more may remain.
func (l *Log) Advance() (more bool, err error) {
	l.advance.Lock()
	defer l.advance.Unlock()
	if err := l.syncFloor(); err != nil {
		return false, fmt.Errorf("audit log: shard %d: %w", l.shard, err)
	}
	l.mu.RLock()
	tree, from, stored := l.mu.tree.Clone(), l.mu.offset, l.mu.stored
	l.mu.RUnlock()
	if l.journal.Size() <= from {
		return false, nil
	}
	if l.index != nil {
		l.index.build.Lock()
		defer l.index.build.Unlock()
	}
	var bad error
	l.hashes = l.hashes[:0]
	n := 0
	err = l.journal.Read(from, func(_, next int64, b []byte) bool {
		seq := tree.Size + 1
		body, berr := l.body(b, seq)
		if berr != nil {
			bad = berr
			return false
		}
		l.hashes = tree.AppendRecord(l.hashes, body, l.hasher)
		if l.index != nil {
			_ = l.index.take(seq, next, b) // if this fails, Index.Advance hits the same error and reports it
		}
		from = next
		bad = l.checkMark(&tree)
		n++
		return bad == nil && n < passRecords
	})
	if err = errors.Join(err, bad); err != nil {
		return false, fmt.Errorf("audit log: shard %d: %w", l.shard, err)
	}
	if n == 0 {
		return false, nil
	}
	if err := l.mu.file.write(l.hashes, stored); err != nil { // readers do not access this range yet
		return false, fmt.Errorf("audit log: shard %d: %w", l.shard, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.tree, l.mu.offset, l.mu.stored = tree, from, stored+int64(len(l.hashes)/hashSize)
	return n == passRecords, nil
}

// checkMark returns ErrAltered if t has the size of the saved mark but a different root.
func (l *Log) checkMark(t *proof.Tree) error {
	if t.Size != l.saved.Size {
		return nil
	}
	if root := t.Root(); fmt.Sprintf("%x", root[:]) != l.saved.Root {
		return fmt.Errorf("record %d: %w", t.Size, ErrAltered)
	}
	return nil
}

// body returns the canonical bytes of a journal record, after checking its shard and sequence
// number.
func (l *Log) body(b []byte, seq uint64) ([]byte, error) {
	if len(b) > 0 && b[0] == 1 {
		b = b[:max(0, len(b)-chainHash)]
	}
	if len(b) < recordHead {
		return nil, fmt.Errorf("record %d is truncated: %w", seq, ErrAltered)
	}
	if s, n := binary.BigEndian.Uint32(b[1:]), binary.BigEndian.Uint64(b[5:]); s != l.shard || n != seq {
		return nil, fmt.Errorf("found record %d of shard %d in place of record %d: %w", n, s, seq, ErrAltered)
	}
	return b, nil
}

// ReadHashes implements tlog.HashReader.
func (l *Log) ReadHashes(indexes []int64) ([]tlog.Hash, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.readLocked(indexes)
}

func (l *Log) readLocked(indexes []int64) ([]tlog.Hash, error) {
	if l.mu.closed { // a repair may still run while the node stops
		return nil, os.ErrClosed
	}
	out := make([]tlog.Hash, len(indexes))
	for i, at := range indexes {
		if at >= l.mu.stored {
			return nil, fmt.Errorf("audit log: shard %d: hash %d has not been computed yet", l.shard, at)
		}
		if err := l.mu.file.read(out[i][:], at); err != nil {
			return nil, fmt.Errorf("audit log: shard %d: %w", l.shard, err)
		}
		if out[i] == (tlog.Hash{}) { // a hole in the file; real hashes are never zero
			return nil, fmt.Errorf("audit log: shard %d: hash %d: %w", l.shard, at, ErrGap)
		}
	}
	return out, nil
}

// Kept reports whether the given hashes equal the stored hashes, starting at the given storage index.
func (l *Log) Kept(at int64, hashes []byte) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	kept := make([]byte, len(hashes))
	return l.mu.file.read(kept, at) == nil && bytes.Equal(kept, hashes)
}

// Head returns the current tree head.
func (l *Log) Head() proof.Head {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return proof.Head{Shard: l.shard, Size: l.mu.tree.Size, Root: l.mu.tree.Root()}
}

// HeadAt returns the tree head at an earlier size. It returns ErrHashes if that head is not
// consistent with the current one.
func (l *Log) HeadAt(size uint64) (proof.Head, error) {
	now := l.Head()
	t, err := proof.EdgeOf(size, l)
	h := proof.Head{Shard: l.shard, Size: size, Root: t.Root()}
	if err != nil || size == 0 || size >= now.Size {
		return h, err
	}
	path, err := tlog.ProveTree(int64(now.Size), int64(size), l)
	if err == nil && tlog.CheckTree(path, int64(now.Size), now.Root, int64(size), h.Root) != nil {
		err = fmt.Errorf("audit log: shard %d, %d records of %d: %w", l.shard, size, now.Size, ErrHashes)
	}
	return h, err
}

// Bytes returns the tree's disk usage.
func (l *Log) Bytes() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return max(l.mu.stored-l.mu.file.base, 0) * hashSize
}

// Save syncs the hashes and writes a new mark, so that a restart does not recompute them.
func (l *Log) Save() error {
	l.advance.Lock()
	defer l.advance.Unlock()
	l.mu.Lock()
	head := proof.Head{Size: l.mu.tree.Size, Root: l.mu.tree.Root()}
	m := mark{Size: head.Size, Offset: l.mu.offset, Root: fmt.Sprintf("%x", head.Root[:])}
	f := l.mu.file
	l.mu.Unlock()
	if m.Size <= l.saved.Size { // during a rebuild, keep the old mark so that it is checked
		return nil
	}
	if err := f.Sync(); err != nil {
		return fmt.Errorf("audit log: shard %d: %w", l.shard, err)
	}
	b, err := json.Marshal(m)
	if err == nil {
		err = l.fs.Replace(l.path+".tree", append(b, '\n'))
	}
	if err != nil {
		return fmt.Errorf("audit log: shard %d: %w", l.shard, err)
	}
	l.saved = m
	return nil
}

// Close saves the log and closes its file.
func (l *Log) Close() error {
	err := l.Save()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.closed = true
	return errors.Join(err, l.mu.file.Close())
}

// Remove deletes a shard's mark, hashes and index.
func Remove(fs files.FS, dir string, shard uint32) error {
	var errs []error
	for _, kind := range []string{"tree", "hashes", "index"} { // mark first: hashes without a mark are ignored
		err := fs.Remove(filepath.Join(dir, fmt.Sprintf("%04d.%s", shard, kind)))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
