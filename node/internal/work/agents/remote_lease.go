package agents

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/sched"
)

// maxInlineLeases is the largest lease request that is served on the goroutine that reads the peer's
// connection. A larger one would delay the raft messages behind it.
const maxInlineLeases = 16

// stealRequest asks a peer for leases on its queued tasks. MethodSteal carries it as JSON. MethodLease carries
// Node and Max as uvarints, followed by Agent and each of Caps as strings with a uvarint length.
type stealRequest struct {
	Agent string   `json:"agent"`
	Node  uint64   `json:"node"`
	Caps  []string `json:"caps"`
	Max   int      `json:"max"`
}

// append appends the binary form of q to b.
func (q *stealRequest) append(b []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, q.Node), uint64(q.Max))
	b = append(binary.AppendUvarint(b, uint64(len(q.Agent))), q.Agent...)
	for _, c := range q.Caps {
		b = append(binary.AppendUvarint(b, uint64(len(c))), c...)
	}
	return b
}

// read decodes the binary form of a request.
func (q *stealRequest) read(b []byte) error {
	var numbers [2]uint64
	for i := range numbers {
		v, k := binary.Uvarint(b)
		if k <= 0 {
			return problem.ErrShort
		}
		numbers[i], b = v, b[k:]
	}
	var names []string
	for len(b) > 0 {
		size, k := binary.Uvarint(b)
		if k <= 0 || size > uint64(len(b)-k) {
			return problem.ErrShort
		}
		names, b = append(names, string(b[k:k+int(size)])), b[k+int(size):]
	}
	if len(names) == 0 || numbers[1] < 1 || numbers[1] > lease.MaxLeases {
		return problem.ErrShort
	}
	*q = stealRequest{Agent: names[0], Node: numbers[0], Caps: names[1:], Max: int(numbers[1])}
	return nil
}

// steal requests a batch of leases from a peer with a backlog. Payloads are not transferred.
func (n *Agents) steal(ctx context.Context, s *agentSlot, caps []string, room int) []lease.Grant {
	id := n.Depths.best(caps)
	if id == 0 {
		return nil
	}
	got, err := n.requestLeases(ctx, id, stealRequest{Agent: s.agent, Node: n.ID.RaftID, Caps: caps, Max: room})
	if err != nil || len(got) == 0 {
		n.Depths.spent(id, caps) // skip the peer until it announces work again
		return nil
	}
	return grantsOf(got)
}

// requestLeases sends a lease request to a peer. It ignores the cancellation of ctx, because the peer's leases
// would otherwise be lost.
func (n *Agents) requestLeases(ctx context.Context, peer uint64, q stealRequest) ([]lease.WireGrant, error) {
	var body []byte
	method := route.MethodLease
	if n.FormatOf(spec.ControlShard) >= ledger.Format3 {
		body = q.append(make([]byte, 0, 128))
	} else { // the peer may run an older release
		method = route.MethodSteal
		body, _ = json.Marshal(q) // plain fields always marshal
	}
	body, err := n.CallRaw(context.WithoutCancel(ctx), peer, method, body)
	if err != nil {
		return nil, err
	}
	return lease.ReadGrants(body)
}

// serveSteal handles MethodSteal.
func (n *Agents) serveSteal(_ context.Context, _ uint64, body []byte) ([]byte, error) {
	var p peerLease
	if err := json.Unmarshal(body, &p.stealRequest); err != nil || p.Max < 1 || p.Max > lease.MaxLeases {
		return route.EncodeResponse(nil, problem.Malformed.Errorf("invalid lease request: max %d, %v", p.Max, err)), nil
	}
	return n.leaseToPeer(&p, n.nextHandles(&p), nil), nil
}

// serveLease handles MethodLease.
func (n *Agents) serveLease(_ context.Context, _ uint64, body []byte) ([]byte, error) {
	var p peerLease
	if err := p.read(body); err != nil {
		return route.EncodeResponse(nil, problem.Malformed.Errorf("invalid lease request: %v", err)), nil
	}
	return n.leaseToPeer(&p, n.nextHandles(&p), nil), nil
}

// serveLeaseInline is the fast path of serveLease. It needs a goroutine only to commit a lease or to search for a
// better agent.
func (n *Agents) serveLeaseInline(body []byte, answer func([]byte, error)) bool {
	p := new(peerLease)
	if p.read(body) != nil || p.Max > maxInlineLeases {
		return false
	}
	var out []lease.WireGrant
	for len(out) == 0 {
		hs := n.nextHandles(p)
		if len(hs) == 0 {
			break
		}
		if search := n.planSearch(hs, p.Agent); search != nil || slices.ContainsFunc(hs, n.needsCommit) {
			n.Background(func() { answer(n.leaseToPeer(p, hs, search), nil) })
			return true
		}
		out = n.leaseRemote(hs, p.Agent, p.Node, candidateScope{})
	}
	answer(n.grantResponse(out), nil)
	return true
}

// needsCommit reports whether the lease of a queued task must be committed to the log.
func (n *Agents) needsCommit(h sched.Handle) bool {
	d := n.LeaseTable(lease.HandleShard(h))
	if d == nil {
		return false
	}
	b, _ := d.QueuedTask(h)
	return b.Logged
}

// peerLease is a peer's lease request while it is being served.
type peerLease struct {
	stealRequest
	buf []sched.Handle // nil until the first call of nextHandles
}

// nextHandles dequeues the next tasks to try for a peer's agent. It returns none if no task is left.
func (n *Agents) nextHandles(p *peerLease) []sched.Handle {
	if p.buf == nil {
		p.buf = make([]sched.Handle, p.Max)
		if n.RemoteIdle.retries.Some.Load() {
			if hs := n.RemoteIdle.retries.Take(p.Agent, p.Caps, p.Max); len(hs) > 0 {
				return hs
			}
		}
	}
	return p.buf[:n.takeRemote(p.Agent, p.Caps, p.buf)]
}

// leaseToPeer leases the tasks of hs to a peer's agent, or other queued tasks if all those handles are stale. It
// returns the RPC response. planned is the search for hs, if the caller has one.
func (n *Agents) leaseToPeer(p *peerLease, hs []sched.Handle, planned *search) []byte {
	for ; len(hs) > 0; hs, planned = n.nextHandles(p), nil {
		if planned == nil {
			planned = n.planSearch(hs, p.Agent)
		}
		if n.reroute(planned) {
			continue
		}
		if out := n.leaseRemote(hs, p.Agent, p.Node, candidateScope{}); len(out) > 0 {
			return n.grantResponse(out)
		}
	}
	return n.grantResponse(nil)
}

// grantResponse returns the response to a lease request, and lets the peer's replicas catch up with its tasks.
func (n *Agents) grantResponse(out []lease.WireGrant) []byte {
	n.announceShards(out)
	return lease.AppendGrants([]byte{route.StatusOK}, out)
}
