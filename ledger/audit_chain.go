package ledger

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
)

const hashSize = sha256.Size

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
	if len(journal) < recordFixedSize || journal[0] == recordVersion1 && len(journal) < hashSize+recordFixedSize {
		return fail("truncated: %d bytes", len(journal))
	}
	var stored [hashSize]byte
	if body = journal; body[0] == recordVersion1 {
		body = journal[:len(journal)-hashSize]
		stored = [hashSize]byte(journal[len(body):])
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
	if body[0] != recordVersion1 {
		return Head{Seq: rec.Seq, Hash: runningSum(&prev.Hash, body)}, rec, body, nil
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

// runningSum returns the head hash after a version 2 record. It is an 8-byte checksum for comparing
// replicas and is not tamper-proof. Tamper evidence comes from the Merkle tree, which is hashed
// outside Apply because SHA-256 would take a fifth of the time in BenchmarkLifecycle.
func runningSum(prev *[hashSize]byte, body []byte) (sum [hashSize]byte) {
	binary.BigEndian.PutUint64(sum[:], hashBytes(binary.BigEndian.Uint64(prev[:]), body))
	return sum
}

// journal appends records to a shard's audit log. In version 1, buf always starts with the previous
// record's hash, so a record can be hashed and written without a copy.
type journal struct {
	caller Principal // of the current Attributed command
	shard  uint32
	format uint8 // record version to write
	rules  uint8 // the shard's ledger format; see Format
	head   Head
	buf    []byte
	sink   func([]byte)
}

func newJournal(shard uint32, sink func([]byte)) journal {
	j := journal{shard: shard, sink: sink}
	j.restore(formats{recordVersion1, Format1}, NewChain(shard))
	return j
}

func (j *journal) restore(f formats, h Head) {
	j.format, j.rules, j.head = f.records, f.rules, h
	j.buf = append(j.buf[:0], h.Hash[:]...)
}

// write assigns the next sequence number to r and appends it.
func (j *journal) write(r *Record) {
	j.head.Seq++
	r.Shard, r.Seq = j.shard, j.head.Seq
	if j.format != recordVersion1 {
		if r.Token == "" && r.Actor == j.caller.Name {
			r.Token = j.caller.Token
			if creators := j.caller.Creators; len(creators) > 0 {
				r.Provenance = string((&Provenance{Creators: creators}).Encode())
			}
		}
		r.bound()
		j.chain(r.Append(j.buf[:0]))
		return
	}
	j.buf = r.appendV1(j.buf[:hashSize])
	j.head.Hash = sha256.Sum256(j.buf)
	j.buf = append(j.buf, j.head.Hash[:]...)
	j.sink(j.buf[hashSize:])
	copy(j.buf, j.head.Hash[:])
}

// chain appends a version 2 record that was encoded in j.buf.
func (j *journal) chain(body []byte) {
	j.buf = body
	j.head.Hash = runningSum(&j.head.Hash, body)
	j.sink(body)
}
