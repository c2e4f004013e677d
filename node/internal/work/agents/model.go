package agents

import (
	"crypto/sha256"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// registration returns the control shard commands that register a manifest. They revoke the agent's
// certificate if it was issued for a different model.
func (n *Agents) registration(c *ledger.AgentRegister, m *api.Manifest) (cmds []ledger.Command, affectsCertificate bool) {
	cmds = []ledger.Command{c}
	n.Control.View(func(x *ledger.Control) {
		has, ok := x.Certificate(m.AgentID)
		if !ok || has.Lost != "" {
			return
		}
		affectsCertificate = has.Tested != nil && has.Tested.Registered != ledger.AgentVersion(c.Manifest)
		if has.Model != m.Model() {
			cmds = append(cmds, &ledger.CertificateEnd{Agent: m.AgentID, Manifest: sha256.Sum256(c.Manifest), Reason: "its model changed"})
		}
	})
	return cmds, affectsCertificate
}
