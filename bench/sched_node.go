package bench

import "github.com/quorate/quorate/sched"

// Names of the benchmarks of the scheduler operations that a node calls. Each queues one task and takes it.
const (
	SchedNodeQueue  = "node: queue, local agent"
	SchedNodeRemote = "node: queue, remote agent"
	SchedNodeHit    = "node: lane hit, 1,000 agents"
	SchedNodeSteal  = "node: lane steal, 1,000 agents"
)

const schedNodeAgents = 1000

// schedNode is a scheduler as a shard leader uses it, with lanes for many agents.
type schedNode struct {
	*sched.Scheduler
	class  sched.Class
	worker *sched.Worker
	lanes  []*sched.Lanes
	buf    []sched.Handle
}

func newSchedNode() *schedNode {
	s := sched.New(sched.Config{StrictPriority: true})
	x := &schedNode{Scheduler: s, class: s.Class("vet:go"), worker: s.AddWorker(schedCaps), buf: make([]sched.Handle, 1)}
	for range schedNodeAgents {
		x.lanes = append(x.lanes, s.NewLanes())
	}
	return x
}

// enter pushes task i into an agent's lanes.
func (x *schedNode) enter(i int) (*sched.Lanes, sched.Place) {
	ls := x.lanes[i%schedNodeAgents]
	place, _ := ls.Push(sched.Item{Handle: sched.Handle(i), Class: x.class, Band: 1, ReadyMillis: 1}, 0) // the lanes are never closed
	return ls, place
}

func schedNodeQueue(n int) {
	x := newSchedNode()
	for i := range n {
		x.Push(sched.Handle(i), x.class, 1, 1)
		x.worker.TryTake(x.buf)
	}
}

func schedNodeRemote(n int) {
	x := newSchedNode()
	for i := range n {
		x.Push(sched.Handle(i), x.class, 1, 1)
		x.TakeFor(schedCaps.Capabilities, x.buf)
	}
}

func schedNodeHit(n int) {
	x := newSchedNode()
	for i := range n {
		ls, _ := x.enter(i)
		x.worker.TryTakeOwn(ls, x.buf)
	}
}

func schedNodeSteal(n int) {
	x := newSchedNode()
	for i := range n {
		_, place := x.enter(i)
		place.Release()
		x.worker.TryTake(x.buf)
	}
}
