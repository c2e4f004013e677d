package directory

// A closed connection usually shows that the agent has exited. But a partitioned node misses the announcement that an
// agent has moved, and sees the old connection close when it returns. The agent's latest contact cannot reveal that,
// because keepalives are seconds apart.
//
// The control leader therefore ignores the end of a session that has a successor (successor.go). It looks for one only
// if another node has announced a later session, so an ordinary exit waits for no other node.

import (
	"context"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

type goneRequest struct {
	Agent   string `json:"agent"`
	Age     int64  `json:"age_ms"` // how long ago the connection ended
	Node    string `json:"node,omitempty"`
	At      int64  `json:"at_ms,omitempty"`      // by Node's clock; 0: unset
	Lasted  int64  `json:"lasted_ms,omitempty"`  // how long the session was open
	Process uint64 `json:"process,omitempty"`    // see ProcessOf
	Retried int64  `json:"retried_ms,omitempty"` // time spent on earlier attempts to report, which Age excludes
	Silent  bool   `json:"silent,omitempty"`     // the connection timed out, or a proxy closed it
	Stopped bool   `json:"stopped,omitempty"`    // the agent had announced that it was stopping
}

// ReportLost tells the control leader that an agent's connection closed at the time ended, by this node's clock.
// silent is true if it timed out; the agent then keeps its leases until they expire.
// drained is true if the agent announced its stop in the session; a polling worker does so in a keepalive instead.
func (n *Directory) ReportLost(id string, ended int64, closed SessionInfo, silent, drained bool) {
	if silent && n.FormatOf(spec.ControlShard) < ledger.Format3 {
		return // a leader of an older release would end the agent's leases
	}
	gone := goneRequest{Agent: id, Age: n.NowMillis() - ended, Node: n.ID.NodeID, At: ended,
		Lasted: closed.AgeMillis, Process: closed.Process, Silent: silent, Stopped: drained}
	began := time.Now()
	request := func() goneRequest {
		gone.Retried = time.Since(began).Milliseconds()
		return gone
	}
	_, err := route.OnLeaderWith(n.Ctx, n.Router, spec.ControlShard, route.MethodAgentGone, request, n.goneHere)
	if err != nil {
		n.Cfg.Logger.Warn("failed to report lost agent; its leases will expire normally", "layer", "L3", "agent", id, "error", err)
	}
}

// disconnectQueue holds the disconnects that may have a successor. The control leader checks them together, so a fleet
// that has left a node costs few requests.
type disconnectQueue struct {
	wake chan struct{} // capacity 1
	mu   sync.Mutex
	list []disconnect
}

type disconnect struct {
	goneRequest
	receivedMillis int64
	announcer      uint64 // the node that has announced a later session
}

// openedMillis returns when the session opened, by the leader's clock. Network delay makes the result late.
func (d *disconnect) openedMillis() int64 { return d.receivedMillis - d.Retried - d.Age - d.Lasted }

func (q *disconnectQueue) add(d disconnect) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.list = append(q.list, d)
	route.Wake(q.wake)
}

func (q *disconnectQueue) take() (list []disconnect) {
	q.mu.Lock()
	defer q.mu.Unlock()
	list, q.list = q.list, nil
	return list
}

// goneHere handles an agent's disconnect on the control leader. It does not wait for a queued one, because thousands of
// waiting requests would exhaust their node's limit.
func (n *Directory) goneHere(ctx context.Context, q goneRequest) (struct{}, error) {
	if leader, _ := n.Leaders.Of(spec.ControlShard); leader != n.ID.RaftID {
		return struct{}{}, problem.ErrNotLeader
	}
	d := disconnect{goneRequest: q, receivedMillis: n.NowMillis()}
	if d.announcer = n.laterAnnouncer(&d); d.announcer == 0 {
		return struct{}{}, n.recordDisconnects(ctx, []disconnect{d})
	}
	n.disconnects.add(d)
	return struct{}{}, nil
}

func (n *Directory) disconnectLoop() {
	for {
		select {
		case <-n.Ctx.Done():
			return
		case <-n.disconnects.wake:
			err := n.recordDisconnects(n.Ctx, n.withoutSuccessors(n.disconnects.take()))
			if err != nil && !n.Closing() {
				n.Cfg.Logger.Warn("failed to record lost agents; their leases will expire normally", "layer", "L3", "error", err)
			}
		}
	}
}

// recordDisconnects changes the state of the agents that have not been seen since their disconnects.
func (n *Directory) recordDisconnects(ctx context.Context, list []disconnect) error {
	var cmds []ledger.Command
	for _, d := range list {
		q := d.goneRequest
		q.Age += n.NowMillis() - d.receivedMillis
		if !n.Tracker.ended(&q) {
			continue
		}
		c := &control.AgentState{ID: q.Agent, State: control.AgentOffline, Reason: "connection lost"}
		if q.Silent {
			c.State, c.Reason = control.AgentUnresponsive, "connection timed out or was closed by a proxy; its leases remain valid until they expire"
		} else if q.Stopped {
			c.Reason = stoppedReason
		}
		cmds = append(cmds, c)
	}
	if len(cmds) == 0 {
		return nil
	}
	for _, result := range n.DoLocal(ctx, spec.ControlShard, cmds) {
		if result.Err != nil {
			return result.Err
		}
	}
	return nil
}

// livenessSlackMs is the tolerance for comparing a liveness report with a disconnect. Both are
// timestamped shortly before they are sent.
const livenessSlackMs = 20

// ended records a disconnect and reports whether the agent is lost, that is, has not been seen since the
// disconnect. Two reports from the same node are ordered by that node's clock, because network delay can
// exceed livenessSlackMs.
func (r *Tracker) ended(q *goneRequest) (lost bool) {
	last := r.last(q.Agent)
	r.mu.Lock()
	defer r.mu.Unlock()
	v := r.mu.view[q.Agent]
	if v == nil || v.node != q.Node || v.at == 0 || q.At == 0 {
		return last <= r.now()-q.Age+livenessSlackMs
	}
	if v.at > q.At+livenessSlackMs {
		return false
	}
	v.ended = max(v.ended, q.At)
	return true
}
