package agents

import (
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// Behind a load balancer, the node that has an agent's session may not know a lease of that agent. The nodes that do
// know it relay its revocation. If that message is lost, the agent's next renewal is rejected.

// announceRevoked notifies agents of revoked leases, wherever their sessions are. It does not block.
func (n *Agents) announceRevoked(gone []lease.Revoked) {
	n.Sessions.tell(gone)
	remote := slices.DeleteFunc(gone, func(g lease.Revoked) bool { return n.Sessions.Connected(g.Agent) })
	for part := range slices.Chunk(remote, api.MaxBatch) {
		n.Background(func() { n.NotifyPeers(route.NotifyRevoked, part) })
	}
}

// tellRelayed passes on a peer's revocations. It skips work sessions, whose node knows all their leases.
func (s *sessions) tellRelayed(_ uint64, gone []lease.Revoked) {
	s.tell(slices.DeleteFunc(gone, func(g lease.Revoked) bool { return s.Stream(g.Agent) != nil }))
}
