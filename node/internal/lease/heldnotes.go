package lease

import (
	"time"

	"github.com/quorate/quorate/ledger"
)

// A node that starts again asks itself, too, what its agents hold: it notes that
// in a file, all of it when it stops in good order, and meanwhile what is held
// for longer. So the holder of a long task keeps it through the restart of the
// only node that knew, and nobody begins with it a second time. Notes are hints:
// the leaders take a lease for what it is worth to them, like any node's report.
const (
	HeldNotes = "held.json"
	NoteEvery = 5 * time.Second // and tasks held for less are noted at the stop alone
	// MaxNoted bounds the notes between stops: with more on one node, what it
	// crashed with is given again.
	MaxNoted = 10_000
)

// HeldNote is what the file says.
type HeldNote struct {
	Tasks []heldTask `json:"tasks"`
}

type heldTask struct {
	ID          ledger.TaskID `json:"id"`
	Agent       string        `json:"agent"`
	Epoch       uint64        `json:"epoch"`
	LeaseMillis int64         `json:"lease_ms"`
}

// HeldSince lists what has been held from before a time, none if that is more than
// limit; sum tells two lists apart.
func (h *Holdings) HeldSince(millis int64, limit int) (list []heldTask, sum uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.byTask.count > limit {
		return nil, 0
	}
	for id, x := range h.mu.byTask.all() {
		if x.since <= millis {
			list = append(list, heldTask{ID: id, Agent: x.agent, Epoch: x.epoch, LeaseMillis: x.leaseMillis})
			sum += (x.epoch + 1) * (hashID(&id) | 1)
		}
	}
	return list, sum
}
