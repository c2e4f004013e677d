//go:build integration

package nodetest_test

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// These phases of the site simulation follow its faults, because a restart or a repeated request would hide what they
// check. Each starts and ends with idle clusters.

// endLoads waits until some loads and all carriers have ended, and checks those loads.
func (s *siteSimulation) endLoads(loads ...*chaos.SiteLoad) {
	for _, load := range loads {
		s.await("the tasks", load.Finished)
		s.checkLoad(load)
	}
	s.await("the copies and carriers", func(ctx context.Context) error { return errors.Join(s.hub.Idle(ctx), s.site.Idle(ctx)) })
}

// expectAtMost checks a rule that limits a count.
func (s *siteSimulation) expectAtMost(rule, subject string, got, limit int) {
	logf("%s: %d", subject, got)
	printChecks(map[string]int{"site/" + rule: 1})
	if got > limit {
		s.report(rule, "%s: got %d, want at most %d", subject, got, limit)
	}
}

// measureLine counts the requests of uploads, and the bytes of an input that the site cannot accept.
func (s *siteSimulation) measureLine() {
	const uploads = 8
	ctx := s.t.Context()
	load := chaos.NewSiteLoad("measured", s.hub, s.site)
	defer load.Work(ctx)()
	upload := func() {
		s.must(nodetest.Err(load.Submit(ctx, chaos.SiteBatch{Direction: chaos.SiteUp, Ordinary: 1})))
		s.awaitEvery(loopInterval, "an upload", load.Finished)
	}
	upload() // it may need a connection
	before := s.uplink.Writes()
	for range uploads {
		upload()
	}
	// An upload with a result takes up to two requests instead of five. The rest is for polls and comparisons.
	s.expectAtMost("round_trips", "the requests of the uploads", s.uplink.Writes()-before, 3*uploads)

	before = s.line.Received()
	s.must(nodetest.Err(load.Submit(ctx, chaos.SiteBatch{Ordinary: 1, InputBytes: sitePayloadLimit + 1024, Want: "failed"})))
	s.endLoads(load)
	s.expectAtMost("oversized", "the bytes that have crossed for an oversized input", s.line.Received()-before, sitePayloadLimit/4)
}

// cancelDuringOutage keeps the line down for longer than the retention of tasks that are cancelled meanwhile. Unlike in the
// long outage, the nodes keep running, and so remember what the link has confirmed before.
func (s *siteSimulation) cancelDuringOutage() {
	ctx := s.t.Context()
	load := chaos.NewSiteLoad("unwanted", s.hub, s.site)
	var keys []string
	for _, batch := range []chaos.SiteBatch{{Direction: chaos.SiteDown}, {Direction: chaos.SiteUp}} {
		d := batch.Direction
		origin := []*chaos.SiteEnd{s.hub, s.site}[d]
		minute := time.Minute.Milliseconds()
		s.must(nodetest.Err(origin.Client.SetRetention(ctx, api.Retention{FleetID: origin.Fleet, TasksMillis: minute, KeysMillis: minute})))
		defer func() { s.must(origin.Client.RemoveRetention(ctx, origin.Fleet)) }()
		submitted, err := load.Submit(ctx, chaos.SiteBatch{Direction: d, Ordinary: 3, Want: "cancelled"})
		s.must(err)
		keys = append(keys, submitted...)
	}
	s.await("the copies", load.Copied)
	logf("a short outage begins")
	s.uplink.Unplug()
	s.must(load.Cancel(ctx, keys...))
	s.await("the retention", s.finishLocalTasks())
	s.await("reading the cancelled tasks", func(ctx context.Context) error { return nodetest.Err(load.Collect(ctx)) })
	s.checkLoad(load) // a task that retention has deleted counts as lost
	s.uplink.Plug()
	s.endLoads()
}

// restoreSite loses uploaded effects at the site, whose client then submits them again beside new ones. The hub's ledger
// has the answers for their verifiers.
func (s *siteSimulation) restoreSite() {
	ctx := s.t.Context()
	var lostVerifications, freshVerifications atomic.Int64
	lost := chaos.NewSiteLoad("lost", s.hub, s.site)
	fresh := chaos.NewSiteLoad("fresh", s.hub, s.site)
	defer lost.Work(ctx)()
	defer fresh.Work(ctx)()
	backup := s.device.Backup()
	s.must(nodetest.Err(lost.Submit(ctx, chaos.SiteBatch{Direction: chaos.SiteUp, Effects: 3, Verifications: &lostVerifications})))
	s.endLoads(lost)
	logf("the site is restored")
	s.device.Restore(node.RestoreConfig{Backup: backup})
	s.must(nodetest.Err(lost.Submit(ctx, chaos.SiteBatch{Direction: chaos.SiteUp, Lost: true})))
	s.must(nodetest.Err(fresh.Submit(ctx, chaos.SiteBatch{Direction: chaos.SiteUp, Effects: 3, Verifications: &freshVerifications})))
	s.endLoads(lost, fresh)
	s.expectAtMost("recall", "the verifiers' runs for effects that the hub has completed", int(lostVerifications.Load()), 0)
	if !s.grown { // a node that lacks a shard cannot tell that the hub has never lost history
		s.expectAtMost("recall", "the verifiers' runs for effects that the hub lacks", int(freshVerifications.Load()), 0)
	}
	s.device.VerifyLedgers()
}
