package route

import (
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/work/lease"
)

// StepWatch wakes the requests that wait for a task's steps on the local replica. The zero value is ready to use.
type StepWatch struct {
	mu struct {
		sync.Mutex
		on map[ledger.TaskID]*stepWaiter
	}
}

type stepWaiter struct {
	changed chan struct{}
	count   int
}

// Next returns a channel that is closed when the task's steps next change or the task finishes, and a function
// to stop waiting.
func (w *StepWatch) Next(id ledger.TaskID) (<-chan struct{}, func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	x := w.mu.on[id]
	if x == nil {
		if x = (&stepWaiter{changed: make(chan struct{})}); w.mu.on == nil {
			w.mu.on = map[ledger.TaskID]*stepWaiter{}
		}
		w.mu.on[id] = x
	}
	x.count++
	return x.changed, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if x.count--; x.count == 0 && w.mu.on[id] == x {
			delete(w.mu.on, id)
		}
	}
}

// applied wakes the waiters of one log entry.
func (w *StepWatch) applied(changed []ledger.TaskID, events []ledger.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.mu.on) == 0 {
		return
	}
	for _, id := range changed {
		w.wake(id)
	}
	for i := range events {
		if events[i].State.Terminal() {
			w.wake(events[i].ID)
		}
	}
}

// restored wakes all waiters, because a snapshot replaces the state without events.
func (w *StepWatch) restored() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id := range w.mu.on {
		w.wake(id)
	}
}

func (w *StepWatch) wake(id ledger.TaskID) {
	if x := w.mu.on[id]; x != nil {
		close(x.changed)
		delete(w.mu.on, id)
	}
}

// stepClaim returns the lease and the verb of a holder's step command, or nil for any other command.
func stepClaim(c ledger.Command) (*ledger.Claim, string) {
	switch c := c.(type) {
	case *ledger.SaveSteps:
		return &c.Claim, ledger.VerbStep
	case *ledger.FilePart:
		return &c.Claim, ledger.VerbStep
	case *ledger.Suspend:
		return &c.Claim, ledger.VerbSuspend
	}
	return nil, ""
}

// repeatsSuspension reports whether a stale claim belongs to a Suspend that was already applied.
func (n *Router) repeatsSuspension(shard uint32, c *ledger.Claim, verb string) (repeats bool) {
	if m := n.TaskShard(shard); m != nil && verb == ledger.VerbSuspend {
		m.View(func(t *ledger.Tasks) { repeats = t.EndedBy(c) })
	}
	return repeats
}

// admitStep validates the claim of a step command against the lease table.
func (n *Router) admitStep(d *lease.Table, shard uint32, c *ledger.Claim, verb string, nowMillis int64) lease.ClaimVerdict {
	v := d.AdmitStep(c.ID, c.Agent, c.Epoch, nowMillis)
	if v == lease.ClaimStale && n.repeatsSuspension(shard, c, verb) {
		return lease.ClaimValid
	}
	return v
}
