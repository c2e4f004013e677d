package route

import "sync"

// notifier notifies goroutines that wait for the next event.
type notifier struct {
	mu sync.Mutex
	ch chan struct{} // nil if there are no waiters
}

// Next returns a channel that the next call to Ring closes.
func (b *notifier) Next() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch == nil {
		b.ch = make(chan struct{})
	}
	return b.ch
}

// Ring wakes all waiters.
func (b *notifier) Ring() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch != nil {
		close(b.ch)
		b.ch = nil
	}
}
