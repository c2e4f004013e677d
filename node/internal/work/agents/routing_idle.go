package agents

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/sched"
)

// A submitter that waits for each result often sends its next task before the agent has asked for one. The best
// agent would then miss every other task. A node therefore waits briefly for an agent that has just finished.
const (
	returnMillis = 50    // how long after its last report an agent is expected back
	activeMillis = 5_000 // how long after its last report an agent counts as busy rather than absent
	idlePoll     = time.Millisecond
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

// localSlot returns the slot of an agent that leases through this node, or nil.
func (n *Agents) localSlot(agent string) *agentSlot {
	n.AgentSlots.Lock()
	defer n.AgentSlots.Unlock()
	return n.AgentSlots.Of[agent]
}

// noteSettling records that an agent is reporting count outcomes. Call noteSettled with the result afterwards.
func (n *Agents) noteSettling(agent string, count int) *agentSlot {
	s := n.localSlot(agent)
	if s != nil {
		s.activity.settling.Add(int32(count))
	}
	return s
}

func (n *Agents) noteSettled(s *agentSlot, count int) {
	if s != nil {
		s.activity.settled.Store(n.NowMillis())
		s.activity.settling.Add(-int32(count))
	}
}

// canStart reports whether an agent has a waiting lease call for a class, and has started all its tasks.
func (n *Agents) canStart(s *agentSlot, class string) (idle, eligible bool) {
	call, parked := s.Parked()
	if parked && !sched.Matches(call.caps, class) {
		return false, false
	}
	return parked && s.incoming.Load() == 0 && !n.Holds.Busy(s.agent), true
}

// idleNow sorts the requested agents into idle and busy ones. returning is true if an agent that is better than
// all the idle ones is about to ask for a task.
func (n *Agents) idleNow(q *idleRequest) (r idleResponse, returning bool) {
	r.node = n.ID.RaftID
	if n.Draining.Load() {
		return r, false
	}
	for _, agent := range q.Agents {
		s := n.localSlot(agent)
		if s == nil {
			continue
		}
		idle, eligible := n.canStart(s, q.Class)
		settling, held := int(s.activity.settling.Load()), n.Holds.Count(agent)
		since := n.NowMillis() - s.activity.settled.Load()
		switch {
		case idle:
			r.Idle = append(r.Idle, agent)
		case eligible && (held > 0 || since < activeMillis || s.seeking.Load() > 0):
			r.Busy = append(r.Busy, agent)
			free := held <= settling && s.incoming.Load() == 0 && s.activity.waits.Load()
			returning = returning || len(r.Idle) == 0 && free && (settling > 0 || since < returnMillis || s.seeking.Load() > 0)
		}
	}
	if q.Others {
		for _, s := range n.parked.oldest(maxOtherIdle) {
			if idle, _ := n.canStart(s, q.Class); idle && !slices.Contains(r.Idle, s.agent) {
				r.Idle = append(r.Idle, s.agent)
			}
		}
	}
	return r, returning
}

// idleHere handles an idleRequest.
func (n *Agents) idleHere(ctx context.Context, q idleRequest) (idleResponse, error) {
	if len(q.Agents) > lease.RankKept {
		return idleResponse{}, problem.ErrShort
	}
	for until := n.NowMillis() + returnMillis; ; route.Sleep(ctx, idlePoll) {
		if r, returning := n.idleNow(&q); !returning || !q.Wait || ctx.Err() != nil || n.NowMillis() >= until {
			return r, nil
		}
	}
}
