package ledger

import (
	"crypto/sha256"
	"encoding/hex"
	"regexp"
	"strings"
)

// The digest of a short input, such as one person's ID, can be found by guessing. The records of a task with
// [Terms].Salt therefore hold salted digests, which nobody can test once [Erase] has deleted the salt.

// Sensitive reports whether a data classification may describe personal data. Unknown classes do.
func Sensitive(class string) bool {
	return class != "" && !strings.EqualFold(class, "public") && !strings.EqualFold(class, "internal")
}

// SaltedDigest returns the digest that a record holds in place of d: the SHA-256 of the salt followed by d.
// It returns d if either is zero.
func SaltedDigest(salt [16]byte, d [32]byte) [32]byte {
	if salt == ([16]byte{}) || d == ([32]byte{}) {
		return d
	}
	return sha256.Sum256(append(salt[:], d[:]...))
}

var errorDigest = regexp.MustCompile(`error sha256:[0-9a-f]{64}`)

// salted returns a copy of the record with salted digests.
func (r *Record) salted(salt [16]byte) *Record {
	x := *r
	x.RequestDigest, x.ResultDigest, x.ParamsDigest = SaltedDigest(salt, x.RequestDigest), SaltedDigest(salt, x.ResultDigest), SaltedDigest(salt, x.ParamsDigest)
	x.Detail = errorDigest.ReplaceAllStringFunc(x.Detail, func(s string) string {
		label, digits, _ := strings.Cut(s, ":")
		d, _ := hex.DecodeString(digits) // the pattern admits only hexadecimal digits
		sum := SaltedDigest(salt, [32]byte(d))
		return label + ":" + hex.EncodeToString(sum[:])
	})
	return &x
}

// shortRequest returns the part of a request hash that an erased task with a salt keeps. One byte still detects
// most reuses of an idempotency key, and identifies nobody.
func shortRequest(h *[32]byte) [32]byte { return [32]byte{0: h[0], 31: 1} }

// IsShortRequest reports whether a task's request hash was shortened by [Erase], and is therefore no digest.
func IsShortRequest(h [32]byte) bool { return h == shortRequest(&h) }

// hasRequest reports whether the task was created by a request with the given hash.
func (e *entry) hasRequest(h *[32]byte) bool { return e.request == *h || e.request == shortRequest(h) }
