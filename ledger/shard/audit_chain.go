package shard

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/quorate/quorate/ledger/internal/wire"
)

// NewChain returns the head of a shard's empty audit log.
func NewChain(shard uint32) Head {
	return Head{Hash: sha256.Sum256(binary.BigEndian.AppendUint32([]byte("quorate audit v1"), shard))}
}

// LeafHash returns the Merkle leaf hash (RFC 6962, section 2.1) of a record's canonical bytes, in
// any version.
func LeafHash(body []byte) [32]byte {
	var buf [512]byte
	return sha256.Sum256(append(append(buf[:0], 0), body...))
}

// ChainError identifies the first record that fails verification.
type ChainError struct {
	Shard  uint32
	Seq    uint64 // sequence number of the expected record
	Reason string
}

func (e *ChainError) Error() string {
	return fmt.Sprintf("ledger: shard %d record %d: %s", e.Shard, e.Seq, e.Reason)
}

// VerifyChain checks a shard's next journal record against the previous head. journal holds the
// record's canonical bytes, followed in version 1 by the chain hash. VerifyChain returns the new
// head, the decoded record and its canonical bytes, which alias journal. Any error is a
// *ChainError.
//
// Detecting a truncated log requires an independent head; see [Head.Reaches]. Detecting an altered
// version 2 record requires the Merkle tree.
func VerifyChain(shard uint32, prev Head, journal []byte) (next Head, rec *Record, body []byte, err error) {
	fail := func(format string, args ...any) (Head, *Record, []byte, error) {
		return prev, nil, nil, &ChainError{Shard: shard, Seq: prev.Seq + 1, Reason: fmt.Sprintf(format, args...)}
	}
	if len(journal) < wire.RecordFixedSize || journal[0] == wire.RecordVersion1 && len(journal) < wire.HashSize+wire.RecordFixedSize {
		return fail("truncated: %d bytes", len(journal))
	}
	var stored [wire.HashSize]byte
	if body = journal; body[0] == wire.RecordVersion1 {
		body = journal[:len(journal)-wire.HashSize]
		stored = [wire.HashSize]byte(journal[len(body):])
	}
	rec, derr := DecodeRecord(body)
	switch {
	case derr != nil:
		return fail("altered or truncated: %v", derr)
	case rec.Shard != shard:
		return fail("foreign or altered: the record belongs to shard %d", rec.Shard)
	case rec.Seq > prev.Seq+1:
		return fail("missing or altered: found record %d instead", rec.Seq)
	case rec.Seq <= prev.Seq:
		return fail("out of order or altered: found record %d instead", rec.Seq)
	}
	if body[0] != wire.RecordVersion1 {
		return Head{Seq: rec.Seq, Hash: wire.RunningSum(&prev.Hash, body)}, rec, body, nil
	}
	h := sha256.New()
	h.Write(prev.Hash[:])
	h.Write(body)
	next.Seq = rec.Seq
	if h.Sum(next.Hash[:0]); next.Hash != stored {
		return fail("altered: the chain hash does not match this record and its predecessors")
	}
	return next, rec, body, nil
}

// Reaches checks that a log verified up to h ends exactly at head.
func (h Head) Reaches(shard uint32, head Head) error {
	switch {
	case h.Seq < head.Seq:
		return &ChainError{Shard: shard, Seq: h.Seq + 1, Reason: fmt.Sprintf("missing: the log is truncated; its head is record %d", head.Seq)}
	case h.Seq > head.Seq:
		return &ChainError{Shard: shard, Seq: head.Seq + 1, Reason: "the record is past the expected head"}
	case h.Hash != head.Hash:
		return &ChainError{Shard: shard, Seq: h.Seq, Reason: "the chain hash does not match the expected head"}
	}
	return nil
}
