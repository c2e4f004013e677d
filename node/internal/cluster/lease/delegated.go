package lease

import "github.com/quorate/quorate/ledger/task"

// Delegated reports whether the lease lasts until its holder reports; see [task.DelegatedHold].
func (l *lease) Delegated() bool { return l.hold == task.DelegatedHold }

// deadline returns when the task times out, in ledger time, or 0. The holder of a delegated lease enforces the deadline.
func (s *slot) deadline() int64 {
	if s.lease.Delegated() {
		return 0
	}
	return s.brief.DeadlineMillis
}
