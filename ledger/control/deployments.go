package control

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
)

// Workers get a new agent ID at each start, so since Format4 evidence and certificates belong to a holder: the agent's
// deployment if it has one, and otherwise its ID. Invariants:
//
//   - Only a node writes a manifest's deployment, after it has checked the caller's token.
//   - A deployment contains a slash, and the key of a version's certificate a space. An agent ID has neither.
//   - An agent without a deployment keeps its latest certificate under its ID, as in earlier formats.

// MaxCertifiedVersions is the number of versions whose certificates a holder keeps for a rollback.
const MaxCertifiedVersions = 8

// Membership is the part of a manifest that decides whose standing an agent has.
type Membership struct {
	Deployment   string `json:"deployment"`
	RegisteredBy string `json:"registered_by"`
	Version      string `json:"-"` // see AgentVersion
}

func membershipOf(manifest []byte) (m Membership) {
	_ = json.Unmarshal(manifest, &m) // an invalid manifest has no deployment
	m.Version = AgentVersion(manifest)
	return m
}

// IsDeployment reports whether a holder is a deployment rather than an agent ID.
func IsDeployment(holder string) bool { return strings.Contains(holder, "/") }

// holderOf returns the holder and version of a registered or deregistered agent.
func (c *Control) holderOf(agent string) (holder, version string) {
	t, _ := c.tallies.value(agent)
	if a := c.agents.get(agent); a != nil {
		t.Last = a.Membership
	}
	return cmp.Or(t.Last.Deployment, agent), t.Last.Version
}

// certificateOf returns the certificate that applies to an agent, or nil. Of a deployment's deregistered agents,
// only the tested one still refers to it.
func (c *Control) certificateOf(agent string) *Certificate {
	holder, version := c.holderOf(agent)
	if x := c.certificates.get(holder + " " + version); x != nil && (x.Agent == agent || c.agents.get(agent) != nil) {
		return x
	}
	if x := c.certificates.get(agent); x != nil && x.Subject == "" {
		return x
	}
	return nil
}

// earnedBy returns the certificates of an agent's holder for which that agent took the test.
func (c *Control) earnedBy(agent string) []*Certificate {
	holder, _ := c.holderOf(agent)
	list := append(slices.Clone(c.certificates.withPrefix(holder+" ")), c.certificates.get(agent))
	return slices.DeleteFunc(list, func(x *Certificate) bool { return x == nil || x.Agent != agent })
}

// keepVersions sets the subject of a new certificate, and keeps those of the holder's latest other versions.
func (c *Control) keepVersions(next *Certificate) {
	holder, version := c.holderOf(next.Agent)
	c.certificates.remove(holder + " " + version)
	if holder != next.Agent {
		next.Subject = holder + " " + version
	} else if old, ok := c.certificates.value(holder); ok && old.Tested != nil && old.Tested.Version != version {
		old.Subject = holder + " " + old.Tested.Version
		old.Tested = &TestedVersion{old.Tested.Version, old.Tested.Version, old.Tested.Results}
		c.certificates.put(&old)
	}
	if kept := c.certificates.withPrefix(holder + " "); len(kept) >= MaxCertifiedVersions {
		c.certificates.remove(slices.MinFunc(kept, func(a, b *Certificate) int { return cmp.Compare(a.Record, b.Record) }).key())
	}
}

// putCertificate stores a certificate and notifies the agents that it may apply to.
func (c *Control) putCertificate(x *Certificate) {
	c.certificates.put(x)
	for _, a := range c.agents.rows {
		if a.ID == x.Agent || a.Deployment+" "+a.Version == x.Subject {
			c.notifyAgent(a.ID, CertificateChanged)
		}
	}
}
