package directory

// A closed session has a successor if another node has announced a later session, and confirms that a newer one is still
// open. The announcement alone proves nothing: it may have arrived late, or its node may have failed since.
//
// Without both, the agent is lost. That includes a live agent whose announcement the control leader has missed.
//
// The order is that in which the nodes opened the sessions. A node that handles a request long after the agent has given it
// up thus makes the live session look older, and the agent loses its leases.

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// surveyTimeout does not grow with the network profile, because a frozen announcer delays the queue by this time.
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

// laterAnnouncer returns the other node that has announced a session since the closed one opened, or 0.
func (n *Directory) laterAnnouncer(d *disconnect) uint64 {
	if d.Lasted == 0 { // a node of an older release does not say when the session opened
		return 0
	}
	last := n.Tracker.lastAnnouncement(d.Agent)
	if last.millis <= d.openedMillis() || n.NodeName(last.node) == d.Node {
		return 0
	}
	return last.node
}

// withoutSuccessors asks the announcers for the agents' sessions, and removes the disconnects that have a successor.
func (n *Directory) withoutSuccessors(list []disconnect) []disconnect {
	var agents []string
	var nodes []uint64
	for _, d := range list {
		agents = append(agents, d.Agent)
		if !slices.Contains(nodes, d.announcer) {
			nodes = append(nodes, d.announcer)
		}
	}
	ctx, cancel := context.WithTimeout(n.Ctx, n.surveyTimeout())
	defer cancel()
	ages := route.PollWith(ctx, n.Router, nodes, route.MethodSessions, agents, n.sessionAgesHere)
	now := n.NowMillis()
	return slices.DeleteFunc(list, func(d disconnect) bool {
		age, connected := ages[d.announcer][d.Agent]
		return connected && now-age > d.openedMillis()
	})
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
