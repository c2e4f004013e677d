package dispatch

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/sched"
)

// A shard leader keeps lanes for each agent that its tasks prefer, wherever the agent is connected. Tasks in a lane
// are not leased, so stealing one needs no recall.
//
// When a lane receives a task, the leader tells the nodes (MethodLanes). The agent's node wakes its waiting lease
// call, or sends its next call to the leader first, and responds whether the agent was waiting. Tasks without a wait
// are released to thieves as soon as no node has found the agent waiting. The lanes are drained if the agent is shutting
// down, or if no reachable node knows it, which happens long before an agent that died with its node counts as lost.
const (
	// laneGrace is how long a task without a wait is kept for an owner that was found waiting, or for a node
	// that has not responded.
	laneGrace = 100 * time.Millisecond
	// laneReminder is the interval at which non-empty lanes are announced again, in case their owner has moved.
	laneReminder = time.Second
	laneNotices  = 512 // maximum entries per message
)

// lanes holds the lanes on this node.
type lanes struct {
	of     sync.Map      // agent ID to *sched.Lanes
	named  sync.Map      // set of agents whose lanes received a task that names them
	wake   chan struct{} // capacity 1
	mu     sync.Mutex
	due    map[string]*sched.Lanes // lanes to announce
	absent map[string]int64        // since when no node has known an owner, in ms
}

// laneNotice tells a node that an agent has tasks in its lanes on the sender.
type laneNotice struct {
	Agent   string        `json:"agent"`
	Classes []string      `json:"classes"`
	Named   bool          `json:"named,omitempty"` // a task names the agent in its affinity key
	Front   lease.Depth   `json:"front"`           // of the lane with the highest priority, for older releases
	Fronts  []lease.Depth `json:"fronts,omitempty"`
}

type laneRequest struct {
	From  uint64       `json:"from"`
	Lanes []laneNotice `json:"lanes"`
}

// ownerState is a node's response to a laneNotice. If the nodes disagree, the highest value counts.
type ownerState uint8

const (
	ownerAbsent   ownerState = iota // the agent has no session on this node, and has not polled it
	ownerPolls                      // the agent has polled this node, but may be waiting on another
	ownerDraining                   // the agent has its session on this node, and takes no more tasks
	ownerBusy                       // the agent has its session on this node, and is not waiting
	ownerWaiting
)

// lanesOf returns an agent's lanes if they hold tasks, and otherwise nil.
func (d *Dispatcher) lanesOf(agent string) *sched.Lanes {
	if ls, ok := d.lanes.of.Load(agent); ok && !ls.(*sched.Lanes).Empty() {
		return ls.(*sched.Lanes)
	}
	return nil
}

// openLanes returns an agent's lanes, creating them if necessary.
func (d *Dispatcher) openLanes(agent string) *sched.Lanes {
	ls, ok := d.lanes.of.Load(agent)
	if !ok {
		ls, _ = d.lanes.of.LoadOrStore(agent, d.router.Sched.NewLanes())
	}
	return ls.(*sched.Lanes)
}

// queueFor puts a task into its preferred agent's lane, or into the shared queue if owner is "".
func (d *Dispatcher) queueFor(r lease.Ready, owner string) {
	class, err := d.classOf(&r)
	if err != nil {
		d.overflow(r, err)
		return
	}
	if table := d.router.LeaseTable(lease.HandleShard(r.Handle)); table != nil && owner != "" {
		ls, p := d.openLanes(owner), r.Prefer
		wait := min(p.Until-d.router.LedgerMillis(), p.WaitMillis)
		if table.EnterLane(sched.Item{Handle: r.Handle, Class: class, Band: r.Band, ReadyMillis: r.Millis}, ls, owner, wait) {
			if wait > 0 && p.Key != "" {
				d.keys.Waits(p.AffinityKey, r.Handle)
			}
			if namesAgent(p.Key) {
				d.lanes.named.Store(owner, true)
			}
			d.announceLanes(owner, ls)
			return
		}
	}
	if r.Requeued {
		class = d.router.Sched.Partition(class, lease.HandleShard(r.Handle))
	}
	d.router.Sched.Push(r.Handle, class, r.Band, r.Millis)
}

// DrainLanes moves the tasks that wait for an agent to the shared queue.
func (d *Dispatcher) DrainLanes(agent string) {
	d.lanes.named.Delete(agent)
	if ls, ok := d.lanes.of.LoadAndDelete(agent); ok {
		ls.(*sched.Lanes).Close()
	}
}

// announceLanes schedules an announcement of an agent's lanes.
func (d *Dispatcher) announceLanes(agent string, ls *sched.Lanes) {
	l := &d.lanes
	l.mu.Lock()
	if l.due == nil {
		l.due = map[string]*sched.Lanes{}
	}
	l.due[agent] = ls
	l.mu.Unlock()
	route.Wake(l.wake)
}

// laneLoop announces lanes and changed keys. It sleeps while all lanes are empty.
func (d *Dispatcher) laneLoop() {
	var remind <-chan time.Time
	for l := &d.lanes; ; {
		select {
		case <-d.router.Ctx.Done():
			return
		case <-l.wake:
		case <-remind:
			remind = nil
			d.reviewLanes()
		}
		d.sendKeys()
		l.mu.Lock()
		due := l.due
		l.due = nil
		l.mu.Unlock()
		if len(due) > 0 && remind == nil {
			remind = time.After(laneReminder)
		}
		d.tellOwners(due)
	}
}

// reviewLanes announces the non-empty lanes again. It drains those whose owner became unavailable while a task
// was entering them.
func (d *Dispatcher) reviewLanes() {
	d.lanes.of.Range(func(key, _ any) bool {
		agent := key.(string)
		if ls := d.lanesOf(agent); ls != nil && d.healthy(agent) {
			d.announceLanes(agent, ls)
		} else if ls != nil {
			d.DrainLanes(agent)
		} else if _, named := d.lanes.named.LoadAndDelete(agent); named && d.lanesOf(agent) != nil {
			d.lanes.named.Store(agent, true) // a task entered meanwhile
		}
		return true
	})
}

// ownerQuery is an announcement of one agent's lanes that awaits responses.
type ownerQuery struct {
	laneNotice
	places []sched.Place // tasks without a wait
	state  ownerState    // highest response so far
}

func (q *ownerQuery) release() {
	for _, p := range q.places {
		p.Release()
	}
}

// tellOwners announces lanes to this node, and then to the peers unless the agent is known to be here.
func (d *Dispatcher) tellOwners(due map[string]*sched.Lanes) {
	var remote []ownerQuery
	for _, agent := range slices.Sorted(maps.Keys(due)) {
		places := due[agent].Reserved(lease.NoWait) // read first, so that Classes covers them
		_, named := d.lanes.named.Load(agent)
		q := ownerQuery{laneNotice: laneNotice{Agent: agent, Classes: due[agent].Capabilities(), Named: named}, places: places}
		due[agent].EachFront(func(f sched.Front) {
			q.Fronts = append(q.Fronts, depthOf(f))
			if f.Band >= q.Front.Band {
				q.Front = depthOf(f)
			}
		})
		if len(q.Classes) == 0 {
			continue
		}
		if len(places) > 0 {
			time.AfterFunc(laneGrace, q.release)
		}
		if q.state = d.wakeOwner(d.router.ID.RaftID, q.laneNotice); q.state <= ownerPolls {
			remote = append(remote, q)
		} else {
			d.concludeQuery(&q)
		}
	}
	for part := range slices.Chunk(remote, laneNotices) {
		d.router.Background(func() { d.tellPeers(part) })
	}
}

// tellPeers announces lanes to all peers, and releases the tasks whose owner is not waiting.
func (d *Dispatcher) tellPeers(list []ownerQuery) {
	q := laneRequest{From: d.router.ID.RaftID}
	for i := range list {
		q.Lanes = append(q.Lanes, list[i].laneNotice)
	}
	peers := slices.DeleteFunc(slices.Clone(d.router.Others()), func(p lease.NodeRef) bool { return !d.router.Peers.Up(p.RaftID) })
	responses := make(chan []ownerState, len(peers))
	for _, p := range peers {
		d.router.Background(func() {
			states, _ := route.CallPeer[laneRequest, []ownerState](d.router.Ctx, d.router, p.RaftID, route.MethodLanes, q) // on error, no owner is waiting there
			responses <- states
		})
	}
	for range peers {
		select {
		case <-d.router.Ctx.Done():
			return
		case states := <-responses:
			for i, state := range states[:min(len(states), len(list))] {
				if list[i].state = max(list[i].state, state); list[i].state == ownerBusy {
					list[i].release() // without waiting for the other peers
				}
			}
		}
	}
	for i := range list {
		d.concludeQuery(&list[i])
	}
}

// concludeQuery releases or drains an agent's lanes according to the nodes' responses.
func (d *Dispatcher) concludeQuery(q *ownerQuery) {
	gone := d.lanes.absentFor(q.Agent, q.state == ownerAbsent, d.router.NowMillis()) >= SessionGrace
	if gone || q.state == ownerDraining {
		d.DrainLanes(q.Agent)
	} else if q.state != ownerWaiting {
		q.release()
	}
}

// absentFor records whether an agent is absent from all nodes, and returns for how long it has been.
func (l *lanes) absentFor(agent string, absent bool, nowMillis int64) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !absent {
		delete(l.absent, agent)
		return 0
	}
	if l.absent == nil || len(l.absent) >= lease.MaxAgents { // most entries are for departed agents
		l.absent = map[string]int64{}
	}
	if _, ok := l.absent[agent]; !ok {
		l.absent[agent] = nowMillis
	}
	return time.Duration(nowMillis-l.absent[agent]) * time.Millisecond
}

// lanesHere handles a peer's announcement of lanes.
func (d *Dispatcher) lanesHere(_ context.Context, q laneRequest) ([]ownerState, error) {
	states := make([]ownerState, len(q.Lanes))
	for i, notice := range q.Lanes {
		states[i] = d.wakeOwner(q.From, notice)
	}
	return states, nil
}

// wakeOwner tells a local agent that it has lanes on a node, and wakes a lease call that can take from them.
func (d *Dispatcher) wakeOwner(node uint64, notice laneNotice) ownerState {
	d.slots.Lock()
	s := d.slots.Of[notice.Agent]
	d.slots.Unlock()
	x := d.sessions.Stream(notice.Agent)
	switch {
	case x != nil && x.draining.Load():
		return ownerDraining
	case s == nil && x != nil: // the agent has just reconnected, without capacity for another task
		return ownerBusy
	case s == nil && d.sessions.Connected(notice.Agent):
		return ownerPolls
	case s == nil:
		return ownerAbsent
	}
	s.markLanes(node, &notice)
	if notice.Named {
		d.scores.GrantTrial(notice.Agent)
	}
	if s.incoming.Load() > 0 {
		return ownerBusy
	}
	if slices.ContainsFunc(notice.Classes, func(class string) bool { return s.wakeAble(class, 1) > 0 }) || s.seeking.Load() > 0 {
		return ownerWaiting // a call that is not parked finds the mark before it parks
	}
	if x != nil {
		if x.wanted.Load() > 0 && x.capacity.probe() {
			return ownerWaiting
		}
		return ownerBusy
	}
	return ownerPolls
}

// takeLocal dequeues handles for an agent's worker, including those in its lanes.
func (d *Dispatcher) takeLocal(w *sched.Worker, agent string, buf []sched.Handle) int {
	ls := d.lanesOf(agent)
	if ls == nil {
		return w.TryTake(buf)
	}
	return d.tookFrom(ls, agent, w.TryTakeOwn(ls, buf))
}

// takeRemote dequeues handles for an agent without a worker, including those in its lanes.
func (d *Dispatcher) takeRemote(agent string, caps []string, buf []sched.Handle) int {
	ls := d.lanesOf(agent)
	if ls == nil {
		return d.router.Sched.TakeFor(caps, buf)
	}
	return d.tookFrom(ls, agent, d.router.Sched.TakeOwnFor(ls, caps, buf))
}

// tookFrom announces lanes again if their owner took count tasks and left some. It returns count.
func (d *Dispatcher) tookFrom(ls *sched.Lanes, agent string, count int) int {
	if count > 0 && !ls.Empty() {
		d.announceLanes(agent, ls)
	}
	return count
}
