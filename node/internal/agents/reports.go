package agents

import (
	"context"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/lease"
	"github.com/quorate/quorate/node/internal/route"
)

const (
	// heldLimit bounds a leader change's wait for the reports of connected nodes.
	// A node that died is not waited for: its connection breaks. Longer, and a shard
	// would stand still for more than 1.5 s after its leader has hung up or lost its
	// power. One that is only slow may hold tasks that agents have begun with: given
	// again, they would be begun twice. So a question is left to it for as long as a
	// call may take, if its connection carries anything: see patient.
	heldLimit = time.Second
	// heldLate is for how long a node is asked that was silent for heldLimit: what
	// nobody was given meanwhile its agents keep.
	heldLate = 10 * time.Second
	// heldAgain is the pause before a node that refused to report is asked again.
	heldAgain = 20 * time.Millisecond
)

// heldRequest asks what is held of a shard, for the leader of a term.
type heldRequest struct {
	Shard uint32 `json:"shard"`
	Term  uint64 `json:"term"`
}

type heldReport struct {
	ID    ledger.TaskID `json:"id"`
	Agent string        `json:"agent"`
	Epoch uint64        `json:"epoch"`
	Theft *lease.Theft  `json:"theft,omitempty"`
	Hold  int64         `json:"hold_ms,omitempty"`
	Early bool          `json:"early,omitempty"` // see lease.Unconfirmed
}

// returnGrace is how long a new leader gives the agents of a node that is down
// to connect elsewhere and say what they hold, before it gives away what nobody
// reports. What came in its own term does not wait for it.
const returnGrace = 250 * time.Millisecond

func (n *Agents) awaitReturns() {
	for _, v := range n.Others() {
		if !n.Peers.Up(v.RaftID) {
			t := time.NewTimer(returnGrace)
			defer t.Stop()
			select {
			case <-t.C:
			case <-n.Ctx.Done():
			}
			return
		}
	}
}

// openDesk asks every connected node which tasks of the shard its agents hold,
// then lets the desk give leases.
func (n *Agents) openDesk(shard uint32, term uint64) {
	n.recollect()
	reports := append(n.Holds.WitnessedOf(shard), n.Holds.Told(shard, term, n.ID.RaftID)...)
	ctx, cancel := context.WithTimeout(n.Ctx, heldLimit)
	defer cancel()
	var mu sync.Mutex
	var wg contain.Group
	for _, v := range n.Others() {
		wg.Go(func() {
			list, err := n.reportOf(ctx, v.RaftID, shard, term)
			if err != nil {
				if n.Ctx.Err() != nil {
					return // the node stops
				}
				n.Cfg.Logger.Warn("no report of held tasks: they are given again", "layer", "L5", "shard", shard, "node", v.NodeID, "error", err)
				n.Background(func() { n.lateReport(v.RaftID, shard, term) })
				return
			}
			mu.Lock()
			defer mu.Unlock()
			reports = append(reports, list...)
		})
	}
	wg.Wait()
	d := n.Desk(shard)
	if d == nil {
		return // dropped meanwhile
	}
	d.Open(term, reports, n.NowMillis())
}

// reportOf asks a node for what its agents hold of a shard, as long as it is
// connected.
func (n *Agents) reportOf(ctx context.Context, node uint64, shard uint32, term uint64) (out []lease.Report, err error) {
	before := n.Peers.Received(node)
	list, err := awaitReport(ctx, func() bool { return n.Peers.Up(node) }, func() ([]heldReport, error) {
		call, cancel := patient(ctx, n.Ctx, func() bool { return n.Peers.Received(node) > before })
		defer cancel()
		return route.CallPeer[heldRequest, []heldReport](call, n.Router, node, route.MethodHeld, heldRequest{Shard: shard, Term: term})
	})
	for _, h := range list {
		out = append(out, lease.Report{ID: h.ID, Agent: h.Agent, Node: node, Epoch: h.Epoch, Theft: h.Theft, Hold: h.Hold})
	}
	return out, err
}

// patient is for one question to a node. It ends with ctx when nothing was heard of the node
// meanwhile, and with all otherwise.
func patient(ctx, all context.Context, heard func() bool) (context.Context, context.CancelFunc) {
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

// lateReport goes on asking a node that the desk did not wait for any longer.
func (n *Agents) lateReport(node uint64, shard uint32, term uint64) {
	ctx, cancel := context.WithTimeout(n.Ctx, heldLate)
	defer cancel()
	if list, err := n.reportOf(ctx, node, shard, term); err == nil && len(list) > 0 {
		if d := n.Desk(shard); d != nil {
			d.Late(term, list, n.NowMillis())
		}
	}
}

// awaitReport asks a node until it answers, its connection is gone (no report,
// no error) or ctx is over.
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
	n.recollect()
	out := []heldReport{}
	for _, r := range n.Holds.Told(q.Shard, q.Term, n.ID.RaftID) {
		out = append(out, heldReport{ID: r.ID, Agent: r.Agent, Epoch: r.Epoch, Theft: r.Theft, Hold: r.Hold})
	}
	return out, nil
}
