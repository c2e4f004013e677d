package dispatch

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/sched"
)

// maxMergeTime limits how long a call with [Selection].InOrder collects tasks from several queues.
const maxMergeTime = 250 * time.Millisecond

// takeInOrder is like take, but chooses the queue again for each task. A plain batch comes from the queue with the oldest
// front, and so includes tasks that are younger than the fronts of other shards and capabilities.
func (d *Dispatcher) takeInOrder(ctx context.Context, s *agentSlot, w *sched.Worker, caps []string, room int) (got []lease.Grant) {
	for began := time.Now(); len(got) < room && time.Since(began) < maxMergeTime; {
		if d.router.OpenTaskShards() == 1 && len(d.localSources(d.Depths.sources(nil, caps, 0), s.agent, w, caps)) <= 1 {
			return append(got, d.take(ctx, s, w, caps, room-len(got), 0)...)
		}
		more := d.take(ctx, s, w, caps, 1, 0)
		if len(more) == 0 {
			break
		}
		got = append(got, more...)
	}
	return got
}
