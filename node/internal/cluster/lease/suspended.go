package lease

import (
	"container/heap"
	"math"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// suspended holds the tasks that wait for their steps. They may wait for months and outnumber all others, so they get no
// slot, which is eight times as large as an entry here. The zero value is empty.
type suspended struct {
	heap    []suspendedTask // ordered by next
	index   idTable[uint32] // each task's position in heap
	classes map[taskClass]*classCount
}

type suspendedTask struct {
	id       ledger.TaskID
	class    *classCount
	next     int64 // ledger time of the next proposal
	deadline int64 // 0: none
}

type taskClass struct{ fleet, capability string }

type classCount struct {
	taskClass
	count int
}

func (x *suspended) Len() int           { return len(x.heap) }
func (x *suspended) Less(i, j int) bool { return x.heap[i].next < x.heap[j].next }

func (x *suspended) Swap(i, j int) {
	x.heap[i], x.heap[j] = x.heap[j], x.heap[i]
	*x.index.find(&x.heap[i].id), *x.index.find(&x.heap[j].id) = uint32(i), uint32(j)
}

func (x *suspended) Push(t any) {
	x.heap = append(x.heap, t.(suspendedTask))
	*x.index.put(&x.heap[len(x.heap)-1].id) = uint32(len(x.heap) - 1)
}

func (x *suspended) Pop() any {
	last := &x.heap[len(x.heap)-1]
	if last.class.count--; last.class.count == 0 {
		delete(x.classes, last.class.taskClass)
	}
	x.index.remove(&last.id)
	*last, x.heap = suspendedTask{}, x.heap[:len(x.heap)-1]
	return nil
}

// update adds, changes or removes a task according to its new state.
func (x *suspended) update(b *task.Brief) {
	if len(x.heap) > 0 {
		if at := x.index.find(&b.ID); at != nil {
			heap.Remove(x, int(*at))
		}
	}
	if !b.Suspended {
		return
	}
	key := taskClass{b.Fleet, b.Capability}
	t := suspendedTask{id: b.ID, class: x.classes[key], next: Earlier(b.NotBeforeMillis, b.DeadlineMillis), deadline: b.DeadlineMillis}
	if t.next == 0 {
		t.next = math.MaxInt64
	}
	if t.class == nil {
		if t.class = (&classCount{taskClass: key}); x.classes == nil {
			x.classes = map[taskClass]*classCount{}
		}
		x.classes[key] = t.class
	}
	t.class.count++
	heap.Push(x, t)
}

// maxDueAtOnce limits the commands of one call of due, so that many equal due times do not overload the shard.
const maxDueAtOnce = 1024

// due appends the commands for the due times and deadlines that have passed.
func (x *suspended) due(cmds []ledger.Command, ledgerMillis int64) []ledger.Command {
	for n := 0; n < maxDueAtOnce && len(x.heap) > 0 && x.heap[0].next <= ledgerMillis; n++ {
		t := &x.heap[0]
		if t.deadline > 0 && t.deadline <= ledgerMillis {
			cmds = append(cmds, &task.Timeout{ID: t.id})
		} else {
			cmds = append(cmds, &task.Due{ID: t.id})
		}
		t.next = ledgerMillis + ProposeAgainMs
		heap.Fix(x, 0)
	}
	return cmds
}

// count adds the tasks to the counts of delayed tasks.
func (x *suspended) count(into map[taskClass]*TableCounts) {
	for _, c := range x.classes {
		class := taskClass{c.fleet, c.capability}
		if into[class] == nil {
			into[class] = &TableCounts{}
		}
		into[class].Delayed += c.count
	}
}
