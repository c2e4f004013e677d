package merkle

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math/bits"
	"path/filepath"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/internal/files"
)

// Floor summarizes the records trimmed from the start of a journal: their count, hashes and archive
// location. It is stored as the journal's note.
type Floor struct {
	Records uint64   `json:"records"`
	Chain   string   `json:"chain"`             // [ledger.Head] hash after the last trimmed record, in hex
	Peaks   []string `json:"peaks"`             // Merkle subtree roots in hex, largest first
	Archive string   `json:"archive,omitempty"` // file that holds the last trimmed record; "" if the records were dropped
	Node    string   `json:"node,omitempty"`    // node that holds the archive

	// Pruned is the number of records whose hashes are deleted too. Checkpoint is a signed checkpoint that covers
	// them, or "" at audit level "log".
	Pruned     uint64 `json:"pruned,omitempty"`
	Checkpoint string `json:"checkpoint,omitempty"`
}

// ErrGap means that a hash is unavailable because its records were pruned, or were trimmed
// before this node received the journal.
var ErrGap = errors.New("this node lacks that part of the Merkle tree because its journal starts later")

var errFloor = errors.New("cannot parse the summary of the records trimmed from the journal")

// NewFloor returns the Floor for the records up to head.
func NewFloor(head ledger.Head, tree proof.Tree) Floor {
	f := Floor{Records: head.Seq, Chain: hex.EncodeToString(head.Hash[:]), Peaks: []string{}}
	for _, p := range tree.Peaks {
		f.Peaks = append(f.Peaks, hex.EncodeToString(p[:]))
	}
	return f
}

// LostFloor returns the Floor for records that damage has destroyed, with the peaks from the hash file in dir.
// A missing peak gets a placeholder, so that the tree can continue, but matches no earlier checkpoint.
func LostFloor(fs files.FS, dir string, shard uint32, head ledger.Head) Floor {
	var stored *hashFile
	path := filepath.Join(dir, fmt.Sprintf("%04d.hashes", shard))
	if exists, _ := fs.Exists(path); exists {
		stored, _ = openHashFile(fs, path) // nil if it is unreadable
	}
	if stored != nil {
		defer stored.Close()
	}
	tree := proof.Tree{Size: head.Seq}
	for _, at := range peakIndexes(head.Seq) {
		var peak tlog.Hash
		if stored == nil || stored.read(peak[:], at) != nil || peak == (tlog.Hash{}) {
			peak = tlog.RecordHash([]byte("lost"))
		}
		tree.Peaks = append(tree.Peaks, peak)
	}
	f := NewFloor(head, tree)
	f.Pruned = f.Records
	return f
}

// Note returns the JSON encoding of f.
func (f *Floor) Note() []byte {
	b, err := json.Marshal(f)
	if err != nil {
		panic("audit log: floor: " + err.Error()) // plain fields always marshal
	}
	return b
}

// ReadFloor decodes a journal's note. An empty note means that the journal starts at the shard's
// first record.
func ReadFloor(shard uint32, note []byte) (f Floor, head ledger.Head, tree proof.Tree, err error) {
	if len(note) == 0 {
		return f, ledger.NewChain(shard), tree, nil
	}
	if err := json.Unmarshal(note, &f); err != nil {
		return f, head, tree, fmt.Errorf("shard %d: %w: %w", shard, errFloor, err)
	}
	head.Seq, tree.Size = f.Records, f.Records
	h, err := hex.DecodeString(f.Chain)
	if err != nil || len(h) != len(head.Hash) || len(f.Peaks) != bits.OnesCount64(f.Records) || f.Pruned > f.Records {
		return f, head, tree, fmt.Errorf("shard %d: %w", shard, errFloor)
	}
	head.Hash = [32]byte(h)
	for _, p := range f.Peaks {
		h, err := hex.DecodeString(p)
		if err != nil || len(h) != tlog.HashSize {
			return f, head, tree, fmt.Errorf("shard %d: %w", shard, errFloor)
		}
		tree.Peaks = append(tree.Peaks, tlog.Hash(h))
	}
	return f, head, tree, nil
}

// peakIndexes returns the storage indexes of the peaks of a tree of the given size.
func peakIndexes(size uint64) (list []int64) {
	for at, level := uint64(0), 63; level >= 0; level-- {
		if size&(1<<level) != 0 {
			list = append(list, tlog.StoredHashIndex(level, int64(at>>level)))
			at += 1 << level
		}
	}
	return list
}

// syncFloor handles a change of the journal's floor. If the tree already reaches the new floor, syncFloor
// checks that their roots agree. Otherwise it restarts the tree from the floor.
func (l *Log) syncFloor() error {
	start, note := l.journal.Floor()
	if start == 0 && l.mu.stored == 0 && l.mu.file.base > 0 { // a snapshot brought back the whole journal
		return l.rewriteFrom(proof.Tree{}, 0)
	}
	if start <= l.floor {
		return nil
	}
	f, _, tree, err := ReadFloor(l.shard, note)
	if err != nil {
		return err
	}
	l.mu.RLock()
	have, offset := l.mu.tree.Size, l.mu.offset
	l.mu.RUnlock()
	if have >= f.Records && offset >= start {
		own, err := l.HeadAt(f.Records)
		if err == nil && own.Root != tree.Root() {
			return fmt.Errorf("the %d records before the start of the journal: %w", f.Records, ErrAltered)
		}
		if err != nil && !errors.Is(err, ErrGap) {
			return err
		}
		l.floor = start
		_ = l.dropPruned(&f) // only frees space, and needs some; the next floor tries again
		return nil
	}
	if f.Records == l.saved.Size {
		if root := tree.Root(); hex.EncodeToString(root[:]) != l.saved.Root {
			return fmt.Errorf("record %d: %w", f.Records, ErrAltered)
		}
	}
	if err := l.storePeaks(&f, tree); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.tree, l.mu.offset = tree, start
	l.mu.stored = tlog.StoredHashCount(int64(f.Records))
	l.floor = start
	if l.saved.Size < f.Records { // the saved mark predates the floor and can no longer be checked
		l.saved = mark{}
	}
	return nil
}

// storePeaks makes the hash file continue from the floor. It keeps earlier hashes if there are any that were not pruned.
func (l *Log) storePeaks(f *Floor, tree proof.Tree) error {
	size, err := l.mu.file.Size()
	if err != nil {
		return err
	}
	if size == 0 || f.Pruned > 0 || l.mu.file.base > 0 {
		return l.rewriteFrom(tree, 0)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, at := range peakIndexes(f.Records) {
		if err := l.mu.file.write(tree.Peaks[i][:], at); err != nil {
			return err
		}
	}
	return nil
}
