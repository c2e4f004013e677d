package raftstore

import "time"

// Beat is the interval to which a process aligns its periodic work, so that timers share one
// wake-up. Unaligned timers would double the wake-ups of an idle node.
const Beat = 100 * time.Millisecond

// UntilBeat returns the delay until the next beat, for starting a ticker whose interval is a
// multiple of Beat. The phase is derived from the raft ID, because replicas that tick in lockstep
// would campaign at the same time.
func UntilBeat(now time.Time, raftID uint64) time.Duration {
	at := time.Duration(now.UnixNano()) - time.Duration(raftID%uint64(Beat))
	return Beat - at%Beat
}
