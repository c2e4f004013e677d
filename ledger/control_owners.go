package ledger

// An agent's key, certificate and permit outlive its registration, and the ledger does not read
// manifests. It therefore stores the fleet that owns an agent ID separately. Shared agents have no
// owner.

const kindAgentOwner kind = 245

// MaxAgentOwners limits the agent IDs that belong to a fleet.
const MaxAgentOwners = 1 << 18

// AgentOwner sets the fleet that owns an agent ID. An empty Fleet removes the owner. The control
// shard's records about the agent carry that fleet.
type AgentOwner struct{ Agent, Fleet, By string }

func (*AgentOwner) kind() kind { return kindAgentOwner }

// Append implements Command.
func (c *AgentOwner) Append(dst []byte) []byte {
	return appendString(appendString(appendString(appendHead(dst, kindAgentOwner), c.Agent), c.Fleet), c.By)
}

func (c *AgentOwner) read(r *reader) { c.Agent, c.Fleet, c.By = r.string(), r.string(), r.string() }

type owner struct{ agent, fleet string }

func (x *owner) key() string              { return x.agent }
func (x *owner) append(dst []byte) []byte { return appendString(appendString(dst, x.agent), x.fleet) }
func (x *owner) read(r *reader)           { *x = owner{r.string(), r.string()} }

// Owner returns the fleet that owns an agent ID, or "" if there is none.
func (c *Control) Owner(agent string) string {
	x, _ := c.owners.value(agent)
	return x.fleet
}

// AgentIDInUse reports whether an agent ID has a registration, an identity, a certificate or a permit.
func (c *Control) AgentIDInUse(agent string) bool {
	return c.agents.get(agent) != nil || c.identities.get(agent) != nil || c.certificates.get(agent) != nil || c.permits.get(agent) != nil
}

func (c *Control) agentOwner(x *AgentOwner) Outcome {
	old := c.Owner(x.Agent)
	switch {
	case x.Agent == "" || max(len(x.Agent), len(x.Fleet), len(x.By)) > maxNameBytes:
		return invalidf("an agent ID is required, and names must not exceed %d bytes", maxNameBytes)
	case old == x.Fleet:
		return Outcome{Replayed: true}
	case old == "" && c.owners.full() && !c.owners.removeFunc(func(o *owner) bool { return !c.AgentIDInUse(o.agent) }):
		return invalidf("the limit of %d agent IDs that belong to a fleet is reached", c.owners.limit)
	case x.Fleet == "":
		c.record(Record{Verb: VerbAgentOwner, Agent: x.Agent, Actor: x.By, Detail: "removed"})
		c.owners.remove(x.Agent)
		return Outcome{}
	}
	c.owners.put(&owner{x.Agent, x.Fleet})
	c.record(Record{Verb: VerbAgentOwner, Agent: x.Agent, Actor: x.By})
	return Outcome{}
}
