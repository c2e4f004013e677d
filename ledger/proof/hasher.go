package proof

import (
	"crypto/sha256"

	"golang.org/x/mod/sumdb/tlog"
)

// Hasher holds the buffer that a [Tree] reuses to hash records. It is not safe for concurrent use.
type Hasher struct {
	message []byte
}

// NewHasher returns a Hasher.
func NewHasher() *Hasher { return new(Hasher) }

// leaf appends a record's leaf hash to dst.
func (h *Hasher) leaf(dst, body []byte) []byte {
	h.message = append(append(h.message[:0], 0), body...)
	sum := sha256.Sum256(h.message)
	return append(dst, sum[:]...)
}

// node appends the parent hash of two subtree hashes to dst.
func (h *Hasher) node(dst, left, right []byte) []byte {
	sum := tlog.NodeHash(tlog.Hash(left), tlog.Hash(right))
	return append(dst, sum[:]...)
}
