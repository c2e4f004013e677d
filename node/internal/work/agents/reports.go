package agents

import (
	"context"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
)

// Lease recovery. Committing every lease would add a log write to every task, so most leases exist only in
// the memory of the shard's leader. After a failover, the new leader cannot tell a ready task from one that an
// agent is running. If it reassigned both, every running task would run twice. A lease survives in five ways:
//
//   - Committed: the lease of an exactly_once task or a declared action is in the log from the start (package dispatch).
//   - Pinned: any other lease is written to the log once it has lasted a while ([ledger.Pin]).
//   - Reported: the new leader asks every connected node for the leases of its agents (this file).
//   - Witnessed: peers keep a copy if the agent has no session through which to claim the lease (witness.go).
//   - Saved: a node writes its leases to a file, and reports them after a restart (saved.go).
//
// Invariants:
//
//   - A task from an earlier term is not leased until every connected node has reported or timed out.
//   - A node that has reported for a term accepts no further lease from an earlier one (handback.go).
//   - A task that is reassigned gets a higher epoch, so the result of a lost lease is rejected.

const (
	// heldLimit is how long a new leader on a LAN waits for lease reports from connected nodes. It does not
	// wait for a node whose connection has broken. A longer limit would stall a shard for more than
	// 1.5 s after its leader hangs or loses power.
	//
	// A node that is merely slow may hold started tasks, and reassigning them would run them twice.
	// If its connection still carries traffic, the request therefore gets the full call timeout.
	heldLimit = time.Second
	// heldLate is how long the leader keeps querying a node that missed heldLimit. That node's agents keep
	// any tasks that have not been reassigned.
	heldLate = 10 * time.Second
	// heldAgain is the delay before a failed report request is retried.
	heldAgain = 20 * time.Millisecond
)

// heldRequest asks a node for its leases in a shard, on behalf of the leader of Term.
type heldRequest struct {
	Shard uint32 `json:"shard"`
	Term  uint64 `json:"term"`
}

type heldReport struct {
	ID    ledger.TaskID    `json:"id"`
	Agent string           `json:"agent"`
	Epoch uint64           `json:"epoch"`
	Theft *lease.StealInfo `json:"theft,omitempty"`
	Hold  int64            `json:"hold_ms,omitempty"`
	Early bool             `json:"early,omitempty"` // see lease.Unconfirmed
	// MaxAgeMillis bounds the grant's age when the node responds. The leader ignores a denial that arrives later.
	MaxAgeMillis int64 `json:"max_age_ms,omitempty"`
}

// returnGrace is how long a new leader lets the agents of a failed node reconnect and report their
// leases before it reassigns their tasks. Tasks created in the new term are delayed only by a large backlog.
const returnGrace = 250 * time.Millisecond

func (n *Agents) awaitReturns() {
	for _, v := range n.Others() {
		if !n.Peers.Up(v.RaftID) {
			t := time.NewTimer(n.PeerTimeout(returnGrace))
			defer t.Stop()
			select {
			case <-t.C:
			case <-n.Ctx.Done():
			}
			return
		}
	}
}

// recoverLeases collects a shard's leases from all connected nodes, and then opens its lease table.
func (n *Agents) recoverLeases(shard uint32, term uint64) {
	n.loadLeasesOnce()
	reports := append(n.Holds.WitnessedOf(shard), n.Holds.Told(shard, term, n.ID.RaftID)...)
	ctx, cancel := context.WithTimeout(n.Ctx, n.PeerTimeout(heldLimit))
	defer cancel()
	var mu sync.Mutex
	var wg contain.Group
	for _, v := range n.Others() {
		wg.Go(func() {
			list, err := n.reportOf(ctx, v.RaftID, shard, term)
			if err != nil {
				if n.Ctx.Err() != nil {
					return // the node is stopping
				}
				n.Cfg.Logger.Warn("node did not report its leases; its tasks may be reassigned", "layer", "L5", "shard", shard, "node", v.NodeID, "error", err)
				// The node's announced queue depths are stale; a credit sent there would be stuck.
				n.Dispatcher.Depths.Set(v.RaftID, nil)
				n.Background(func() { n.lateReport(v.RaftID, shard, term) })
				return
			}
			mu.Lock()
			defer mu.Unlock()
			reports = append(reports, list...)
		})
	}
	wg.Wait()
	d := n.LeaseTable(shard)
	if d == nil {
		return // the replica was removed
	}
	d.Open(term, reports, n.NowMillis())
}

// reportOf requests a node's leases in a shard, retrying while the node is connected.
func (n *Agents) reportOf(ctx context.Context, node uint64, shard uint32, term uint64) (out []lease.Report, err error) {
	before := n.Peers.Received(node)
	list, err := awaitReport(ctx, func() bool { return n.Peers.Up(node) }, func() ([]heldReport, error) {
		call, cancel := reportContext(ctx, n.Ctx, func() bool { return n.Peers.Received(node) > before })
		defer cancel()
		return route.CallPeer[heldRequest, []heldReport](call, n.Router, node, route.MethodHeld, heldRequest{Shard: shard, Term: term})
	})
	for _, h := range list {
		out = append(out, lease.Report{ID: h.ID, Agent: h.Agent, Node: node, Epoch: h.Epoch, Theft: h.Theft, Hold: h.Hold})
	}
	return out, err
}

// reportContext returns the context for one request to a node. When ctx ends, the request is cancelled only
// if the heard callback returns false. Otherwise the request continues until the outer context, all, ends.
func reportContext(ctx, all context.Context, heard func() bool) (context.Context, context.CancelFunc) {
	call, cancel := context.WithCancel(all)
	stop := context.AfterFunc(ctx, func() {
		if !heard() {
			cancel()
		}
	})
	return call, func() {
		stop()
		cancel()
	}
}

// lateReport keeps querying a node that missed the recovery timeout.
func (n *Agents) lateReport(node uint64, shard uint32, term uint64) {
	ctx, cancel := n.WithPeerTimeout(n.Ctx, heldLate)
	defer cancel()
	if list, err := n.reportOf(ctx, node, shard, term); err == nil && len(list) > 0 {
		if d := n.LeaseTable(shard); d != nil {
			d.RestoreLate(term, list, n.NowMillis())
		}
	}
}

// awaitReport calls the ask function until it succeeds, ctx ends or the node disconnects. After a disconnect,
// awaitReport returns no report and no error.
func awaitReport(ctx context.Context, up func() bool, ask func() ([]heldReport, error)) ([]heldReport, error) {
	for up() {
		list, err := ask()
		if err == nil {
			return list, nil
		}
		t := time.NewTimer(heldAgain)
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return nil, err
		}
	}
	return nil, nil
}

func (n *Agents) heldHere(_ context.Context, q heldRequest) ([]heldReport, error) {
	n.loadLeasesOnce()
	route.Wake(n.Backlog) // if this report is late, the leader has forgotten the announced queues
	out := []heldReport{}
	for _, r := range n.Holds.Told(q.Shard, q.Term, n.ID.RaftID) {
		out = append(out, heldReport{ID: r.ID, Agent: r.Agent, Epoch: r.Epoch, Theft: r.Theft, Hold: r.Hold})
	}
	return out, nil
}
