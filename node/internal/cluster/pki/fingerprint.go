package pki

import (
	"crypto/sha256"
	"crypto/x509"
	"sync"

	"github.com/quorate/quorate/node/api/authority"
)

// maxFingerprints limits the cache of CA fingerprints. A node has one key, or two during a rotation, but
// a process may run nodes of several clusters.
const maxFingerprints = 64

// fingerprints caches the results of Key.Authority, which background loops call on every tick and which
// costs a P-256 key derivation. The cache holds no secret: it maps a hash of the key to a public value.
var fingerprints struct {
	sync.Mutex
	byHash map[[sha256.Size]byte]string
}

// Authority returns the CA fingerprint that clients pin: the hash of the CA's public key.
func (k Key) Authority() string {
	hash := sha256.Sum256(k[:])
	fingerprints.Lock()
	defer fingerprints.Unlock()
	if fingerprint, ok := fingerprints.byHash[hash]; ok {
		return fingerprint
	}
	if fingerprints.byHash == nil || len(fingerprints.byHash) == maxFingerprints {
		fingerprints.byHash = map[[sha256.Size]byte]string{}
	}
	fingerprint := k.deriveFingerprint()
	fingerprints.byHash[hash] = fingerprint
	return fingerprint
}

func (k Key) deriveFingerprint() string {
	der, err := x509.MarshalPKIXPublicKey(k.authority().Public())
	if err != nil {
		panic("secure: " + err.Error()) // a P-256 key always marshals
	}
	return authority.Of(&x509.Certificate{RawSubjectPublicKeyInfo: der})
}
