package merkle

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"
	"slices"
	"sync"

	"github.com/quorate/quorate/node/internal/files"
)

// BlockRecords is the number of records in an index block. A search scans the records after the
// last block sequentially, so it scans at most this many.
const BlockRecords = 4096

// Index finds the records of one shard by term. For each block, an in-memory Bloom filter tells
// whether a term may be present, and the body on disk locates the records. The index is written one
// block at a time, lags the journal and can be rebuilt from it. [Log.Advance] feeds it records as
// it hashes them, and [Index.Advance] reads any that were missed.
//
// The file is a sequence of blocks, about 31 KB each or 8 bytes per record. Integers are
// little-endian. Each block has three parts:
//   - Prefix: head length with the top two bits set, body length, CRC32C of the head, CRC32C of the
//     body (u32 each).
//   - Head: first sequence number, journal start and end offsets (u64 each); minimum and maximum
//     time (i64 each); number of filter words (u32); the filter.
//   - Body: each record's journal offset relative to the first (u32); the low 16 bits of each
//     record's task hash (u16); the number of kinds (u32); for each kind, its term count (u8) and
//     terms (u64); runs of records as kind and count (uvarint).
//
// A file of another version is rebuilt.
type Index struct {
	shard   uint32
	journal Journal
	path    string
	build   sync.Mutex   // held by Index.Advance and Log.Advance
	next    blockBuilder // guarded by build; next.first is 0 until the block is started
	mu      struct {
		sync.RWMutex
		file   files.File
		size   int64
		blocks []block
		first  uint64 // first record to index while there are no blocks
		offset int64  // journal offset of that record
	}
	fs    files.FS
	floor int64 // last journal floor seen; guarded by build
}

// ErrIndex means that an index file is damaged. Call [Index.Renew] to rebuild it.
var ErrIndex = errors.New("the index is damaged")

// OpenIndex opens a shard's index in dir. A final block truncated by a crash is rebuilt.
func OpenIndex(fs files.FS, dir string, shard uint32, j Journal) (*Index, error) {
	x := &Index{shard: shard, journal: j, fs: fs, path: filepath.Join(dir, fmt.Sprintf("%04d.index", shard))}
	f, err := fs.OpenReadWrite(x.path)
	if err != nil {
		return nil, fmt.Errorf("audit log: index: %w", err)
	}
	x.mu.file, x.mu.first = f, 1
	if err := errors.Join(x.load(), x.syncFloor()); err != nil {
		f.Close()
		return nil, fmt.Errorf("audit log: %s: %w", x.path, err)
	}
	return x, nil
}

func (x *Index) load() error {
	size, err := x.mu.file.Size()
	if err != nil {
		return err
	}
	for x.mu.size < size {
		var p [blockPrefix]byte
		if _, err := x.mu.file.ReadAt(p[:], x.mu.size); err != nil {
			break // truncated
		}
		head, body := int64(binary.LittleEndian.Uint32(p[:]))-blockVersion, int64(binary.LittleEndian.Uint32(p[4:]))
		end := x.mu.size + blockPrefix + head + body
		if head < blockHeadBytes || head+body > maxBlockBytes || end > size {
			break
		}
		b := make([]byte, head)
		if _, err := x.mu.file.ReadAt(b, x.mu.size+blockPrefix); err != nil {
			return err
		}
		if crc32.Checksum(b, castagnoli) != binary.LittleEndian.Uint32(p[8:]) {
			break
		}
		k := block{at: x.mu.size + blockPrefix + head, length: uint32(body), sum: binary.LittleEndian.Uint32(p[12:])}
		k.readHead(b)
		if end == size { // only the last block can be partly written
			if _, err := x.body(&k); err != nil {
				break
			}
		}
		x.mu.blocks = append(x.mu.blocks, k)
		x.mu.size = end
	}
	return x.mu.file.Truncate(x.mu.size) // Advance rebuilds the rest
}

// body reads and checks a block's body.
func (x *Index) body(k *block) ([]byte, error) {
	b := make([]byte, k.length)
	if _, err := x.mu.file.ReadAt(b, k.at); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if crc32.Checksum(b, castagnoli) != k.sum {
		return nil, fmt.Errorf("block of record %d: %w", k.first, ErrIndex)
	}
	return b, nil
}

// lacksTask reports whether a block's task hashes prove that its filter gave a false positive. They are a small part
// of a body that has many sessions.
func (x *Index) lacksTask(k *block, terms []Term, hashes []byte) bool {
	i := slices.IndexFunc(terms, func(t Term) bool { return t&termOfTask != 0 })
	if i < 0 {
		return false
	}
	if _, err := x.mu.file.ReadAt(hashes, k.at+tasksStart); err != nil || crc32.Checksum(hashes, castagnoli) != k.tasksSum.Load() {
		return false // reading the body reports any damage
	}
	for at := 0; at < len(hashes); at += 2 {
		if binary.LittleEndian.Uint16(hashes[at:]) == uint16(terms[i]) {
			return false
		}
	}
	return true
}

// Advance indexes the records that the index lacks, up to the given sequence number or the end of the current
// block. It returns true if more records may remain.
func (x *Index) Advance(size uint64) (more bool, err error) {
	x.build.Lock()
	defer x.build.Unlock()
	if err := x.syncFloor(); err != nil {
		return false, fmt.Errorf("audit log: index of shard %d: %w", x.shard, err)
	}
	u := x.unfinished()
	seq, blocks := u.first+uint64(u.n), len(x.mu.blocks)
	if seq > size {
		return false, nil
	}
	var bad error
	err = x.journal.Read(u.end, func(_, next int64, b []byte) bool {
		bad = x.take(seq, next, b)
		seq++
		return bad == nil && seq <= size && len(x.mu.blocks) == blocks
	})
	if err = errors.Join(err, bad); err != nil {
		return false, fmt.Errorf("audit log: index of shard %d: %w", x.shard, err)
	}
	return len(x.mu.blocks) > blocks, nil // false if the journal has ended or is being replayed
}

// unfinished returns the block that receives the next record.
func (x *Index) unfinished() *blockBuilder {
	if x.next.first == 0 {
		x.next.begin(x.Next())
	}
	return &x.next
}

// take indexes a record if it is the next one expected. The caller must hold x.build.
func (x *Index) take(seq uint64, next int64, record []byte) error {
	u := x.unfinished()
	if seq != u.first+uint64(u.n) {
		return nil
	}
	if err := u.add(next, record); err != nil {
		return err
	}
	if u.n < BlockRecords {
		return nil
	}
	b, body := u.file()
	k := u.block
	u.first = 0 // reset even if the write fails, so that the block is rebuilt
	x.mu.Lock()
	defer x.mu.Unlock()
	if _, err := x.mu.file.WriteAt(b, x.mu.size); err != nil {
		return err
	}
	k.at = x.mu.size + int64(body)
	x.mu.size += int64(len(b))
	x.mu.blocks = append(x.mu.blocks, k)
	return nil
}

// Next returns the sequence number and journal offset of the first record that is not in a block.
func (x *Index) Next() (seq uint64, offset int64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.nextLocked()
}

func (x *Index) nextLocked() (seq uint64, offset int64) {
	if n := len(x.mu.blocks); n > 0 {
		k := &x.mu.blocks[n-1]
		return k.first + BlockRecords, k.end
	}
	return x.mu.first, x.mu.offset
}

// Bytes returns the index's disk and memory usage.
func (x *Index) Bytes() (disk, memory int64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for i := range x.mu.blocks {
		memory += int64(8*len(x.mu.blocks[i].filter)) + 96
	}
	return x.mu.size, memory
}

// Close closes the file without syncing it. Lost blocks are rebuilt after the next open.
func (x *Index) Close() error { return x.mu.file.Close() }

// Find calls fn with the sequence number and journal offset of each candidate record, until fn returns false.
// A candidate has a sequence number of at least from, may match all terms, and may have a timestamp in the
// range [oldest, newest]. fn must not call methods of x.
//
// Find calls goOn before reading each block. If goOn returns false, Find returns the sequence number to
// resume from. If the search completes, Find returns the position of the first unindexed record. Do not get
// that position from [Index.Next] instead, which could skip a block added in the meantime.
func (x *Index) Find(from uint64, terms []Term, oldest, newest int64, goOn func() bool, fn func(seq uint64, offset int64) bool) (next uint64, offset int64, err error) {
	x.mu.RLock() // held during block reads, because trimming replaces the file
	defer x.mu.RUnlock()
	blocks, scratch := x.mu.blocks, make([]byte, tasksEnd-tasksStart)
	i := 0
	if len(blocks) > 0 && from > blocks[0].first {
		i = int((from - blocks[0].first) / BlockRecords)
	}
	for ; i < len(blocks); i++ {
		k := &blocks[i]
		if k.newest < oldest || k.oldest > newest || slices.ContainsFunc(terms, func(t Term) bool { return !k.mayHave(t) }) {
			continue
		}
		if !goOn() {
			return max(k.first, from), 0, nil // the search may have started inside this block
		}
		if x.lacksTask(k, terms, scratch) {
			continue
		}
		b, err := x.body(k)
		if err != nil {
			return 0, 0, fmt.Errorf("audit log: index of shard %d: %w", x.shard, err)
		}
		k.tasksSum.Store(crc32.Checksum(b[tasksStart:tasksEnd], castagnoli))
		if k.find(b, from, terms, fn) {
			return 0, 0, nil
		}
	}
	next, offset = x.nextLocked()
	return next, offset, nil
}
