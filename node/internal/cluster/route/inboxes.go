package route

import "sync/atomic"

// Inboxes exposes a replica's message activity without locking its state.
type Inboxes struct {
	Changed func(shard uint32, who []string) // called on the shard's goroutine with the recipients of new messages
	Ends    atomic.Int64                     // no message expires before this ledger time; 0 if there are no messages
}

// noteInboxes updates the next expiry time and returns the recipients of new messages. The caller
// must hold Mu.
func (m *TaskMachine) noteInboxes() []string {
	if ends, _ := m.Mu.Tasks.MessagesEnd(); ends != m.Inboxes.Ends.Load() {
		m.Inboxes.Ends.Store(ends)
	}
	return m.Mu.Tasks.TakeMailNews()
}
