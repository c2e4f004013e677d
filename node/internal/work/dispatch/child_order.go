package dispatch

// The shard's goroutine cannot look up the holder of a suspended parent, so that parent's child is queued in the
// background. Queues are FIFO, and a later batch must not overtake it there. Invariants:
//
//   - The children of one band that share a shard with their parents are queued in the order in which they became
//     ready. A link's copies depend on this.
//   - They never wait for a lookup in another shard, whose leader may be unreachable.

import (
	"sync"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/sched"
)

// childQueue identifies the children that keep their order.
type childQueue struct {
	shard uint32
	band  sched.Band
}

func childQueueOf(r *lease.Ready) childQueue {
	return childQueue{shard: lease.HandleShard(r.Handle), band: r.Band}
}

// childBatches orders the batches that are being queued in the background.
type childBatches struct {
	last sync.Map // childQueue → chan struct{}, which is closed when its latest batch is queued
}

// pending reports whether a queue has an unfinished batch.
func (b *childBatches) pending(q childQueue) bool {
	_, found := b.last.Load(q)
	return found
}

// add appends a batch. The caller waits for previous unless it is nil, queues the batch, and calls finish.
func (b *childBatches) add(q childQueue) (previous chan struct{}, finish func()) {
	done := make(chan struct{})
	last, _ := b.last.Swap(q, done)
	previous, _ = last.(chan struct{})
	return previous, func() {
		b.last.CompareAndDelete(q, done)
		close(done)
	}
}

// queueChildrenInOrder queues children of one [childQueue] in the background, after its earlier batches.
func (d *Dispatcher) queueChildrenInOrder(list []lease.Ready) {
	previous, finish := d.childBatches.add(childQueueOf(&list[0]))
	d.router.Background(func() {
		defer finish()
		d.queueChildren(list, previous)
	})
}
