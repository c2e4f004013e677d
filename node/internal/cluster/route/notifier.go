package route

import (
	"context"
	"sync"
	"time"
)

// Notifier notifies goroutines that wait for the next event.
type Notifier struct {
	mu sync.Mutex
	ch chan struct{} // nil if there are no waiters
}

// Next returns a channel that the next call to Ring closes.
func (b *Notifier) Next() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch == nil {
		b.ch = make(chan struct{})
	}
	return b.ch
}

// Ring wakes all waiters.
func (b *Notifier) Ring() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch != nil {
		close(b.ch)
		b.ch = nil
	}
}

// Wake signals ch without blocking. If ch has capacity 1, signals coalesce until it is read.
func Wake(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Sleep waits for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}
