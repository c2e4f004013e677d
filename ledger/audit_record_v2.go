package ledger

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
)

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
//	28 origin   16 bytes; since ledger format 4; [Lookup] needs it to be the last field
//
// Zero and empty fields are omitted, so each record has exactly one encoding. The journal
// stores no chain hash for these records; the shard's Merkle tree authenticates them.
const (
	maskEpoch = 1 << iota
	maskAttempt
	maskAssigned
	maskStarted
	maskFleet
	maskCapability
	maskAgent
	maskActor
	maskApprover
	maskSession
	maskStolenFrom
	maskLoads
	maskRequest
	maskResult
	maskParams
	maskParent
	maskVerify
	maskRollback
	maskClassification
	maskRegulations
	maskPack
	maskEvidence
	maskDetail
	maskToken
	maskObject
	maskOld
	maskNew
	maskProvenance
	maskOrigin
	maskEnd
)

// Size limits for a record's text fields. Longer text is truncated on write and rejected on read.
const (
	maxCapabilityBytes     = 2*maxNameBytes + 1 // action:target
	maxClassificationBytes = 128
	maxRegulations         = 16
	maxRegulationBytes     = 128
	maxPackBytes           = 256
	maxValueBytes          = 16 << 10 // of each of Old, New and Provenance
	// MaxRecordBytes is the maximum size of a record before ledger format 4. It sums the 49-byte header, the
	// verb and 6 names of 1 KiB, the capability, 7 varints, 3 digests, 3 task IDs, the
	// classification, 16 regulations, the pack, evidence and detail. Each text adds a length prefix
	// of up to 3 bytes.
	MaxRecordBytes = 49 + 7*maxNameBytes + maxCapabilityBytes + 7*10 + 3*32 + 3*16 + maxClassificationBytes +
		maxRegulations*(maxRegulationBytes+3) + maxPackBytes + maxEvidenceBytes + 2*maxDetailBytes + 13*3 + 1
	// MaxFormat4RecordBytes adds the five texts and the task ID of ledger format 4.
	MaxFormat4RecordBytes = MaxRecordBytes + 16 + 2*maxNameBytes + 3*maxValueBytes + 5*3
)

func (r *Record) mask() (m uint64) {
	set := func(bit uint64, on bool) {
		if on {
			m |= bit
		}
	}
	set(maskEpoch, r.Epoch != 0)
	set(maskAttempt, r.Attempt != 0)
	set(maskAssigned, r.AssignedMillis != 0)
	set(maskStarted, r.StartedMillis != 0)
	set(maskFleet, r.Fleet != "")
	set(maskCapability, r.Capability != "")
	set(maskAgent, r.Agent != "")
	set(maskActor, r.Actor != "")
	set(maskApprover, r.Approver != "")
	set(maskSession, r.Session != "")
	set(maskStolenFrom, r.StolenFrom != "")
	set(maskLoads, r.FromLoad|r.ToLoad != 0)
	set(maskRequest, r.RequestDigest != [32]byte{})
	set(maskResult, r.ResultDigest != [32]byte{})
	set(maskParams, r.ParamsDigest != [32]byte{})
	set(maskParent, !r.Parent.IsZero())
	set(maskVerify, !r.VerifyTask.IsZero())
	set(maskRollback, !r.RollbackTask.IsZero())
	set(maskClassification, r.Classification != "")
	set(maskRegulations, len(r.Regulations) > 0)
	set(maskPack, r.Pack != "")
	set(maskEvidence, r.Evidence != "")
	set(maskDetail, r.Detail != "")
	set(maskToken, r.Token != "")
	set(maskObject, r.Object != "")
	set(maskOld, r.Old != "")
	set(maskNew, r.New != "")
	set(maskProvenance, r.Provenance != "")
	set(maskOrigin, !r.Origin.IsZero())
	return m
}

// Append appends the record's canonical bytes in version 2.
func (r *Record) Append(dst []byte) []byte {
	m := r.mask()
	dst = appendUint(appendString(r.appendFixed(dst, recordVersion2), r.Verb), m)
	for _, f := range [...]struct {
		bit uint64
		v   uint64
	}{{maskEpoch, r.Epoch}, {maskAttempt, uint64(r.Attempt)}, {maskAssigned, zigzag(r.AssignedMillis)}, {maskStarted, zigzag(r.StartedMillis)}} {
		if m&f.bit != 0 {
			dst = appendUint(dst, f.v)
		}
	}
	for i, s := range [...]string{r.Fleet, r.Capability, r.Agent, r.Actor, r.Approver, r.Session, r.StolenFrom} {
		if m&(maskFleet<<i) != 0 {
			dst = appendString(dst, s)
		}
	}
	if m&maskLoads != 0 {
		dst = appendUint(appendUint(dst, uint64(r.FromLoad)), uint64(r.ToLoad))
	}
	for i, h := range [...]*[32]byte{&r.RequestDigest, &r.ResultDigest, &r.ParamsDigest} {
		if m&(maskRequest<<i) != 0 {
			dst = append(dst, h[:]...)
		}
	}
	for i, id := range [...]*TaskID{&r.Parent, &r.VerifyTask, &r.RollbackTask} {
		if m&(maskParent<<i) != 0 {
			dst = append(dst, id[:]...)
		}
	}
	if m&maskClassification != 0 {
		dst = appendString(dst, r.Classification)
	}
	if m&maskRegulations != 0 {
		dst = appendUint(dst, uint64(len(r.Regulations)))
		for _, s := range r.Regulations {
			dst = appendString(dst, s)
		}
	}
	for i, s := range [...]string{r.Pack, r.Evidence, r.Detail, r.Token, r.Object, r.Old, r.New, r.Provenance} {
		if m&(maskPack<<i) != 0 {
			dst = appendString(dst, s)
		}
	}
	if m&maskOrigin != 0 {
		dst = append(dst, r.Origin[:]...)
	}
	return dst
}

func zigzag(v int64) uint64 { return uint64(v<<1) ^ uint64(v>>63) }

func (r *Record) readV2(in *reader) {
	r.Verb = in.bounded(maxNameBytes)
	m := in.uint()
	if m >= maskEnd {
		in.fail("the mask has unknown fields")
		return
	}
	if m&maskEpoch != 0 {
		r.Epoch = in.uint()
	}
	if m&maskAttempt != 0 {
		r.Attempt = in.uint32()
	}
	if m&maskAssigned != 0 {
		r.AssignedMillis = in.int()
	}
	if m&maskStarted != 0 {
		r.StartedMillis = in.int()
	}
	for i, s := range [...]*string{&r.Fleet, &r.Capability, &r.Agent, &r.Actor, &r.Approver, &r.Session, &r.StolenFrom} {
		if m&(maskFleet<<i) != 0 {
			limit := maxNameBytes
			if s == &r.Capability {
				limit = maxCapabilityBytes
			}
			*s = in.bounded(limit)
		}
	}
	if m&maskLoads != 0 {
		r.FromLoad, r.ToLoad = in.uint32(), in.uint32()
	}
	for i, h := range [...]*[32]byte{&r.RequestDigest, &r.ResultDigest, &r.ParamsDigest} {
		if m&(maskRequest<<i) != 0 {
			in.fixed(h[:])
		}
	}
	for i, id := range [...]*TaskID{&r.Parent, &r.VerifyTask, &r.RollbackTask} {
		if m&(maskParent<<i) != 0 {
			in.fixed(id[:])
		}
	}
	if m&maskClassification != 0 {
		r.Classification = in.bounded(maxClassificationBytes)
	}
	if m&maskRegulations != 0 {
		r.Regulations = in.regulations()
	}
	for i, s := range [...]*string{&r.Pack, &r.Evidence, &r.Detail, &r.Token, &r.Object, &r.Old, &r.New, &r.Provenance} {
		if m&(maskPack<<i) != 0 {
			*s = in.bounded([...]int{maxPackBytes, maxEvidenceBytes, 2 * maxDetailBytes, maxNameBytes, maxNameBytes, maxValueBytes, maxValueBytes, maxValueBytes}[i])
		}
	}
	if m&maskOrigin != 0 {
		in.fixed(r.Origin[:])
	}
	if in.err == nil && r.mask() != m {
		in.fail("a field is marked present but is empty")
	}
}

// bounded reads a string of at most limit bytes.
func (r *reader) bounded(limit int) string {
	v := r.view()
	if len(v) > limit {
		r.fail("text too long")
		return ""
	}
	if r.names != nil {
		return r.names.intern(v)
	}
	return string(v)
}

func (r *reader) regulations() []string {
	n := r.count(1)
	if n > maxRegulations {
		r.fail("too many regulations")
		return nil
	}
	list := make([]string, n)
	for i := range list {
		list[i] = r.bounded(maxRegulationBytes)
	}
	return list
}

// bound truncates the record's fields to their limits and redacts secrets in its free text.
func (r *Record) bound() {
	for _, s := range [...]*string{&r.Verb, &r.Token, &r.Object, &r.Fleet, &r.Agent, &r.Actor, &r.Approver, &r.Session, &r.StolenFrom} {
		if len(*s) > maxNameBytes {
			*s = cut(*s, maxNameBytes)
		}
	}
	r.Capability = cut(r.Capability, maxCapabilityBytes)
	r.Classification = cut(r.Classification, maxClassificationBytes)
	r.Pack = cut(r.Pack, maxPackBytes)
	r.Provenance = r.Provenance[:min(len(r.Provenance), maxValueBytes)]
	if r.Object != "" {
		r.Old, r.New = cut(Redact(r.Old), maxValueBytes), cut(Redact(r.New), maxValueBytes)
	}
	if r.Evidence != "" {
		r.Evidence = cut(Redact(r.Evidence), maxEvidenceBytes)
	}
	if r.Detail != "" {
		r.Detail = cut(Redact(r.Detail), 2*maxDetailBytes)
	}
	if len(r.Regulations) > maxRegulations {
		r.Regulations = r.Regulations[:maxRegulations]
	}
	for i, s := range r.Regulations {
		if len(s) > maxRegulationBytes {
			r.Regulations = append([]string(nil), r.Regulations...) // copy: the caller owns the slice
			r.Regulations[i] = cut(s, maxRegulationBytes)
		}
	}
}

// relate copies the task's session, parent and transaction fields into r. It decodes the spec only
// if the task has a session or a parent.
func (t *Tasks) relate(e *entry, r *Record) {
	if x := e.x; x != nil {
		r.VerifyTask, r.RollbackTask = x.Verify, x.Rollback
		r.Classification, r.Regulations, r.Pack = x.Terms.Classification, x.Terms.Regulations, x.Terms.Pack
	}
	creates := r.From == 0 && (r.Verb == VerbSubmit || r.Verb == VerbDeclare)
	if e.flags&flagRelated == 0 && !creates {
		return
	}
	var v specView
	in := newReader(e.spec)
	v.read(&in)
	r.Session, r.Parent = t.names.intern(v.session), v.parent
	if token, _ := splitProvenance(v.provenance); creates {
		r.Token, r.Origin = t.names.intern(token), t.originOf(e, &v)
		if v.inherits() {
			r.Provenance = string(v.provenance)
		}
	}
}

// related returns flagRelated if the spec has a session or a parent.
func (v *specView) related() entryFlags {
	_, ancestors := splitProvenance(v.provenance)
	if len(v.session) > 0 || !v.parent.IsZero() || len(ancestors) > 0 {
		return flagRelated
	}
	return 0
}

// errorDetail returns the record detail for a failed attempt's error. The agent's text may contain
// sensitive data, so a version 2 record holds only its digest. The text is stored with the task,
// where it can be erased.
func (t *Tasks) errorDetail(text string) string {
	switch {
	case t.journal.format == recordVersion1:
		return cut(text, maxDetailBytes)
	case text == "":
		return ""
	}
	h := sha256.Sum256([]byte(text))
	return "error sha256:" + hex.EncodeToString(h[:])
}

// Most audit records are submissions and completions of plain tasks. The functions below encode
// those two records directly, at a third of the cost of building a [Record]. The bytes are
// identical to those from [Record.Append].

// plain reports whether a task's records can use the fast path, which needs only the entry and the
// command.
func (t *Tasks) plain(e *entry) bool {
	return e.x == nil && e.flags&flagRelated == 0 && t.journal.format == recordVersion2 && t.origin.IsZero()
}

// recordSubmit records the submission of a plain task.
func (t *Tasks) recordSubmit(e *entry, v *specView) {
	by, mask := v.by, uint64(maskFleet|maskCapability)
	token, _ := splitProvenance(v.provenance)
	if len(token) > 0 {
		mask |= maskToken
	}
	if v.inherits() {
		mask |= maskProvenance
	}
	if len(by) > 0 {
		mask |= maskActor
	}
	if e.request != [32]byte{} {
		mask |= maskRequest
	}
	b := t.plainHead(e, 0, VerbSubmit, mask)
	b = append(b, e.class.text...)
	if len(by) > 0 {
		b = appendBytes(b, by)
	}
	if e.request != [32]byte{} {
		b = append(b, e.request[:]...)
	}
	if len(token) > 0 {
		b = appendBytes(b, token)
	}
	if v.inherits() {
		b = appendBytes(b, v.provenance)
	}
	t.journal.chain(b)
}

// recordComplete records the completion of a plain task.
func (t *Tasks) recordComplete(e *entry, from State, c *Complete) {
	mask := uint64(maskFleet | maskCapability | maskAgent)
	numbers := [...]uint64{c.Epoch, uint64(e.attempts), zigzag(c.AssignedMillis), zigzag(c.StartedMillis)}
	for i, v := range numbers {
		if v != 0 {
			mask |= maskEpoch << i
		}
	}
	stolen := cut(c.StolenFrom, maxNameBytes)
	if c.Node != "" {
		mask |= maskActor
	}
	if stolen != "" {
		mask |= maskStolenFrom
	}
	if len(c.Result) > 0 {
		mask |= maskResult
	}
	b := t.plainHead(e, from, VerbComplete, mask)
	for _, v := range numbers {
		if v != 0 {
			b = appendUint(b, v)
		}
	}
	b = append(b, e.class.text...)
	b = appendString(b, c.Agent)
	if c.Node != "" {
		b = appendString(b, c.Node)
	}
	if stolen != "" {
		b = appendString(b, stolen)
	}
	if len(c.Result) > 0 {
		h := digest(c.Result)
		b = append(b, h[:]...)
	}
	t.journal.chain(b)
}

// plainHead encodes the next record's header into the journal's buffer.
func (t *Tasks) plainHead(e *entry, from State, verb string, mask uint64) []byte {
	j := &t.journal
	j.head.Seq++
	b := append(j.buf[:0], recordVersion2)
	b = binary.BigEndian.AppendUint32(b, j.shard)
	b = binary.BigEndian.AppendUint64(b, j.head.Seq)
	b = binary.BigEndian.AppendUint64(b, t.index)
	b = binary.BigEndian.AppendUint64(b, uint64(t.now))
	b = append(b, e.id[:]...)
	b = append(b, uint8(e.guarantee), uint8(from), uint8(e.state), uint8(OK), uint8(len(verb)))
	return appendUint(append(b, verb...), mask)
}
