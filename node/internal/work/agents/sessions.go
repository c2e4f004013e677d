package agents

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/dispatch"
)

// sessions holds the agent sessions on this node.
type sessions struct {
	clock func() time.Time
	mu    struct {
		sync.Mutex
		of            map[string]*session
		works         map[string]struct{} // cached result of Working; nil if stale; never modified
		opened, ticks uint64              // numbers of calls of enter and Due
		away          map[string]int64    // when each recently disconnected agent reconnected to a peer; 0 if it has not
	}
}

type session struct {
	notify     chan struct{} // capacity 1; signals pending events
	fenced     chan struct{} // closed when the session is replaced or terminated
	why        error         // reason for termination; set before fenced is closed
	opened     time.Time
	stream     *dispatch.Stream // nil unless it is a work session, whose leases the node renews
	turn       uint32
	reconciled atomic.Bool   // this node has recorded or revoked every lease that the agent listed
	process    atomic.Uint64 // see directory.ProcessOf
	keepalives atomic.Bool   // the client has promised to send keepalives
	draining   atomic.Bool   // the agent has announced that it is stopping

	// Liveness reporting, guarded by the lock of sessions.
	serial    uint64 // spreads the sessions over the ticks
	reported  uint64 // tick of the last report
	everyTick bool

	mu struct {
		sync.Mutex
		events []api.SessionEvent // events to send
		lost   bool               // the event queue overflowed
	}
}

// sessionQueue limits the events queued for a slow reader. It is large enough to revoke all of an agent's
// leases at once. If the queue overflows, the session ends, and the leases are reconciled when the agent
// reconnects.
const sessionQueue = api.MaxCredit

func newSessions(clock func() time.Time) *sessions {
	s := &sessions{clock: clock}
	s.mu.of = map[string]*session{}
	s.mu.away = map[string]int64{}
	return s
}

func (s *sessions) open(id string, turn uint32) *session { return s.enter(id, nil, turn) }

// openWork opens a work session, whose leases the node renews automatically.
func (s *sessions) openWork(id string, turn uint32, stream *dispatch.Stream) *session {
	return s.enter(id, stream, turn)
}

func (s *sessions) enter(id string, stream *dispatch.Stream, turn uint32) *session {
	x := &session{notify: make(chan struct{}, 1), fenced: make(chan struct{}), opened: s.clock(), stream: stream, turn: turn}
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.mu.of[id]; old != nil {
		s.fence(old)
	}
	s.mu.opened++
	x.serial, x.reported, s.mu.works = s.mu.opened, s.mu.ticks, nil
	s.mu.of[id] = x
	return x
}

// fence ends a replaced or terminated session. Call with the lock held.
func (s *sessions) fence(x *session) {
	close(x.fenced)
	s.mu.works = nil
}

// Working returns the agents that have a work session. The caller must not modify the result.
func (s *sessions) Working() map[string]struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.works == nil {
		s.mu.works = make(map[string]struct{}, len(s.mu.of))
		for id, x := range s.mu.of {
			if x.stream != nil {
				s.mu.works[id] = struct{}{}
			}
		}
	}
	return s.mu.works
}

// moved records that an agent connected to another node, so a recent disconnect does not count as a loss. If
// the callback older returns true for the agent's local session, moved ends that session and returns true.
func (s *sessions) moved(id string, nowMillis int64, older func(*session) bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.mu.away[id]; ok {
		s.mu.away[id] = nowMillis
	}
	x := s.mu.of[id]
	if x == nil || !older(x) {
		return false
	}
	s.fence(x)
	delete(s.mu.of, id)
	return true
}

// back clears an agent's disconnect record and reports whether it reconnected to another node.
func (s *sessions) back(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := s.mu.away[id]
	delete(s.mu.away, id)
	return at > 0
}

// close removes a session. It returns false if the session was already fenced.
func (s *sessions) close(id string, x *session) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.of[id] != x {
		return false
	}
	s.mu.works = nil
	delete(s.mu.of, id)
	s.mu.away[id] = 0
	return true
}

// Connected reports whether an agent has a session on this node.
func (s *sessions) Connected(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.of[id] != nil
}

// Describe implements [directory.Sessions].
func (s *sessions) Describe(id string) (info directory.SessionInfo, connected bool) {
	x := s.of(id)
	if x == nil {
		return info, false
	}
	return x.describe(s.clock()), true
}

func (x *session) describe(now time.Time) directory.SessionInfo {
	return directory.SessionInfo{AgeMillis: now.Sub(x.opened).Milliseconds(), Process: x.process.Load()}
}

// SendsKeepalives reports whether an agent has a session whose client has promised keepalives.
func (s *sessions) SendsKeepalives(id string) bool {
	x := s.of(id)
	return x != nil && x.keepalives.Load()
}

// Count returns the number of sessions on this node.
func (s *sessions) Count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.of)
}

// All returns the agents that have a session on this node.
func (s *sessions) All() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	ids := make([]string, 0, len(s.mu.of))
	for id := range s.mu.of {
		ids = append(ids, id)
	}
	return ids
}

// tell notifies the agents connected to this node of their revoked leases.
func (s *sessions) tell(gone []lease.Revoked) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range gone {
		if x := s.mu.of[g.Agent]; x != nil {
			x.revoke(api.SessionEvent{Type: "revoked", TaskID: g.ID.String(), Epoch: g.Epoch, Reason: g.Reason})
		}
	}
}

// revocationReason returns the state of a finished task, and otherwise code. An agent must get the same reason
// whether its node learns of the end from the log or from the leader.
func revocationReason(state, code string) string {
	if s, err := ledger.ParseState(state); err == nil && s.Terminal() {
		return state
	}
	return code
}

func (x *session) revoke(e api.SessionEvent) {
	x.mu.Lock()
	if x.mu.lost = x.mu.lost || len(x.mu.events) == sessionQueue; !x.mu.lost {
		x.mu.events = append(x.mu.events, e)
	}
	x.mu.Unlock()
	select {
	case x.notify <- struct{}{}:
	default:
	}
}

// takeEvents dequeues up to limit events, and signals the notify channel again if more remain.
func (x *session) takeEvents(limit int) ([]api.SessionEvent, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.mu.lost {
		return nil, problem.SlowReader.Errorf("the agent has more than %d unread lease revocations", sessionQueue)
	}
	list := x.mu.events
	if len(list) <= limit {
		x.mu.events = nil
		return list, nil
	}
	x.mu.events = list[limit:]
	select {
	case x.notify <- struct{}{}:
	default:
	}
	return list[:limit:limit], nil
}

// sessionsPerTick is the number of silent sessions above which they take turns.
const sessionsPerTick = 256

// Due returns the connected agents to report on this tick. Every agent is returned at least once in maxTurns calls.
// If sparing is true, they share one of those calls.
func (s *sessions) Due(maxTurns int, sparing bool) (ids []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.ticks++
	turns := uint64(min(len(s.mu.of)/sessionsPerTick+1, maxTurns))
	for id, x := range s.mu.of {
		due := (s.mu.ticks+x.serial)%turns == 0 || s.mu.ticks-x.reported >= turns
		if sparing {
			due = s.mu.ticks%uint64(maxTurns) == 0
		}
		if due || x.everyTick {
			ids, x.reported = append(ids, id), s.mu.ticks
		}
	}
	return ids
}

// checkHeartbeatInterval has an agent's session reported on every tick if its manifest has its own heartbeat
// interval, which may be shorter than a turn. It does so too if the local replica does not have the agent yet.
func (n *Agents) checkHeartbeatInterval(agent string) {
	x := n.Sessions.of(agent)
	if x == nil {
		return
	}
	a, ok := n.directory.Local(agent)
	own := !ok || directory.PromisedMillis(a.Manifest) > 0
	n.Sessions.mu.Lock()
	defer n.Sessions.mu.Unlock()
	x.everyTick = x.everyTick || own
}

// Stream returns the dispatch state of an agent's work session on this node, or nil.
func (s *sessions) Stream(agent string) *dispatch.Stream {
	if x := s.of(agent); x != nil {
		return x.stream
	}
	return nil
}

// Reconciled reports whether an agent has a session, and this node knows every lease that the agent listed in it.
func (s *sessions) Reconciled(agent string) bool {
	x := s.of(agent)
	return x != nil && x.reconciled.Load()
}

// Prefetches reports whether an agent has a work stream to this node. Such an agent starts its tasks in order of arrival.
func (n *Agents) Prefetches(agent string) bool { return n.Sessions.Stream(agent) != nil }
