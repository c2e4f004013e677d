package directory

// Before it records a disconnect, the control leader asks every node for the agent's other sessions.
//
//   - A newer session is a successor, so the agent is not lost.
//   - An older one is not: its node may have missed the move, and must not hide the agent's exit.
//   - If a node has announced a newer session but does not respond, the agent counts as silent and keeps its leases until
//     they expire. Other nodes that do not respond are ignored.
//
// The order is that in which the nodes opened the sessions. A node that handles a request long after the agent has given it
// up thus makes the live session look older, and the agent loses its leases.

import (
	"cmp"
	"context"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// surveyTimeout does not grow with the network profile, because a frozen node delays every disconnect by this time.
func (n *Directory) surveyTimeout() time.Duration {
	const processing = 100 * time.Millisecond
	if n.Peers == nil {
		return processing
	}
	return processing + n.Peers.LongestRoundTrip()
}

// SessionCross is the window in which turns decide between two sessions. It must exceed the delay
// of any notification.
const SessionCross = 5 * time.Second

// announcement records which node announced a session, and when.
type announcement struct {
	node   uint64
	turn   uint32
	millis int64
}

// SessionAnnounced records that an agent has opened a session. Every node does so, because it may lead later. Of two
// concurrent sessions, it keeps the one that fences the other.
func (r *Tracker) SessionAnnounced(agent string, node uint64, turn uint32) {
	now := r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	last, known := r.mu.moves[agent]
	concurrent := now-last.millis <= SessionCross.Milliseconds()
	if concurrent && cmp.Or(cmp.Compare(turn, last.turn), cmp.Compare(node, last.node)) <= 0 {
		return
	}
	if known || len(r.mu.moves) < lease.MaxAgents {
		r.mu.moves[agent] = announcement{node, turn, now}
	}
}

func (r *Tracker) lastAnnouncement(agent string) announcement {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.moves[agent]
}

// sessionSurvey holds the nodes' responses about some agents.
type sessionSurvey struct {
	opened       map[string]int64  // when each agent's newest session opened, by the leader's clock
	unresponsive map[uint64]string // the names of the nodes that did not respond, including those of older releases
}

func (n *Directory) surveySessions(list []disconnect) sessionSurvey {
	agents := make([]string, len(list))
	for i := range list {
		agents[i] = list[i].Agent
	}
	members := n.Members()
	nodes := make([]uint64, len(members))
	for i, m := range members {
		nodes[i] = m.RaftID
	}
	ctx, cancel := context.WithTimeout(n.Ctx, n.surveyTimeout())
	defer cancel()
	responses := route.PollWith(ctx, n.Router, nodes, route.MethodSessions, agents, n.sessionAgesHere)
	now := n.NowMillis()
	s := sessionSurvey{opened: map[string]int64{}, unresponsive: map[uint64]string{}}
	for _, m := range members {
		ages, responded := responses[m.RaftID]
		if !responded {
			s.unresponsive[m.RaftID] = m.NodeID
		}
		for agent, age := range ages {
			s.opened[agent] = max(s.opened[agent], now-age)
		}
	}
	return s
}

// sessionAgesHere returns the ages, in milliseconds, of the agents' sessions on this node.
func (n *Directory) sessionAgesHere(_ context.Context, agents []string) (map[string]int64, error) {
	ages := map[string]int64{}
	for _, agent := range agents {
		if age, connected := n.sessions.Age(agent); connected {
			ages[agent] = age.Milliseconds()
		}
	}
	return ages, nil
}

// succession says whether another session has replaced a closed one.
type succession int

const (
	noSuccessor          succession = iota
	hasSuccessor                    // a newer session is open
	unreachableSuccessor            // a node that did not respond has announced a newer session
)

// successorOf judges a disconnect, given the agent's last announcement.
func (s *sessionSurvey) successorOf(d *disconnect, last announcement) succession {
	if d.Lasted == 0 { // a node of an older release does not say when the session opened
		return noSuccessor
	}
	opened, connected := s.opened[d.Agent]
	node, unresponsive := s.unresponsive[last.node]
	switch {
	case connected && opened > d.openedMillis():
		return hasSuccessor
	case unresponsive && node != d.Node && last.millis > d.openedMillis():
		return unreachableSuccessor
	}
	return noSuccessor
}
