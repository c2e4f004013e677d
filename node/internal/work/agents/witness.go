package agents

import (
	"context"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// witnessAfter is the delay before a lease is copied to the peers. Most short tasks finish sooner
// and need no copy.
const witnessAfter = 20 * time.Millisecond

// witnesses holds the leases that have not yet been copied to the peers; see [lease.Witness].
type witnesses struct {
	sync.Mutex
	fresh []lease.Witness
	wake  chan struct{} // capacity 1
}

// LeaseWithoutSession is [dispatch.Dispatcher.Lease] for agents without a session. It also copies their leases to the peers.
func (n *Agents) LeaseWithoutSession(ctx context.Context, req api.LeaseRequest) (api.Leases, error) {
	got, err := n.Dispatcher.Lease(ctx, req)
	if len(got.Tasks) == 0 || n.Sessions.Connected(req.AgentID) {
		return got, err
	}
	w := &n.witnesses
	w.Lock()
	defer w.Unlock()
	for i := range got.Tasks {
		x := &got.Tasks[i]
		if id, err := n.tasks.ValidateClaim(x.TaskID, req.AgentID, x.Epoch); err == nil && len(w.fresh) < lease.MaxSaved {
			w.fresh = append(w.fresh, lease.Witness{ID: id, Agent: req.AgentID, Node: n.ID.RaftID, Epoch: x.Epoch, LeaseMillis: int64(x.LeaseSeconds * 1000)})
		}
	}
	select {
	case w.wake <- struct{}{}:
	default:
	}
	return got, err
}

// witnessLoop sends the peers the leases that are still held after witnessAfter.
func (n *Agents) witnessLoop() {
	w := &n.witnesses
	for {
		select {
		case <-w.wake:
		case <-n.Ctx.Done():
			return
		}
		t := time.NewTimer(witnessAfter)
		select {
		case <-t.C:
		case <-n.Ctx.Done():
			t.Stop()
			return
		}
		w.Lock()
		list := w.fresh
		w.fresh = nil
		w.Unlock()
		if list = n.Holds.StillHeld(list); len(list) > 0 {
			n.Holds.Witness(list)
			n.NotifyPeers(route.NotifyWitness, list)
		}
	}
}

// PeerUp resends state to a peer that has reconnected and may have restarted.
func (n *Agents) PeerUp(id uint64) {
	n.Dispatcher.PeerUp(id)
	if list := n.Holds.Witnessed(); len(list) > 0 {
		n.Background(func() { n.NotifyPeer(id, route.NotifyWitness, list) })
	}
}

// withdrawWitness makes all nodes forget a released lease, because the release may not be in the log.
func withdrawWitness(r *route.Router, holds *lease.Holdings, id ledger.TaskID, epoch uint64) {
	if r.FormatOf(spec.ControlShard) >= ledger.Format5 {
		holds.DropWitness(id, epoch)
		r.NotifyPeers(route.NotifyWitness, []lease.Witness{{ID: id, Epoch: epoch, Released: true}})
	}
}
