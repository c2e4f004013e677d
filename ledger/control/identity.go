package control

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/enum"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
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

func (s IdentityStatus) String() string { return enum.Name(identityStatusNames, uint8(s)) }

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

// IdentityRotate replaces an agent's key. The old key stays valid for one more day.
type IdentityRotate struct {
	Agent    string
	Old, Key [32]byte
	By       string
}

// IdentityState suspends, reactivates or revokes an identity. Suspending or revoking it also
// deregisters the agent, which releases its work to other agents.
type IdentityState struct {
	Agent      string
	Status     IdentityStatus
	Reason, By string
}

// Identities returns all identities, sorted by agent.
func (c *Control) Identities() []Identity { return c.identities.values() }

// Identity returns an agent's identity.
func (c *Control) Identity(agent string) (Identity, bool) { return c.identities.value(agent) }

func (c *Control) changeIdentity(x *Identity, verb, detail string) shard.Outcome {
	x.ChangedMillis = c.now
	c.identities.put(x)
	c.record(shard.Record{Verb: verb, Agent: x.Agent, Actor: x.By, Detail: wire.Cut(c.journal.RecordText(detail), wire.MaxDetailBytes)})
	for _, cert := range c.earnedBy(x.Agent) {
		if cert.Key != x.Key || x.Status == IdentityRevoked {
			c.revokeCertificate(*cert, lostKey, x.By)
		}
	}
	return shard.Outcome{}
}

func (c *Control) identityPut(x *IdentityPut) shard.Outcome {
	old, known := c.identities.value(x.Agent)
	switch {
	case x.Agent == "" || max(len(x.Agent), len(x.By)) > wire.MaxNameBytes || len(x.About) > maxIdentityAbout || x.Key == [32]byte{}:
		return invalidf("an identity requires an agent ID and a key; names must not exceed %d bytes, and metadata %d bytes", wire.MaxNameBytes, maxIdentityAbout)
	case known && old.Key == x.Key && old.Status == IdentityActive:
		return shard.Outcome{Replayed: true}
	case known && old.Status == IdentityRevoked:
		return shard.Outcome{Code: shard.BadState, Detail: fmt.Sprintf("agent %s was revoked, and its ID cannot be reused", x.Agent)}
	case known:
		return shard.Outcome{Code: shard.Exists, Detail: fmt.Sprintf("agent %s already has a different key", x.Agent)}
	case c.identities.full():
		return invalidf("the limit of %d identities is reached", MaxIdentities)
	}
	return c.changeIdentity(&Identity{Agent: x.Agent, Key: x.Key, Status: IdentityActive, About: x.About, EndMillis: x.EndMillis, By: x.By, Millis: c.now},
		shard.VerbIdentityPut, fmt.Sprintf("ed25519:%x", x.Key))
}

func (c *Control) identityRotate(x *IdentityRotate) shard.Outcome {
	next, known := c.identities.value(x.Agent)
	switch {
	case len(x.By) > wire.MaxNameBytes || x.Key == [32]byte{}:
		return invalidf("the new key is missing, or the caller name exceeds %d bytes", wire.MaxNameBytes)
	case !known:
		return shard.Outcome{Code: shard.NotFound, Detail: fmt.Sprintf("agent %s has no identity", wire.Cut(x.Agent, wire.MaxNameBytes))}
	case next.Key == x.Key:
		return shard.Outcome{Replayed: true}
	case next.Status != IdentityActive:
		return shard.Outcome{Code: shard.BadState, Detail: fmt.Sprintf("the identity of agent %s is %s", x.Agent, next.Status)}
	case next.Key != x.Old:
		return shard.Outcome{Code: shard.BadState, Detail: fmt.Sprintf("the key of agent %s has changed; rotate from its current key", x.Agent)}
	}
	next.Old, next.OldUntilMillis, next.Key, next.By = next.Key, c.now+RotationGraceMilli, x.Key, x.By
	return c.changeIdentity(&next, shard.VerbIdentityRotate, fmt.Sprintf("ed25519:%x after ed25519:%x", next.Key, next.Old))
}

func (c *Control) identityState(x *IdentityState) shard.Outcome {
	next, known := c.identities.value(x.Agent)
	switch {
	case x.Status < IdentityActive || x.Status > IdentityRevoked || len(x.By) > wire.MaxNameBytes:
		return invalidf("the status must be active, suspended or revoked, and the caller name must not exceed %d bytes", wire.MaxNameBytes)
	case !known:
		return shard.Outcome{Code: shard.NotFound, Detail: fmt.Sprintf("agent %s has no identity", wire.Cut(x.Agent, wire.MaxNameBytes))}
	case next.Status == x.Status:
		return shard.Outcome{Replayed: true}
	case next.Status == IdentityRevoked:
		return shard.Outcome{Code: shard.BadState, Detail: fmt.Sprintf("agent %s was revoked, which is permanent", x.Agent)}
	}
	next.Status, next.Reason, next.By = x.Status, wire.Cut(x.Reason, wire.MaxDetailBytes), x.By
	o := c.changeIdentity(&next, shard.VerbIdentityState, wire.IdentityStateDetail(next.Status.String(), x.Reason))
	if x.Status != IdentityActive {
		c.agentDeregister(&AgentDeregister{ID: x.Agent})
	}
	return o
}

func (x *Identity) key() string { return x.Agent }

func (x *Identity) append(dst []byte) []byte {
	dst = append(append(wire.AppendString(dst, x.Agent), x.Key[:]...), x.Old[:]...)
	dst = wire.AppendString(append(wire.AppendInt(dst, x.OldUntilMillis), uint8(x.Status)), x.Reason)
	dst = wire.AppendString(wire.AppendInt(wire.AppendBytes(dst, x.About), x.EndMillis), x.By)
	return wire.AppendInt(wire.AppendInt(dst, x.Millis), x.ChangedMillis)
}

func (x *Identity) read(r *wire.Reader) {
	x.Agent = r.Str()
	r.Fixed(x.Key[:])
	r.Fixed(x.Old[:])
	x.OldUntilMillis, x.Status, x.Reason = r.Int(), IdentityStatus(r.U8()), r.Str()
	x.About, x.EndMillis, x.By = r.Bytes(), r.Int(), r.Str()
	x.Millis, x.ChangedMillis = r.Int(), r.Int()
	if x.Status < IdentityActive || x.Status > IdentityRevoked {
		r.Fail("unknown identity status")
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

// Permit limits.
const (
	MaxPermits            = 1 << 14 // per cluster
	MaxPermitCapabilities = 256
)

// PermitChanged is the [AgentEvent] reason for a permit change.
const PermitChanged = "permit changed"

// Permit returns an agent's permit, or false if the agent is unrestricted.
func (c *Control) Permit(agent string) (Permit, bool) { return c.permits.value(agent) }

func (c *Control) agentPermit(x *AgentPermit) shard.Outcome {
	switch {
	case x.Agent == "" || max(len(x.Agent), len(x.By)) > wire.MaxNameBytes:
		return invalidf("an agent ID is required, and names must not exceed %d bytes", wire.MaxNameBytes)
	case len(x.Capabilities) > MaxPermitCapabilities:
		return invalidf("the permit has %d capabilities; the limit is %d", len(x.Capabilities), MaxPermitCapabilities)
	}
	for _, s := range x.Capabilities {
		if action, target, ok := strings.Cut(s, ":"); !ok || action == "" || target == "" || len(s) > 2*wire.MaxNameBytes+1 {
			return invalidf("capability %.80q must have the form ACTION:TARGET, in at most %d bytes", s, 2*wire.MaxNameBytes+1)
		}
	}
	old, known := c.permits.value(x.Agent)
	switch {
	case x.Remove && !known, !x.Remove && known && slices.Equal(old.Capabilities, x.Capabilities):
		return shard.Outcome{Replayed: true}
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
	c.record(shard.Record{Verb: shard.VerbAgentPermit, Agent: x.Agent, Actor: x.By, Detail: wire.Cut(c.journal.RecordText(detail), wire.MaxDetailBytes)})
	c.notifyAgent(x.Agent, PermitChanged)
	return shard.Outcome{}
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
	return wire.AppendInt(wire.AppendString(wire.AppendStrings(wire.AppendString(dst, p.Agent), p.Capabilities), p.By), p.SetMillis)
}

func (p *Permit) read(r *wire.Reader) { *p = Permit{r.Str(), wire.ReadStrings(r), r.Str(), r.Int()} }
