package webhook

import (
	"context"
	"sync"
)

// Limits on one node's concurrent requests to a webhook, or to a host that receives push notifications.
const (
	maxRequests      = 32
	maxRetryRequests = maxRequests / 2 // retries that hang must leave room for new events
)

// slots is a set of semaphores. One exists only while it is in use.
type slots struct {
	mu    sync.Mutex
	byKey map[string]*semaphore
}

type semaphore struct {
	held  chan struct{}
	users int // holders and waiters
}

// acquire waits for one of a key's slots.
func (s *slots) acquire(ctx context.Context, key string, size int) (release func(), err error) {
	s.mu.Lock()
	x := s.byKey[key]
	if x == nil {
		if s.byKey == nil {
			s.byKey = map[string]*semaphore{}
		}
		x = &semaphore{held: make(chan struct{}, size)}
		s.byKey[key] = x
	}
	x.users++
	s.mu.Unlock()
	leave := func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if x.users--; x.users == 0 {
			delete(s.byKey, key)
		}
	}
	select {
	case x.held <- struct{}{}:
		return func() { <-x.held; leave() }, nil
	case <-ctx.Done():
		leave()
		return nil, ctx.Err()
	}
}
