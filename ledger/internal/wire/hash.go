package wire

import (
	"encoding/binary"
	"math/bits"
)

// Mixing constants from wyhash.
const (
	MixA = 0xa0761d6478bd642f
	mixB = 0xe7037ed1a0b428db
)

func Mix(a, b uint64) uint64 {
	hi, lo := bits.Mul64(a^MixA, b^mixB)
	return hi ^ lo
}

// HashBytes is a fast, non-cryptographic 64-bit hash. Use it only for cache slots and for digests
// that replicas compare.
func HashBytes(seed uint64, b []byte) uint64 {
	h := Mix(seed, uint64(len(b)))
	for len(b) >= 8 {
		h = Mix(h, binary.LittleEndian.Uint64(b))
		b = b[8:]
	}
	var last uint64
	for i, c := range b {
		last |= uint64(c) << (8 * i)
	}
	return Mix(h, last)
}

// Constants of 64-bit FNV-1a. fnv64a matches hash/fnv, but takes strings.
const (
	FNVOffset = 14695981039346656037
	FNVPrime  = 1099511628211
)

func FNV64a(h uint64, s string) uint64 {
	for i := range len(s) {
		h = (h ^ uint64(s[i])) * FNVPrime
	}
	return h
}
