package agents

// A session reports the start of every task. For a lease that this node knows, the report goes to the shard leader
// without a response. If it is lost, the lease's next renewal repeats it. If the leader does not know the lease, it
// sends the report back, and this node makes an ordinary claim, which follows the leader or revokes the lease.

import (
	"encoding/binary"
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

var startBuffers = sync.Pool{New: func() any { return new([]byte) }}

// reportStart reports a claim that is only a start, without waiting. It returns false if the claim needs a request.
func (n *Agents) reportStart(agent string, h *api.HeldClaim) bool {
	id, err := ledger.ParseTaskID(h.TaskID)
	if err != nil || !h.Start || h.Progress != nil || n.FormatOf(spec.ControlShard) < ledger.Format4 || !n.Holds.Start(id, agent, h.Epoch) {
		return false
	}
	n.Dispatcher.Started(id, h.Epoch)
	leader, _ := n.Leaders.Of(id.Shard())
	if leader == n.ID.RaftID {
		return n.startHere(&lease.RenewRequest{ID: id, Agent: agent, Node: leader, Epoch: h.Epoch, Start: true})
	}
	buf := startBuffers.Get().(*[]byte)
	defer startBuffers.Put(buf)
	*buf = binary.AppendUvarint(append((*buf)[:0], id[:]...), h.Epoch)
	*buf = append(binary.AppendUvarint(*buf, uint64(len(agent))), agent...)
	return n.Peers.Notify(leader, route.NotifyStart, *buf) == nil
}

// readStart decodes NotifyStart: the task ID, the epoch as a uvarint, and the agent with a uvarint length.
func readStart(body []byte) (q lease.RenewRequest, ok bool) {
	r := route.NewReader(body[copy(q.ID[:], body):])
	q.Epoch = r.Uvarint()
	q.Agent = string(r.Bytes())
	q.Start, q.Verb = true, "start"
	return q, !r.Bad()
}

// startHere records a start in the lease table, and reports whether the lease is valid.
func (n *Agents) startHere(q *lease.RenewRequest) bool {
	d := n.LeaseTable(q.ID.Shard())
	if d == nil {
		return false
	}
	_, verdict := d.Renew(q, n.NowMillis())
	return verdict == lease.ClaimValid
}

// startHeard runs on the connection's reader, so that a start precedes the settlement behind it.
func (n *Agents) startHeard(from uint64, body []byte) {
	q, ok := readStart(body)
	q.Node = from
	if ok && !n.startHere(&q) {
		_ = n.Peers.Notify(from, route.NotifyStartRejected, body)
	}
}

func (n *Agents) startRejected(_ uint64, body []byte) {
	if q, ok := readStart(body); ok && n.Holds.HasLease(q.ID, q.Epoch) {
		n.Background(func() { n.claims(n.Ctx, q.ID.Shard(), []lease.RenewRequest{q}) })
	}
}
