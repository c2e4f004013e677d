package wire

import (
	"crypto/sha256"
	"encoding/binary"
)

const (
	RecordVersion1  = 1
	RecordVersion2  = 2
	RecordFixedSize = 49

	MaxEvidenceBytes = 2 << 10 // of Record.Evidence
)

const HashSize = sha256.Size

// Canonical bytes of a version 2 record. Numbers and text are encoded as in wire.go. The
// first 49 bytes are as in version 1, with the version byte set to 2. They are followed by:
//
//	verb  text, never empty in a record that a shard wrote
//	mask  number: a bit set of the fields that follow, lowest bit first
//	 0 epoch, 1 attempt        numbers          12 request, 13 result, 14 params digest   32 bytes each
//	 2 assigned, 3 started     signed numbers   15 parent, 16 verify, 17 rollback task    16 bytes each
//	 4 fleet, 5 capability     text             18 classification                         text
//	 6 agent, 7 actor          text             19 regulations    a count, then that many texts
//	 8 approver, 9 session     text             20 pack, 21 evidence, 22 detail           text
//	10 stolen from             text
//	11 loads                   two numbers: FromLoad and ToLoad, in thousandths
//	23 token, 24 object, 25 old, 26 new   text  27 provenance   byte string; all since ledger format 4
//	28 origin   16 bytes; since ledger format 4; task.Lookup needs it to be the last field
//
// Zero and empty fields are omitted, so each record has exactly one encoding. The journal
// stores no chain hash for these records; the shard's Merkle tree authenticates them.
const (
	MaskEpoch = 1 << iota
	MaskAttempt
	MaskAssigned
	MaskStarted
	MaskFleet
	MaskCapability
	MaskAgent
	MaskActor
	MaskApprover
	MaskSession
	MaskStolenFrom
	MaskLoads
	MaskRequest
	MaskResult
	MaskParams
	MaskParent
	MaskVerify
	MaskRollback
	MaskClassification
	MaskRegulations
	MaskPack
	MaskEvidence
	MaskDetail
	MaskToken
	MaskObject
	MaskOld
	MaskNew
	MaskProvenance
	MaskOrigin
	MaskEnd
)

// Size limits for a record's text fields. Longer text is truncated on write and rejected on read.
const (
	MaxCapabilityBytes     = 2*MaxNameBytes + 1 // action:target
	MaxClassificationBytes = 128
	MaxRegulations         = 16
	MaxRegulationBytes     = 128
	MaxPackBytes           = 256
	MaxValueBytes          = 16 << 10 // of each of Old, New and Provenance
	// MaxRecordBytes is the maximum size of a record before ledger format 4. It sums the 49-byte header, the
	// verb and 6 names of 1 KiB, the capability, 7 varints, 3 digests, 3 task IDs, the
	// classification, 16 regulations, the pack, evidence and detail. Each text adds a length prefix
	// of up to 3 bytes.
	MaxRecordBytes = 49 + 7*MaxNameBytes + MaxCapabilityBytes + 7*10 + 3*32 + 3*16 + MaxClassificationBytes +
		MaxRegulations*(MaxRegulationBytes+3) + MaxPackBytes + MaxEvidenceBytes + 2*MaxDetailBytes + 13*3 + 1
	// MaxFormat4RecordBytes adds the five texts and the task ID of ledger format 4.
	MaxFormat4RecordBytes = MaxRecordBytes + 16 + 2*MaxNameBytes + 3*MaxValueBytes + 5*3
)

func Zigzag(v int64) uint64 { return uint64(v<<1) ^ uint64(v>>63) }

// RunningSum returns the head hash after a version 2 record. It is an 8-byte checksum for comparing
// replicas and is not tamper-proof. Tamper evidence comes from the Merkle tree, which is hashed
// outside Apply because SHA-256 would take a fifth of the time in BenchmarkLifecycle.
func RunningSum(prev *[HashSize]byte, body []byte) (sum [HashSize]byte) {
	binary.BigEndian.PutUint64(sum[:], HashBytes(binary.BigEndian.Uint64(prev[:]), body))
	return sum
}

// ProvenanceLists is the number of string lists in an encoded provenance.
const ProvenanceLists = 5

// ReadResultClass reads the part of an encoded provenance that follows its classes.
func ReadResultClass(r *Reader) string {
	if len(r.Rest()) <= taskIDBytes {
		return ""
	}
	r.At += taskIDBytes
	return r.Str()
}
