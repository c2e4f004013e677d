package handoff

import "sync"

// notifiers wakes the calls that wait for changes concerning an agent, a person or a handoff.
type notifiers struct {
	mu sync.Mutex
	of map[string]*notifier // by name; only names that have waiters
}

type notifier struct {
	changed chan struct{} // closed on the next notification
	count   int           // number of waiters
}

// subscribe registers interest in a name. The returned function next gives a channel that is closed on the
// next notification; call it before reading the state, to avoid a missed wakeup. The returned function stop
// unsubscribes.
func (b *notifiers) subscribe(name string) (next func() <-chan struct{}, stop func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	x := b.of[name]
	if x == nil {
		x = &notifier{changed: make(chan struct{})}
		b.of[name] = x
	}
	x.count++
	next = func() <-chan struct{} {
		b.mu.Lock()
		defer b.mu.Unlock()
		return x.changed
	}
	return next, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if x.count--; x.count == 0 {
			delete(b.of, name)
		}
	}
}

func (b *notifiers) notify(names ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, name := range names {
		if x := b.of[name]; x != nil {
			close(x.changed)
			x.changed = make(chan struct{})
		}
	}
}
