package agents

import (
	"math/rand/v2"
	"sync"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/sched"
)

// depths holds the queue depths that peers have announced.
type depths struct {
	mu struct {
		sync.Mutex
		of map[uint64][]lease.Depth // each peer's non-empty queues, by raft ID
	}
}

func newDepths() *depths {
	d := &depths{}
	d.mu.of = map[uint64][]lease.Depth{}
	return d
}

// Set replaces a node's queue depths. An empty list removes the node.
func (d *depths) Set(id uint64, list []lease.Depth) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(list) == 0 {
		delete(d.mu.of, id)
		return
	}
	d.mu.of[id] = list
}

// best returns the peer to request work from, or 0 if none has tasks matching caps. It samples two peers and
// picks the longer queue, which spreads requests. To prevent starvation, the older queue wins regardless of
// length if it is older by more than the time in which a waiting task gains one priority band.
func (d *depths) best(caps []string) uint64 {
	type candidate struct {
		id     uint64
		queued int
		oldest int64
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	var a, b candidate // the two randomly sampled peers
	seen := 0
	for id, list := range d.mu.of {
		c := candidate{id: id}
		for _, x := range list {
			if sched.Matches(caps, x.Capability) {
				if c.queued == 0 || x.Oldest < c.oldest {
					c.oldest = x.Oldest
				}
				c.queued += x.Queued
			}
		}
		if c.queued == 0 {
			continue
		}
		switch seen++; {
		case seen == 1:
			a = c
		case seen == 2:
			b = c
		default:
			if i := rand.N(seen); i == 0 {
				a = c
			} else if i == 1 {
				b = c
			}
		}
	}
	if seen < 2 {
		return a.id
	}
	switch age := b.oldest - a.oldest; {
	case age > sched.DefaultAgingMillis:
		return a.id
	case age < -sched.DefaultAgingMillis:
		return b.id
	case a.queued != b.queued:
		if a.queued > b.queued {
			return a.id
		}
		return b.id
	}
	if rand.N(2) == 0 {
		return a.id
	}
	return b.id
}

// spent forgets a peer's queue depths for caps. It is called when a request to the peer yields no tasks.
func (d *depths) spent(id uint64, caps []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var left []lease.Depth
	for _, x := range d.mu.of[id] {
		if !sched.Matches(caps, x.Capability) {
			left = append(left, x)
		}
	}
	if len(left) == 0 {
		delete(d.mu.of, id)
	} else {
		d.mu.of[id] = left
	}
}
