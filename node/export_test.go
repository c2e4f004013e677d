package node

import (
	"context"
	"net/netip"
	"strings"
	"time"

	"github.com/quorate/quorate/gossip"
)

// The external tests of this package use these private parts. They cannot be internal, because package realtime
// imports this one.

const ConnBytes = connBytes

func (n *Node) RaftID() uint64 { return n.id.RaftID }

func (n *Node) AdmitPeer(raftID uint64, nodeID string) error { return n.admit(raftID, nodeID) }

func (n *Node) CloseAPIServer() error { return n.server.Close() }

func (n *Node) JoinBlockedReason() *string { return n.joinBlockedReason.Load() }

func (n *Node) GossipMembers() []gossip.Member { return n.members() }

func (n *Node) AdvertisedAPI() string { return n.advertised.Load().api }

// MoveHost replaces a text in each advertised address.
func (n *Node) MoveHost(was, to string) error {
	told := n.advertised.Load()
	n.advertised.Store(&addresses{strings.Replace(told.api, was, to, 1), strings.Replace(told.peer, was, to, 1), strings.Replace(told.gossip, was, to, 1)})
	return n.move()
}

// FollowHostFrom advertises an API address that the host does not have, and watches the host.
func (n *Node) FollowHostFrom(api string) {
	old := *n.advertised.Load()
	old.api = api
	n.advertised.Store(&old)
	n.wg.Go(func() { n.followHost(nil, old) })
}

func (n *Node) FollowName(pause time.Duration, lookup func(context.Context, string) []netip.Addr) {
	n.wg.Go(func() { n.followName(pause, lookup) })
}
