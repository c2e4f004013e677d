package node

import (
	"github.com/quorate/quorate/node/internal/auth/authn"
	"github.com/quorate/quorate/node/internal/problem"
)

// This file supports nodes that an orchestrator starts with the same configuration every time,
// whether or not their data directory has survived.

// NewFirstToken generates a token for Config.FirstToken.
func NewFirstToken() []byte { return []byte(authn.NewToken() + "\n") }

// validateUnattended checks Rejoin and FirstToken.
func (c *Config) validateUnattended(bad func(format string, args ...any)) {
	if c.Rejoin {
		if d, err := c.decideSecurity(); err == nil && d.Ring == nil {
			bad("--rejoin needs --cluster-key, which proves that the node may take over a node ID")
		}
		if c.NodeID == "" || len(c.Join) == 0 {
			bad("--rejoin needs --node-id and --join, because an empty data directory has neither")
		}
	}
	if _, err := authn.ReadToken(c.FirstToken); err != nil && c.FirstToken != nil {
		bad("first token: %w", err)
	}
}

// settled returns an error until a node with Config.Rejoin or under repair has received its replicas. Otherwise an
// orchestrator would count it as available and stop the next node.
func (n *Node) settled() error {
	if !n.cfg.Rejoin && n.cfg.repair.Pending().New != n.id.RaftID || n.hasReplicas.Load() {
		return nil
	}
	c := n.core.Load()
	switch reason := n.joinBlockedReason.Load(); {
	case c == nil && !n.gateway.Load() && !n.id.Joined:
		return nil // forming
	case c == nil && reason != nil:
		return problem.NotThereYet.Errorf("this node is not a member yet: %s", *reason)
	case c == nil || c.ID.Joined && !c.members.HoldsReplicas():
		return problem.NotThereYet.Errorf("this node has not received its replicas yet")
	}
	n.hasReplicas.Store(true) // later moves of replicas do not make the node unready
	return nil
}
