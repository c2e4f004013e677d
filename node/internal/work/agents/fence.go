package agents

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/directory"
)

// An agent has at most one session in the cluster. The node that opens a session notifies the
// others, which fence theirs. It does not wait for them, so opening a session needs no quorum.
//
// Nodes must agree on the winner of concurrent sessions, however late the notifications arrive.
// Each session therefore has a turn, a sequence number above any that the node has seen and at
// least that of the resume token. The higher turn wins, and the higher raft ID breaks ties. The
// winning node announces its session again, in case the other missed it. Turns are not kept
// forever, so the newer session wins if the two are more than directory.SessionCross apart.

// resumeLead is the distance from a session's turn to that of its resume token. A late hello that fences the
// session takes the turn in between, so it cannot also fence the resumed session on a node that hears of it later.
const resumeLead = 2

// resumeNonceBytes is the length of a resume token's nonce: the session's sequence number (uint32)
// and random bytes. A MAC follows the nonce.
const resumeNonceBytes = 12

func (n *Agents) resumeMAC(agent string, nonce []byte) []byte {
	m := hmac.New(sha256.New, n.CursorKey)
	m.Write([]byte("session\x00"))
	m.Write(nonce)
	m.Write([]byte(agent))
	return m.Sum(nil)[:16]
}

func (n *Agents) resumeToken(agent string, turn uint32) string {
	nonce := make([]byte, resumeNonceBytes)
	_, _ = rand.Read(nonce) // never fails (crypto/rand)
	binary.BigEndian.PutUint32(nonce, turn)
	return base64.RawURLEncoding.EncodeToString(append(nonce, n.resumeMAC(agent, nonce)...))
}

func (n *Agents) resumes(agent, token string) (turn uint32, ok bool) {
	b, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || len(b) <= resumeNonceBytes || !hmac.Equal(b[resumeNonceBytes:], n.resumeMAC(agent, b[:resumeNonceBytes])) {
		return 0, false
	}
	return binary.BigEndian.Uint32(b), true
}

// announceSession notifies the peers that an agent connected to this node.
func (n *Agents) announceSession(agent string, turn uint32) {
	n.tracker.SessionAnnounced(agent, n.ID.RaftID, turn)
	for _, v := range n.Others() {
		n.announceTo(v.RaftID, agent, turn)
	}
}

func (n *Agents) announceTo(id uint64, agent string, turn uint32) {
	n.Peers.Notify(id, route.NotifySession, []byte(agent+"\x00"+strconv.FormatUint(uint64(turn), 10)))
}

// sessionOrder keeps each agent's latest session turn for at least directory.SessionCross.
type sessionOrder struct {
	clock func() time.Time
	mu    struct {
		sync.Mutex
		now, before map[string]uint32
		since       time.Time
	}
}

// Last returns the highest session sequence number (turn) known for an agent.
func (t *sessionOrder) Last(agent string) uint32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return max(t.mu.now[agent], t.mu.before[agent])
}

// hear records the sequence number (turn) of one of an agent's sessions.
func (t *sessionOrder) hear(agent string, turn uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rotate()
	t.mu.now[agent] = max(t.mu.now[agent], t.mu.before[agent], turn)
}

// next returns the sequence number (turn) for a new local session. The result is never below the argument
// least, which comes from the session's resume token.
func (t *sessionOrder) next(agent string, least uint32) uint32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rotate()
	turn := max(least, t.mu.now[agent]+1, t.mu.before[agent]+1) // turns start at 1
	t.mu.now[agent] = turn
	return turn
}

// rotate discards old turns. Call with the lock held.
func (t *sessionOrder) rotate() {
	if now := t.clock(); t.mu.now == nil || now.Sub(t.mu.since) > directory.SessionCross {
		t.mu.before, t.mu.now, t.mu.since = t.mu.now, map[string]uint32{}, now
	}
}

// handleRemoteSession handles a peer's session announcement.
func (n *Agents) handleRemoteSession(from uint64, body string) {
	agent, number, _ := strings.Cut(body, "\x00")
	turn, _ := strconv.ParseUint(number, 10, 32) // older releases send no turn
	n.Turns.hear(agent, uint32(turn))
	n.tracker.ForgetReports(agent)
	n.tracker.SessionAnnounced(agent, from, uint32(turn))
	stays, mine := false, uint32(0)
	fenced := n.Sessions.moved(agent, n.NowMillis(), func(x *session) bool {
		mine = x.turn
		older := n.Cfg.Now().Sub(x.opened) > directory.SessionCross || uint32(turn) > mine || uint32(turn) == mine && n.ID.RaftID < from
		stays = !older
		return older
	})
	if fenced {
		n.Cfg.Logger.Warn("agent reconnected to another node; fenced its local session", "layer", "L2", "agent", agent, "node", n.NodeName(from))
	}
	if stays {
		n.announceTo(from, agent, mine)
	}
}

// over returns the reason why the node ended the session.
func (x *session) over(agent string) error {
	if x.why != nil {
		return x.why
	}
	return problem.SessionFenced.Errorf("agent %s opened a new session, which replaced this one", agent)
}

// dismiss ends the session of a deregistered agent. An agent at full capacity sends no requests, so
// it would not notice otherwise.
func (n *Agents) dismiss(agent string) {
	for x := n.Sessions.of(agent); x != nil && n.Sessions.of(agent) == x; {
		_, err := n.directory.Agent(n.Ctx, agent) // the agent may have registered again
		if err == nil || problem.From(err).Code == problem.NoAgent(agent).Code {
			n.Sessions.dismiss(agent, x, err)
			return
		}
		if !n.Pause(n.Ctx, nil) {
			return
		}
	}
}

// Disconnect closes an agent's connection on any node, as a node failure would. The agent keeps its
// leases if it reconnects in time.
func (n *Agents) Disconnect(ctx context.Context, agent string) error {
	if _, err := n.directory.AwaitLocal(ctx, agent); err != nil {
		return err
	}
	n.cutHere(agent)
	n.NotifyPeers(route.NotifyDisconnect, agent)
	return nil
}

// cutHeard handles a peer's disconnect notification.
func (n *Agents) cutHeard(_ uint64, body []byte) {
	var agent string
	if json.Unmarshal(body, &agent) == nil {
		n.cutHere(agent)
	}
}

func (n *Agents) cutHere(agent string) {
	if x := n.Sessions.of(agent); x != nil {
		n.Sessions.dismiss(agent, x, problem.Disconnected.Errorf("agent %s was disconnected on purpose", agent))
	}
}

func (s *sessions) of(agent string) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.of[agent]
}

func (s *sessions) dismiss(agent string, x *session, why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if why != nil && s.mu.of[agent] == x {
		x.why = why
		s.fence(x)
		delete(s.mu.of, agent)
	}
}
