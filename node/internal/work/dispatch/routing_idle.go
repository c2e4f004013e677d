package dispatch

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/sched"
)

// A submitter that waits for each result often sends its next task before the agent has asked for one. The best
// agent would then miss every other task. A node therefore waits briefly for an agent that has just finished.
const (
	returnMillis = 50    // how long after its last report an agent is expected back
	activeMillis = 5_000 // how long after its last report an agent counts as busy rather than absent
	idlePoll     = time.Millisecond
	maxIdlePoll  = 10 * time.Millisecond
	maxOtherIdle = 64 // waiting agents that a node checks besides the requested ones
)

// idleRequest asks a node which agents could start a task now.
type idleRequest struct {
	Class  string   `json:"class"`
	Agents []string `json:"agents"`           // best first
	Wait   bool     `json:"wait,omitempty"`   // wait for an agent that is about to ask for a task
	Others bool     `json:"others,omitempty"` // there are more candidates than Agents holds
}

type idleResponse struct {
	Idle []string `json:"idle,omitempty"`
	Busy []string `json:"busy,omitempty"`
	node uint64
}

// slotActivity tells whether an agent that is not waiting will soon be.
type slotActivity struct {
	waits    atomic.Bool  // its last lease call was a long poll or came from a session
	settling atomic.Int32 // outcomes being committed
	settled  atomic.Int64 // when the last one was, in ms
}

// Settling describes an agent that is reporting outcomes. It is zero unless the agent leases through this node.
type Settling struct {
	Local   bool
	Limited bool // the agent has a concurrency limit
	Home    ops.Home

	activity *slotActivity
	count    int32
}

// BeginSettling records that an agent is reporting count outcomes. Pass the result to EndSettling afterwards.
func (d *Dispatcher) BeginSettling(agent string, count int) Settling {
	s := d.localSlot(agent)
	if s == nil {
		return Settling{}
	}
	s.activity.settling.Add(int32(count))
	return Settling{Local: true, Limited: s.limits.Limited(), Home: s.home, activity: &s.activity, count: int32(count)}
}

// EndSettling records that the outcomes are committed or rejected.
func (d *Dispatcher) EndSettling(s *Settling) {
	if s.Local {
		s.activity.settled.Store(d.router.NowMillis())
		s.activity.settling.Add(-s.count)
	}
}

// canStart reports whether an agent has a waiting lease call for a class, and has started all its tasks.
func (d *Dispatcher) canStart(s *agentSlot, class string) (idle, eligible bool) {
	call, parked := s.Parked()
	if parked && !sched.Matches(call.caps, class) {
		return false, false
	}
	return parked && s.incoming.Load() == 0 && !d.holds.Busy(s.agent), true
}

// availability tells when an agent could start a task.
type availability uint8

const (
	agentAbsent    availability = iota // it takes no such work through this node
	agentBusy                          // it works, or did so recently
	agentReturning                     // it is about to ask for a task
	agentIdle
)

func (d *Dispatcher) availabilityOf(agent, class string, nowMillis int64) availability {
	s := d.localSlot(agent)
	if s == nil || d.router.Draining.Load() {
		return agentAbsent
	}
	idle, eligible := d.canStart(s, class)
	if idle {
		return agentIdle
	}
	settling, held := int(s.activity.settling.Load()), d.holds.Count(agent)
	since := nowMillis - s.activity.settled.Load()
	seeking := s.seeking.Load() > 0
	active := held > 0 || since < activeMillis || seeking
	free := held <= settling && s.incoming.Load() == 0 && s.activity.waits.Load()
	justFinished := settling > 0 || since < returnMillis || seeking
	switch {
	case !eligible || !active:
		return agentAbsent
	case free && justFinished:
		return agentReturning
	}
	return agentBusy
}

// bestIsReturning reports whether an agent that is better than all the idle ones is about to ask for a task. It is
// polled, so it stops at the first agent that decides the result.
func (d *Dispatcher) bestIsReturning(q *idleRequest) bool {
	now := d.router.NowMillis()
	for _, agent := range q.Agents {
		if a := d.availabilityOf(agent, q.Class, now); a >= agentReturning {
			return a == agentReturning
		}
	}
	return false
}

// idleNow sorts the requested agents into idle and busy ones. returning is the result of bestIsReturning.
func (d *Dispatcher) idleNow(q *idleRequest) (r idleResponse, returning bool) {
	r.node = d.router.ID.RaftID
	if d.router.Draining.Load() {
		return r, false
	}
	now := d.router.NowMillis()
	for _, agent := range q.Agents {
		switch a := d.availabilityOf(agent, q.Class, now); a {
		case agentIdle:
			r.Idle = append(r.Idle, agent)
		case agentBusy, agentReturning:
			r.Busy = append(r.Busy, agent)
			returning = returning || a == agentReturning && len(r.Idle) == 0
		}
	}
	if q.Others {
		for _, s := range d.parked.oldest(maxOtherIdle) {
			if idle, _ := d.canStart(s, q.Class); idle && !slices.Contains(r.Idle, s.agent) {
				r.Idle = append(r.Idle, s.agent)
			}
		}
	}
	return r, returning
}

// idleHere handles an idleRequest.
func (d *Dispatcher) idleHere(ctx context.Context, q idleRequest) (idleResponse, error) {
	if len(q.Agents) > lease.RankKept {
		return idleResponse{}, problem.ErrShort
	}
	until := d.router.NowMillis() + returnMillis
	for pause := idlePoll; q.Wait && d.bestIsReturning(&q); pause = min(pause*3/2, maxIdlePoll) {
		if d.router.NowMillis() >= until || !route.Sleep(ctx, pause) {
			break
		}
	}
	r, _ := d.idleNow(&q)
	return r, nil
}
