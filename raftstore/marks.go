package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// The marks file stores each shard's high-water mark outside the write-ahead log. Corruption at the tail of a log can look
// like a torn write and be truncated silently. The marks detect this, so that a replica that lost a vote or entries does
// not take part in elections.
//
//	magic "QMRK", version u8, raft ID u64, n u32, n × { shard u32, term, vote, last index u64 }, CRC32C u32
//
// The file is little-endian. It lags the log by up to marksInterval. A mark is lowered before a log is deliberately
// shortened. A file that keeps its size and fits in one sector is overwritten in place, which costs the device one block
// instead of about ten. Any other is replaced by rename.
const (
	marksMagic   = "QMRK"
	marksVersion = 1
	markBytes    = 4 + 8 + 8 + 8
	sectorBytes  = 512 // a device writes this much atomically
)

// marksInterval is how far the high-water marks may trail the log.
const marksInterval = time.Second

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

type mark struct{ term, vote, last uint64 }

type marks struct {
	fs     vfs.FS
	dir    string
	raftID uint64
	mu     struct {
		sync.Mutex
		now     map[uint32]mark // durable state of each log
		written map[uint32]mark // contents of the file
		dirty   bool
	}
	file sync.Mutex // held while the file is written; taken before mu
	size int        // of the file, once this process has written it; guarded by file
}

func newMarks(fs vfs.FS, dir string, raftID uint64) *marks {
	m := &marks{fs: fs, dir: dir, raftID: raftID}
	m.mu.now, m.mu.written = map[uint32]mark{}, map[uint32]mark{}
	return m
}

// readMarks reads the marks file. A missing file is an error.
func readMarks(fs vfs.FS, dir string, raftID uint64) (*marks, error) {
	name := fs.PathJoin(dir, "marks")
	b, err := readFile(fs, name)
	if err != nil {
		return nil, err
	}
	bad := func(what string) error { return fmt.Errorf("%s: %s: %w", name, what, ErrCorrupt) }
	const head = 4 + 1 + 8 + 4
	if len(b) < head+4 || string(b[:4]) != marksMagic {
		return nil, bad("not a marks file")
	}
	body, sum := b[:len(b)-4], binary.LittleEndian.Uint32(b[len(b)-4:])
	if crcOf(body) != sum {
		return nil, bad("checksum mismatch")
	}
	if body[4] != marksVersion {
		return nil, fmt.Errorf("%s: unknown version %d", name, body[4])
	}
	if id := binary.LittleEndian.Uint64(body[5:]); id != raftID {
		return nil, fmt.Errorf("%s: written by raft ID %x, but this node is %x", name, id, raftID)
	}
	n, rest := binary.LittleEndian.Uint32(body[13:]), body[head:]
	if uint64(len(rest)) != uint64(n)*markBytes {
		return nil, bad("wrong length")
	}
	m := newMarks(fs, dir, raftID)
	for ; len(rest) > 0; rest = rest[markBytes:] {
		m.mu.now[binary.LittleEndian.Uint32(rest)] = mark{
			term: binary.LittleEndian.Uint64(rest[4:]),
			vote: binary.LittleEndian.Uint64(rest[12:]),
			last: binary.LittleEndian.Uint64(rest[20:]),
		}
	}
	for s, v := range m.mu.now {
		m.mu.written[s] = v
	}
	return m, nil
}

// check verifies at open that a log has reached its high-water mark.
func (m *marks) check(shard uint32, found mark) error {
	m.mu.Lock()
	want, ok := m.mu.now[shard]
	m.mu.Unlock()
	switch {
	case !ok:
		return nil
	case found.term < want.term:
		return fmt.Errorf("the log lost its tail: it is at term %d but had reached %d: %w", found.term, want.term, ErrCorrupt)
	case found.term == want.term && want.vote != 0 && found.vote != want.vote:
		return fmt.Errorf("the log lost its tail: it has a vote for %x in term %d but had voted for %x: %w", found.vote, found.term, want.vote, ErrCorrupt)
	case found.last < want.last:
		return fmt.Errorf("the log lost its tail: it ends at index %d but had reached %d: %w", found.last, want.last, ErrCorrupt)
	}
	return nil
}

// shards returns the shards that have a mark.
func (m *marks) shards() []uint32 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.mu.now))
}

// term returns the highest recorded term of a shard.
func (m *marks) term(shard uint32) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.now[shard].term
}

// raise records a shard's durable state. The file is normally written later. After a jump of
// termRaise it is written immediately, so that a replica that later loses its log tail can still
// choose a term above all that it has seen.
func (m *marks) raise(shard uint32, v mark) error {
	m.mu.Lock()
	m.mu.now[shard] = v
	m.mu.dirty = true
	raised := v.term >= m.mu.written[shard].term+termRaise
	m.mu.Unlock()
	if raised {
		return m.flush()
	}
	return nil
}

// lower reduces the mark on disk to at most last. Call it before shortening the log.
func (m *marks) lower(shard uint32, last uint64) error {
	m.file.Lock()
	defer m.file.Unlock()
	m.mu.Lock()
	v := m.mu.now[shard]
	v.last = min(v.last, last)
	m.mu.now[shard] = v
	needed := m.mu.written[shard].last > last
	m.mu.Unlock()
	if !needed {
		return nil
	}
	return m.write()
}

// forget removes the mark of a replica that is about to be dropped.
func (m *marks) forget(shard uint32) error {
	m.file.Lock()
	defer m.file.Unlock()
	m.mu.Lock()
	delete(m.mu.now, shard)
	m.mu.Unlock()
	return m.write()
}

// flush writes the file if something changed.
func (m *marks) flush() error {
	m.file.Lock()
	defer m.file.Unlock()
	m.mu.Lock()
	dirty := m.mu.dirty
	m.mu.Unlock()
	if !dirty {
		return nil
	}
	return m.write()
}

func (m *marks) write() error {
	m.mu.Lock()
	b := append([]byte(marksMagic), marksVersion)
	b = binary.LittleEndian.AppendUint64(b, m.raftID)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(m.mu.now)))
	shards := make([]uint32, 0, len(m.mu.now))
	for s := range m.mu.now {
		shards = append(shards, s)
	}
	slices.Sort(shards)
	written := make(map[uint32]mark, len(shards))
	for _, s := range shards {
		v := m.mu.now[s]
		written[s] = v
		b = binary.LittleEndian.AppendUint32(b, s)
		b = append(b, u64s(v.term, v.vote, v.last)...)
	}
	m.mu.dirty = false
	m.mu.Unlock()
	b = binary.LittleEndian.AppendUint32(b, crcOf(b))
	store := replaceFile
	if len(b) == m.size && len(b) <= sectorBytes {
		store = overwriteFile
	}
	m.size = 0
	if err := store(m.fs, m.dir, "marks", b); err != nil {
		return err
	}
	m.size = len(b)
	m.mu.Lock()
	m.mu.written = written
	m.mu.Unlock()
	return nil
}

func crcOf(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

func readFile(fs vfs.FS, name string) ([]byte, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// replaceFile atomically and durably replaces dir/name.
func replaceFile(fs vfs.FS, dir, name string, content []byte) error {
	tmp := fs.PathJoin(dir, name+".new")
	f, err := fs.Create(tmp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := fs.Rename(tmp, fs.PathJoin(dir, name)); err != nil {
		return err
	}
	return syncDir(fs, dir)
}

// overwriteFile durably overwrites dir/name, which must have the size of content.
func overwriteFile(fs vfs.FS, dir, name string, content []byte) error {
	f, err := fs.OpenReadWrite(fs.PathJoin(dir, name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(content, 0); err == nil {
		err = f.SyncData()
	}
	return errors.Join(err, f.Close())
}

func syncDir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
