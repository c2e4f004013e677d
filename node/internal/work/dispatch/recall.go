package dispatch

import (
	"cmp"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

// Thresholds for choosing the agent to steal from.
const (
	heavyLoad    = 0.8 // agents above this load are stolen from first
	exactVictims = 16  // with more candidates than this, two are sampled at random
)

// pickVictim returns the index of the agent to steal from. It picks the most loaded agent, considering only
// agents above heavyLoad if there are any. With more than exactVictims candidates, it compares a random two.
func pickVictim(list []lease.Victim) int {
	heavy := make([]int, 0, 256) // usually on the stack
	for i := range list {
		if list[i].Load > heavyLoad {
			heavy = append(heavy, i)
		}
	}
	if len(heavy) == 0 {
		for i := range list {
			heavy = append(heavy, i)
		}
	}
	if len(heavy) > exactVictims {
		a, b := rand.IntN(len(heavy)), rand.IntN(len(heavy)-1)
		if b >= a {
			b++
		}
		heavy = []int{heavy[a], heavy[b]}
	}
	best := -1
	for _, i := range heavy {
		if best < 0 || moreLoaded(&list[i], &list[best]) {
			best = i
		}
	}
	return best
}

func moreLoaded(a, b *lease.Victim) bool {
	return cmp.Or(cmp.Compare(a.Load, b.Load), cmp.Compare(a.Waiting, b.Waiting), strings.Compare(b.Agent, a.Agent)) > 0
}

// recalls tracks the tasks that agents were asked to return.
type recalls struct {
	open atomic.Int32 // size of the map, so that most responses can skip the lock
	mu   struct {
		sync.Mutex
		of map[ledger.TaskID]*recallOrder
	}
}

// recallOrder is one recall request to an agent.
type recallOrder struct {
	tasks    []lease.Grant
	left     int
	returned []lease.Grant
	done     chan struct{} // closed when the agent has responded for every task
}

// place registers a recall. Call it before notifying the agent.
func (r *recalls) place(tasks []lease.Grant) *recallOrder {
	o := &recallOrder{tasks: tasks, left: len(tasks), done: make(chan struct{})}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.of == nil {
		r.mu.of = map[ledger.TaskID]*recallOrder{}
	}
	for _, g := range tasks {
		r.mu.of[g.ID] = o
	}
	r.open.Store(int32(len(r.mu.of)))
	return o
}

// answered records that an agent returned or kept a task, and reports whether a recall was pending
// for it.
func (r *recalls) answered(id ledger.TaskID, epoch uint64, returned bool) bool {
	if r.open.Load() == 0 {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	o := r.mu.of[id]
	if o == nil {
		return false
	}
	for _, g := range o.tasks {
		if g.ID == id && g.Epoch == epoch {
			delete(r.mu.of, id)
			r.open.Store(int32(len(r.mu.of)))
			if returned {
				o.returned = append(o.returned, g)
			}
			if o.left--; o.left == 0 {
				close(o.done)
			}
			return true
		}
	}
	return false
}

// end closes a recall and returns the tasks that the agent has returned so far. Tasks returned later are
// requeued.
func (r *recalls) end(o *recallOrder) []lease.Grant {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, g := range o.tasks {
		if r.mu.of[g.ID] == o {
			delete(r.mu.of, g.ID)
		}
	}
	r.open.Store(int32(len(r.mu.of)))
	return o.returned
}

// ended resolves the pending recall, if any, of a task whose outcome the agent is reporting.
func (d *Dispatcher) ended(agent string, s *api.Settlement) {
	if d.recalls.open.Load() == 0 {
		return
	}
	if id, err := d.tasks.ValidateClaim(s.TaskID, agent, s.Epoch); err == nil {
		d.recalls.answered(id, s.Epoch, false)
	}
}

// loadOf returns the larger of an agent's reported load and the used share of its capacity. If the agent has
// no concurrency limit, its capacity is the number of tasks that it holds or has requested.
func (d *Dispatcher) loadOf(agent string, held int) float64 {
	_, load := d.tracker.Of(agent)
	limit := 0
	d.slots.Lock()
	if s := d.slots.Of[agent]; s != nil {
		limit = s.max
	}
	d.slots.Unlock()
	if x := d.sessions.Stream(agent); limit == 0 && x != nil {
		limit = held + int(x.wanted.Load())
	}
	if limit > 0 {
		load = max(load, float64(held)/float64(limit))
	}
	return min(load, 1)
}

// Started resolves the pending recall, if any, of a task that its agent has started.
func (d *Dispatcher) Started(id ledger.TaskID, epoch uint64) { d.recalls.answered(id, epoch, false) }
