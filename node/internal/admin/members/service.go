package members

import (
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/work/agents"
)

// Members manages cluster membership and replica placement.
type Members struct {
	*route.Router
	audit     *audit.Audit
	agents    *agents.Agents
	admin     administrator
	replicaMu sync.Mutex                     // serializes the creation and deletion of replicas
	hosts     atomic.Pointer[map[uint64]int] // replica count per member; nil if unknown
	Laggards  laggards
}

// New returns a Members and registers its peer RPC handlers.
func New(r *route.Router, logs *audit.Audit, a *agents.Agents) *Members {
	n := &Members{Router: r, audit: logs, agents: a}
	n.registerRPCs()
	return n
}

// Run starts the loops that track members, place replicas and balance leaders.
func (n *Members) Run() {
	n.Loop(n.balanceLoop)
	n.Loop(n.leadsLoop)
	n.Loop(n.adminLoop)
	n.Loop(n.laggardLoop)
}
