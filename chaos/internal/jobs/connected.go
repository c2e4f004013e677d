package jobs

import (
	"context"
	"log/slog"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	maxTransit     = time.Second             // of a grant on a stream, in a healthy cluster
	maxHandlerTime = 2 * shortLease          // so that many handlers need renewals
	lossTime       = 2500 * time.Millisecond // a healthy cluster has ended a lease this long after its session
)

// stream runs the Go SDK's worker. It has more handlers than its manifest allows, so the cluster enforces the limit.
func (l *Load) stream(ctx context.Context, c *client.Client) {
	agent := manifest("porter-streaming", parcel)
	agent.MaxTasks = slots
	cfg := client.WorkConfig{Manifest: agent, Concurrency: slots + 1, Drain: time.Millisecond, Logger: slog.New(slog.DiscardHandler)}
	cfg.Perform = func(handler context.Context, task *client.Task) api.Settlement {
		now := time.Now()
		work := l.UpTo(maxHandlerTime)
		h := l.hold(agent, task.Lease, &lease{connected: true, began: now.Add(-maxTransit), until: now.Add(work + time.Millisecond)})
		// The SDK hides its renewals, and stops the handler if they fail.
		renewals := request{verb: verbRenew, sent: now, answer: accepted}
		if !caller.Sleep(handler, work) {
			renewals.answer = rejected
		}
		if ctx.Err() == nil {
			h.record(renewals)
		}
		outcome := h.completion()
		h.beginReport(outcome)
		return outcome
	}
	for more := true; more; more = caller.Sleep(ctx, time.Second) {
		_ = c.WorkWith(ctx, cfg) // a supervisor would restart it; the rule incomplete notices if it never works
	}
}

// session is one connection of an agent.
type session struct {
	ctx   context.Context // ends with the connection
	close context.CancelFunc
}

// openSession returns once a node has accepted the session, or it has ended.
func (l *Load) openSession(ctx context.Context, c *client.Client, agent string, held []api.Held) session {
	ctx, cancel := context.WithCancel(ctx)
	greeted, greet := context.WithCancel(ctx)
	defer greet()
	l.workers.Go(func() {
		defer cancel()
		_ = c.Session(ctx, agent, held, func(api.SessionEvent) { greet() }) // it always ends with an error
	})
	<-greeted.Done()
	return session{ctx, cancel}
}

// commute performs one task at a time, which it leases by polling while it has a session. Its requests must not be
// duplicated: one that arrives after the session's end shows that the agent is alive, so it rightly keeps its lease.
func (l *Load) commute(ctx context.Context, c *client.Client, reliable *caller.Caller) {
	agent := manifest("porter-commuting", letter)
	for more := true; more; more = caller.Sleep(ctx, time.Second) {
		if _, err := c.Register(ctx, agent); err != nil {
			continue
		}
		s := l.openSession(ctx, c, agent.AgentID, nil)
		for s.ctx.Err() == nil {
			var response api.Leases
			sent := time.Now()
			if l.Poll(s.ctx, l.AnyDirect(), agent, 1, pollWait, &response) != nil || len(response.Tasks) == 0 {
				continue
			}
			granted := promised(response.Tasks[0], sent)
			granted.connected = true
			h := l.hold(agent, response.Tasks[0], granted)
			h.sender = reliable
			if h.lease.attempt == 1 && h.isHostile() {
				s = h.disconnect(ctx, c, s)
			}
			h.report(ctx, h.completion())
		}
	}
}

// disconnect closes a session, and perhaps opens another that lists the lease. It returns the last session.
func (h *holder) disconnect(ctx context.Context, c *client.Client, s session) session {
	l := h.load
	lost := s.ctx.Err() != nil
	s.close()
	if l.OneIn(2) {
		s = l.openSession(ctx, c, h.lease.agent, []api.Held{{TaskID: h.taskID, Epoch: h.lease.epoch}})
		if lost || s.ctx.Err() != nil {
			h.yield()
		}
		caller.Sleep(l.hostile, lossTime)
		h.renew(ctx, verbRenew)
		return s
	}
	h.yield()
	if !lost {
		h.abandon(ctx, time.Now().Add(lossTime))
	}
	return s
}
