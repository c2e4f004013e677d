package link

// The pause before a link reconnects doubles, with jitter. Each reconnection costs a TLS handshake, so a short session
// resets the pause only if the link has a use for the line and the line has worked. An idle link on a flapping line
// therefore backs off, as does any link whose hub accepts the connection and then fails.

import (
	"math/rand/v2"
	"time"
)

const (
	minPause = 250 * time.Millisecond
	maxPause = 15 * time.Second

	minWorkingSession = time.Second     // a shorter session has failed at once, unless it has finished a task
	idleAfter         = 5 * time.Minute // a link that has held no task for so long is idle
)

// backoff chooses the pauses between a link's sessions.
type backoff struct {
	wait     time.Duration // the upper bound of the last pause; 0 after a reset
	finished uint64        // the number of leases that had ended after the last session
	heldAt   time.Time     // the end of the last session that held a task
}

func (b *backoff) reset() { b.wait = 0 }

// next returns the next pause.
func (b *backoff) next() time.Duration {
	b.wait = min(max(2*b.wait, minPause), maxPause)
	return b.wait/2 + rand.N(b.wait/2)
}

// noteSession resets the pause if a session was worth its connection. The directions must have stopped.
func (b *backoff) noteSession(began time.Time, directions [2]*direction) {
	var taken, held uint64
	compared := true
	for _, d := range directions {
		taken += d.taken
		held += uint64(len(d.held))
		compared = compared && !d.comparedAt.IsZero()
	}
	finishedTask := taken-held > b.finished
	b.finished = taken - held
	if finishedTask || held > 0 {
		b.heldAt = time.Now()
	}
	lasted := time.Since(began)
	worked := compared && lasted >= minWorkingSession
	inUse := time.Since(b.heldAt) < idleAfter
	if lasted > maxPause || finishedTask || worked && inUse {
		b.reset()
	}
}
