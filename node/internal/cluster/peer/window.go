package peer

import (
	"math"
	"time"
)

// Limits of a window.
const (
	// minWindow is the window of an idle connection.
	minWindow = 8 << 10
	// minStep is the smallest amount of data that is acknowledged separately.
	minStep = 2 << 10
	// queueTarget is the queueing delay that a window aims for, in addition to half the round-trip time.
	queueTarget = 100 * time.Millisecond
)

// window limits the unacknowledged bytes of a connection to what the link delivers in little more than one
// round trip. TCP alone would fill the socket buffer and every queue on the path, and a heartbeat would wait
// behind all of it.
//
// The limit is minWindow plus the recently acknowledged bytes. It doubles with each round trip until data
// begins to queue, and decays while the connection is idle, because the link may have changed.
type window struct {
	rtt    time.Duration // of the idle link; 0 if unknown
	sent   uint64        // bytes counted so far
	marked uint64        // value of sent in the last request for an acknowledgement
	acked  uint64
	recent float64 // acknowledged bytes with exponential decay, as of the field at
	at     time.Time
}

// size returns the current limit.
func (w *window) size(now time.Time) int {
	if age := now.Sub(w.at); age > 0 {
		w.recent *= math.Exp(-float64(age) / float64(w.rtt+w.rtt/2+queueTarget))
		w.at = now
	}
	return minWindow + int(min(w.recent, 1<<29))
}

// inFlight returns the unacknowledged bytes.
func (w *window) inFlight() int { return int(w.sent - w.acked) }

// step returns how many bytes to send between two acknowledgements, for a window of the given size.
func step(size int) int { return min(max(size/4, minStep), SnapshotChunkBytes) }

// ack records that the peer has received all bytes before offset. It ignores invalid and repeated offsets.
func (w *window) ack(offset uint64, now time.Time) {
	if offset <= w.acked || offset > w.sent {
		return
	}
	size := w.size(now)
	w.recent += float64(min(offset-w.acked, uint64(size))) // the excess was sent before the window decayed
	w.acked = offset
}
