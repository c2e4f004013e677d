package members

import (
	"sync/atomic"

	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// Members manages cluster membership and replica placement.
type Members struct {
	replacing   atomic.Bool   // a request to replace a raft ID is being decided
	growing     atomic.Bool   // see startGrowth
	savedShards atomic.Uint32 // see saveShardsHere
	damaged     atomic.Bool   // see SetDamaged
	*route.Router
	audit    *audit.Audit
	depths   queueDepths
	admin    administrator
	failed   failedChanges
	deciding chan struct{}                  // capacity 1; see lockMembership
	changing chan struct{}                  // capacity 1; see lockReplicas
	hosts    atomic.Pointer[map[uint64]int] // replica count per member; nil if unknown
	Laggards laggards

	// DrainClients starts to drain this node's clients, and reports whether that has finished. The node sets it.
	DrainClients func() (drained bool)
	// NoListen is true if the node has no socket that another node could reach.
	NoListen bool
}

// queueDepths stores the queue depths that peers have announced.
type queueDepths interface {
	Set(peer uint64, list []lease.Depth)
}

// New returns a Members and registers its peer RPC handlers.
func New(r *route.Router, logs *audit.Audit, depths queueDepths) *Members {
	n := &Members{Router: r, audit: logs, depths: depths, deciding: make(chan struct{}, 1), changing: make(chan struct{}, 1)}
	n.registerRPCs()
	return n
}

// Run starts the loops that track members, place replicas and balance leaders.
func (n *Members) Run() {
	n.Loop(n.balanceLoop)
	n.Loop(n.leadsLoop)
	n.Loop(n.zoneLoop)
	n.Loop(n.adminLoop)
	n.Loop(n.laggardLoop)
}
