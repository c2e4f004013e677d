package quota

// A task may need children in order to finish, so tasks that fill a quota could wait for each other forever. Children
// may therefore use twice the limits on waiting tasks and bytes. Nested parents can fill that reserve too, so a parent
// without an unfinished child gets one regardless. Every tree then makes progress, and exceeds the reserve by at most
// one child for each of its parents.
// Children may also use twice the limit on stored bytes, but never more, because finishing them frees nothing.

import (
	"context"

	"github.com/quorate/quorate/node/internal/cluster/meter"
)

// Parent describes the task for which one request creates children.
type Parent struct {
	Childless bool // it has no unfinished child
	Blocked   bool // set by [Service.Admit]: a child must wait until other tasks have left the queue or the disk
	StoreFull bool // likewise: it waits for the disk, which may take until a retention ends
}

type parentKey struct{}

// WithParent marks the tasks that are admitted under the returned context as children of p.
func WithParent(ctx context.Context, p *Parent) context.Context {
	return context.WithValue(ctx, parentKey{}, p)
}

// extend adds the reserve to a request.
func (p *Parent) extend(q *request) {
	most := q.Quota
	q.Quota.MaxWaitingTasks = max(most.MaxWaitingTasks, 2*most.MaxWaitingTasks) // the product may overflow
	q.Quota.MaxWaitingBytes = max(most.MaxWaitingBytes, 2*most.MaxWaitingBytes)
	for i := range q.Tasks {
		q.Tasks[i].Child = true
		if t := &q.Tasks[i]; most.MaxWaitingBytes > 0 && t.Bytes > most.MaxWaitingBytes {
			t.Bytes *= 2 // it stays too large
		} else if i == 0 && p.Childless {
			t.Immediate = true
		}
	}
}

// note records the arbiter's decision.
func (p *Parent) note(r *response) {
	for _, limit := range r.Exceeded {
		p.Blocked = p.Blocked || limit == meter.WaitingTasks || limit == meter.WaitingBytes || limit == meter.StoredBytes
		p.StoreFull = p.StoreFull || limit == meter.StoredBytes
	}
}
