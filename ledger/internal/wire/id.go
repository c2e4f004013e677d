package wire

import (
	"crypto/sha256"
	"encoding/binary"
)

const (
	taskIDBytes    = 16
	taskIDPrefix   = 't'
	TaskIDTextSize = 1 + 26 // 128 bits in base 32
)

// IDDigits is the lower-case base32hex alphabet. idValues is its inverse.
const IDDigits = "0123456789abcdefghijklmnopqrstuv"

const notADigit = 0xff

var idValues = func() (v [256]uint8) {
	for i := range v {
		v[i] = notADigit
	}
	for i := range len(IDDigits) {
		v[IDDigits[i]] = uint8(i)
	}
	return v
}()

// IDText encodes a task ID at five bits per character. The last character has two padding bits.
func IDText(id [16]byte) (t [TaskIDTextSize]byte) {
	hi, lo := binary.BigEndian.Uint64(id[:8]), binary.BigEndian.Uint64(id[8:])
	t[0] = taskIDPrefix
	for i := 1; i < 13; i++ {
		t[i] = IDDigits[hi>>59]
		hi <<= 5
	}
	t[13] = IDDigits[hi>>59|lo>>63] // four bits from hi, one from lo
	lo <<= 1
	for i := 14; i < TaskIDTextSize; i++ {
		t[i] = IDDigits[lo>>59]
		lo <<= 5
	}
	return t
}

// ParseID decodes the output of IDText.
func ParseID[T string | []byte](s T) (id [16]byte, ok bool) {
	if len(s) != TaskIDTextSize || s[0] != taskIDPrefix {
		return id, false
	}
	var hi, lo uint64
	seen := uint8(0) // OR of all digit values; above 31 if any is invalid
	for i := 1; i < 13; i++ {
		v := idValues[s[i]]
		seen |= v
		hi = hi<<5 | uint64(v&31)
	}
	v := idValues[s[13]]
	seen |= v
	hi, lo = hi<<4|uint64(v&31)>>1, uint64(v&1)
	for i := 14; i < TaskIDTextSize-1; i++ {
		v := idValues[s[i]]
		seen |= v
		lo = lo<<5 | uint64(v&31)
	}
	v = idValues[s[TaskIDTextSize-1]]
	seen |= v
	if seen > 31 || v&3 != 0 {
		return id, false
	}
	binary.BigEndian.PutUint64(id[:8], hi)
	binary.BigEndian.PutUint64(id[8:], lo<<3|uint64(v>>2))
	return id, true
}

func AppendIDs[ID ~[16]byte](dst []byte, list []ID) []byte {
	dst = AppendUint(dst, uint64(len(list)))
	for i := range list {
		dst = append(dst, list[i][:]...)
	}
	return dst
}

func ReadIDs[ID ~[16]byte](r *Reader) []ID {
	n := r.Count(len(ID{}))
	if n == 0 {
		return nil
	}
	list := make([]ID, n)
	for i := range list {
		r.Fixed(list[i][:])
	}
	return list
}

// KeyHash returns the first 16 bytes of the SHA-256 of the length-prefixed fleet and the key. That
// is enough, because a crafted collision affects only the attacker's own fleet.
func KeyHash(fleet, key []byte) [16]byte {
	var buf [256]byte
	h := sha256.Sum256(append(AppendBytes(buf[:0], fleet), key...))
	return [16]byte(h[:16])
}
