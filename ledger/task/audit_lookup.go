package task

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/bits"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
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
	Millis    int64        // record time
	Task      shard.TaskID // zero: no task
	Origin    shard.TaskID // see [shard.Record]; also in Names
	CreatedIn shard.TaskID // see [shard.Provenance]; set only if it is not Origin; in Names as a second FieldOrigin
	Names     []byte       // the other fields, encoded for [EachName]
	Same      bool         // Names is unchanged from the previous record

	level       int    // guarantee of the previous record; -1: it had no task
	numbers     int    // number of varints between the previous record's mask and its names
	verb, texts []byte // its encoded verb and mask, and its encoded names; empty verb: not cached
}

// Read extracts the indexed fields from a record's canonical bytes, overwriting Names. Consecutive
// records often share their verb, fleet and agent. Read detects this with two comparisons and skips
// decoding.
func (t *Lookup) Read(body []byte) error {
	if len(body) < wire.RecordFixedSize || body[0] != wire.RecordVersion1 && body[0] != wire.RecordVersion2 {
		return fmt.Errorf("ledger: record of %d bytes: %w", len(body), wire.ErrMalformed)
	}
	t.Millis = int64(binary.BigEndian.Uint64(body[21:]))
	t.Task, t.Origin = shard.TaskID(body[29:45]), shard.TaskID{}
	t.CreatedIn = shard.TaskID{}
	level := -1
	if t.Task != (shard.TaskID{}) {
		level = int(body[45])
	}
	r := wire.NewReader(body)
	r.At = wire.RecordFixedSize
	if t.Same = body[0] == wire.RecordVersion2 && level == t.level && t.matchesPrevious(r); t.Same {
		return nil
	}
	t.level, t.verb = level, t.verb[:0]
	names := t.Names[:0]
	if level >= 0 {
		names = append(names, byte(FieldGuarantee), 1, byte(level))
	}
	if body[0] == wire.RecordVersion1 {
		r.SkipNumbers(4)
		for _, f := range [...]Field{FieldVerb, FieldFleet, FieldCapability, FieldAgent} {
			names = appendName(names, f, r.Raw())
		}
		t.Names = names
		return r.Err
	}
	t.Names = t.readV2(names, &r)
	return r.Err
}

// matchesPrevious reports whether the record in r has the same verb, mask and names as the previous one.
// The fields are self-delimiting, so equal bytes mean equal fields.
func (t *Lookup) matchesPrevious(r wire.Reader) bool {
	if len(t.verb) == 0 || !bytes.HasPrefix(r.Rest(), t.verb) {
		return false
	}
	r.At += len(t.verb)
	r.SkipNumbers(t.numbers)
	return r.Err == nil && bytes.HasPrefix(r.Rest(), t.texts)
}

func (t *Lookup) readV2(names []byte, r *wire.Reader) []byte {
	start := r.At
	names = appendName(names, FieldVerb, r.Raw())
	m := r.Uint()
	verb := r.Data[start:r.At]
	t.numbers = bits.OnesCount64(m & (wire.MaskFleet - 1))
	r.SkipNumbers(t.numbers)
	start = r.At
	for left := m & (wire.MaskLoads - wire.MaskFleet); left != 0; left &= left - 1 {
		v := r.Raw()
		switch left & -left {
		case wire.MaskFleet:
			names = appendName(names, FieldFleet, v)
		case wire.MaskCapability:
			names = appendName(names, FieldCapability, v)
		case wire.MaskAgent:
			names = appendName(names, FieldAgent, v)
		case wire.MaskSession:
			names = appendName(names, FieldSession, v)
		}
	}
	if m&wire.MaskOrigin != 0 {
		t.Origin = shard.TaskID(r.Data[len(r.Data)-len(t.Origin):])
		names = wire.AppendBytes(append(names, byte(FieldOrigin)), t.Origin[:])
		if creator := createdIn(peekProvenance(*r, m)); !creator.IsZero() && creator != t.Origin {
			t.CreatedIn = creator
			names = wire.AppendBytes(append(names, byte(FieldOrigin)), t.CreatedIn[:])
		}
	}
	if m&wire.MaskRegulations != 0 {
		skipToRegulations(r, m)
		for range r.Count(1) {
			names = appendName(names, FieldRegulation, r.Raw())
		}
	} else if r.Err == nil && m&wire.MaskOrigin == 0 {
		t.verb, t.texts = append(t.verb, verb...), append(t.texts[:0], r.Data[start:r.At]...)
	}
	return names
}

// peekProvenance returns the provenance of a record with the mask m. r is positioned after the record's names.
func peekProvenance(r wire.Reader, m uint64) []byte {
	if m&wire.MaskProvenance == 0 {
		return nil
	}
	skipToRegulations(&r, m)
	skipped := bits.OnesCount64(m & (wire.MaskProvenance - wire.MaskPack))
	if m&wire.MaskRegulations != 0 {
		skipped += r.Count(1)
	}
	for range skipped {
		r.Raw()
	}
	return r.View()
}

// appendName appends a field tag and its length-prefixed value, unless the value is empty.
func appendName(names []byte, f Field, v []byte) []byte {
	if len(v) <= 1 {
		return names
	}
	return append(append(names, byte(f)), v...)
}

// EachName calls fn for each field encoded in [Lookup].Names. The values alias names.
func EachName(names []byte, fn func(f Field, value []byte)) {
	r := wire.NewReader(names)
	for r.At < len(r.Data) {
		f := Field(r.U8())
		v := r.View()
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
func skipToRegulations(r *wire.Reader, m uint64) {
	if m&wire.MaskLoads != 0 {
		r.SkipNumbers(2)
	}
	var skip [32]byte
	for bit := uint64(wire.MaskRequest); bit <= wire.MaskRollback; bit <<= 1 {
		if m&bit != 0 {
			n := 32
			if bit >= wire.MaskParent {
				n = 16
			}
			r.Fixed(skip[:n])
		}
	}
	if m&wire.MaskClassification != 0 {
		r.Raw()
	}
}
