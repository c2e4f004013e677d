package lease

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// Witness is a copy of a lease held by an agent without a session. Such an agent reports a lease
// only when it renews or finishes it. Until then only its node and the shard leader know the lease,
// and one crash can lose both. Peers therefore keep a copy for the next leader until the log shows
// that the lease has ended.
type Witness struct {
	ID          ledger.TaskID `json:"id"`
	Agent       string        `json:"agent"`
	Node        uint64        `json:"node"`
	Epoch       uint64        `json:"epoch"`
	LeaseMillis int64         `json:"lease_ms"`
	Released    bool          `json:"released,omitempty"` // the lease has ended, which the log may never show; since format 5
}

// Witness stores copies of leases from other nodes, keeping at most [MaxSaved]. It forgets released leases.
func (h *Holdings) Witness(list []Witness) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, x := range list {
		if x.Released {
			h.dropWitness(&task.Event{Brief: task.Brief{ID: x.ID, Epoch: x.Epoch}})
			if held := h.of(x.ID); held != nil && held.epoch <= x.Epoch {
				h.forget(x.ID, held)
			}
		} else if len(h.mu.witnessed) < MaxSaved && h.mu.witnessed[x.ID].Epoch < x.Epoch {
			h.mu.witnessed[x.ID] = x
		}
	}
}

// StillHeld filters list in place to the leases that local agents still hold.
func (h *Holdings) StillHeld(list []Witness) []Witness {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := list[:0]
	for _, x := range list {
		if at := h.of(x.ID); at != nil && at.epoch == x.Epoch {
			out = append(out, x)
		}
	}
	return out
}

// Witnessed returns all stored lease copies.
func (h *Holdings) Witnessed() (list []Witness) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, x := range h.mu.witnessed {
		list = append(list, x)
	}
	return list
}

// WitnessedOf returns a shard's lease copies as reports for its new leader.
func (h *Holdings) WitnessedOf(shard uint32) (out []Report) {
	for _, x := range h.Witnessed() {
		if x.ID.Shard() == shard {
			out = append(out, Report{ID: x.ID, Agent: x.Agent, Node: x.Node, Epoch: x.Epoch, Hold: x.LeaseMillis})
		}
	}
	return out
}

// dropWitness removes the copy of a lease that the event e has ended. Call with the lock held.
func (h *Holdings) dropWitness(e *task.Event) {
	if x, ok := h.mu.witnessed[e.ID]; ok && (e.State.Terminal() || e.Epoch >= x.Epoch) {
		delete(h.mu.witnessed, e.ID)
	}
}

// DropWitness removes the copy of a lease.
func (h *Holdings) DropWitness(id ledger.TaskID, epoch uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dropWitness(&task.Event{Brief: task.Brief{ID: id, Epoch: epoch}})
}

// HasWitness reports whether this node has a copy of a task's lease.
func (h *Holdings) HasWitness(id ledger.TaskID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, ok := h.mu.witnessed[id]
	return ok
}
