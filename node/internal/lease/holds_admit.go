package lease

import "github.com/quorate/quorate/ledger"

// word is what this node told of leases it does not hold.
type word struct {
	// terms has, by shard, the newest term whose leader was told what is held:
	// older leases that were not among it are over.
	terms map[uint32]uint64
	// denied has the newest epoch of a task that was said not to be held.
	denied map[ledger.TaskID]denial
	pruned int64 // when denied was last gone through
}

type denial struct {
	epoch  uint64
	millis int64
}

// deniedMillis is for how long a denial is kept: longer than a lease can be on
// its way here.
const deniedMillis = 60_000

// Admit enters a new lease; false: its task may be somebody else's by now (leases
// in the log are the ledger's to end), or one too many of its capability.
func (h *Holdings) Admit(g *Grant, agent, capability string, nowMillis int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !g.Logged && g.Epoch>>EpochTermShift < h.mu.word.terms[g.ID.Shard()] {
		return false
	}
	if len(h.mu.word.denied) > 0 && g.Epoch <= h.mu.word.denied[g.ID].epoch {
		return false
	}
	if !h.fits(agent, capability) {
		return false
	}
	if x := h.enter(g.ID, agent, capability, g.Epoch, g.LeaseMillis, nowMillis); x != nil {
		x.action, x.target, x.theft = g.Action, g.Target, g.Theft
	}
	return true
}

// Told lists the leases held on a shard for the leader of term: it will not be
// told of others with older epochs.
func (h *Holdings) Told(shard uint32, term, node uint64) (out []Report) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.word.terms[shard] = max(h.mu.word.terms[shard], term)
	for id, x := range h.mu.byTask.all() {
		if id.Shard() == shard {
			out = append(out, Report{ID: id, Agent: x.agent, Node: node, Epoch: x.epoch, Theft: x.theft, Hold: x.leaseMillis})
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

// Holding says whether a lease is held here; if not, it will not be.
func (h *Holdings) Holding(id ledger.TaskID, epoch uint64, nowMillis int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.of(id); x != nil && x.epoch == epoch {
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
