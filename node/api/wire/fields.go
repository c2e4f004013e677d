package wire

import (
	"encoding/binary"
	"errors"
	"math"
	"strings"
	"unicode/utf8"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"
)

// Wire types, stored in the low three bits of a tag. The higher bits hold the field number.
const (
	number          = uint64(protowire.VarintType)
	fixed64         = uint64(protowire.Fixed64Type)
	lengthDelimited = uint64(protowire.BytesType) // length-delimited: strings, bytes and messages
)

// Encoding and decoding errors.
var (
	errMalformed = errors.New("wire: malformed message")
	errText      = errors.New("wire: string is not valid UTF-8")
)

// fields iterates over the fields of an encoded message.
type fields struct {
	b   []byte // unread input
	tag uint64 // tag of the current field
	num uint64 // value of a varint or fixed64 field
	val []byte // value of a length-delimited field
	err error
}

// next advances to the next field. It returns false at the end or on error.
func (f *fields) next() bool {
	b := f.b
	if len(b) == 0 || f.err != nil {
		return false
	}
	// Fast path: a one-byte tag followed by a one-byte value or length.
	if len(b) > 1 && b[0] >= 1<<3 && b[0] < 0x80 && b[1] < 0x80 {
		switch n := int(b[1]); uint64(b[0] & 7) {
		case lengthDelimited:
			if n <= len(b)-2 {
				f.tag, f.val, f.b = uint64(b[0]), b[2:2+n:2+n], b[2+n:]
				return true
			}
		case number:
			f.tag, f.num, f.b = uint64(b[0]), uint64(n), b[2:]
			return true
		}
	}
	f.tag = f.varint()
	if f.tag < 1<<3 || f.tag > math.MaxUint32 {
		return f.fail(errMalformed)
	}
	switch f.tag & 7 {
	case number:
		f.num = f.varint()
	case lengthDelimited:
		n := f.varint()
		if n > uint64(len(f.b)) {
			return f.fail(errMalformed)
		}
		f.val, f.b = f.b[:n:n], f.b[n:]
	case fixed64:
		if len(f.b) < 8 {
			return f.fail(errMalformed)
		}
		f.num, f.b = binary.LittleEndian.Uint64(f.b), f.b[8:]
	default: // skip wire types that the protocol does not use
		n := protowire.ConsumeFieldValue(protowire.Number(f.tag>>3), protowire.Type(f.tag&7), f.b)
		if n < 0 {
			return f.fail(errMalformed)
		}
		f.b = f.b[n:]
	}
	return f.err == nil
}

func (f *fields) fail(err error) bool {
	if f.err == nil {
		f.err = err
	}
	return false
}

func (f *fields) varint() uint64 {
	if len(f.b) > 0 && f.b[0] < 0x80 {
		v := f.b[0]
		f.b = f.b[1:]
		return uint64(v)
	}
	v, n := binary.Uvarint(f.b)
	if n <= 0 {
		f.fail(errMalformed)
		return 0
	}
	f.b = f.b[n:]
	return v
}

// text returns the current value as a string, without copying.
func (f *fields) text() string {
	if !utf8.Valid(f.val) {
		f.fail(errText)
		return ""
	}
	return unsafe.String(unsafe.SliceData(f.val), len(f.val)) // safe: the buffer is a private copy and is never modified
}

// bytes returns the current value without copying.
func (f *fields) bytes() []byte {
	if len(f.val) == 0 {
		return nil
	}
	return f.val
}

func (f *fields) double() float64 { return math.Float64frombits(f.num) }

// countFields counts the fields in b with the given tag, up to most.
func countFields(b []byte, tag uint64, most int) (n int) {
	for f := (fields{b: b}); n < most && f.next(); {
		if f.tag == tag {
			n++
		}
	}
	return n
}

// arenaBytes is the size of an arena's allocations. It limits how much memory one retained task can
// pin.
const arenaBytes = 4 << 10

// arena copies values that may outlive their message, packing several into each allocation.
type arena struct {
	left int // upper bound on the bytes still to be copied
	room []byte
}

func (p *arena) copy(b []byte) []byte {
	if len(b) > cap(p.room)-len(p.room) {
		p.room = make([]byte, 0, max(min(arenaBytes, p.left), len(b)))
	}
	p.left -= len(b)
	at := len(p.room)
	p.room = append(p.room, b...)
	return p.room[at:len(p.room):len(p.room)]
}

// writer appends fields to a message, omitting zero values.
type writer struct {
	b              []byte
	bad            bool // a string was invalid UTF-8
	replaceInvalid bool // replace invalid UTF-8 instead of failing, for stored data
}

func (w *writer) tag(tag uint64) { w.b = binary.AppendUvarint(w.b, tag) }

func (w *writer) number(field, v uint64) {
	if v != 0 {
		w.tag(field<<3 | number)
		w.b = binary.AppendUvarint(w.b, v)
	}
}

func (w *writer) bool(field uint64, v bool) {
	if v {
		w.number(field, 1)
	}
}

func (w *writer) double(field uint64, v float64) {
	if bits := math.Float64bits(v); bits != 0 {
		w.tag(field<<3 | fixed64)
		w.b = binary.LittleEndian.AppendUint64(w.b, bits)
	}
}

func (w *writer) text(field uint64, v string) {
	if v != "" {
		w.item(field, v)
	}
}

// item writes an element of a repeated string field, even if it is empty.
func (w *writer) item(field uint64, v string) {
	if !utf8.ValidString(v) {
		w.bad = w.bad || !w.replaceInvalid
		v = validUTF8(v)
	}
	w.b = append(appendLength(w.b, field, len(v)), v...)
}

func (w *writer) bytes(field uint64, v []byte) {
	if len(v) != 0 {
		w.message(field, v)
	}
}

// message writes an encoded message, even if it is empty.
func (w *writer) message(field uint64, v []byte) {
	w.b = append(appendLength(w.b, field, len(v)), v...)
}

// appendLength appends the tag and length of a field of n bytes.
func appendLength(b []byte, field uint64, n int) []byte {
	if field < 16 && n < 0x80 {
		return append(b, byte(field<<3|lengthDelimited), byte(n))
	}
	return binary.AppendUvarint(binary.AppendUvarint(b, field<<3|lengthDelimited), uint64(n))
}

// reservedLengthBytes is the space reserved for the length of a nested message. Most lengths need two bytes.
const reservedLengthBytes = 2

// open starts a nested message. Pass its result to close to finish the message.
func (w *writer) open(field uint64) (start int) {
	w.tag(field<<3 | lengthDelimited)
	w.b = append(w.b, 0, 0)
	return len(w.b)
}

func (w *writer) close(start int) {
	size := len(w.b) - start
	var length [binary.MaxVarintLen64]byte
	n := binary.PutUvarint(length[:], uint64(size))
	if n != reservedLengthBytes {
		w.b = append(w.b, length[:n]...) // grow the buffer in case the length needs more space
		copy(w.b[start-reservedLengthBytes+n:], w.b[start:start+size])
		w.b = w.b[:start-reservedLengthBytes+n+size]
	}
	copy(w.b[start-reservedLengthBytes:], length[:n])
}

// validUTF8 replaces each run of invalid UTF-8 in s with U+FFFD.
func validUTF8(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

func (w *writer) err() error {
	if w.bad {
		return errText
	}
	return nil
}
