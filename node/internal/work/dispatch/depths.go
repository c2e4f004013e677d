package dispatch

import (
	"slices"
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
	d.mu.of[id] = slices.Clone(list)
}

// sources appends to list the queues that match caps, of all peers but except.
func (d *depths) sources(list []sched.Source, caps []string, except uint64) []sched.Source {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, queues := range d.mu.of {
		for i := 0; i < len(queues) && id != except; i++ {
			if x := &queues[i]; x.Queued > 0 && sched.Matches(caps, x.Capability) {
				list = append(list, sched.Source{Front: frontOf(x), Scheduler: id})
			}
		}
	}
	return list
}

// update changes what is known of one of a peer's queues.
func (d *depths) update(id uint64, queue sched.Front, change func(*lease.Depth)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	queues := d.mu.of[id]
	for i := range queues {
		if x := &queues[i]; sameQueue(frontOf(x), queue) {
			change(x)
		}
	}
}

// empty reports whether no peer has announced tasks.
func (d *depths) empty() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.mu.of) == 0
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

func depthOf(f sched.Front) lease.Depth {
	return lease.Depth{Capability: f.Capability, Fleet: f.Fleet, Band: f.Band, Started: f.Started, Weight: f.Weight, Queued: f.Queued, Oldest: f.OldestMillis}
}

func frontOf(d *lease.Depth) sched.Front {
	return sched.Front{Capability: d.Capability, Fleet: d.Fleet, Band: d.Band, Started: d.Started, Weight: d.Weight, Queued: d.Queued, OldestMillis: d.Oldest}
}

// sameQueue reports whether two fronts of one node describe the same queue.
func sameQueue(a, b sched.Front) bool {
	return a.Band == b.Band && a.Started == b.Started && a.Capability == b.Capability && a.Fleet == b.Fleet
}
