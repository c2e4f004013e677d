package node

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/gossip"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/members"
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

// describeKeys returns the fingerprints of the signing key and of the retired keys, newest first. They
// are public: the API presents the same CAs to every client.
func (n *Node) describeKeys() string {
	list := []string{n.cfg.ring.Authority()}
	if c := n.core.Load(); c != nil {
		c.Registry(func(ctl *ledger.Control) {
			for _, x := range slices.Backward(ctl.Rekeys()) {
				if x.Stage != ledger.RekeySpread {
					list = append(list, x.From)
				}
			}
		})
	}
	return strings.Join(list, " ")
}

var fingerprint = regexp.MustCompile(`^sha256:[\w+/=-]{1,64}$`)

// wrongKey explains a seed's rejection if the cluster key caused it; otherwise it returns nil. The
// result outdated is true if the seed's cluster has replaced this node's key.
func (n *Node) wrongKey(seed string, rejection error) (outdated bool, _ error) {
	g := n.gossip.Load()
	if n.cfg.ring == nil || g == nil || !gossip.IsKeyMismatch(rejection) {
		return false, nil
	}
	const remedy = "put the cluster's current key into the file that --cluster-key names; a copy of a member's cluster.key works"
	own := n.cfg.ring.Authority()
	text, _ := g.KeysAt(seed) // an earlier release does not respond
	switch keys := strings.Fields(text); {
	case len(keys) == 0 || !fingerprint.MatchString(keys[0]):
		return false, fmt.Errorf("the node at %s does not accept this node's cluster key %s, which is wrong or was replaced by rotate-key: %s", seed, own, remedy)
	case slices.Contains(keys[1:], own):
		return true, fmt.Errorf("this node's cluster key %s is outdated: rotate-key replaced it, and the node at %s uses %s: %s", own, seed, keys[0], remedy)
	default:
		return false, fmt.Errorf("wrong cluster key: this node has %s, but the node at %s uses %s: %s", own, seed, keys[0], remedy)
	}
}

// noteReplaced starts a repair if err says that another data directory took this one's place, as when a node boots
// once without its volume. The cluster accepts the repair only while that other node is down.
func (n *Node) noteReplaced(err error) {
	if n.cfg.Rejoin && errors.Is(err, members.ErrReplaced) && n.core.Load() != nil {
		n.cfg.repair.Found(errors.New("the data directory is outdated, because the node has since run with another one"))
	}
}

// removalError returns the fatal error for a node_removed refusal. Only the refusal of a replaced raft ID names it.
func removalError(refused *api.Error, raftID uint64) error {
	if strings.Contains(refused.Detail, fmt.Sprintf("%016x", raftID)) {
		return members.ErrReplaced
	}
	return members.ErrRetired
}
