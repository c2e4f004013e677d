package authn

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"encoding/hex"
	"hash/crc32"
	"strings"
)

// prefix makes tokens recognizable to people and secret scanners.
const prefix = "qrt_"

const (
	secretBytes = 32
	sumBytes    = 4 // checksum, to distinguish a mistyped token from a revoked one
)

// tokenEncoding uses only lowercase letters and digits, so a double click selects the whole token.
var tokenEncoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// newToken generates a random token.
func newToken() string {
	b := make([]byte, secretBytes, secretBytes+sumBytes)
	_, _ = rand.Read(b) // never fails (crypto/rand)
	return prefix + tokenEncoding.EncodeToString(binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
}

// wellFormed reports whether a token has a valid format and checksum.
func wellFormed(token string) bool {
	b, err := tokenEncoding.DecodeString(strings.TrimPrefix(token, prefix))
	return err == nil && len(b) == secretBytes+sumBytes && strings.HasPrefix(token, prefix) &&
		crc32.ChecksumIEEE(b[:secretBytes]) == binary.BigEndian.Uint32(b[secretBytes:])
}

type hash = [sha256.Size]byte

// idOf returns the public ID of the token with hash h.
func idOf(h hash) string { return hex.EncodeToString(h[:8]) }

// IDOf returns the public ID of a token.
func IDOf(token string) string { return idOf(sha256.Sum256([]byte(token))) }
