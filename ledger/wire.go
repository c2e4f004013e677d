package ledger

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"unicode/utf8"
)

// This file defines the encoding primitives. A number is an unsigned varint (LEB128, at most 10
// bytes) in its shortest form. A signed number is zigzag-encoded first. Text and byte strings are
// prefixed with their length as a number. Each value has exactly one encoding, and decoders reject
// any other.

// ErrMalformed is wrapped by all decoding errors.
var ErrMalformed = errors.New("malformed")

func appendUint(dst []byte, v uint64) []byte { return binary.AppendUvarint(dst, v) }
func appendInt(dst []byte, v int64) []byte   { return binary.AppendVarint(dst, v) }

func appendBytes(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

func appendString(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

// appendHash writes an optional digest: length 0 or 32, and the bytes.
func appendHash(dst []byte, h *[32]byte) []byte {
	if *h == ([32]byte{}) {
		return append(dst, 0)
	}
	return append(append(dst, 32), h[:]...)
}

// reader decodes values from b in sequence. It keeps the first error, so callers check once at the
// end. It advances an offset instead of reslicing b, which avoids a costly pointer write per value.
type reader struct {
	b     []byte
	at    int
	err   error
	alias bool   // byte strings may alias b
	names *names // interns strings; nil: strings are copied
}

func newReader(b []byte) reader { return reader{b: b} }

func (r *reader) fail(what string) {
	if r.err == nil {
		r.err = fmt.Errorf("byte %d: %s: %w", r.at, what, ErrMalformed)
	}
	r.at = len(r.b)
}

// rest returns the unread bytes.
func (r *reader) rest() []byte { return r.b[r.at:] }

func (r *reader) u8() uint8 {
	if at := r.at; at < len(r.b) {
		r.at = at + 1
		return r.b[at]
	}
	r.fail("truncated")
	return 0
}

func (r *reader) bool() bool {
	v := r.u8()
	if v > 1 {
		r.fail("not a boolean")
	}
	return v == 1
}

func (r *reader) uint() uint64 {
	if at := r.at; at < len(r.b) && r.b[at] < 0x80 { // fast path for one-byte values
		r.at = at + 1
		return uint64(r.b[at])
	}
	return r.longUint()
}

func (r *reader) longUint() uint64 {
	v, n := binary.Uvarint(r.b[r.at:])
	if n <= 0 {
		r.fail("number truncated or too long")
		return 0
	}
	if r.b[r.at+n-1] == 0 {
		r.fail("number not in its shortest form")
		return 0
	}
	r.at += n
	return v
}

func (r *reader) uint32() uint32 {
	v := r.uint()
	if v > 1<<32-1 {
		r.fail("number over 32 bits")
	}
	return uint32(v)
}

func (r *reader) int() int64 {
	v := r.uint()
	return int64(v>>1) ^ -int64(v&1)
}

// fixed copies len(dst) bytes.
func (r *reader) fixed(dst []byte) {
	if len(r.b)-r.at < len(dst) {
		r.fail("truncated")
		return
	}
	r.at += copy(dst, r.b[r.at:])
}

// view reads a byte string that aliases b.
func (r *reader) view() []byte {
	n := r.uint()
	if n > uint64(len(r.b)-r.at) {
		r.fail("length runs past the end")
		return nil
	}
	from := r.at
	r.at += int(n)
	return r.b[from:r.at:r.at]
}

// bytes reads a byte string. It returns nil for an empty one.
func (r *reader) bytes() []byte {
	v := r.view()
	if len(v) == 0 {
		return nil
	}
	if r.alias {
		return v
	}
	return append([]byte(nil), v...)
}

// text reads a string without interning it, for values that rarely repeat.
func (r *reader) text() string { return string(r.view()) }

// string reads a string, and interns it if r.names is set.
func (r *reader) string() string {
	v := r.view()
	if r.names != nil {
		return r.names.intern(v)
	}
	return string(v)
}

func (r *reader) hash(h *[32]byte) {
	switch r.u8() {
	case 0:
		*h = [32]byte{}
	case 32:
		if r.fixed(h[:]); *h == ([32]byte{}) {
			r.fail("empty digest")
		}
	default:
		r.fail("digest is not 32 bytes")
	}
}

// count reads an item count and checks that so many items of at least min bytes fit in the input.
func (r *reader) count(min int) int {
	n := r.uint()
	if n > uint64((len(r.b)-r.at)/min) {
		r.fail("count runs past the end")
		return 0
	}
	return int(n)
}

// end returns the first error, or an error if any bytes are unread.
func (r *reader) end() error {
	if r.err == nil && r.at != len(r.b) {
		r.fail("trailing bytes")
	}
	return r.err
}

func appendStrings(dst []byte, list []string) []byte {
	dst = appendUint(dst, uint64(len(list)))
	for _, s := range list {
		dst = appendString(dst, s)
	}
	return dst
}

func readStrings(r *reader) []string {
	n := r.count(1)
	if n == 0 {
		return nil
	}
	list := make([]string, n)
	for i := range list {
		list[i] = r.string()
	}
	return list
}

func appendBool(dst []byte, b bool) []byte {
	if b {
		return append(dst, 1)
	}
	return append(dst, 0)
}

func clone(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	return append([]byte(nil), b...)
}

// digest returns the SHA-256 of b, or zero if b is empty.
func digest(b []byte) [32]byte {
	if len(b) == 0 {
		return [32]byte{}
	}
	return sha256.Sum256(b)
}

// cut truncates s to at most limit bytes, at a UTF-8 character boundary.
func cut(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	for limit > 0 && !utf8.RuneStart(s[limit]) {
		limit--
	}
	return s[:limit]
}
