package directory

// Before it records a disconnect, the control leader asks every node for the agent's other sessions.
//
//   - A newer session is a successor, so the agent is not lost.
//   - An older one is not: its node may have missed the move, and must not hide the agent's exit.
//   - A session that closed at once may come from a request that the agent had given up. Its age then says nothing, and
//     any other session is a successor.
//   - If a node has announced a newer session but does not respond, the agent counts as silent and keeps its leases until
//     they expire. Other nodes that do not respond are ignored.

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

const (
	surveyTimeout   = 100 * time.Millisecond // short, because a frozen node delays every disconnect by this time
	abandonedMillis = 1_000                  // a shorter session counts as closed at once
)

// announcement records which peer announced a session, and when.
type announcement struct {
	node   uint64
	millis int64
}

// SessionAnnounced records that an agent has opened a session on a peer. Every node does so, because it may lead later.
func (r *Tracker) SessionAnnounced(agent string, node uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, ok := r.mu.moves[agent]; ok || len(r.mu.moves) < lease.MaxAgents {
		r.mu.moves[agent] = announcement{node, r.now()}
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
	delayMillis  int64             // the longest time that a report of a disconnect can have been in transit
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
	responses := route.PollWithin(n.Router, surveyTimeout, nodes, route.MethodSessions, agents, n.sessionAgesHere)
	now := n.NowMillis()
	s := sessionSurvey{opened: map[string]int64{}, unresponsive: map[uint64]string{}, delayMillis: n.PeerTimeout(route.AttemptTimeout).Milliseconds()}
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

// hasSuccessor reports whether the agent has a session that replaces the closed one.
func (s *sessionSurvey) hasSuccessor(d *disconnect) bool {
	opened, connected := s.opened[d.Agent]
	return connected && (d.Lasted < abandonedMillis || opened > d.openedMillis()-s.delayMillis)
}

// mayHaveSuccessor reports whether last announced a newer session, on another node that did not respond.
func (s *sessionSurvey) mayHaveSuccessor(d *disconnect, last announcement) bool {
	node, unresponsive := s.unresponsive[last.node]
	return unresponsive && node != d.Node && last.millis > d.openedMillis()
}
