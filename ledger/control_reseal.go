package ledger

import (
	"crypto/sha256"
	"slices"
	"strings"
)

// SecretReseal replaces a secret's ciphertext with one encrypted under another cluster key. Name
// is a resource's [ResourceID.SecretName], an outlet's name, which has a slash, or a credential's.
type SecretReseal struct {
	Name   string
	Was    [32]byte // SHA-256 of the old ciphertext; guards against overwriting a newer secret
	Key    string
	Sealed []byte
}

func (*SecretReseal) kind() kind { return kindSecretReseal }

// Append implements Command.
func (c *SecretReseal) Append(dst []byte) []byte {
	dst = append(appendString(appendHead(dst, kindSecretReseal), c.Name), c.Was[:]...)
	return appendBytes(appendString(dst, c.Key), c.Sealed)
}

func (c *SecretReseal) read(r *reader) {
	c.Name = r.string()
	r.fixed(c.Was[:])
	c.Key, c.Sealed = r.string(), r.bytes()
}

func (c *Control) secretReseal(x *SecretReseal) Outcome {
	switch {
	case x.Key == "" || len(x.Key) > maxNameBytes || len(x.Sealed) == 0 || len(x.Sealed) > maxSealedBytes:
		return invalidf("re-encryption requires a key hash and a ciphertext of 1 to %d bytes", maxSealedBytes)
	case c.keyRetired(x.Key):
		return Outcome{Code: BadState, Detail: "the secret is encrypted with a retired cluster key"}
	}
	same := func(sealed []byte) bool { return sha256.Sum256(sealed) == x.Was }
	detail := cut(x.Name+": the same secret, sealed with "+x.Key, maxDetailBytes)
	if now, ok := c.resources.value(x.Name); ok && now.Key != "" && same(now.Sealed) {
		now.Key, now.Sealed = x.Key, x.Sealed
		c.resources.put(&now)
		c.recordResource(VerbResourcePut, &now, "", ": secret re-encrypted with "+x.Key)
	} else if now, ok := c.outlets.value(x.Name); ok && same(now.Sealed) {
		now.Key, now.Sealed = x.Key, x.Sealed
		c.outlets.put(&now)
		c.record(Record{Verb: VerbOutletPut, Fleet: now.Fleet, Detail: c.journal.recordText(detail)})
	} else if now, ok := c.credentials.value(x.Name); ok && !strings.Contains(x.Name, "/") && same(now.Sealed) {
		now.Key, now.Sealed = x.Key, x.Sealed
		c.credentials.put(&now)
		c.record(Record{Verb: VerbCredentialPut, Fleet: now.Fleet, Detail: detail})
	} else {
		return Outcome{Code: NotDue, Detail: "the secret was replaced or deleted"}
	}
	return Outcome{}
}

// keyInUse reports whether any secret is still encrypted with the given cluster key.
func (c *Control) keyInUse(key string) bool {
	return slices.ContainsFunc(c.credentials.rows, func(x *Credential) bool { return x.Key == key }) ||
		slices.ContainsFunc(c.outlets.rows, func(x *Outlet) bool { return x.Key == key }) ||
		slices.ContainsFunc(c.resources.rows, func(x *Resource) bool { return x.Key == key })
}
