package shard

import (
	"crypto/sha256"
	"encoding/hex"
)

// A link's copy has the idempotency key of its original, which another cluster has issued. Since format 7, it is stored
// behind a scope that names that cluster. Users and handlers see the key without its scope.

const (
	keyScopePrefix = "~link/"
	keyScopeDigits = 8
	keyScopeBytes  = len(keyScopePrefix) + keyScopeDigits + len("/")
)

// KeyScope returns the prefix for the keys that an origin has issued.
func KeyScope(origin string) string {
	sum := sha256.Sum256([]byte(origin))
	return keyScopePrefix + hex.EncodeToString(sum[:keyScopeDigits/2]) + "/"
}

// CutKeyScope splits a stored key. scope is empty if the key has none.
func CutKeyScope(key string) (scope, plain string) {
	if !hasKeyScope(key) {
		return "", key
	}
	return key[:keyScopeBytes], key[keyScopeBytes:]
}

func hasKeyScope[T string | []byte](key T) bool {
	return len(key) > keyScopeBytes && string(key[:len(keyScopePrefix)]) == keyScopePrefix && key[keyScopeBytes-1] == '/'
}

// PlainKey returns a stored key without its scope.
func PlainKey(key string) string {
	_, plain := CutKeyScope(key)
	return plain
}

// CopyOrigin identifies the task of another cluster that a link has copied.
type CopyOrigin struct {
	Original string // its ID
	History  string // changes whenever that cluster loses history; empty if it is not known
}

// SupersededKey returns the key that finds an original's copy after a later copy has taken over the stored key.
func SupersededKey(key, original string) string {
	scope, plain := CutKeyScope(key)
	sum := sha256.Sum256([]byte(original + "/" + plain))
	return scope + "~" + hex.EncodeToString(sum[:16])
}
