package ledger

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// Credentials are secrets that agents use without seeing them. The ledger stores each one
// encrypted, with the CA hash of the cluster key that decrypts it. No log, snapshot, backup or
// record contains the plaintext.

// Credential limits.
const (
	MaxCredentials   = 1 << 10  // per cluster
	MaxCABytes       = 16 << 10 // about ten certificates
	maxSealedBytes   = 16 << 10
	maxCredentialSet = 1 << 8 // rules, patterns or prices per credential
)

// Credential is an encrypted secret and the rules for using it.
type Credential struct {
	Name       string
	Origin     string   // the only origin that receives the secret
	Header     string   // "Name: value", with a placeholder for the secret in the value
	Allow      []string // permitted requests, as "METHOD /path"
	Fleet      string   // fleet that may use it; empty: any
	Agents     []string // patterns of the agents that may use it; empty: all
	Registered bool     // any registered agent may use it, not only those holding a task
	Prices     []string // model prices, for budgets
	CA         string   // PEM CA certificates for the origin; empty: system roots
	Key        string   // CA hash of the cluster key that decrypts Sealed
	Sealed     []byte
	By         string // author of the last update
	Millis     int64  // time of the last update
}

// CredentialPut creates or replaces a credential. The ledger sets Millis.
type CredentialPut struct{ Credential }

func (*CredentialPut) kind() kind { return kindCredentialPut }

// Append implements Command.
func (c *CredentialPut) Append(dst []byte) []byte {
	return c.Credential.append(appendHead(dst, kindCredentialPut))
}

func (c *CredentialPut) read(r *reader) { c.Credential.read(r) }

// CredentialRemove deletes a credential.
type CredentialRemove struct{ Name, By string }

func (*CredentialRemove) kind() kind { return kindCredentialRemove }

// Append implements Command.
func (c *CredentialRemove) Append(dst []byte) []byte {
	return appendString(appendString(appendHead(dst, kindCredentialRemove), c.Name), c.By)
}

func (c *CredentialRemove) read(r *reader) { c.Name, c.By = r.string(), r.string() }

// Credentials returns the credentials, sorted by name. Callers must not modify them.
func (c *Control) Credentials() []*Credential { return slices.Clone(c.credentials) }

// CredentialChanges returns a counter of changes to credentials and budgets. Restore resets it.
func (c *Control) CredentialChanges() uint64 { return c.credentialChanges }

func (c *Control) credentialAt(name string) (int, bool) {
	return slices.BinarySearchFunc(c.credentials, name, func(x *Credential, name string) int { return strings.Compare(x.Name, name) })
}

func (c *Control) touchCredential(name string) {
	c.credentialChanges++
	c.touch(rowCredential, name)
}

func (x *Credential) bad() string {
	long, many := max(len(x.Name), len(x.Origin), len(x.Header), len(x.Fleet), len(x.Key), len(x.By)), 0
	for _, list := range [][]string{x.Allow, x.Agents, x.Prices} {
		many = max(many, len(list))
		for _, s := range list {
			long = max(long, len(s))
		}
	}
	switch {
	case x.Name == "" || x.Origin == "" || x.Header == "" || x.Key == "" || len(x.Sealed) == 0:
		return "a credential needs a name, an origin, a header and a sealed secret"
	case len(x.CA) > MaxCABytes || long > maxNameBytes || many > maxCredentialSet || len(x.Sealed) > maxSealedBytes:
		return fmt.Sprintf("a text of the credential is too long, or there are more than %d of something", maxCredentialSet)
	}
	return ""
}

// keyRetired reports whether a completed rotation has retired a cluster key.
func (c *Control) keyRetired(key string) bool {
	return slices.ContainsFunc(c.rekeys, func(k Rekey) bool { return k.From == key && k.Stage == RekeyDone })
}

func (c *Control) credentialPut(x *CredentialPut) Outcome {
	if detail := x.bad(); detail != "" {
		return invalid(detail)
	}
	if c.keyRetired(x.Key) {
		return Outcome{Code: BadState, Detail: "the secret is sealed with a cluster key that has ended"}
	}
	i, known := c.credentialAt(x.Name)
	now := x.Credential
	now.Millis = c.now
	switch {
	case known:
		if old := *c.credentials[i]; bytes.Equal(old.Sealed, x.Sealed) {
			old.Millis = c.now
			if bytes.Equal(old.append(nil), now.append(nil)) {
				return Outcome{Replayed: true}
			}
		}
		c.credentials[i] = &now
	case len(c.credentials) == MaxCredentials:
		return invalid(fmt.Sprintf("there are %d credentials, the most there may be: remove some", MaxCredentials))
	default:
		c.credentials = slices.Insert(c.credentials, i, &now)
	}
	c.touchCredential(x.Name)
	c.record(Record{Verb: VerbCredentialPut, Actor: x.By, Fleet: x.Fleet, Detail: now.detail()})
	return Outcome{}
}

// detail describes the credential for the audit log, without its secret.
func (x *Credential) detail() string {
	who := "who hold a task"
	if x.Registered {
		who = "who are registered"
	}
	return cut(fmt.Sprintf("%s for %s, %s, by agents %s", x.Name, x.Origin, strings.Join(x.Allow, ", "), who), maxDetailBytes)
}

func (c *Control) credentialRemove(x *CredentialRemove) Outcome {
	i, known := c.credentialAt(x.Name)
	switch {
	case len(x.By) > maxNameBytes:
		return invalid("the name of who asks is too long")
	case !known:
		return Outcome{Code: NotFound, Detail: "there is no such credential"}
	}
	old := c.credentials[i]
	c.credentials = slices.Delete(c.credentials, i, i+1)
	c.touchCredential(x.Name)
	c.record(Record{Verb: VerbCredentialRemove, Actor: x.By, Fleet: old.Fleet, Detail: x.Name})
	return Outcome{}
}

func (x *Credential) append(dst []byte) []byte {
	dst = appendString(appendString(appendString(dst, x.Name), x.Origin), x.Header)
	dst = appendStrings(appendString(appendStrings(dst, x.Allow), x.Fleet), x.Agents)
	dst = appendString(appendStrings(appendBool(dst, x.Registered), x.Prices), x.CA)
	return appendInt(appendString(appendBytes(appendString(dst, x.Key), x.Sealed), x.By), x.Millis)
}

func (x *Credential) read(r *reader) {
	x.Name, x.Origin, x.Header = r.string(), r.string(), r.string()
	x.Allow, x.Fleet, x.Agents = readStrings(r), r.string(), readStrings(r)
	x.Registered, x.Prices, x.CA = r.bool(), readStrings(r), r.string()
	x.Key, x.Sealed, x.By, x.Millis = r.string(), r.bytes(), r.string(), r.int()
}

// credentialRow encodes a credential's row, or returns nil if it was deleted.
func (c *Control) credentialRow(name string, b []byte) []byte {
	if i, ok := c.credentialAt(name); ok {
		return c.credentials[i].append(b)
	}
	return nil
}

func (c *Control) restoreCredential(r *reader) (name string) {
	x := new(Credential)
	x.read(r)
	c.credentials = append(c.credentials, x)
	return x.Name
}

// credentialDigest returns h unchanged if there are no credentials.
func (c *Control) credentialDigest(h uint64) uint64 {
	var buf []byte
	for _, x := range c.credentials {
		buf = x.append(buf[:0])
		h = hashBytes(h, buf)
	}
	return h
}
