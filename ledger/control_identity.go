package ledger

import "fmt"

// An identity binds an agent to the public key that verifies its signatures. The ledger stores the
// keys but does not verify signatures.

// Identity limits.
const (
	MaxIdentities      = 1 << 17 // per cluster; includes revoked identities, whose IDs cannot be reused
	maxIdentityAbout   = 8 << 10 // bytes of Identity.About
	RotationGraceMilli = 24 * 3600 * 1000
)

// IdentityStatus is the state of an identity. The values are part of the encoding.
type IdentityStatus uint8

// The identity states. An identity stays active during a key rotation.
const (
	IdentityActive IdentityStatus = iota + 1
	IdentitySuspended
	IdentityRevoked // permanent
)

var identityStatusNames = []string{"", "active", "suspended", "revoked"}

func (s IdentityStatus) String() string { return word(identityStatusNames, uint8(s)) }

// Identity is an agent's public key and its status.
type Identity struct {
	Agent          string
	Key            [32]byte // Ed25519
	Old            [32]byte // previous key, valid until OldUntilMillis
	OldUntilMillis int64
	Status         IdentityStatus
	Reason         string
	About          []byte // JSON metadata, such as the owner; shared, read-only
	EndMillis      int64  // expiry time; 0: never
	By             string // author of the last change
	Millis         int64  // creation time
	ChangedMillis  int64
}

// IdentityPut creates an agent's identity. An agent ID can have only one, even after revocation.
type IdentityPut struct {
	Agent     string
	Key       [32]byte
	About     []byte
	EndMillis int64
	By        string
}

func (*IdentityPut) kind() kind { return kindIdentityPut }

// Append implements Command.
func (c *IdentityPut) Append(dst []byte) []byte {
	dst = append(appendString(appendHead(dst, kindIdentityPut), c.Agent), c.Key[:]...)
	return appendString(appendInt(appendBytes(dst, c.About), c.EndMillis), c.By)
}

func (c *IdentityPut) read(r *reader) {
	c.Agent = r.string()
	r.fixed(c.Key[:])
	c.About, c.EndMillis, c.By = r.bytes(), r.int(), r.string()
}

// IdentityRotate replaces an agent's key. The old key stays valid for one more day.
type IdentityRotate struct {
	Agent    string
	Old, Key [32]byte
	By       string
}

func (*IdentityRotate) kind() kind { return kindIdentityRotate }

// Append implements Command.
func (c *IdentityRotate) Append(dst []byte) []byte {
	dst = append(append(appendString(appendHead(dst, kindIdentityRotate), c.Agent), c.Old[:]...), c.Key[:]...)
	return appendString(dst, c.By)
}

func (c *IdentityRotate) read(r *reader) {
	c.Agent = r.string()
	r.fixed(c.Old[:])
	r.fixed(c.Key[:])
	c.By = r.string()
}

// IdentityState suspends, reactivates or revokes an identity. Suspending or revoking it also
// deregisters the agent, which releases its work to other agents.
type IdentityState struct {
	Agent      string
	Status     IdentityStatus
	Reason, By string
}

func (*IdentityState) kind() kind { return kindIdentityState }

// Append implements Command.
func (c *IdentityState) Append(dst []byte) []byte {
	dst = append(appendString(appendHead(dst, kindIdentityState), c.Agent), uint8(c.Status))
	return appendString(appendString(dst, c.Reason), c.By)
}

func (c *IdentityState) read(r *reader) {
	c.Agent, c.Status, c.Reason, c.By = r.string(), IdentityStatus(r.u8()), r.string(), r.string()
}

// Identities returns all identities, sorted by agent.
func (c *Control) Identities() []Identity { return c.identities.values() }

// Identity returns an agent's identity.
func (c *Control) Identity(agent string) (Identity, bool) { return c.identities.value(agent) }

func (c *Control) changeIdentity(x *Identity, verb, detail string) Outcome {
	x.ChangedMillis = c.now
	c.identities.put(x)
	c.record(Record{Verb: verb, Agent: x.Agent, Actor: x.By, Detail: cut(c.journal.recordText(detail), maxDetailBytes)})
	if cert := c.certificates.get(x.Agent); cert != nil && (cert.Key != x.Key || x.Status == IdentityRevoked) {
		c.revokeCertificate(x.Agent, lostKey, x.By)
	}
	return Outcome{}
}

func (c *Control) identityPut(x *IdentityPut) Outcome {
	old, known := c.identities.value(x.Agent)
	switch {
	case x.Agent == "" || max(len(x.Agent), len(x.By)) > maxNameBytes || len(x.About) > maxIdentityAbout || x.Key == [32]byte{}:
		return invalidf("an identity requires an agent ID and a key; names must not exceed %d bytes, and metadata %d bytes", maxNameBytes, maxIdentityAbout)
	case known && old.Key == x.Key && old.Status == IdentityActive:
		return Outcome{Replayed: true}
	case known && old.Status == IdentityRevoked:
		return Outcome{Code: BadState, Detail: fmt.Sprintf("agent %s was revoked, and its ID cannot be reused", x.Agent)}
	case known:
		return Outcome{Code: Exists, Detail: fmt.Sprintf("agent %s already has a different key", x.Agent)}
	case c.identities.full():
		return invalidf("the limit of %d identities is reached", MaxIdentities)
	}
	return c.changeIdentity(&Identity{Agent: x.Agent, Key: x.Key, Status: IdentityActive, About: x.About, EndMillis: x.EndMillis, By: x.By, Millis: c.now},
		VerbIdentityPut, fmt.Sprintf("ed25519:%x", x.Key))
}

func (c *Control) identityRotate(x *IdentityRotate) Outcome {
	next, known := c.identities.value(x.Agent)
	switch {
	case len(x.By) > maxNameBytes || x.Key == [32]byte{}:
		return invalidf("the new key is missing, or the caller name exceeds %d bytes", maxNameBytes)
	case !known:
		return Outcome{Code: NotFound, Detail: fmt.Sprintf("agent %s has no identity", cut(x.Agent, maxNameBytes))}
	case next.Key == x.Key:
		return Outcome{Replayed: true}
	case next.Status != IdentityActive:
		return Outcome{Code: BadState, Detail: fmt.Sprintf("the identity of agent %s is %s", x.Agent, next.Status)}
	case next.Key != x.Old:
		return Outcome{Code: BadState, Detail: fmt.Sprintf("the key of agent %s has changed; rotate from its current key", x.Agent)}
	}
	next.Old, next.OldUntilMillis, next.Key, next.By = next.Key, c.now+RotationGraceMilli, x.Key, x.By
	return c.changeIdentity(&next, VerbIdentityRotate, fmt.Sprintf("ed25519:%x after ed25519:%x", next.Key, next.Old))
}

func (c *Control) identityState(x *IdentityState) Outcome {
	next, known := c.identities.value(x.Agent)
	switch {
	case x.Status < IdentityActive || x.Status > IdentityRevoked || len(x.By) > maxNameBytes:
		return invalidf("the status must be active, suspended or revoked, and the caller name must not exceed %d bytes", maxNameBytes)
	case !known:
		return Outcome{Code: NotFound, Detail: fmt.Sprintf("agent %s has no identity", cut(x.Agent, maxNameBytes))}
	case next.Status == x.Status:
		return Outcome{Replayed: true}
	case next.Status == IdentityRevoked:
		return Outcome{Code: BadState, Detail: fmt.Sprintf("agent %s was revoked, which is permanent", x.Agent)}
	}
	next.Status, next.Reason, next.By = x.Status, cut(x.Reason, maxDetailBytes), x.By
	o := c.changeIdentity(&next, VerbIdentityState, next.Status.String()+": "+x.Reason)
	if x.Status != IdentityActive {
		c.agentDeregister(&AgentDeregister{ID: x.Agent})
	}
	return o
}

func (x *Identity) key() string { return x.Agent }

func (x *Identity) append(dst []byte) []byte {
	dst = append(append(appendString(dst, x.Agent), x.Key[:]...), x.Old[:]...)
	dst = appendString(append(appendInt(dst, x.OldUntilMillis), uint8(x.Status)), x.Reason)
	dst = appendString(appendInt(appendBytes(dst, x.About), x.EndMillis), x.By)
	return appendInt(appendInt(dst, x.Millis), x.ChangedMillis)
}

func (x *Identity) read(r *reader) {
	x.Agent = r.string()
	r.fixed(x.Key[:])
	r.fixed(x.Old[:])
	x.OldUntilMillis, x.Status, x.Reason = r.int(), IdentityStatus(r.u8()), r.string()
	x.About, x.EndMillis, x.By = r.bytes(), r.int(), r.string()
	x.Millis, x.ChangedMillis = r.int(), r.int()
	if x.Status < IdentityActive || x.Status > IdentityRevoked {
		r.fail("unknown identity status")
	}
}
