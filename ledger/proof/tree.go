package proof

import (
	"encoding/hex"
	"errors"
	"math/bits"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/quorate/quorate/ledger"
)

// Tree is the right edge of a shard's Merkle tree (RFC 6962, section 2.1): the roots of its perfect
// subtrees, largest first. This is enough to append leaves and compute the root.
type Tree struct {
	Size  uint64
	Peaks []tlog.Hash // one per set bit of Size
}

// EmptyRoot is the root of an empty tree: the SHA-256 of the empty string.
var EmptyRoot = tlog.Hash{0xe3, 0xb0, 0xc4, 0x42, 0x98, 0xfc, 0x1c, 0x14, 0x9a, 0xfb, 0xf4, 0xc8, 0x99, 0x6f, 0xb9, 0x24,
	0x27, 0xae, 0x41, 0xe4, 0x64, 0x9b, 0x93, 0x4c, 0xa4, 0x95, 0x99, 0x1b, 0x78, 0x52, 0xb8, 0x55}

// Append adds a leaf.
func (t *Tree) Append(leaf tlog.Hash) {
	for n := t.Size; n&1 == 1; n >>= 1 {
		last := len(t.Peaks) - 1
		leaf = tlog.NodeHash(t.Peaks[last], leaf)
		t.Peaks = t.Peaks[:last]
	}
	t.Peaks = append(t.Peaks, leaf)
	t.Size++
}

// AppendRecord adds a record to the tree. It appends the leaf hash and the hash of each completed
// subtree to stored, in the storage order of package tlog.
func (t *Tree) AppendRecord(stored, body []byte, h *Hasher) []byte {
	return t.appendParents(h.leaf(stored, body), h)
}

// AppendLeaf is like [Tree.AppendRecord] for a record of which only the leaf hash is known.
func (t *Tree) AppendLeaf(stored []byte, leaf tlog.Hash, h *Hasher) []byte {
	return t.appendParents(append(stored, leaf[:]...), h)
}

// appendParents adds the leaf hash at the end of stored to the tree.
func (t *Tree) appendParents(stored []byte, h *Hasher) []byte {
	for n := t.Size; n&1 == 1; n >>= 1 {
		last := len(t.Peaks) - 1
		stored = h.node(stored, t.Peaks[last][:], stored[len(stored)-tlog.HashSize:])
		t.Peaks = t.Peaks[:last]
	}
	t.Peaks = append(t.Peaks, tlog.Hash(stored[len(stored)-tlog.HashSize:]))
	t.Size++
	return stored
}

// Root returns the tree's root hash.
func (t *Tree) Root() tlog.Hash {
	if t.Size == 0 {
		return EmptyRoot
	}
	h := t.Peaks[len(t.Peaks)-1]
	for i := len(t.Peaks) - 2; i >= 0; i-- {
		h = tlog.NodeHash(t.Peaks[i], h)
	}
	return h
}

// Clone returns an independent copy of the tree.
func (t *Tree) Clone() Tree {
	return Tree{Size: t.Size, Peaks: append([]tlog.Hash(nil), t.Peaks...)}
}

// valid reports whether the number of peaks matches the size.
func (t *Tree) valid() bool { return bits.OnesCount64(t.Size) == len(t.Peaks) }

// Leaf returns a record's leaf hash; see [ledger.LeafHash].
func Leaf(body []byte) tlog.Hash { return ledger.LeafHash(body) }

// EdgeOf reads the right edge of a stored tree with the given number of records.
func EdgeOf(size uint64, r tlog.HashReader) (Tree, error) {
	t := Tree{Size: size}
	var indexes []int64
	for at, level := uint64(0), 63; level >= 0; level-- {
		if size&(1<<level) != 0 {
			indexes = append(indexes, tlog.StoredHashIndex(level, int64(at>>level)))
			at += 1 << level
		}
	}
	if len(indexes) == 0 {
		return t, nil
	}
	var err error
	if t.Peaks, err = r.ReadHashes(indexes); err != nil {
		return Tree{}, err
	}
	return t, nil
}

var errHash = errors.New("invalid hash: expected 64 lower-case hex digits")

func parseHash(s string) (h tlog.Hash, err error) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(h) || hex.EncodeToString(b) != s {
		return h, errHash
	}
	return tlog.Hash(b), nil
}
