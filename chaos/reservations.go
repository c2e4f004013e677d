package chaos

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Holders compete for a few reservation names while nodes fail. Two holders must never hold the
// same name at once.
const (
	holders     = 4
	holdNames   = 3
	holdTTL     = 2 * time.Second
	holdWait    = 500 * time.Millisecond
	maxHoldTime = 300 * time.Millisecond // maximum hold time
	seedHolder  = seedActor + actors
	// holdTrustedFor is how long a holder relies on a reservation, counted from when it sent the request.
	holdTrustedFor = holdTTL / 2
)

// Stay is an interval during which an agent was certain to hold an exclusive reservation.
type Stay struct {
	Span
	Name    string `json:"name"`
	AgentID string `json:"agent_id"`
	Epoch   uint64 `json:"epoch"`
}

// hold reserves names until ctx is done. It lets one reservation in four expire instead of
// releasing it.
func (l *load) hold(ctx context.Context, n int) {
	rng := rand.New(rand.NewPCG(l.seed, seedHolder+uint64(n)))
	r := api.NewReservation{AgentID: fmt.Sprint("holder", n), TTLSeconds: holdTTL.Seconds()}
	for l.rest(ctx, retryPause/2+rand.N(retryPause)) {
		r.Name = fmt.Sprint("name", rng.IntN(holdNames))
		sent := time.Now()
		rctx, cancel := context.WithTimeout(ctx, requestTimeout)
		got, err := l.any(rng).Reserve(rctx, r, holdWait)
		cancel()
		if err != nil || got.State != api.ReservationHeld || time.Since(sent) > holdTrustedFor {
			continue
		}
		s := Stay{Span: Span{Began: l.h.tick()}, Name: r.Name, AgentID: r.AgentID, Epoch: got.Epoch}
		pause(ctx, time.Duration(rng.Int64N(int64(maxHoldTime))))
		if s.Ended = l.h.tick(); time.Since(sent) < holdTrustedFor {
			record(l.h, &l.h.Stays, s)
		}
		if rng.IntN(4) > 0 {
			rctx, cancel := context.WithTimeout(ctx, requestTimeout)
			_ = l.any(rng).Release(rctx, got.ReservationID) // on failure, the reservation expires
			cancel()
		}
	}
}

// reservations checks that no two agents hold a name at once, and that later holders have higher
// epochs.
func (c *checker) reservations() {
	byName := map[string][]Stay{}
	for _, s := range c.h.Stays {
		byName[s.Name] = append(byName[s.Name], s)
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		stays := byName[name]
		slices.SortFunc(stays, func(a, b Stay) int { return int(a.Began - b.Began) })
		for i, s := range stays[1:] {
			c.countIf(stays[i].AgentID != s.AgentID, RuleReserved)
			switch last := stays[i]; {
			case last.AgentID == s.AgentID && last.Epoch <= s.Epoch:
			case !last.before(s.Span):
				c.report(RuleReserved, "", "%s and %s both held %s, with epochs %d and %d", last.AgentID, s.AgentID, name, last.Epoch, s.Epoch)
			case last.Epoch >= s.Epoch:
				c.report(RuleEpoch, "", "%s held %s with epoch %d after %s with epoch %d", s.AgentID, name, s.Epoch, last.AgentID, last.Epoch)
			}
		}
	}
}
