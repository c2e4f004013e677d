package dispatch

// Before ledger format 4, a peer may run a release without credits. Each lease call then sends its own request.

import (
	"context"
	"encoding/json"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/sched"
)

// stealRequest asks a peer for leases on its queued tasks. MethodSteal carries it as JSON. MethodLease carries
// Node and Max as uvarints, followed by Agent and each of Caps as strings with a uvarint length.
type stealRequest struct {
	Agent string   `json:"agent"`
	Node  uint64   `json:"node"`
	Caps  []string `json:"caps"`
	Max   int      `json:"max"`
}

// requestLeases sends a lease request to a peer. It returns no leases after an error.
func (d *Dispatcher) requestLeases(peer uint64, q stealRequest) []lease.Grant {
	body, _ := json.Marshal(q) // plain fields always marshal
	body, err := d.router.CallRaw(d.router.Ctx, peer, route.MethodSteal, body)
	if err != nil {
		return nil
	}
	list, _ := lease.ReadGrants(body)
	return grantsOf(list)
}

// serveSteal handles MethodSteal.
func (d *Dispatcher) serveSteal(_ context.Context, _ uint64, body []byte) ([]byte, error) {
	var q stealRequest
	if err := json.Unmarshal(body, &q); err != nil {
		return route.EncodeResponse(nil, problem.Malformed.Errorf("invalid lease request: %v", err)), nil
	}
	return d.leaseToPeer(&q), nil
}

// serveLease handles MethodLease.
func (d *Dispatcher) serveLease(_ context.Context, _ uint64, body []byte) ([]byte, error) {
	r := route.NewReader(body)
	q := stealRequest{Node: r.Uvarint(), Max: int(r.Uvarint()), Agent: string(r.Bytes()), Caps: readNames(r.Rest())}
	return d.leaseToPeer(&q), nil
}

// leaseToPeer leases queued tasks to a peer's agent, and returns the RPC response.
func (d *Dispatcher) leaseToPeer(q *stealRequest) []byte {
	if q.Max < 1 || q.Max > lease.MaxLeases || q.Agent == "" {
		return route.EncodeResponse(nil, problem.Malformed.Errorf("invalid lease request: max %d, agent %q", q.Max, q.Agent))
	}
	var out []lease.WireGrant
	for buf := make([]sched.Handle, q.Max); len(out) == 0; {
		hs := d.takeRetries(q.Agent, q.Caps, q.Max, nil)
		if len(hs) == 0 {
			hs = buf[:d.takeRemote(q.Agent, q.Caps, buf)]
		}
		if len(hs) == 0 {
			break
		}
		if !d.passToBetter(hs, q.Agent) {
			out = d.leaseRemote(nil, hs, q.Agent, q.Node, candidateScope{})
		}
	}
	d.announceShards(out)
	return lease.AppendGrants([]byte{route.StatusOK}, out)
}
