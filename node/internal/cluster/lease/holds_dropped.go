package lease

import (
	"maps"
	"time"

	"github.com/quorate/quorate/ledger"
)

// A node drops a lease when its agent is lost or a request is rejected, although the shard's leader may still have that
// lease. If the node then denied it, the leader would requeue a task that may have started. The node therefore
// remembers a dropped lease until an unconfirmed one would have expired.

// droppedLeases holds the latest dropped lease of each task. The zero value is empty.
type droppedLeases struct {
	byTask map[ledger.TaskID]droppedLease
	pruned time.Time
}

type droppedLease struct {
	epoch uint64
	until time.Time
}

// droppedMargin is how long a dropped lease is remembered beyond its duration.
const droppedMargin = time.Minute

func (d *droppedLeases) add(x *hold, now time.Time) {
	if d.byTask == nil {
		d.byTask = map[ledger.TaskID]droppedLease{}
	}
	if now.Sub(d.pruned) > droppedMargin {
		d.pruned = now
		maps.DeleteFunc(d.byTask, func(_ ledger.TaskID, l droppedLease) bool { return now.After(l.until) })
	}
	d.byTask[x.id] = droppedLease{x.epoch, now.Add(time.Duration(x.leaseMillis)*time.Millisecond + droppedMargin)}
}

func (d *droppedLeases) has(id ledger.TaskID, epoch uint64) bool {
	l, ok := d.byTask[id]
	return ok && l.epoch == epoch
}

// dropUnended removes a lease that may not have ended. Call with the lock held.
func (h *Holdings) dropUnended(id ledger.TaskID, x *hold) {
	h.mu.dropped.add(x, h.clock())
	h.forget(id, x)
}

// DropRejected is [Holdings.Drop] after a rejected request, which may have named the wrong agent or epoch.
func (h *Holdings) DropRejected(id ledger.TaskID, epoch uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.of(id); x != nil && x.epoch <= epoch {
		h.dropUnended(id, x)
	}
}

// Abandon is [Holdings.Yield] for a lease that has not ended, and is left to expire.
func (h *Holdings) Abandon(id ledger.TaskID, agent string, epoch uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.of(id); x != nil && x.agent == agent && x.epoch == epoch {
		h.dropUnended(id, x)
	}
}

// Uptime returns how long this process has recorded leases.
func (h *Holdings) Uptime() time.Duration { return h.clock().Sub(h.began) }
