package ledger

import (
	"crypto/sha256"
	"slices"
	"strings"
)

// SecretReseal replaces a secret's ciphertext with one encrypted under another cluster key. Name
// refers to an outlet if it contains a slash, and otherwise to a credential.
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
		return invalid("a secret is sealed with a key")
	case c.keyRetired(x.Key):
		return Outcome{Code: BadState, Detail: "the secret is sealed with a cluster key that has ended"}
	}
	same := func(sealed []byte) bool { return sha256.Sum256(sealed) == x.Was }
	r := Record{Detail: cut(x.Name+": the same secret, sealed with "+x.Key, maxDetailBytes)}
	if strings.Contains(x.Name, "/") {
		i, known := c.outletAt(x.Name)
		if !known || !same(c.outlets[i].Sealed) {
			return Outcome{Code: NotDue, Detail: "the secret is another by now"}
		}
		now := *c.outlets[i]
		now.Key, now.Sealed = x.Key, x.Sealed
		c.outlets[i] = &now
		c.touchOutlet(x.Name)
		r.Verb, r.Fleet, r.Detail = VerbOutletPut, now.Fleet, c.journal.recordText(r.Detail)
	} else {
		i, known := c.credentialAt(x.Name)
		if !known || !same(c.credentials[i].Sealed) {
			return Outcome{Code: NotDue, Detail: "the secret is another by now"}
		}
		now := *c.credentials[i]
		now.Key, now.Sealed = x.Key, x.Sealed
		c.credentials[i] = &now
		c.touchCredential(x.Name)
		r.Verb, r.Fleet = VerbCredentialPut, now.Fleet
	}
	c.record(r)
	return Outcome{}
}

// sealedWith reports whether any secret is still encrypted with the given cluster key.
func (c *Control) sealedWith(key string) bool {
	return slices.ContainsFunc(c.credentials, func(x *Credential) bool { return x.Key == key }) ||
		slices.ContainsFunc(c.outlets, func(x *Outlet) bool { return x.Key == key })
}
