package route

import "sync/atomic"

// LimitTimer exposes, without locking a replica's state, when its concurrency and rate limits next have work.
type LimitTimer struct {
	Earlier chan<- struct{} // signalled when Due is set or moves to an earlier time
	Due     atomic.Int64    // ledger time; 0 if there is no work
}

// limitRequestBytes is the memory of one request for a slot in a limit's home shard, with its key.
const limitRequestBytes = 400

// noteLimits updates the timer, and returns the memory that the limits use. The caller must hold Mu.
func (m *TaskMachine) noteLimits() (bytes int64) {
	due, requests := m.Mu.Tasks.LimitsDueMillis()
	if was := m.Limits.Due.Load(); due != was {
		if m.Limits.Due.Store(due); due != 0 && (was == 0 || due < was) {
			Wake(m.Limits.Earlier)
		}
	}
	return int64(requests) * limitRequestBytes
}
