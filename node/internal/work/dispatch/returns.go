package dispatch

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// ReturnGrants returns unstarted leases to their shards. It is synchronous only for in-memory leases of
// shards that this node leads.
func (d *Dispatcher) ReturnGrants(gs []lease.Grant) { d.startReturns(gs) }

// returnWait bounds awaitReturns, so that a leaderless shard does not hold up a lease call.
const returnWait = time.Second

// awaitReturns is like ReturnGrants, but waits for the shard leaders.
func (d *Dispatcher) awaitReturns(gs []lease.Grant) {
	ctx, cancel := d.router.WithPeerTimeout(d.router.Ctx, returnWait)
	defer cancel()
	for _, done := range d.startReturns(gs) {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}

// startReturns implements ReturnGrants. Each returned channel is closed when one shard's request has ended.
func (d *Dispatcher) startReturns(gs []lease.Grant) (pending []<-chan struct{}) {
	byShard := map[uint32][]lease.WireGrant{}
	for _, g := range gs {
		if g.Redelivered {
			continue
		}
		shard, back := g.ID.Shard(), lease.WireGrant{ID: g.ID, Epoch: g.Epoch, DelayMillis: g.DelayMillis}
		if table := d.router.LeaseTable(shard); table != nil {
			if c, done := d.giveBack(table, &back); done && c == nil {
				continue
			}
		}
		byShard[shard] = append(byShard[shard], back)
	}
	for shard, list := range byShard {
		done := make(chan struct{})
		pending = append(pending, done)
		d.router.Background(func() {
			defer close(done)
			if _, err := route.OnLeader(d.router.Ctx, d.router, shard, route.MethodReturnLeases, list, d.giveBackHere); err != nil && !d.router.Closing() {
				d.router.Cfg.Logger.Warn("failed to return leases; they will expire normally", "layer", "L5", "shard", shard, "count", len(list), "error", err)
			}
		})
	}
	return pending
}

func (d *Dispatcher) giveBack(table *lease.Table, g *lease.WireGrant) (c ledger.Command, done bool) {
	if g.DelayMillis > 0 {
		table.DelayReturn(g.ID, g.Epoch, d.router.NowMillis()+g.DelayMillis)
	}
	return table.GiveBack(g.ID, g.Epoch)
}

// giveBackHere runs on the shard leader and handles the leases sent by ReturnGrants.
func (d *Dispatcher) giveBackHere(ctx context.Context, list []lease.WireGrant) (struct{}, error) {
	byShard := map[uint32][]ledger.Command{}
	for _, g := range list {
		table := d.router.LeaseTable(g.ID.Shard())
		if table == nil {
			return struct{}{}, problem.ErrNotLeader
		}
		c, done := d.giveBack(table, &g)
		if !done {
			return struct{}{}, problem.ErrNotLeader
		}
		if c != nil {
			byShard[g.ID.Shard()] = append(byShard[g.ID.Shard()], c)
		}
	}
	for shard, cmds := range byShard {
		for part := range slices.Chunk(cmds, route.MaxForwarded) {
			for _, a := range d.router.DoLocal(ctx, shard, part) {
				if a.Err != nil {
					return struct{}{}, a.Err
				}
			}
		}
	}
	return struct{}{}, nil
}

// returnLeases returns undelivered leases to their shards.
func (d *Dispatcher) returnLeases(agent string, list []api.Lease) {
	var back []lease.Grant
	for i := range list {
		if id, err := d.tasks.ValidateClaim(list[i].TaskID, agent, list[i].Epoch); err == nil && d.holds.Yield(id, agent, list[i].Epoch) {
			back = append(back, lease.Grant{ID: id, Epoch: list[i].Epoch})
		}
	}
	d.ReturnGrants(back)
}
