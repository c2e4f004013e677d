package proof

import (
	"crypto/sha256"
	"encoding"
	"encoding/binary"
	"hash"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/quorate/quorate/ledger"
)

// Hasher computes Merkle tree hashes in bulk. It takes about 340 ns per record, including inner
// nodes, compared with 440 ns for [Leaf] and tlog.NodeHash. It pads each message itself and reads
// the hash from the marshaled SHA-256 state, which skips finalization.
//
// Package sha256 does not guarantee the layout of that state. NewHasher therefore runs a self-test
// and falls back to sha256.Sum256 if it fails. Verifiers do not use Hasher. It is not safe for
// concurrent use.
type Hasher struct {
	digest digest // nil: the self-test failed
	state  []byte
	record [512]byte // leaf prefix 0x00, record, padding
	pair   [2 * sha256.BlockSize]byte
}

type digest interface {
	hash.Hash
	encoding.BinaryAppender
}

const (
	stateHash  = 4     // offset of the hash in the marshaled state
	paddingMin = 1 + 8 // the 0x80 marker and the length
	pairBytes  = 1 + 2*tlog.HashSize
)

// NewHasher returns a Hasher.
func NewHasher() *Hasher {
	h := &Hasher{state: make([]byte, 0, 128)}
	h.pair[0] = 1
	pad(h.pair[:], pairBytes)
	if d, ok := sha256.New().(digest); ok {
		h.digest = d
		if tlog.Hash(h.node(nil, EmptyRoot[:], EmptyRoot[:])) != tlog.NodeHash(EmptyRoot, EmptyRoot) {
			h.digest = nil
		}
	}
	return h
}

// pad adds SHA-256 padding to the n-byte message in b and returns the padded message.
func pad(b []byte, n int) []byte {
	end := (n + paddingMin + sha256.BlockSize - 1) &^ (sha256.BlockSize - 1)
	b[n] = 0x80
	clear(b[n+1 : end-8])
	binary.BigEndian.PutUint64(b[end-8:], uint64(n)*8)
	return b[:end]
}

// leaf appends a record's leaf hash to dst.
func (h *Hasher) leaf(dst, body []byte) []byte {
	if h.digest == nil || 1+len(body)+paddingMin > len(h.record) {
		sum := ledger.LeafHash(body)
		return append(dst, sum[:]...)
	}
	return h.sum(dst, pad(h.record[:], 1+copy(h.record[1:], body)))
}

// node appends the parent hash of two subtree hashes to dst.
func (h *Hasher) node(dst, left, right []byte) []byte {
	copy(h.pair[1:], left)
	copy(h.pair[1+tlog.HashSize:], right)
	if h.digest == nil {
		sum := sha256.Sum256(h.pair[:pairBytes])
		return append(dst, sum[:]...)
	}
	return h.sum(dst, h.pair[:])
}

func (h *Hasher) sum(dst, padded []byte) []byte {
	h.digest.Reset()
	h.digest.Write(padded)
	h.state, _ = h.digest.AppendBinary(h.state[:0]) // succeeded in the self-test
	return append(dst, h.state[stateHash:stateHash+tlog.HashSize]...)
}
