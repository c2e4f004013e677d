package reserve

import (
	"sync/atomic"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// Reserve creates, lists and releases reservations.
type Reserve struct {
	*route.Router
	fleets *fleet.Service

	// Trust returns an agent's trust score, from 0 to 1. Among simultaneous requests, the most
	// trusted agent goes first.
	Trust func(agent string) float64

	changed chan struct{}               // capacity 1; signals a change to reservations
	owned   atomic.Pointer[ownedByTask] // nil if there are no task-bound reservations

	blockLeft atomic.Bool // a task has ended inside a block, so the next round of ownerLoop asks the owners
}

// ownedByTask maps each task to the reservations bound to it, in the shards that this node leads.
type ownedByTask map[ledger.TaskID][]ownedReservation

type ownedReservation struct {
	task.Reservation
	revision uint64 // see task.Tasks.ReservationRevision
}

// New returns a Reserve and registers its RPC handlers.
func New(r *route.Router, fleets *fleet.Service, trust func(agent string) float64) *Reserve {
	n := &Reserve{Router: r, fleets: fleets, Trust: trust, changed: make(chan struct{}, 1)}
	route.Handle(r, route.MethodReservations, n.listHere)
	route.Handle(r, route.MethodReservation, n.readLocal)
	route.Handle(r, route.MethodHolders, n.holdersHere)
	route.Handle(r, route.MethodReservationRule, n.ruleHere)
	return n
}

// Run starts the loops that release and lend reservations automatically.
func (n *Reserve) Run() {
	n.Loop(n.expiryLoop)
	n.Loop(n.ownerLoop)
	n.Loop(n.lendLoop)
}

// Changed wakes the expiry loop after a shard's reservations change or this node becomes its
// leader.
func (n *Reserve) Changed(uint32) {
	route.Wake(n.changed)
}
