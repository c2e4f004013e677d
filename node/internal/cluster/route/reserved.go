package route

import "sync/atomic"

// Reserved exposes a replica's reservation activity without locking its state. On a shard without
// reservations, keeping it up to date costs one comparison per log entry.
type Reserved struct {
	Changed func(shard uint32) // called on the shard's goroutine after an entry changes reservations
	News    Notifier           // signalled whenever Changed is called
	Ends    atomic.Int64       // ledger time of the next expiry; 0 if none
	OfTasks atomic.Int64       // number of reservations tied to a task's lifetime

	seen uint64 // last value of the ledger's change counter; guarded by the machine's lock
}

// noteReserved updates Reserved and reports whether reservations changed since the last call. Pass restored
// after a snapshot restore to force the update. The caller must hold Mu.
func (m *TaskMachine) noteReserved(restored bool) bool {
	changes := m.Mu.Tasks.ReservationChanges()
	if changes == m.Reserved.seen && !restored {
		return false
	}
	m.Reserved.seen = changes
	ends, _ := m.Mu.Tasks.ReservationsEnd()
	m.Reserved.Ends.Store(ends)
	m.Reserved.OfTasks.Store(int64(m.Mu.Tasks.ReservationsOfTasks()))
	return true
}

// notifyReserved notifies waiters of a reservation change.
func (m *TaskMachine) notifyReserved() {
	m.Reserved.News.Ring()
	if m.Reserved.Changed != nil {
		m.Reserved.Changed(m.Shard)
	}
}
