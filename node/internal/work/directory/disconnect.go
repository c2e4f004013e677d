package directory

// A closed connection usually shows that the agent has exited. But a partitioned node misses the announcement that an
// agent has moved, and sees the old connection close when it returns. The agent's latest contact cannot reveal that,
// because keepalives are seconds apart.
//
// The control leader therefore asks every node before it records a disconnect:
//
//   - An agent that has a session on any node is not lost.
//   - A node that does not respond may have one. If it reported a session while the closed one was open, the agent
//     counts as silent, and keeps its leases until they expire.
//   - Any other node that is down delays nothing, so that a failover does not slow the detection of later crashes.
//
// One query covers all queued disconnects, so the exit of a whole fleet costs few requests.

import (
	"context"
	"slices"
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
	At      int64  `json:"at_ms,omitempty"`     // by Node's clock; 0: unset
	Lasted  int64  `json:"lasted_ms,omitempty"` // how long the session was open; an older release sends 0
	Silent  bool   `json:"silent,omitempty"`    // the connection timed out, or a proxy closed it
	Stopped bool   `json:"stopped,omitempty"`   // the agent had announced that it was stopping
}

// ReportLost tells the control leader that an agent's connection closed at the time ended, by this node's clock.
// silent is true if it timed out; the agent then keeps its leases until they expire.
// drained is true if the agent announced its stop in the session; a polling worker does so in a keepalive instead.
func (n *Directory) ReportLost(id string, ended int64, lasted time.Duration, silent, drained bool) {
	if silent && n.FormatOf(spec.ControlShard) < ledger.Format3 {
		return // a leader of an older release would end the agent's leases
	}
	gone := goneRequest{Agent: id, Age: n.NowMillis() - ended, Node: n.ID.NodeID, At: ended, Lasted: lasted.Milliseconds(), Silent: silent, Stopped: drained}
	_, err := route.OnLeader(n.Ctx, n.Router, spec.ControlShard, route.MethodAgentGone, gone, n.goneHere)
	if err != nil {
		n.Cfg.Logger.Warn("failed to report lost agent; its leases will expire normally", "layer", "L3", "agent", id, "error", err)
	}
}

// disconnectQueue holds the disconnects that the control leader has yet to check.
type disconnectQueue struct {
	wake chan struct{} // capacity 1
	mu   sync.Mutex
	list []disconnect
}

type disconnect struct {
	goneRequest
	receivedMillis int64
}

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

// goneHere queues an agent's disconnect on the control leader. It does not wait for the result, because thousands of
// waiting requests would exhaust their node's limit.
func (n *Directory) goneHere(_ context.Context, q goneRequest) (struct{}, error) {
	if leader, _ := n.Leaders.Of(spec.ControlShard); leader != n.ID.RaftID {
		return struct{}{}, problem.ErrNotLeader
	}
	n.disconnects.add(disconnect{q, n.NowMillis()})
	return struct{}{}, nil
}

func (n *Directory) disconnectLoop() {
	for {
		select {
		case <-n.Ctx.Done():
			return
		case <-n.disconnects.wake:
			if list := n.disconnects.take(); len(list) > 0 {
				n.recordDisconnects(list)
			}
		}
	}
}

// recordDisconnects changes the state of the agents that have no other session and have not been seen since.
func (n *Directory) recordDisconnects(list []disconnect) {
	connected, responded := n.findSessions(list)
	var cmds []ledger.Command
	for _, d := range list {
		q := d.goneRequest
		q.Age += n.NowMillis() - d.receivedMillis
		other := n.Tracker.closeSession(&q)
		if connected[q.Agent] || !n.Tracker.ended(&q) {
			continue
		}
		c := &control.AgentState{ID: q.Agent, State: control.AgentOffline, Reason: "connection lost"}
		if q.Silent || other != "" && !responded[other] {
			c.State, c.Reason = control.AgentUnresponsive, "connection timed out or was closed by a proxy; its leases remain valid until they expire"
		} else if q.Stopped {
			c.Reason = stoppedReason
		}
		cmds = append(cmds, c)
	}
	if len(cmds) == 0 {
		return
	}
	results := n.DoLocal(n.Ctx, spec.ControlShard, cmds)
	if i := slices.IndexFunc(results, func(r route.CommandResult) bool { return r.Err != nil }); i >= 0 && !n.Closing() {
		n.Cfg.Logger.Warn("failed to record lost agents; their leases will expire normally", "layer", "L3", "error", results[i].Err)
	}
}

// findSessions returns which of the disconnected agents have a session, and which nodes responded. A node of an older
// release does not respond.
func (n *Directory) findSessions(list []disconnect) (connected, responded map[string]bool) {
	agents := make([]string, len(list))
	for i := range list {
		agents[i] = list[i].Agent
	}
	members := n.Members()
	nodes := make([]uint64, len(members))
	for i, m := range members {
		nodes[i] = m.RaftID
	}
	responses := route.Poll(n.Router, nodes, route.MethodConnected, agents, n.connectedHere)
	connected, responded = map[string]bool{}, map[string]bool{}
	for _, m := range members {
		found, ok := responses[m.RaftID]
		responded[m.NodeID] = ok
		for _, agent := range found {
			connected[agent] = true
		}
	}
	return connected, responded
}

// connectedHere returns those of the agents that have a session on this node.
func (n *Directory) connectedHere(_ context.Context, agents []string) (connected []string, _ error) {
	for _, agent := range agents {
		if n.sessions.Connected(agent) {
			connected = append(connected, agent)
		}
	}
	return connected, nil
}

// openSessions records the two nodes that last reported an agent's session with keepalives, and when they did.
type openSessions struct {
	node, otherNode     string
	millis, otherMillis int64
}

func (o *openSessions) add(node string, now int64) {
	if node != o.node && o.node != "" {
		o.otherNode, o.otherMillis = o.node, o.millis
	}
	o.node, o.millis = node, now
}

// overlapMillis is how long two sessions must have been open together. In an ordinary move, the last report of the old
// session can arrive just after the new one has opened.
const overlapMillis = 2_000

// closeSession forgets the session that q reports as closed. It returns another node that reported a session of the
// agent while this one was open, or "".
func (r *Tracker) closeSession(q *goneRequest) (other string) {
	opened := r.now() - q.Age - q.Lasted
	r.mu.Lock()
	defer r.mu.Unlock()
	o := &r.viewOf(q.Agent).open
	if o.node == q.Node {
		o.node = ""
	}
	if o.otherNode == q.Node {
		o.otherNode = ""
	}
	switch {
	case o.node != "" && o.millis > opened+overlapMillis:
		return o.node
	case o.otherMillis > opened+overlapMillis:
		return o.otherNode
	}
	return ""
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
