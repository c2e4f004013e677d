package directory

// A closed session has a successor if another node has announced a later session, and confirms that a newer one is still
// open. The announcement alone proves nothing: it may have arrived late, or its node may have failed since.
//
// The newer session must also be from the same process. A process that has restarted with the same agent ID would
// otherwise keep the leases of the dead one from ending.
//
// Without that evidence, the agent is lost. That includes a live agent that does not identify its process, or whose
// announcement the control leader has missed.
//
// The order is that in which the nodes opened the sessions. A node that handles a request long after the agent has given it
// up thus makes the live session look older, and the agent loses its leases.

import (
	"cmp"
	"context"
	"hash/fnv"
	"io"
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
	if d.Process == 0 { // the client has not identified its process, or the node is of an older release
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
	sessions := route.PollWith(ctx, n.Router, nodes, route.MethodSessions, agents, n.sessionsHere)
	now := n.NowMillis()
	return slices.DeleteFunc(list, func(d disconnect) bool {
		s := sessions[d.announcer][d.Agent]
		return s.Process == d.Process && now-s.AgeMillis > d.openedMillis()
	})
}

// SessionInfo describes a session for a comparison with another one.
type SessionInfo struct {
	AgeMillis int64  `json:"age_ms"`
	Process   uint64 `json:"process,omitempty"` // see ProcessOf
}

// ProcessOf shortens the value of api.ProcessHeader, which may have any length. It returns 0 if there is none.
func ProcessOf(header string) uint64 {
	if header == "" {
		return 0
	}
	h := fnv.New64a()
	_, _ = io.WriteString(h, header) // a hash never fails
	return h.Sum64()
}

// sessionsHere returns the agents' sessions on this node.
func (n *Directory) sessionsHere(_ context.Context, agents []string) (map[string]SessionInfo, error) {
	sessions := map[string]SessionInfo{}
	for _, agent := range agents {
		if info, connected := n.sessions.Describe(agent); connected {
			sessions[agent] = info
		}
	}
	return sessions, nil
}
