package pki

import (
	"crypto/aes"
	"crypto/cipher"
	"errors"
)

// Stored secrets are encrypted with AES-256-GCM under a key derived from the cluster key. The
// secret's purpose is authenticated as additional data, so a ciphertext cannot be reused for
// another purpose.

// errDecrypt is the error for any failed decryption. It reveals nothing about the secret.
var errDecrypt = errors.New("the secret is corrupt, or was encrypted with another cluster key or for another purpose")

func (k Key) rest() cipher.AEAD {
	block, err := aes.NewCipher(k.derive("secrets at rest", 32))
	if err != nil {
		panic("secure: " + err.Error()) // the length is a constant
	}
	a, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic("secure: " + err.Error()) // AES has the 16-byte block size that GCM needs
	}
	return a
}

// Seal encrypts a secret and binds it to purpose.
func (k Key) Seal(secret []byte, purpose string) []byte {
	return k.rest().Seal(nil, nil, secret, []byte(purpose))
}

// Open decrypts a secret that Seal encrypted for the same purpose.
func (k Key) Open(sealed []byte, purpose string) ([]byte, error) {
	secret, err := k.rest().Open(nil, nil, sealed, []byte(purpose))
	if err != nil {
		return nil, errDecrypt
	}
	return secret, nil
}
