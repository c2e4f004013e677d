package wire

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

// ErrNewerFormat is wrapped by the decoding errors about intact data of a later build.
var ErrNewerFormat error = newerFormatError{}

type newerFormatError struct{}

func (newerFormatError) Error() string {
	return "the data has a newer format; run the newer build that wrote it"
}

// Is keeps the promise of [ErrMalformed].
func (newerFormatError) Is(target error) bool { return target == ErrMalformed }

func AppendUint(dst []byte, v uint64) []byte { return binary.AppendUvarint(dst, v) }
func AppendInt(dst []byte, v int64) []byte   { return binary.AppendVarint(dst, v) }

func AppendBytes(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

func AppendString(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

// AppendHash writes an optional digest: length 0 or 32, and the bytes.
func AppendHash(dst []byte, h *[32]byte) []byte {
	if *h == ([32]byte{}) {
		return append(dst, 0)
	}
	return append(append(dst, 32), h[:]...)
}

// Reader decodes values from Data in sequence. It keeps the first error, so callers check once at the
// end. It advances an offset instead of reslicing Data, which avoids a costly pointer write per value.
type Reader struct {
	Data  []byte
	At    int
	Err   error
	Alias bool      // byte strings may alias Data
	Names *Interner // interns strings; nil: strings are copied
}

func NewReader(b []byte) Reader { return Reader{Data: b} }

func (r *Reader) Fail(what string) {
	if r.Err == nil {
		r.Err = fmt.Errorf("byte %d: %s: %w", r.At, what, ErrMalformed)
	}
	r.At = len(r.Data)
}

// FailNewer is Fail for a version above the newest that this build knows.
func (r *Reader) FailNewer(what string, version, newest uint8) {
	if r.Err == nil {
		r.Err = fmt.Errorf("%s %d is not known, this build knows up to %d: %w", what, version, newest, ErrNewerFormat)
	}
	r.At = len(r.Data)
}

// Rest returns the unread bytes.
func (r *Reader) Rest() []byte { return r.Data[r.At:] }

func (r *Reader) U8() uint8 {
	if at := r.At; at < len(r.Data) {
		r.At = at + 1
		return r.Data[at]
	}
	r.Fail("truncated")
	return 0
}

func (r *Reader) Bool() bool {
	v := r.U8()
	if v > 1 {
		r.Fail("not a boolean")
	}
	return v == 1
}

func (r *Reader) Uint() uint64 {
	if at := r.At; at < len(r.Data) && r.Data[at] < 0x80 { // fast path for one-byte values
		r.At = at + 1
		return uint64(r.Data[at])
	}
	return r.longUint()
}

func (r *Reader) longUint() uint64 {
	v, n := binary.Uvarint(r.Data[r.At:])
	if n <= 0 {
		r.Fail("number truncated or too long")
		return 0
	}
	if r.Data[r.At+n-1] == 0 {
		r.Fail("number not in its shortest form")
		return 0
	}
	r.At += n
	return v
}

func (r *Reader) Uint32() uint32 {
	v := r.Uint()
	if v > 1<<32-1 {
		r.Fail("number over 32 bits")
	}
	return uint32(v)
}

func (r *Reader) Int() int64 {
	v := r.Uint()
	return int64(v>>1) ^ -int64(v&1)
}

// Fixed copies len(dst) bytes.
func (r *Reader) Fixed(dst []byte) {
	if len(r.Data)-r.At < len(dst) {
		r.Fail("truncated")
		return
	}
	r.At += copy(dst, r.Data[r.At:])
}

// View reads a byte string that aliases Data.
func (r *Reader) View() []byte {
	n := r.Uint()
	if n > uint64(len(r.Data)-r.At) {
		r.Fail("length runs past the end")
		return nil
	}
	from := r.At
	r.At += int(n)
	return r.Data[from:r.At:r.At]
}

// Bytes reads a byte string. It returns nil for an empty one.
func (r *Reader) Bytes() []byte {
	v := r.View()
	if len(v) == 0 {
		return nil
	}
	if r.Alias {
		return v
	}
	return append([]byte(nil), v...)
}

// Text reads a string without interning it, for values that rarely repeat.
func (r *Reader) Text() string { return string(r.View()) }

// Str reads a string, and interns it if r.Names is set.
func (r *Reader) Str() string {
	v := r.View()
	if r.Names != nil {
		return r.Names.Intern(v)
	}
	return string(v)
}

func (r *Reader) Hash(h *[32]byte) {
	switch r.U8() {
	case 0:
		*h = [32]byte{}
	case 32:
		if r.Fixed(h[:]); *h == ([32]byte{}) {
			r.Fail("empty digest")
		}
	default:
		r.Fail("digest is not 32 bytes")
	}
}

// Count reads an item count and checks that so many items of at least min bytes fit in the input.
func (r *Reader) Count(min int) int {
	n := r.Uint()
	if n > uint64((len(r.Data)-r.At)/min) {
		r.Fail("count runs past the end")
		return 0
	}
	return int(n)
}

// End returns the first error, or an error if any bytes are unread.
func (r *Reader) End() error {
	if r.Err == nil && r.At != len(r.Data) {
		r.Fail("trailing bytes")
	}
	return r.Err
}

func AppendStrings(dst []byte, list []string) []byte {
	dst = AppendUint(dst, uint64(len(list)))
	for _, s := range list {
		dst = AppendString(dst, s)
	}
	return dst
}

func ReadStrings(r *Reader) []string {
	n := r.Count(1)
	if n == 0 {
		return nil
	}
	list := make([]string, n)
	for i := range list {
		list[i] = r.Str()
	}
	return list
}

func AppendBool(dst []byte, b bool) []byte {
	if b {
		return append(dst, 1)
	}
	return append(dst, 0)
}

func Clone(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	return append([]byte(nil), b...)
}

// Digest returns the SHA-256 of b, or zero if b is empty.
func Digest(b []byte) [32]byte {
	if len(b) == 0 {
		return [32]byte{}
	}
	return sha256.Sum256(b)
}

// Cut truncates s to at most limit bytes, at a UTF-8 character boundary.
func Cut(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	for limit > 0 && !utf8.RuneStart(s[limit]) {
		limit--
	}
	return s[:limit]
}

// Bounded reads a string of at most limit bytes.
func (r *Reader) Bounded(limit int) string {
	v := r.View()
	if len(v) > limit {
		r.Fail("text too long")
		return ""
	}
	if r.Names != nil {
		return r.Names.Intern(v)
	}
	return string(v)
}

// Raw reads a string and returns it with its length prefix.
func (r *Reader) Raw() []byte {
	from := r.At
	r.View()
	return r.Data[from:r.At]
}

func (r *Reader) SkipNumbers(n int) {
	at := r.At
	for ; n > 0 && at < len(r.Data); at++ {
		if r.Data[at] < 0x80 {
			n--
		}
	}
	if r.At = at; n > 0 {
		r.Fail("truncated")
	}
}
