package ledger

import (
	"slices"
	"strings"
)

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
