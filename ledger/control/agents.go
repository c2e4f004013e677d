package control

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Agent is a registered agent.
type Agent struct {
	ID               string
	Manifest         []byte // JSON as registered; shared, read-only
	Capabilities     []CapabilitySpec
	MaxTasks         uint32
	State            AgentStatus
	Reason           string // reason for the current State
	Incarnation      uint64 // log index of the command that created this registration
	RegisteredMillis int64
	UpdatedMillis    int64
	ContactMillis    int64 // see [AgentContact]; 0: none
	Membership             // derived from Manifest

	revision uint64 // of the last unchanged re-registration; see journal.revision
}

// AgentEvent reports that an agent registered, changed state or deregistered.
type AgentEvent struct {
	ID          string
	From, State AgentStatus // From is 0 for a new agent
	Index       uint64
	Reason      string
}

// Agents returns the registered agents, sorted by ID, with only their permitted capabilities.
func (c *Control) Agents() []Agent {
	out := make([]Agent, len(c.agents.rows))
	for i, a := range c.agents.rows {
		out[i] = c.permitted(a)
	}
	return out
}

// EachAgent is like Agents but calls fn for each agent without copying. fn must not modify or
// retain a.
func (c *Control) EachAgent(fn func(i int, a *Agent)) {
	var x Agent
	for i, a := range c.agents.rows {
		if len(c.permits.rows) > 0 {
			x = c.permitted(a)
			a = &x
		}
		fn(i, a)
	}
}

// AgentAt returns the i-th agent in ID order.
func (c *Control) AgentAt(i int) Agent { return c.permitted(c.agents.rows[i]) }

// Agent returns the agent with the given ID.
func (c *Control) Agent(id string) (Agent, bool) {
	if a := c.agents.get(id); a != nil {
		return c.permitted(a), true
	}
	return Agent{}, false
}

func sameRegistration(a *Agent, r *AgentRegister) bool {
	return bytes.Equal(a.Manifest, r.Manifest) && slices.Equal(a.Capabilities, r.Capabilities) && a.MaxTasks == r.MaxTasks
}

// CapabilitySpec is a capability as declared in an agent's manifest.
type CapabilitySpec struct {
	Action, Target   string // * is a wildcard
	ConfidenceMillis uint32 // declared success rate in thousandths
	MaxConcurrent    uint32 // 0: no per-capability limit
}

const minCapabilityBytes = 4

func appendCapabilities(dst []byte, caps []CapabilitySpec) []byte {
	dst = wire.AppendUint(dst, uint64(len(caps)))
	for i := range caps {
		dst = wire.AppendString(dst, caps[i].Action)
		dst = wire.AppendString(dst, caps[i].Target)
		dst = wire.AppendUint(dst, uint64(caps[i].ConfidenceMillis))
		dst = wire.AppendUint(dst, uint64(caps[i].MaxConcurrent))
	}
	return dst
}

func readCapabilities(r *wire.Reader) []CapabilitySpec {
	n := r.Count(minCapabilityBytes)
	if n == 0 {
		return nil
	}
	caps := make([]CapabilitySpec, n)
	for i := range caps {
		caps[i] = CapabilitySpec{Action: r.Str(), Target: r.Str(), ConfidenceMillis: r.Uint32(), MaxConcurrent: r.Uint32()}
	}
	return caps
}

// AgentRegister creates or replaces an agent's manifest and marks the agent healthy.
type AgentRegister struct {
	ID           string
	Manifest     []byte // JSON, kept byte for byte
	Capabilities []CapabilitySpec
	MaxTasks     uint32 // 0: no limit
}

// AgentState moves an agent to another state.
type AgentState struct {
	ID          string
	State       AgentStatus
	Reason      string
	Incarnation uint64 // apply only to this registration; 0: any
}

// AgentDeregister removes an agent.
type AgentDeregister struct{ ID string }

func (c *Control) agentRegister(x *AgentRegister) shard.Outcome {
	if detail := badRegistration(x); detail != "" {
		return invalid(detail)
	}
	if id := c.identities.get(x.ID); id != nil && id.Status != IdentityActive {
		return shard.Outcome{Code: shard.BadState, Detail: fmt.Sprintf("the identity of agent %s is %s", x.ID, id.Status)}
	}
	a := &Agent{ID: x.ID, Manifest: x.Manifest, Capabilities: x.Capabilities, MaxTasks: x.MaxTasks, State: AgentHealthy,
		Reason: "registered", Incarnation: c.index, RegisteredMillis: c.now, UpdatedMillis: c.now, Membership: membershipOf(x.Manifest)}
	var from AgentStatus
	if old := c.agents.get(x.ID); old != nil {
		if old.State == AgentHealthy && sameRegistration(old, x) {
			c.reviseAgent(*old)
			return shard.Outcome{Replayed: true}
		}
		from = old.State
		c.storeUptime(x.ID)
	} else {
		c.resumeTally(x.ID)
	}
	c.agents.put(a)
	c.record(shard.Record{Verb: shard.VerbAgentRegister, Agent: x.ID, RequestDigest: wire.Digest(x.Manifest), Detail: fmt.Sprintf("%d capabilities", len(x.Capabilities))})
	c.emitEvent(x.ID, from, AgentHealthy, a.Reason)
	c.recertify(x)
	return shard.Outcome{}
}

func badRegistration(x *AgentRegister) string {
	switch {
	case x.ID == "" || len(x.ID) > wire.MaxNameBytes:
		return fmt.Sprintf("the agent ID has %d bytes; it must have 1 to %d", len(x.ID), wire.MaxNameBytes)
	case len(x.Manifest) > maxManifestBytes:
		return fmt.Sprintf("the manifest has %d bytes; the limit is %d", len(x.Manifest), maxManifestBytes)
	case len(x.Capabilities) == 0 || len(x.Capabilities) > maxCapabilities:
		return fmt.Sprintf("the agent has %d capabilities; it must have 1 to %d", len(x.Capabilities), maxCapabilities)
	}
	for i := range x.Capabilities {
		k := &x.Capabilities[i]
		switch {
		case k.Action == "" || k.Target == "" || max(len(k.Action), len(k.Target)) > wire.MaxNameBytes:
			return fmt.Sprintf("a capability's action and target must have 1 to %d bytes each", wire.MaxNameBytes)
		case k.ConfidenceMillis > maxConfidence:
			return fmt.Sprintf("the confidence of capability %s:%s exceeds 1", k.Action, k.Target)
		}
	}
	return ""
}

func (c *Control) agentState(x *AgentState) shard.Outcome {
	if x.State < AgentHealthy || x.State > AgentOffline || len(x.Reason) > wire.MaxErrorBytes {
		return invalidf("the agent state is unknown, or the reason exceeds %d bytes", wire.MaxErrorBytes)
	}
	a, ok := c.agents.value(x.ID)
	switch {
	case !ok:
		return shard.Outcome{Code: shard.NotFound}
	case x.Incarnation != 0 && x.Incarnation != a.Incarnation:
		return shard.Outcome{Code: shard.NotDue, Detail: "the agent has a newer registration"}
	case a.State == x.State:
		return shard.Outcome{Replayed: true}
	}
	c.storeUptime(a.ID)
	from := a.State
	a.State, a.Reason, a.UpdatedMillis = x.State, wire.Cut(x.Reason, wire.MaxDetailBytes), c.now
	if a.State == AgentHealthy {
		a.ContactMillis = 0
	}
	c.agents.put(&a)
	c.record(shard.Record{Verb: shard.VerbAgentState, Agent: a.ID, Detail: c.journal.RecordText(a.State.String() + ": " + x.Reason)})
	c.emitEvent(a.ID, from, a.State, a.Reason)
	return shard.Outcome{}
}

func (c *Control) agentDeregister(x *AgentDeregister) shard.Outcome {
	a, ok := c.agents.value(x.ID)
	if !ok {
		return shard.Outcome{Code: shard.NotFound}
	}
	kept := c.keepTally(x.ID)
	if c.agents.remove(x.ID); !kept {
		c.opinions.remove(x.ID)
	}
	c.record(shard.Record{Verb: shard.VerbAgentDeregister, Agent: x.ID})
	c.emitEvent(x.ID, a.State, AgentGone, "deregistered")
	c.withdrawEverywhere(x.ID)
	if !c.AgentIDInUse(x.ID) {
		c.owners.remove(x.ID)
	}
	return shard.Outcome{}
}

// AgentDeregisterAsOf is [AgentDeregister], unless the agent registered after log index
// AsOf: then the outcome is [shard.NotDue].
type AgentDeregisterAsOf struct {
	ID   string
	AsOf uint64
}

// RegisteredAfter reports whether an agent last registered after a log index.
func (c *Control) RegisteredAfter(agent string, index uint64) bool {
	a := c.agents.get(agent)
	return a != nil && max(a.Incarnation, a.revision) > index
}

func (c *Control) agentDeregisterAsOf(x *AgentDeregisterAsOf) shard.Outcome {
	if c.RegisteredAfter(x.ID, x.AsOf) {
		return shard.Outcome{Code: shard.NotDue, Detail: "the agent has a newer registration"}
	}
	return c.agentDeregister(&AgentDeregister{ID: x.ID})
}

// reviseAgent notes that an agent repeated its registration unchanged.
func (c *Control) reviseAgent(a Agent) {
	if c.journal.Rules >= shard.Format3 {
		a.revision = c.index
		c.agents.put(&a)
	}
}

// AgentVersion identifies the command, model and manifest of a registered agent. Evidence and
// certificates apply to one version.
//
// It covers the manifest's version, which is the digest of the command for quorate agent run, and
// its model, blueprint, capability names and tools. The endpoint stands in for a missing version.
// Names, fleets, limits and other metadata are left out, because they differ between restarts or
// hosts of the same program. The result is stored, so this function must never change.
func AgentVersion(manifest []byte) string {
	var m struct {
		Version      string   `json:"version"`
		Blueprint    string   `json:"blueprint"`
		Endpoint     string   `json:"endpoint"`
		Tools        []string `json:"tools"`
		Capabilities []struct {
			Action string `json:"action"`
			Target string `json:"target"`
		} `json:"capabilities"`
		Metadata struct {
			Model     string `json:"model"`
			Resources struct {
				Model string `json:"preferred_model"`
			} `json:"resources"`
		} `json:"metadata"`
	}
	_ = json.Unmarshal(manifest, &m) // metadata may have any shape; a field of another type stays empty
	if m.Version != "" {
		m.Endpoint = ""
	}
	if m.Metadata.Model == "" {
		m.Metadata.Model = m.Metadata.Resources.Model
	}
	var can []string
	for _, c := range m.Capabilities {
		can = append(can, c.Action+":"+c.Target)
	}
	b := wire.AppendStrings(nil, []string{m.Version, m.Metadata.Model, m.Blueprint, m.Endpoint})
	for _, set := range [][]string{can, m.Tools} {
		slices.Sort(set)
		b = wire.AppendStrings(b, slices.Compact(set))
	}
	sum := wire.Digest(b)
	return hex.EncodeToString(sum[:8])
}

// An agent's key, certificate and permit outlive its registration, and the ledger does not read
// manifests. It therefore stores the fleet that owns an agent ID separately. Shared agents have no
// owner.

// MaxAgentOwners limits the agent IDs that belong to a fleet.
const MaxAgentOwners = 1 << 18

// AgentOwner sets the fleet that owns an agent ID. An empty Fleet removes the owner. The control
// shard's records about the agent carry that fleet.
type AgentOwner struct{ Agent, Fleet, By string }

type owner struct{ agent, fleet string }

func (x *owner) key() string { return x.agent }
func (x *owner) append(dst []byte) []byte {
	return wire.AppendString(wire.AppendString(dst, x.agent), x.fleet)
}
func (x *owner) read(r *wire.Reader) { *x = owner{r.Str(), r.Str()} }

// Owner returns the fleet that owns an agent ID, or "" if there is none.
func (c *Control) Owner(agent string) string {
	x, _ := c.owners.value(agent)
	return x.fleet
}

// AgentIDInUse reports whether an agent ID has a registration, an identity, a certificate or a permit.
func (c *Control) AgentIDInUse(agent string) bool {
	return c.agents.get(agent) != nil || c.identities.get(agent) != nil || len(c.earnedBy(agent)) > 0 || c.permits.get(agent) != nil
}

func (c *Control) agentOwner(x *AgentOwner) shard.Outcome {
	old := c.Owner(x.Agent)
	switch {
	case x.Agent == "" || max(len(x.Agent), len(x.Fleet), len(x.By)) > wire.MaxNameBytes:
		return invalidf("an agent ID is required, and names must not exceed %d bytes", wire.MaxNameBytes)
	case old == x.Fleet:
		return shard.Outcome{Replayed: true}
	case old == "" && c.owners.full() && !removeRows(&c.owners, func(o *owner) bool { return !c.AgentIDInUse(o.agent) }):
		return invalidf("the limit of %d agent IDs that belong to a fleet is reached", c.owners.limit)
	case x.Fleet == "":
		c.record(shard.Record{Verb: shard.VerbAgentOwner, Agent: x.Agent, Actor: x.By, Detail: "removed"})
		c.owners.remove(x.Agent)
		return shard.Outcome{}
	}
	c.owners.put(&owner{x.Agent, x.Fleet})
	c.record(shard.Record{Verb: shard.VerbAgentOwner, Agent: x.Agent, Actor: x.By})
	return shard.Outcome{}
}
