package lease

import (
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
)

// A handler keeps running after a cancellation, a deadline or an expiry, until it notices. Its calls must keep the
// controls of its task, so a node remembers each revoked lease until the holder reports an outcome. A holder that
// reports none has the lease's duration to notice, and at least MinRevokedFor.
const (
	MinRevokedFor = 10 * time.Minute
	maxRevoked    = 1 << 12 // a node forgets the oldest first
)

type revokedLease struct {
	ActiveTask
	until time.Time
}

// NoteRevoked remembers that a lease has ended without its holder's report. Call it before the lease is dropped.
func (h *Holdings) NoteRevoked(id ledger.TaskID, epoch uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.of(id); x != nil && x.epoch <= epoch {
		h.noteRevoked(x)
	}
}

// noteRevoked implements NoteRevoked with the lock held.
func (h *Holdings) noteRevoked(x *hold) {
	if x.settling {
		return
	}
	if len(h.mu.revoked) == maxRevoked {
		h.mu.revoked = h.mu.revoked[1:]
	}
	until := h.clock().Add(max(time.Duration(x.leaseMillis)*time.Millisecond, MinRevokedFor))
	h.mu.revoked = append(h.mu.revoked, revokedLease{ActiveTask{ID: x.id, Agent: x.agent, Epoch: x.epoch}, until})
}

// ForgetRevoked forgets a revoked lease whose holder has reported an outcome.
func (h *Holdings) ForgetRevoked(id ledger.TaskID, agent string, epoch uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.revoked = slices.DeleteFunc(h.mu.revoked, func(r revokedLease) bool { return r.ID == id && r.Epoch == epoch && r.Agent == agent })
}

// RevokedFrom returns the revoked leases whose handlers may still run, of the agents that mine accepts.
func (h *Holdings) RevokedFrom(mine func(agent string) bool) (list []ActiveTask) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.clock()
	h.mu.revoked = slices.DeleteFunc(h.mu.revoked, func(r revokedLease) bool { return !now.Before(r.until) })
	for _, r := range h.mu.revoked {
		if mine(r.Agent) {
			list = append(list, r.ActiveTask)
		}
	}
	return list
}
