package lease

import "github.com/quorate/quorate/ledger"

// denials records the leases that this node reported as not held. The node must reject them if they arrive later.
type denials struct {
	// terms holds, for each shard, the latest term whose leader received this node's lease report. A lease
	// from an earlier term that was missing from the report is invalid.
	terms map[uint32]uint64
	// denied holds, by task, the latest epoch reported as not held.
	denied map[ledger.TaskID]denial
	pruned int64 // when denied was last pruned
}

type denial struct {
	epoch  uint64
	millis int64
}

// deniedMillis is the lifetime of a denial. It exceeds the time that a lease can be in transit.
const deniedMillis = 60_000

// Admit records a new lease. It returns false if the task may have been reassigned, or if the lease
// exceeds a capability limit or breaks an isolation. Leases in the log survive a term change, because only the ledger ends
// them.
func (h *Holdings) Admit(g *Grant, agent, capability string, nowMillis int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !g.Logged && g.Epoch>>EpochTermShift < h.mu.word.terms[g.ID.Shard()] {
		return false
	}
	if len(h.mu.word.denied) > 0 && g.Epoch <= h.mu.word.denied[g.ID].epoch {
		return false
	}
	if !h.fits(agent, capability) || !h.admitIsolated(g, agent, nowMillis) {
		return false
	}
	if x := h.addLocked(g.ID, agent, capability, g.Epoch, g.LeaseMillis, nowMillis); x != nil {
		x.action, x.target, x.stealInfo = g.Action, g.Target, g.Theft
		x.granted = true
		x.isolation = g.Isolation
		x.priority = g.Priority
		x.parent = g.Parent
	}
	return true
}

// Told returns this node's leases in a shard, as a report for the leader of the given term. Afterwards,
// [Holdings.Admit] rejects in-memory leases from earlier terms.
func (h *Holdings) Told(shard uint32, term, node uint64) (out []Report) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.word.terms[shard] = max(h.mu.word.terms[shard], term)
	for id, x := range h.mu.byTask.all() {
		if id.Shard() == shard {
			out = append(out, Report{ID: id, Agent: x.agent, Node: node, Epoch: x.epoch, Theft: x.stealInfo, Hold: x.leaseMillis})
		}
	}
	return out
}

// HasLease reports whether a lease is held through this node.
func (h *Holdings) HasLease(id ledger.TaskID, epoch uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := h.of(id)
	return x != nil && x.epoch == epoch
}

// ConfirmOrDeny reports whether this process may have delivered a lease. If not, [Holdings.Admit] rejects the
// lease from now on.
func (h *Holdings) ConfirmOrDeny(id ledger.TaskID, epoch uint64, nowMillis int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.of(id); x != nil && x.epoch == epoch || h.mu.dropped.has(id, epoch) {
		return true
	}
	w := &h.mu.word
	if nowMillis-w.pruned > deniedMillis {
		w.pruned = nowMillis
		for k, d := range w.denied {
			if nowMillis-d.millis > deniedMillis {
				delete(w.denied, k)
			}
		}
	}
	w.denied[id] = denial{epoch: max(epoch, w.denied[id].epoch), millis: nowMillis}
	return false
}
