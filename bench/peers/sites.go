package main

import (
	"context"
	"time"

	"github.com/quorate/quorate/bench"
	"github.com/quorate/quorate/bench/internal/harness"
)

const (
	linkNote = "a worker at the hub completes each upload, and its result returns to the site"
	leafNote = "JetStream 2.15, a leaf node's stream sourced by an R3 stream at the hub; one way, with no consumer and no result"
)

var sitesWorkload = Workload{
	Name:    "sites",
	About:   "a site's backlog of 128-byte readings drains to a hub of three servers over TLS, singly (backlog) and in batches of 60",
	Quorate: Contender{Name: "quorate", Note: linkNote, Run: quorateDrain},
	Peers: []Contender{
		{Name: "nats-always", Note: leafNote + "; sync_interval: always", Run: natsDrain("always")},
		{Name: "nats-default", Note: "the same with an fsync every two minutes", Run: natsDrain("")},
		{Name: "quorate-singly", Note: "Quorate with one reading in each upload", Run: quorateSinglyDrain},
	},
}

var sitesBytesWorkload = Workload{
	Name:    "sites-bytes",
	About:   "traffic between a site and its hub in both directions, with TLS; the idle period is -duration, which should be 220s",
	Quorate: Contender{Name: "quorate", Note: linkNote, Run: quorateSiteBytes},
	Peers:   []Contender{{Name: "nats-default", Note: leafNote + "; its default compression is off on loopback", Run: natsSiteBytes}},
}

// The rates of the workload sites. The name of a metric of readings says how the peer sends them; Quorate sends batches.
func uploadRate(perSecond float64) Value {
	return Value{Metric: "backlog", Unit: "uploads/s", Value: perSecond}
}

func rateAgainstSingles(perSecond float64) Value {
	return Value{Metric: "batches, peer singly", Unit: "readings/s", Value: perSecond}
}

func rateAgainstBatches(perSecond float64) Value {
	return Value{Metric: "batches, peer too", Unit: "readings/s", Value: perSecond}
}

func auditBytes(each float64) Value {
	return Value{Metric: "hub's audit records", Unit: "bytes/reading", Value: each, Lower: true}
}

func siteBytesValues(backlog, single float64, idle harness.IdleTraffic) []Value {
	return []Value{
		{Metric: "upload in a backlog", Unit: "bytes", Value: backlog, Lower: true},
		{Metric: "upload, one at a time", Unit: "bytes", Value: single, Lower: true},
		{Metric: "idle", Unit: "KB/day", Value: 1000 * idle.MB, Lower: true},
		{Metric: "idle, with headers", Unit: "KB/day", Value: 1000 * idle.WithHeadersMB, Lower: true},
	}
}

func drainSite(ctx context.Context, o Options, uploads, readings int) (*bench.SitesBacklog, error) {
	r, err := bench.Sites(ctx, bench.SitesConfig{Binary: o.Quorate, Parts: []string{"backlog"}, Uploads: uploads, Readings: readings})
	return r.Backlog, err
}

func quorateDrain(ctx context.Context, o Options) ([]Value, error) {
	singles, err := drainSite(ctx, o, o.Uploads, 1)
	if err != nil {
		return nil, err
	}
	batches, err := drainSite(ctx, o, min(o.Uploads, harness.SiteBatches), harness.SiteBatchReadings)
	if err != nil {
		return nil, err
	}
	rate := batches.PerSecond * harness.SiteBatchReadings
	return []Value{uploadRate(singles.PerSecond), rateAgainstSingles(rate), rateAgainstBatches(rate),
		auditBytes(batches.AuditBytes / harness.SiteBatchReadings)}, nil
}

// quorateSinglyDrain is the peer for the audit records, which NATS does not have.
func quorateSinglyDrain(ctx context.Context, o Options) ([]Value, error) {
	singles, err := drainSite(ctx, o, o.Uploads, 1)
	if err != nil {
		return nil, err
	}
	return []Value{rateAgainstSingles(singles.PerSecond), auditBytes(singles.AuditBytes)}, nil
}

func quorateSiteBytes(ctx context.Context, o Options) ([]Value, error) {
	r, err := bench.Sites(ctx, bench.SitesConfig{Binary: o.Quorate, Parts: []string{"bytes"}, Uploads: o.Uploads, Idle: o.Duration})
	if err != nil {
		return nil, err
	}
	o.Logf("quorate's downward tasks, which the peer lacks: %.0f bytes, or %.0f as an effect", r.Bytes.Down, r.Bytes.Effect)
	return siteBytesValues(r.Bytes.Backlog, r.Bytes.Up, r.Bytes.Idle), nil
}

func natsDrain(sync string) func(context.Context, Options) ([]Value, error) {
	return func(ctx context.Context, o Options) ([]Value, error) {
		singles, err := drainLeaf(ctx, &natsLeaf{sync: sync}, o.Uploads)
		if err != nil {
			return nil, err
		}
		batches, err := drainLeaf(ctx, &natsLeaf{sync: sync, readings: harness.SiteBatchReadings}, min(o.Uploads, harness.SiteBatches))
		return []Value{uploadRate(singles), rateAgainstSingles(singles), rateAgainstBatches(batches * harness.SiteBatchReadings)}, err
	}
}

// drainLeaf returns the messages a second at which a leaf's backlog reaches the hub.
func drainLeaf(ctx context.Context, leaf *natsLeaf, messages int) (float64, error) {
	defer leaf.close()
	if err := leaf.start(ctx); err != nil {
		return 0, err
	}
	if err := leaf.fill(ctx, messages); err != nil {
		return 0, err
	}
	began := time.Now()
	err := leaf.drain(ctx, messages)
	return float64(messages) / time.Since(began).Seconds(), err
}

func natsSiteBytes(ctx context.Context, o Options) ([]Value, error) {
	leaf := &natsLeaf{counted: true}
	defer leaf.close()
	if err := leaf.start(ctx); err != nil {
		return nil, err
	}
	uploads := min(o.Uploads, harness.SiteCountedUploads)
	if err := leaf.fill(ctx, uploads); err != nil {
		return nil, err
	}
	backlog, err := leaf.proxy.BytesEach(uploads, func() error { return leaf.drain(ctx, uploads) })
	if err != nil {
		return nil, err
	}
	single, err := leaf.proxy.BytesEach(harness.SiteSamples, func() error {
		return harness.ForEach(ctx, 1, harness.SiteSamples, func(ctx context.Context, i int) error { return leaf.cross(ctx, uploads+i) })
	})
	if err != nil {
		return nil, err
	}
	idle, err := leaf.proxy.MeasureIdle(ctx, o.Duration)
	if err != nil {
		return nil, err
	}
	return siteBytesValues(backlog, single, idle), leaf.cross(ctx, uploads+harness.SiteSamples) // a dead source would be cheap
}
