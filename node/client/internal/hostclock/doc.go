// Package hostclock measures the time that the monotonic clock has missed, because it stops while the host is suspended.
//
// A suspend makes the system clock jump against the monotonic clock. After a jump, the skipped time is the greater of
// the jump and the length of the suspend, which Linux and macOS report. The jump alone covers other platforms and paused
// virtual machines, and the reported length covers a system clock that was set back meanwhile.
//
// Skipped time does not show that a lease has ended: the system clock may only have been set, or the node may have been
// suspended too. It is a reason to confirm a lease, never to give it up.
package hostclock
