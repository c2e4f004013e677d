package trail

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

// BlockRecords is how many records a block of the index covers. What is
// newer than the last block is found by reading it: up to as many records.
const BlockRecords = 4096

// Index finds the records of one shard by term, block by block: for each
// block a Bloom filter in memory says whether a term is in it, and the block's
// body on disk says where. It is written a block at a time, behind the
// journal, and can be made again from it: [Log.Advance] hands it the records
// that it hashes, so that they are read once, and [Index.Advance] reads what
// that left out.
//
// File: blocks, each: length of head u32 with the two highest bits set, of body
// u32, CRC32C of head, of body u32, head, body; little-endian. Head: first
// record u64, offset of it in the journal and behind the last one u64, least
// and greatest time i64, words of the filter u32, filter. Body: offset of each
// record in the journal, from the first one's, u32; low 16 bits of the hash of each one's
// task u16; count of kinds u32, for each how many terms it has u8 and their
// hashes u64; runs of records of one kind: which, how many (uvarint). A file
// of another version is made anew.
//
// Posting lists for each term, sorted, took 90 KB a block and 22 bytes a
// record; this takes 31 KB and 8.
type Index struct {
	shard   uint32
	journal Journal
	path    string
	build   sync.Mutex // held by Advance, and by that of the log
	next    building   // likewise; first is 0 before it has a record
	mu      struct {
		sync.RWMutex
		file   files.File
		size   int64
		blocks []block
		first  uint64 // record that an index without a block begins at,
		offset int64  // and where that starts
	}
	fs    files.FS
	floor int64 // of the journal, as far as it was seen; under build
}

// ErrIndex says that an index file is damaged: [Index.Renew] has it made anew.
var ErrIndex = errors.New("the index is damaged")

// OpenIndex opens a shard's index below dir. A last block that a crash cut is
// written again.
func OpenIndex(fs files.FS, dir string, shard uint32, j Journal) (*Index, error) {
	x := &Index{shard: shard, journal: j, fs: fs, path: filepath.Join(dir, fmt.Sprintf("%04d.index", shard))}
	f, err := fs.OpenReadWrite(x.path)
	if err != nil {
		return nil, fmt.Errorf("trail: index: %w", err)
	}
	x.mu.file, x.mu.first = f, 1
	if err := errors.Join(x.load(), x.found()); err != nil {
		f.Close()
		return nil, fmt.Errorf("trail: %s: %w", x.path, err)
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
			break // cut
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
		if end == size { // only the last can be half there
			if _, err := x.body(&k); err != nil {
				break
			}
		}
		x.mu.blocks = append(x.mu.blocks, k)
		x.mu.size = end
	}
	return x.mu.file.Truncate(x.mu.size) // what follows is made again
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

// Advance indexes what a log of size records has and the index lacks, up to
// the end of a block; true means that there may be more.
func (x *Index) Advance(size uint64) (more bool, err error) {
	x.build.Lock()
	defer x.build.Unlock()
	if err := x.found(); err != nil {
		return false, fmt.Errorf("trail: index of shard %d: %w", x.shard, err)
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
		return false, fmt.Errorf("trail: index of shard %d: %w", x.shard, err)
	}
	return len(x.mu.blocks) > blocks, nil // else the journal is at its end, or being replayed
}

// unfinished is the block that gets the next record.
func (x *Index) unfinished() *building {
	if x.next.first == 0 {
		x.next.begin(x.Next())
	}
	return &x.next
}

// take indexes a record if it is the next one. The caller holds build.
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
	u.first = 0 // also if it can't be written: then it is made again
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

// Next is the first record that no block has, and its offset in the journal.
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

// Bytes is what the index takes on disk, and in memory.
func (x *Index) Bytes() (disk, memory int64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for i := range x.mu.blocks {
		memory += int64(8*len(x.mu.blocks[i].filter)) + 96
	}
	return x.mu.size, memory
}

// Close closes the file; a block that was not durable is made again.
func (x *Index) Close() error { return x.mu.file.Close() }

// Find calls fn with every record, from one number on, that may have all the
// terms and be of the time from oldest to newest, and its offset in the
// journal, until fn returns false; fn must not call x. Before each block go is asked whether to
// go on; where it says no, next is where to. The records from [Index.Next]
// on are not looked at: in the end next and offset are its. Next asked afterwards may be
// beyond a block that is new since.
func (x *Index) Find(from uint64, terms []Term, oldest, newest int64, goOn func() bool, fn func(seq uint64, offset int64) bool) (next uint64, offset int64, err error) {
	x.mu.RLock() // also while blocks are read: trimming exchanges the file
	defer x.mu.RUnlock()
	blocks := x.mu.blocks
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
			return max(k.first, from), 0, nil // who asks may be within the block
		}
		b, err := x.body(k)
		if err != nil {
			return 0, 0, fmt.Errorf("trail: index of shard %d: %w", x.shard, err)
		}
		if k.find(b, from, terms, fn) {
			return 0, 0, nil
		}
	}
	next, offset = x.nextLocked()
	return next, offset, nil
}
