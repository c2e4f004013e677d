package agents

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/lease"
	"github.com/quorate/quorate/node/internal/problem"
)

// sessions are the agents connected to this node.
type sessions struct {
	clock func() time.Time
	mu    struct {
		sync.Mutex
		of    map[string]*session
		works int              // those among them that renew what they hold
		away  map[string]int64 // agents whose session ended a moment ago: when they came to another node, 0 not yet
	}
}

type session struct {
	bell   chan struct{} // capacity 1: there are events
	fenced chan struct{} // closed when the agent connected again, or is not registered any more
	why    error         // the latter, set before
	opened time.Time
	work   bool // its node renews what the agent holds
	turn   uint32
	room   atomic.Int64 // tasks it asks for beside those it has, as last heard

	mu struct {
		sync.Mutex
		events []api.SessionEvent // what it has to be told
		lost   bool               // more than that
	}
}

// sessionQueue bounds what waits to be told to a slow reader: all it may hold
// can be over at once. A session that is further behind ends, and the next one's
// hello says what the agent still has.
const sessionQueue = api.MaxCredit

func newSessions(clock func() time.Time) *sessions {
	s := &sessions{clock: clock}
	s.mu.of = map[string]*session{}
	s.mu.away = map[string]int64{}
	return s
}

func (s *sessions) open(id string, turn uint32) *session { return s.enter(id, false, turn) }

// openWork opens a session whose node renews.
func (s *sessions) openWork(id string, turn uint32) *session { return s.enter(id, true, turn) }

func (s *sessions) enter(id string, work bool, turn uint32) *session {
	x := &session{bell: make(chan struct{}, 1), fenced: make(chan struct{}), opened: s.clock(), work: work, turn: turn}
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.mu.of[id]; old != nil {
		s.fence(old)
	}
	if work {
		s.mu.works++
	}
	s.mu.of[id] = x
	return x
}

// fence ends a session that another took the place of. Call with the lock held.
func (s *sessions) fence(x *session) {
	close(x.fenced)
	if x.work {
		s.mu.works--
	}
}

// working are the agents whose node renews for them.
func (s *sessions) working() map[string]struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.works == 0 {
		return nil
	}
	ids := make(map[string]struct{}, s.mu.works)
	for id, x := range s.mu.of {
		if x.work {
			ids[id] = struct{}{}
		}
	}
	return ids
}

// moved takes the news that an agent connected to another node: its session
// here is fenced if older says so, and one that ended just now is no loss. It
// says whether a session was fenced.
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

// back forgets an agent's absence and says whether it went on elsewhere.
func (s *sessions) back(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := s.mu.away[id]
	delete(s.mu.away, id)
	return at > 0
}

// close ends a session; false when a newer one had taken its place.
func (s *sessions) close(id string, x *session) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.of[id] != x {
		return false
	}
	if x.work {
		s.mu.works--
	}
	delete(s.mu.of, id)
	s.mu.away[id] = 0
	return true
}

// Connected says that an agent has a session at this node.
func (s *sessions) Connected(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.of[id] != nil
}

// All are the agents with a session at this node.
func (s *sessions) All() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	ids := make([]string, 0, len(s.mu.of))
	for id := range s.mu.of {
		ids = append(ids, id)
	}
	return ids
}

// tell passes revocations to the connected holders.
func (s *sessions) tell(gone []lease.Revoked) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range gone {
		if x := s.mu.of[g.Agent]; x != nil {
			x.revoke(api.SessionEvent{Type: "revoked", TaskID: g.ID.String(), Epoch: g.Epoch, Reason: g.Reason})
		}
	}
}

func (x *session) revoke(e api.SessionEvent) {
	x.mu.Lock()
	if x.mu.lost = x.mu.lost || len(x.mu.events) == sessionQueue; !x.mu.lost {
		x.mu.events = append(x.mu.events, e)
	}
	x.mu.Unlock()
	select {
	case x.bell <- struct{}{}:
	default:
	}
}

// told takes what is to be told, limit at most; the bell rings again when there
// is more.
func (x *session) told(limit int) ([]api.SessionEvent, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.mu.lost {
		return nil, problem.SlowReader(sessionQueue)
	}
	list := x.mu.events
	if len(list) <= limit {
		x.mu.events = nil
		return list, nil
	}
	x.mu.events = list[limit:]
	select {
	case x.bell <- struct{}{}:
	default:
	}
	return list[:limit:limit], nil
}
