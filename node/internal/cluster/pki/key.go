package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/quorate/quorate/node/api/textfile"
)

// Key is the secret that the nodes of a cluster share.
type Key [32]byte

// prefix makes a cluster key recognizable among other secrets.
const prefix = "quorate-cluster-key-1-"

// NewKey generates a random key.
func NewKey() (k Key) {
	_, _ = rand.Read(k[:]) // never fails (crypto/rand)
	return k
}

// Text returns the key in its file format. A four-byte checksum distinguishes a mistyped key from
// another cluster's key.
func (k Key) Text() string {
	b := append([]byte(nil), k[:]...)
	sum := crc32.ChecksumIEEE(b)
	return prefix + base64.RawURLEncoding.EncodeToString(append(b, byte(sum>>24), byte(sum>>16), byte(sum>>8), byte(sum)))
}

// String returns a placeholder, to keep the key out of logs.
func (Key) String() string { return "(cluster key)" }

// GoString returns the same placeholder as String.
func (Key) GoString() string { return "(cluster key)" }

// errKey is the error for a malformed key. It does not quote the input, which could be a nearly correct key.
var errKey = errors.New("no cluster key found; expected the line printed by quorate keygen: " + prefix + "…")

// ReadKey parses a key. It tolerates a byte-order mark, UTF-16, and surrounding whitespace or
// quotes.
func ReadKey(b []byte) (k Key, err error) {
	text, err := textfile.Read(b)
	if err != nil {
		return k, err
	}
	s := strings.Trim(strings.TrimSpace(string(text)), `"'`)
	rest, ok := strings.CutPrefix(s, prefix)
	if !ok {
		return k, errKey
	}
	raw, err := base64.RawURLEncoding.DecodeString(rest)
	if err != nil || len(raw) != len(k)+4 {
		return k, errors.New("the cluster key is truncated or altered; it must be one complete line")
	}
	copy(k[:], raw)
	if k.Text() != s {
		return Key{}, errors.New("the cluster key is altered: checksum mismatch")
	}
	return k, nil
}

// Equal reports whether the keys are equal, in constant time.
func (k Key) Equal(o Key) bool { return subtle.ConstantTimeCompare(k[:], o[:]) == 1 }

// derive returns an n-byte subkey for purpose, using HKDF. A subkey reveals neither k nor other
// subkeys.
func (k Key) derive(purpose string, n int) []byte {
	b, err := hkdf.Key(sha256.New, k[:], nil, "quorate v1 "+purpose, n)
	if err != nil {
		panic("secure: " + err.Error()) // the lengths are constants
	}
	return b
}

// authority returns the CA private key, which signs node certificates.
func (k Key) authority() *ecdsa.PrivateKey {
	for try := 0; ; try++ { // almost every value is a valid P-256 key
		if p, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), k.derive(fmt.Sprint("authority ", try), 32)); err == nil {
			return p
		}
	}
}
