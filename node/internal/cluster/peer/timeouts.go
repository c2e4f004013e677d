package peer

import (
	"sync/atomic"
	"time"
)

// timeoutShare is the precision of a shared timeout: it may expire early by this fraction of its duration.
const timeoutShare = 100

// Timeouts lets calls that start at about the same time share one timer. A timer and a context for each
// call would cost more than the rest of a small RPC. The zero value is ready for concurrent use.
type Timeouts struct{ current atomic.Pointer[timeout] }

type timeout struct {
	began   time.Time
	limit   time.Duration
	expired <-chan struct{}
}

// After returns a channel that is closed when limit has elapsed, or up to 1% earlier. Only consecutive
// calls with the same limit share a timer.
func (s *Timeouts) After(limit time.Duration) <-chan struct{} {
	if t := s.current.Load(); t != nil && t.limit == limit && time.Since(t.began) < limit/timeoutShare {
		return t.expired
	}
	t := &timeout{began: time.Now(), limit: limit, expired: After(limit)}
	s.current.Store(t)
	return t.expired
}

// After returns a channel that is closed when limit has elapsed.
func After(limit time.Duration) <-chan struct{} {
	expired := make(chan struct{})
	time.AfterFunc(limit, func() { close(expired) })
	return expired
}
