package client

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	pb "github.com/quorate/quorate/node/api/quoratev1"
	"github.com/quorate/quorate/node/api/wire"
	"github.com/quorate/quorate/node/client/internal/stopping"
)

// Timings of a polled session.
const (
	leasePoll = 25 * time.Second // below the read timeouts of common proxies
	// eventsWait is how long to wait for the event stream's first line. A proxy that buffers responses
	// never delivers it; the agent then learns of a revocation when it renews the lease.
	eventsWait = 2 * time.Second
	// polledRenewal is the longest interval between renewals. A proxy may send the event stream to a node
	// that does not know the lease, so a renewal must detect a cancellation.
	polledRenewal = 3 * time.Second
	pollGrace     = time.Second // time that a lease request gets to return after a drain begins
)

// polledSession translates a work session into the HTTP API: long polls for leases, batches of
// settlements, and the agent's event stream for liveness and revocations.
type polledSession struct {
	*pollLink[wire.SessionRequest, wire.SessionResponse]
	agent    string
	prefetch int64 // credit that is left unused, since nobody would renew or recall a queued task

	agentLife context.Context // outlasts the link
	draining  context.Context
	drain     context.CancelFunc
	credited  chan struct{} // capacity 1
	reported  chan struct{} // capacity 1

	mu struct {
		sync.Mutex
		credit  int64
		reports map[string]api.HeldClaim // unsent starts and latest progress, by task ID
	}
}

// pollSession returns a link to the node at, for a worker with the configuration cfg.
func pollSession(ctx, agentLife context.Context, c *Client, at *endpoint, cfg *WorkConfig) Link {
	s := &polledSession{agent: cfg.Manifest.AgentID, agentLife: agentLife, credited: make(chan struct{}, 1), reported: make(chan struct{}, 1)}
	if s.mu.reports = map[string]api.HeldClaim{}; cfg.Batch == nil {
		s.prefetch = int64(max(cfg.Credit-cfg.Concurrency, 0))
	}
	return newPollLink(ctx, c, at, s.serve)
}

func (s *polledSession) serve(l *pollLink[wire.SessionRequest, wire.SessionResponse]) error {
	s.pollLink = l
	s.draining, s.drain = context.WithCancel(l.sending)
	defer s.drain()
	m := l.next()
	if m == nil {
		return nil
	}
	if err := l.post(l.ctx, 0, "/v1/agents/register", json.RawMessage(m.Hello.Manifest), nil); err != nil {
		return err
	}
	var background, calls sync.WaitGroup
	defer background.Wait()
	lasting, stop := context.WithCancel(l.ctx)
	defer stop()
	defer calls.Wait() // before the event stream closes, which tells the node that the agent has left
	opened, welcomed := make(chan struct{}), make(chan struct{})
	held := heldOf(m.Hello.Held)
	background.Go(func() {
		s.events(stopping.With(lasting, s.draining.Done()), held, sync.OnceFunc(func() { close(opened) }), welcomed)
	})
	background.Go(func() { s.report(lasting) })
	select {
	case <-opened:
	case <-time.After(eventsWait):
	case <-l.ctx.Done():
		return nil
	}
	welcome := &wire.SessionResponse{}
	welcome.Welcome = &pb.Welcome{ResumeToken: m.Hello.ResumeToken}
	l.deliver(welcome)
	close(welcomed)
	calls.Go(s.lease)
	for ; m != nil; m = l.next() {
		s.note(m)
		if seq, list := m.SettleSeq, m.Settle; len(list) > 0 {
			calls.Go(func() { s.settle(seq, list) }) // the worker bounds the batches in flight
		}
		if back := heldOf(m.Returned); len(back) > 0 {
			calls.Go(func() { s.release(back) })
		}
	}
	return nil
}

func heldOf(claims []*pb.Claim) (list []api.Held) {
	for _, c := range claims {
		list = append(list, api.Held{TaskID: c.TaskId, Epoch: c.Epoch})
	}
	return list
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// note records a message's credit, reports and drain request.
func (s *polledSession) note(m *wire.SessionRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.credit += m.Credit
	for _, h := range heldOf(m.Started) {
		if s.mu.reports[h.TaskID].Held != h { // progress implies the start
			s.mu.reports[h.TaskID] = api.HeldClaim{Held: h, Start: true}
		}
	}
	for _, c := range m.Progress {
		h := api.Held{TaskID: c.TaskId, Epoch: c.Epoch}
		s.mu.reports[c.TaskId] = api.HeldClaim{Held: h, Progress: c.Progress}
	}
	if m.Drain {
		s.drain()
	}
	signal(s.credited)
	signal(s.reported)
}

// events holds the agent's event stream open, and ends the link when that stream ends.
func (s *polledSession) events(ctx context.Context, held []api.Held, opened func(), welcomed <-chan struct{}) {
	silent := silenceTimer{expire: func() { s.fail(errSilent) }} // stopped until the first line shows that lines arrive
	defer silent.stop()
	body, err := encode(map[string]any{"held": held})
	if err == nil {
		err = s.c.session(ctx, s.agentLife, s.at, s.agent, body, func(ev api.SessionEvent) {
			opened()
			select {
			case <-welcomed:
			case <-ctx.Done():
				return
			}
			silent.restart()
			if ev.Type == "revoked" {
				m := &wire.SessionResponse{}
				m.Revoked = []*pb.Revoked{{TaskId: ev.TaskID, Epoch: ev.Epoch, Reason: ev.Reason}}
				s.deliver(m)
			}
		})
	}
	if ctx.Err() == nil {
		s.fail(err)
	}
}

// lease polls for tasks while the agent has credit, until it drains.
func (s *polledSession) lease() {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	defer context.AfterFunc(s.draining, func() { time.AfterFunc(pollGrace, cancel) })() // a response may be on its way
	for s.draining.Err() == nil {
		s.mu.Lock()
		want := min(s.mu.credit-s.prefetch, api.MaxBatch)
		s.mu.Unlock()
		if want <= 0 {
			select {
			case <-s.credited:
			case <-s.draining.Done():
			}
			continue
		}
		var got api.Leases
		began := time.Now()
		if err := s.post(ctx, leasePoll, "/v1/leases", api.LeaseRequest{AgentID: s.agent, Max: int(want), WaitSeconds: leasePoll.Seconds()}, &got); err != nil {
			if s.draining.Err() == nil {
				s.fail(err)
			}
			return
		}
		s.mu.Lock()
		s.mu.credit -= int64(len(got.Tasks))
		s.mu.Unlock()
		if len(got.Tasks) == 0 { // a node that is shutting down responds at once
			select {
			case <-time.After(minHedge - time.Since(began)):
			case <-s.draining.Done():
			}
		} else if s.draining.Err() != nil || !s.deliver(&wire.SessionResponse{Tasks: got.Tasks}) {
			back := make([]api.Held, len(got.Tasks))
			for i := range got.Tasks {
				back[i] = api.Held{TaskID: got.Tasks[i].TaskID, Epoch: got.Tasks[i].Epoch}
			}
			s.release(back)
		}
	}
}

// report sends starts and progress. It ignores errors: the worker renews its leases separately, and
// learns there whether it still holds them.
func (s *polledSession) report(ctx context.Context) {
	for {
		select {
		case <-s.reported:
		case <-ctx.Done():
			return
		}
		s.mu.Lock()
		reports := s.mu.reports
		s.mu.reports = map[string]api.HeldClaim{}
		s.mu.Unlock()
		for id, r := range reports {
			verb := "/progress"
			if r.Start {
				verb = "/start"
			}
			_ = s.post(ctx, 0, "/v1/tasks/"+segment(id)+verb, api.Claim{AgentID: s.agent, Epoch: r.Epoch, Progress: r.Progress}, nil)
		}
	}
}

// verdicts sends settlements. If a request gets no response, its settlements get a retryable error.
func (s *polledSession) verdicts(list []api.Settlement) []api.SettleVerdict {
	return inParts(list, func(list []api.Settlement) ([]api.SettleVerdict, error) {
		var v struct {
			Outcomes []api.SettleVerdict `json:"outcomes"`
		}
		err := s.post(s.ctx, 0, "/v1/leases/settle", map[string]any{"agent_id": s.agent, "outcomes": list}, &v)
		return v.Outcomes, err
	}, func(err error) api.SettleVerdict {
		e, ok := errors.AsType[*api.Error](err)
		if !ok {
			e = api.Errorf(504, 5, "outcome_unknown", api.RetrySameKey, "%v", err)
		}
		return api.SettleVerdict{Error: e}
	})
}

func (s *polledSession) settle(seq uint64, list []api.Settlement) {
	m := &wire.SessionResponse{}
	m.Settled = &pb.Settled{Seq: seq, Count: uint32(len(list))}
	for i, v := range s.verdicts(list) {
		if v.Error != nil || v.Reason != "" {
			m.Settled.Verdicts = append(m.Settled.Verdicts, &pb.SettleVerdict{Index: uint32(i), Problem: wire.ProblemOf(v.Error), Reason: v.Reason})
		}
	}
	s.deliver(m)
}

// release returns tasks that were never started. If that fails, their leases expire.
func (s *polledSession) release(back []api.Held) {
	list := make([]api.Settlement, len(back))
	for i, h := range back {
		list[i] = api.Settlement{TaskID: h.TaskID, Epoch: h.Epoch, Verdict: api.VerdictRelease, NotDone: true}
	}
	for ; len(list) > 0; list = list[min(len(list), api.MaxBatch):] {
		s.verdicts(list[:min(len(list), api.MaxBatch)])
	}
}
