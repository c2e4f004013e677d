package ledger

import (
	"fmt"
	"slices"
	"strings"
)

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
	for _, cert := range c.earnedBy(x.Agent) {
		if cert.Key != x.Key || x.Status == IdentityRevoked {
			c.revokeCertificate(*cert, lostKey, x.By)
		}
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

// Permit restricts the capabilities that an agent may use, regardless of its manifest.
type Permit struct {
	Agent        string
	Capabilities []string // action:target; * is a wildcard
	By           string
	SetMillis    int64
}

// AgentPermit sets or removes an agent's [Permit].
type AgentPermit struct {
	Agent        string
	Remove       bool
	Capabilities []string
	By           string
}

func (*AgentPermit) kind() kind { return kindAgentPermit }

// Append implements Command.
func (c *AgentPermit) Append(dst []byte) []byte {
	dst = appendBool(appendString(appendHead(dst, kindAgentPermit), c.Agent), c.Remove)
	return appendString(appendStrings(dst, c.Capabilities), c.By)
}

func (c *AgentPermit) read(r *reader) {
	c.Agent, c.Remove, c.Capabilities, c.By = r.string(), r.bool(), readStrings(r), r.string()
}

// Permit limits.
const (
	MaxPermits            = 1 << 14 // per cluster
	MaxPermitCapabilities = 256
)

// PermitChanged is the [AgentEvent] reason for a permit change.
const PermitChanged = "permit changed"

// Permit returns an agent's permit, or false if the agent is unrestricted.
func (c *Control) Permit(agent string) (Permit, bool) { return c.permits.value(agent) }

func (c *Control) agentPermit(x *AgentPermit) Outcome {
	switch {
	case x.Agent == "" || max(len(x.Agent), len(x.By)) > maxNameBytes:
		return invalidf("an agent ID is required, and names must not exceed %d bytes", maxNameBytes)
	case len(x.Capabilities) > MaxPermitCapabilities:
		return invalidf("the permit has %d capabilities; the limit is %d", len(x.Capabilities), MaxPermitCapabilities)
	}
	for _, s := range x.Capabilities {
		if action, target, ok := strings.Cut(s, ":"); !ok || action == "" || target == "" || len(s) > 2*maxNameBytes+1 {
			return invalidf("capability %.80q must have the form ACTION:TARGET, in at most %d bytes", s, 2*maxNameBytes+1)
		}
	}
	old, known := c.permits.value(x.Agent)
	switch {
	case x.Remove && !known, !x.Remove && known && slices.Equal(old.Capabilities, x.Capabilities):
		return Outcome{Replayed: true}
	case !x.Remove && !known && c.permits.full():
		return invalidf("the limit of %d agents with permits is reached", MaxPermits)
	}
	detail := "removed"
	if x.Remove {
		c.permits.remove(x.Agent)
	} else {
		detail = "may do " + strings.Join(x.Capabilities, ", ")
		c.permits.put(&Permit{x.Agent, x.Capabilities, x.By, c.now})
	}
	c.record(Record{Verb: VerbAgentPermit, Agent: x.Agent, Actor: x.By, Detail: cut(c.journal.recordText(detail), maxDetailBytes)})
	c.notifyAgent(x.Agent, PermitChanged)
	return Outcome{}
}

// permitted returns a copy of a whose capabilities are intersected with its permit.
func (c *Control) permitted(a *Agent) Agent {
	out := *a
	p := c.permits.get(a.ID)
	if p == nil {
		return out
	}
	out.Capabilities = nil
	for _, has := range a.Capabilities {
		for _, may := range p.Capabilities {
			action, target, _ := strings.Cut(may, ":")
			x := has
			if narrow(&x.Action, action) && narrow(&x.Target, target) && len(out.Capabilities) < maxCapabilities && !slices.ContainsFunc(out.Capabilities, func(y CapabilitySpec) bool {
				return y.Action == x.Action && y.Target == x.Target
			}) {
				out.Capabilities = append(out.Capabilities, x)
			}
		}
	}
	return out
}

// narrow intersects *has with may, either of which can be a wildcard. It reports whether they
// overlap.
func narrow(has *string, may string) bool {
	if *has == "*" {
		*has = may
	}
	return may == "*" || *has == may
}

func (p *Permit) key() string { return p.Agent }

func (p *Permit) append(dst []byte) []byte {
	return appendInt(appendString(appendStrings(appendString(dst, p.Agent), p.Capabilities), p.By), p.SetMillis)
}

func (p *Permit) read(r *reader) { *p = Permit{r.string(), readStrings(r), r.string(), r.int()} }
