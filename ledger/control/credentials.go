package control

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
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

	// Since Format3. Only [CredentialUpdate] stores these.
	Preset     string // model provider whose built-in prices apply
	PriceTable string // further prices, one per line

	ModelAPI string // declared API of the origin, for metering; since Format4

	// Since Format5. An empty list allows all.
	Models      []string // patterns of the allowed models
	DataClasses []string // allowed data classes of the calling task

	// Since Format7.
	NeedsLease      bool     // a call must name a current lease
	ResultClass     string   // data class of the origin's responses, which the calling task takes on
	MaskedArguments []string // names of the tool arguments whose values are not stored
}

// CredentialPut creates or replaces a credential. The ledger sets Millis.
type CredentialPut struct{ Credential }

// Append implements Command.
func (c *CredentialPut) Append(dst []byte) []byte {
	return c.appendBase(wire.AppendHead(dst, kindCredentialPut))
}

func (c *CredentialPut) read(r *wire.Reader) { c.readBase(r) }

// CredentialUpdate is a [CredentialPut] with compare-and-swap. It is rejected with [shard.Exists] unless
// the stored credential has the expected digest.
type CredentialUpdate struct {
	Credential
	Expect [32]byte // [CredentialDigest] of the credential that was read; zero if there was none
}

// Append implements Command.
func (c *CredentialUpdate) Append(dst []byte) []byte {
	return c.appendPricing(append(c.appendBase(wire.AppendHead(dst, kindCredentialUpdate)), c.Expect[:]...))
}

func (c *CredentialUpdate) read(r *wire.Reader) {
	c.readBase(r)
	r.Fixed(c.Expect[:])
	c.readPricing(r)
}

// CredentialRemove deletes a credential.
type CredentialRemove struct{ Name, By string }

// Credentials returns the credentials, sorted by name. Callers must not modify them.
func (c *Control) Credentials() []*Credential { return slices.Clone(c.credentials.rows) }

// CredentialDigest returns the SHA-256 of all of a stored credential's fields.
func CredentialDigest(x *Credential) [32]byte { return sha256.Sum256(x.append(nil)) }

func (x *Credential) bad() string {
	long, many := max(len(x.Name), len(x.Origin), len(x.Header), len(x.Fleet), len(x.Key), len(x.By), len(x.ResultClass)), 0
	for _, list := range [][]string{x.Allow, x.Agents, x.Prices, x.Models, x.DataClasses, x.MaskedArguments} {
		many = max(many, len(list))
		for _, s := range list {
			long = max(long, len(s))
		}
	}
	switch {
	case x.Name == "" || x.Origin == "" || x.Header == "" || x.Key == "" || len(x.Sealed) == 0:
		return "a credential needs a name, an origin, a header and an encrypted secret"
	case len(x.CA) > MaxCABytes || long > wire.MaxNameBytes || many > maxCredentialSet || len(x.Sealed) > maxSealedBytes:
		return fmt.Sprintf("a credential field is too long, or a list has more than %d entries", maxCredentialSet)
	}
	return ""
}

// keyRetired reports whether a completed rotation has retired a cluster key.
func (c *Control) keyRetired(key string) bool {
	return slices.ContainsFunc(c.Rekeys(), func(k Rekey) bool { return k.From == key && k.Stage == RekeyDone })
}

func (c *Control) credentialPut(x *CredentialPut) shard.Outcome {
	return c.putCredential(&x.Credential, false, "")
}

func (c *Control) credentialUpdate(x *CredentialUpdate) shard.Outcome {
	return c.updateCredential(x, "")
}

func (c *Control) updateCredential(x *CredentialUpdate, manager string) shard.Outcome {
	var stored [32]byte
	if old := c.credentials.get(x.Name); old != nil {
		stored = CredentialDigest(old)
	}
	return c.putCredential(&x.Credential, stored != x.Expect, manager)
}

func (c *Control) putCredential(x *Credential, stale bool, manager string) shard.Outcome {
	return c.delegate(c.storeCredential(x, stale), TableCredentials, x.Name, manager, shard.Record{Verb: shard.VerbCredentialPut, Actor: x.By, Fleet: x.Fleet})
}

// storeCredential stores x unless it is stale, which means that it was derived from a credential
// that has since changed. A retry of a command that was already applied succeeds even if stale.
func (c *Control) storeCredential(x *Credential, stale bool) shard.Outcome {
	if detail := cmp.Or(x.bad(), c.badPricing(x)); detail != "" {
		return invalid(detail)
	}
	if c.keyRetired(x.Key) {
		return shard.Outcome{Code: shard.BadState, Detail: "the secret is encrypted with a retired cluster key; retry the request"}
	}
	now := *x
	old, known := c.credentials.value(x.Name)
	switch now.Millis, old.Millis = c.now, c.now; {
	case bytes.Equal(old.append(nil), now.append(nil)):
		return shard.Outcome{Replayed: true}
	case stale:
		return shard.Outcome{Code: shard.Exists, Detail: "the credential was changed or deleted after it was read"}
	case !known && c.credentials.full():
		return invalid(fmt.Sprintf("the limit of %d credentials is reached; remove unused credentials", MaxCredentials))
	}
	c.credentials.put(&now)
	c.record(shard.Record{Verb: shard.VerbCredentialPut, Actor: x.By, Fleet: x.Fleet, Detail: now.detail()})
	return shard.Outcome{}
}

// detail describes the credential for the audit log, without its secret.
func (x *Credential) detail() string {
	who := "who hold a task"
	if x.Registered {
		who = "who are registered"
	}
	if x.NeedsLease {
		who = "who name their lease"
	}
	return wire.Cut(fmt.Sprintf("%s for %s, %s, by agents %s", x.Name, x.Origin, strings.Join(x.Allow, ", "), who), wire.MaxDetailBytes)
}

func (c *Control) credentialRemove(x *CredentialRemove) shard.Outcome {
	old, o := removableRow(&c.credentials, x.Name, x.By, "credential")
	if old != nil {
		c.credentials.remove(x.Name)
		c.managers.remove(managedKey(TableCredentials, x.Name))
		c.record(shard.Record{Verb: shard.VerbCredentialRemove, Actor: x.By, Fleet: old.Fleet, Detail: x.Name})
	}
	return o
}

func (x *Credential) key() string { return x.Name }

func (x *Credential) append(dst []byte) []byte { return x.appendPricing(x.appendBase(dst)) }

func (x *Credential) read(r *wire.Reader) {
	x.readBase(r)
	x.readPricing(r)
}

func (x *Credential) appendBase(dst []byte) []byte {
	dst = wire.AppendString(wire.AppendString(wire.AppendString(dst, x.Name), x.Origin), x.Header)
	dst = wire.AppendStrings(wire.AppendString(wire.AppendStrings(dst, x.Allow), x.Fleet), x.Agents)
	dst = wire.AppendString(wire.AppendStrings(wire.AppendBool(dst, x.Registered), x.Prices), x.CA)
	return wire.AppendInt(wire.AppendString(wire.AppendBytes(wire.AppendString(dst, x.Key), x.Sealed), x.By), x.Millis)
}

func (x *Credential) readBase(r *wire.Reader) {
	x.Name, x.Origin, x.Header = r.Str(), r.Str(), r.Str()
	x.Allow, x.Fleet, x.Agents = wire.ReadStrings(r), r.Str(), wire.ReadStrings(r)
	x.Registered, x.Prices, x.CA = r.Bool(), wire.ReadStrings(r), r.Str()
	x.Key, x.Sealed, x.By, x.Millis = r.Str(), r.Bytes(), r.Str(), r.Int()
}

// Limits on the price tables of credentials, since Format3.
const (
	MaxPriceTableBytes      = 1 << 20
	MaxPriceTableTotalBytes = 8 << 20 // per cluster
)

// Restricted reports whether the credential limits its models or data classes.
func (x *Credential) Restricted() bool { return len(x.Models)+len(x.DataClasses) > 0 }

// NeedsFormat7 reports whether the credential has a setting that format 7 added.
func (x *Credential) NeedsFormat7() bool {
	return x.NeedsLease || x.ResultClass != "" || len(x.MaskedArguments) > 0
}

// appendPricing appends the fields that formats 3 to 7 added. It appends nothing if they are empty, so that
// such a credential keeps its earlier encoding. They must be the end of a command or row.
func (x *Credential) appendPricing(dst []byte) []byte {
	if x.Restricted() || x.NeedsFormat7() {
		dst = wire.AppendString(wire.AppendString(wire.AppendString(dst, x.Preset), x.PriceTable), x.ModelAPI)
		dst = wire.AppendStrings(wire.AppendStrings(dst, x.Models), x.DataClasses)
		if x.NeedsFormat7() {
			dst = wire.AppendStrings(wire.AppendString(wire.AppendBool(dst, x.NeedsLease), x.ResultClass), x.MaskedArguments)
		}
		return dst
	}
	if x.Preset != "" || x.PriceTable != "" || x.ModelAPI != "" {
		dst = wire.AppendString(wire.AppendString(dst, x.Preset), x.PriceTable)
	}
	if x.ModelAPI != "" {
		dst = wire.AppendString(dst, x.ModelAPI)
	}
	return dst
}

func (x *Credential) readPricing(r *wire.Reader) {
	if r.At == len(r.Data) {
		return
	}
	x.Preset, x.PriceTable = r.Str(), r.Str()
	if r.At < len(r.Data) {
		x.ModelAPI = r.Str()
		if r.At < len(r.Data) {
			x.readRestrictions(r)
		} else if x.ModelAPI == "" {
			r.Fail("empty model API")
		}
	} else if x.Preset == "" && x.PriceTable == "" {
		r.Fail("empty price settings")
	}
}

func (x *Credential) readRestrictions(r *wire.Reader) {
	x.Models, x.DataClasses = wire.ReadStrings(r), wire.ReadStrings(r)
	present := x.Restricted()
	if r.At < len(r.Data) {
		x.NeedsLease, x.ResultClass, x.MaskedArguments = r.Bool(), r.Str(), wire.ReadStrings(r)
		present = x.NeedsFormat7()
	}
	if !present {
		r.Fail("empty restrictions")
	}
}

// badPricing returns why the price settings of x cannot be stored, or "".
func (c *Control) badPricing(x *Credential) string {
	if len(x.Preset) > wire.MaxNameBytes || len(x.PriceTable) > MaxPriceTableBytes {
		return fmt.Sprintf("the preset name is too long, or the price table exceeds %d bytes", MaxPriceTableBytes)
	}
	if len(x.ModelAPI) > wire.MaxNameBytes || x.ModelAPI != "" && c.journal.Rules < shard.Format4 {
		return "the name of the model API is too long, or the ledger format is below 4"
	}
	if x.Restricted() && c.journal.Rules < shard.Format5 {
		return "allowed models and data classes need ledger format 5"
	}
	if x.NeedsFormat7() && c.journal.Rules < shard.Format7 {
		return "a required lease, a result class and masked arguments need ledger format 7"
	}
	total := len(x.PriceTable)
	for _, other := range c.credentials.rows {
		if other.Name != x.Name {
			total += len(other.PriceTable)
		}
	}
	if total > MaxPriceTableTotalBytes {
		return fmt.Sprintf("the price tables of all credentials would exceed %d bytes; keep only the models that you use", MaxPriceTableTotalBytes)
	}
	return ""
}
