package workload

import (
	"context"
	"errors"
	"time"

	"github.com/quorate/quorate/chaos/internal/faultnet"
	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	contestName  = "contested"
	contestLease = 20 * time.Second
	contestWait  = 2 * time.Second
	// proxyTimeout is shorter than a partition lasts, so that clients retry at another node while their
	// first request is still in flight.
	proxyTimeout = 3 * time.Second
)

// contest makes two agents compete for a reservation or for a fleet's leadership. Their requests go through
// a proxy that delivers release requests twice.
type contest struct {
	*Workload
	leader       bool
	proxy        *faultnet.Duplicator
	client       *client.Client
	owner, rival string
}

func (w *Workload) startContests(ctx context.Context) error {
	agents := []string{"contender-1", "contender-2"}
	for _, id := range agents {
		if err := w.registerContender(ctx, id); err != nil {
			return err
		}
	}
	for _, kind := range []string{countRelease, countResign} {
		c := &contest{Workload: w, leader: kind == countResign, owner: agents[0], rival: agents[1],
			proxy: &faultnet.Duplicator{Client: w.httpClient(proxyTimeout), URLs: w.admin.URLs()}}
		url, err := w.serve(c.proxy)
		if err != nil {
			return err
		}
		w.closers = append(w.closers, c.proxy.Client.CloseIdleConnections)
		if c.client, err = w.open(client.Config{URLs: []string{url}, OnlyURLs: true, Token: w.agentToken, Dial: w.cfg.Client(clientHost).Dial}); err != nil {
			return err
		}
		w.repeat(kind, func(ctx context.Context) {
			for ctx.Err() == nil {
				if c.round(ctx) {
					w.log.Count(kind)
					return
				}
				Sleep(ctx, pollInterval)
			}
		})
	}
	return nil
}

func (w *Workload) registerContender(ctx context.Context, id string) error {
	_, err := w.agent.Register(ctx, api.Manifest{AgentID: id, Capabilities: []api.Capability{{Action: "lead", Target: contestName}}})
	return err
}

// round makes the owner acquire, release and acquire again. It then replays the release request and lets
// the rival try to acquire. It reports whether the round finished and the replayed request was delivered.
func (c *contest) round(ctx context.Context) bool {
	c.owner, c.rival = c.rival, c.owner
	defer c.release(ctx, c.owner)
	defer c.release(ctx, c.rival)
	first, ok := c.acquire(ctx, c.owner)
	if !ok {
		return false
	}
	c.log.Held(first)
	replay := c.proxy.Record(func() { c.release(ctx, c.owner) })
	second, ok := c.acquire(ctx, c.owner)
	if !ok {
		return false
	}
	defer c.log.Held(second)
	delivered := replay(ctx)
	if stolen, ok := c.acquire(ctx, c.rival); ok {
		defer c.log.Held(stolen)
	}
	return Sleep(ctx, pollInterval) && delivered > 0
}

func (c *contest) acquire(ctx context.Context, agent string) (h oracle.Hold, ok bool) {
	// Count on only half of the lease, to allow for error in the cluster's clock.
	h = oracle.Hold{Name: contestName, Leader: c.leader, Agent: agent, Until: time.Now().Add(contestLease / 2)}
	if c.leader {
		c.failed(ctx, "register "+agent, c.registerContender(ctx, agent)) // an agent that is silent for long cannot lead
		got, err := c.client.StandForLeader(ctx, api.Candidacy{FleetID: contestName, AgentID: agent, LeaseSeconds: contestLease.Seconds()}, contestWait)
		ok = !c.failed(ctx, "stand for leader", err) && got.Role == api.FleetRoleLeader
	} else {
		got, err := c.client.Reserve(ctx, api.NewReservation{Name: contestName, AgentID: agent, TTLSeconds: contestLease.Seconds(), NoWait: true}, 0)
		if e, refused := errors.AsType[*api.Error](err); refused && e.Code == "reserved" {
			return h, false
		}
		ok = !c.failed(ctx, "reserve", err) && got.State == api.ReservationHeld
	}
	h.From = time.Now()
	return h, ok
}

func (c *contest) release(ctx context.Context, agent string) {
	var err error
	if c.leader {
		_, err = c.client.Resign(ctx, contestName, agent)
	} else {
		_, err = c.client.ReleaseAll(ctx, api.ReservationFilter{AgentID: agent, Name: contestName}, "")
	}
	c.failed(ctx, "release or resign", err)
}
