package dispatch

// An agent's node remembers the announced lanes of that agent as marks. A lease call does not start to wait while there
// is a mark. A leader announces the lanes again after every take, and every laneReminder, which corrects a wrong mark.

import (
	"slices"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/sched"
)

// laneLeadMillis is how much older another task of the same priority must be to precede one in the agent's lane.
const laneLeadMillis = sched.DefaultAgingMillis

func laneSource(node uint64, front sched.Front) sched.Source {
	return sched.Source{Front: front, Scheduler: node, Lane: true, LeadMillis: laneLeadMillis}
}

// markLanes replaces the marks of a node.
func (s *agentSlot) markLanes(node uint64, notice *laneNotice) {
	fronts := notice.Fronts
	if len(fronts) == 0 { // an older release, which cannot serve a credit for one lane
		front := notice.Front
		front.Capability = ""
		front.Queued = max(front.Queued, 1)
		fronts = []lease.Depth{front}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.lanes = slices.DeleteFunc(s.mu.lanes, func(x sched.Source) bool { return x.Scheduler == node })
	for i := range fronts {
		s.mu.lanes = append(s.mu.lanes, laneSource(node, frontOf(&fronts[i])))
	}
}

func (s *agentSlot) unmarkLanes(node uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.lanes = slices.DeleteFunc(s.mu.lanes, func(x sched.Source) bool { return x.Scheduler == node })
}

// reduceMark subtracts tasks from the mark of a lane, unless the lane has been announced with another first task.
func (s *agentSlot) reduceMark(lane *sched.Source, count int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.mu.lanes {
		x := &s.mu.lanes[i]
		if x.Scheduler == lane.Scheduler && sameQueue(x.Front, lane.Front) && x.OldestMillis == lane.OldestMillis {
			x.Queued -= count
		}
	}
	s.mu.lanes = slices.DeleteFunc(s.mu.lanes, func(x sched.Source) bool { return x.Queued <= 0 })
}

// remoteLanes appends the marked lanes that match caps to list. It removes the marks of this node and of the leader at
// which the caller's credit will stand, because those look at the agent's lanes anyway.
func (s *agentSlot) remoteLanes(list []sched.Source, caps []string, self, leader uint64) []sched.Source {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.lanes = slices.DeleteFunc(s.mu.lanes, func(x sched.Source) bool { return x.Scheduler == self || x.Scheduler == leader })
	for _, x := range s.mu.lanes {
		if markMatches(x, caps) {
			list = append(list, x)
		}
	}
	return list
}

func markMatches(x sched.Source, caps []string) bool {
	return x.Capability == "" || sched.Matches(caps, x.Capability)
}
