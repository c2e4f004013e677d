package ledger

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/bits"
)

// Field is an indexed field of an audit record. The values are stored in index files and must not
// change.
type Field uint8

// The fields.
const (
	FieldVerb Field = iota + 1
	FieldFleet
	FieldCapability
	FieldAgent
	FieldSession
	FieldRegulation
	FieldGuarantee // the value is the Guarantee, 1 byte
	FieldTask      // the value is the TaskID, 16 bytes
	FieldAction    // the action part of the capability
	FieldOrigin    // the value is the TaskID, 16 bytes
)

// Lookup is the part of a record that an index needs.
type Lookup struct {
	Millis    int64  // record time
	Task      TaskID // zero: no task
	Origin    TaskID // see [Record]; also in Names
	CreatedIn TaskID // see [Provenance]; set only if it is not Origin; in Names as a second FieldOrigin
	Names     []byte // the other fields, encoded for [EachName]
	Same      bool   // Names is unchanged from the previous record

	level       int    // guarantee of the previous record; -1: it had no task
	numbers     int    // number of varints between the previous record's mask and its names
	verb, texts []byte // its encoded verb and mask, and its encoded names; empty verb: not cached
}

// Read extracts the indexed fields from a record's canonical bytes, overwriting Names. Consecutive
// records often share their verb, fleet and agent. Read detects this with two comparisons and skips
// decoding.
func (t *Lookup) Read(body []byte) error {
	if len(body) < recordFixedSize || body[0] != recordVersion1 && body[0] != recordVersion2 {
		return fmt.Errorf("ledger: record of %d bytes: %w", len(body), ErrMalformed)
	}
	t.Millis = int64(binary.BigEndian.Uint64(body[21:]))
	t.Task, t.Origin = TaskID(body[29:45]), TaskID{}
	t.CreatedIn = TaskID{}
	level := -1
	if t.Task != (TaskID{}) {
		level = int(body[45])
	}
	r := newReader(body)
	r.at = recordFixedSize
	if t.Same = body[0] == recordVersion2 && level == t.level && t.matchesPrevious(r); t.Same {
		return nil
	}
	t.level, t.verb = level, t.verb[:0]
	names := t.Names[:0]
	if level >= 0 {
		names = append(names, byte(FieldGuarantee), 1, byte(level))
	}
	if body[0] == recordVersion1 {
		r.skipNumbers(4)
		for _, f := range [...]Field{FieldVerb, FieldFleet, FieldCapability, FieldAgent} {
			names = appendName(names, f, r.raw())
		}
		t.Names = names
		return r.err
	}
	t.Names = t.readV2(names, &r)
	return r.err
}

// matchesPrevious reports whether the record in r has the same verb, mask and names as the previous one.
// The fields are self-delimiting, so equal bytes mean equal fields.
func (t *Lookup) matchesPrevious(r reader) bool {
	if len(t.verb) == 0 || !bytes.HasPrefix(r.rest(), t.verb) {
		return false
	}
	r.at += len(t.verb)
	r.skipNumbers(t.numbers)
	return r.err == nil && bytes.HasPrefix(r.rest(), t.texts)
}

func (t *Lookup) readV2(names []byte, r *reader) []byte {
	start := r.at
	names = appendName(names, FieldVerb, r.raw())
	m := r.uint()
	verb := r.b[start:r.at]
	t.numbers = bits.OnesCount64(m & (maskFleet - 1))
	r.skipNumbers(t.numbers)
	start = r.at
	for left := m & (maskLoads - maskFleet); left != 0; left &= left - 1 {
		v := r.raw()
		switch left & -left {
		case maskFleet:
			names = appendName(names, FieldFleet, v)
		case maskCapability:
			names = appendName(names, FieldCapability, v)
		case maskAgent:
			names = appendName(names, FieldAgent, v)
		case maskSession:
			names = appendName(names, FieldSession, v)
		}
	}
	if m&maskOrigin != 0 {
		t.Origin = TaskID(r.b[len(r.b)-len(t.Origin):])
		names = appendBytes(append(names, byte(FieldOrigin)), t.Origin[:])
		if creator := createdIn(peekProvenance(*r, m)); !creator.IsZero() && creator != t.Origin {
			t.CreatedIn = creator
			names = appendBytes(append(names, byte(FieldOrigin)), t.CreatedIn[:])
		}
	}
	if m&maskRegulations != 0 {
		skipToRegulations(r, m)
		for range r.count(1) {
			names = appendName(names, FieldRegulation, r.raw())
		}
	} else if r.err == nil && m&maskOrigin == 0 {
		t.verb, t.texts = append(t.verb, verb...), append(t.texts[:0], r.b[start:r.at]...)
	}
	return names
}

// peekProvenance returns the provenance of a record with the mask m. r is positioned after the record's names.
func peekProvenance(r reader, m uint64) []byte {
	if m&maskProvenance == 0 {
		return nil
	}
	skipToRegulations(&r, m)
	skipped := bits.OnesCount64(m & (maskProvenance - maskPack))
	if m&maskRegulations != 0 {
		skipped += r.count(1)
	}
	for range skipped {
		r.raw()
	}
	return r.view()
}

// appendName appends a field tag and its length-prefixed value, unless the value is empty.
func appendName(names []byte, f Field, v []byte) []byte {
	if len(v) <= 1 {
		return names
	}
	return append(append(names, byte(f)), v...)
}

// raw reads a string and returns it with its length prefix.
func (r *reader) raw() []byte {
	from := r.at
	r.view()
	return r.b[from:r.at]
}

func (r *reader) skipNumbers(n int) {
	at := r.at
	for ; n > 0 && at < len(r.b); at++ {
		if r.b[at] < 0x80 {
			n--
		}
	}
	if r.at = at; n > 0 {
		r.fail("truncated")
	}
}

// EachName calls fn for each field encoded in [Lookup].Names. The values alias names.
func EachName(names []byte, fn func(f Field, value []byte)) {
	r := newReader(names)
	for r.at < len(r.b) {
		f := Field(r.u8())
		v := r.view()
		if fn(f, v); f != FieldCapability {
			continue
		}
		for i, c := range v {
			if c == ':' {
				fn(FieldAction, v[:i])
				break
			}
		}
	}
}

// skipToRegulations skips the fields between the names and the regulations.
func skipToRegulations(r *reader, m uint64) {
	if m&maskLoads != 0 {
		r.skipNumbers(2)
	}
	var skip [32]byte
	for bit := uint64(maskRequest); bit <= maskRollback; bit <<= 1 {
		if m&bit != 0 {
			n := 32
			if bit >= maskParent {
				n = 16
			}
			r.fixed(skip[:n])
		}
	}
	if m&maskClassification != 0 {
		r.raw()
	}
}
