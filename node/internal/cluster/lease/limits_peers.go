package lease

import "github.com/quorate/quorate/ledger"

// UsageReport is a node's response about an agent's leases and reserved capacity.
type UsageReport struct {
	Held  []remoteLease `json:"held,omitempty"` // at most MaxLeases local leases, plus at most MaxLeases per lease table
	Aside int           `json:"reserved,omitempty"`
	More  int           `json:"more,omitempty"` // number of further leases in lease tables that Held omits
	Led   []uint32      `json:"led,omitempty"`  // shards that the node leads and whose leases it has recovered
}

type remoteLease struct {
	ID         ledger.TaskID `json:"id"`
	Capability string        `json:"c,omitempty"`
}

// UsageRequest queries a peer for an agent's usage.
type UsageRequest struct {
	Agent string `json:"agent"`
	Node  uint64 `json:"node"`
	Look  bool   `json:"look,omitempty"` // the query is read-only, so the peer makes no promise
	At    uint64 `json:"at,omitempty"`   // the node to query; 0 means the recipient of this request
}

// ReportUsage returns the agent's usage on this node. If no capacity is reserved, this node also promises
// to query the caller before it leases to the agent.
func (h *Holdings) ReportUsage(q *UsageRequest) UsageReport {
	h.mu.Lock()
	defer h.mu.Unlock()
	if u := h.mu.uses[q.Agent]; u != nil && !q.Look {
		u.queries++
		u.alone = false
		delete(u.promises, q.Node)
		u.wake() // makes waiting calls release their reserved capacity
	}
	x := UsageReport{Aside: h.mu.aside[q.Agent]}
	for id, t := range h.leasesOf(q.Agent) {
		t.checkAt = 0 // the agent may have finished it through the other node
		if x.Held = append(x.Held, remoteLease{ID: id, Capability: t.capability}); len(x.Held) == MaxLeases {
			break // the lease tables count the rest
		}
	}
	if x.Aside == 0 && !q.Look {
		h.promise(q.Agent, q.Node)
	}
	return x
}
