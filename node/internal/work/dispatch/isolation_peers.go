package dispatch

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
)

// This file sends the queries by which nodes share an agent's isolation; see holds_isolation_peers.go in package lease.

// maxIsolationSyncs limits the attempts of a node that competes with its peers. Afterwards it refuses its grants.
const maxIsolationSyncs = 4

// prepareAdmission lets this node decide on an agent's grants. Call done after their admission.
func (d *Dispatcher) prepareAdmission(agent string, got []lease.Grant) (done func()) {
	done = func() {}
	if slices.ContainsFunc(got, func(g lease.Grant) bool { return g.Isolation != task.IsolationNone }) {
		done = d.holds.ExpectIsolated(agent)
	}
	d.syncIsolation(agent)
	return done
}

// syncIsolation makes this node the owner of an agent's isolation, if the agent has one.
func (d *Dispatcher) syncIsolation(agent string) {
	for range maxIsolationSyncs {
		s := d.holds.StartIsolationSync(agent)
		if s == nil {
			return
		}
		reports := d.queryIsolation(s.Query)
		if lease.AnyActive(reports) {
			s.Query.Takeover = true
			reports = d.queryIsolation(s.Query)
		}
		if d.holds.FinishIsolationSync(s, reports, d.router.NowMillis()) {
			return
		}
		route.Sleep(d.router.Ctx, rand.N(d.router.PeerTimeout(usageRetryBase)))
	}
}

// queryIsolation returns a report for each peer. It is empty if the peer is down or runs an earlier release.
func (d *Dispatcher) queryIsolation(q lease.IsolationQuery) []lease.IsolationReport {
	ctx, cancel := d.router.WithPeerTimeout(d.router.Ctx, UsageTimeout)
	defer cancel()
	peers := d.router.Others()
	reports := make([]lease.IsolationReport, len(peers))
	var wait contain.Group
	for i, peer := range peers {
		wait.Go(func() {
			reports[i], _ = route.CallPeer[lease.IsolationQuery, lease.IsolationReport](ctx, d.router, peer.RaftID, route.MethodIsolation, q)
		})
	}
	wait.Wait()
	return reports
}

func (d *Dispatcher) isolationHere(_ context.Context, q lease.IsolationQuery) (lease.IsolationReport, error) {
	return d.holds.ReportIsolation(q, d.router.NowMillis()), nil
}

// announceIsolations repeats this node's takeovers for a peer that has missed or forgotten them.
func (d *Dispatcher) announceIsolations() {
	for _, agent := range d.holds.IsolatingAgents() {
		d.router.Background(func() {
			done := d.holds.ExpectIsolated(agent)
			defer done()
			d.syncIsolation(agent)
		})
	}
}
