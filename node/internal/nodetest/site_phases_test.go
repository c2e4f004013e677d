//go:build integration

package nodetest_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/quorate/quorate/chaos"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/raftstore"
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

// expect checks a rule that fixes a value.
func (s *siteSimulation) expect(rule, subject string, got, want any) {
	printChecks(map[string]int{"site/" + rule: 1})
	if got != want {
		s.report(rule, "%s: got %v, want %v", subject, got, want)
	}
}

// loseLease kills the site's node just after it has granted a logged lease of a task without retries.
func (s *siteSimulation) loseLease() {
	const agent = "forgetful"
	s.device.Register(agent, "local:lost")
	id := s.device.Submit(api.TaskSpec{Action: "local", Target: "lost", LeaseSeconds: 3, AttemptTimeoutSeconds: time.Minute.Seconds(),
		RetryPolicy: &api.RetryPolicy{MaxRetries: new(0)}})
	lease := s.device.Lease(agent)
	s.site.Faults.Note()
	s.kill(s.device.Nodes[0], 0)
	s.pass(loopInterval)
	var task api.Task
	s.await("the end of the lost lease", func(ctx context.Context) (err error) {
		task, err = s.site.Client.Task(ctx, id, 0)
		if err == nil && (task.State == "assigned" || task.State == "running") {
			return errors.New("the task is still leased")
		}
		return err
	})
	s.expect("lost_lease", "the state after the lease", task.State, "ready")
	verdicts, err := s.site.Client.Settle(s.t.Context(), agent, []api.Settlement{{TaskID: id, Epoch: lease.Epoch, Verdict: api.VerdictComplete}})
	s.must(err)
	s.expect("lost_lease", "the state after the late result", verdicts[0].State, "completed")
}

// loseResponse submits to a fleet whose quota is used up. The SDK may say that this had no effect only if it has read every response.
func (s *siteSimulation) loseResponse() {
	ctx := s.t.Context()
	spec := api.TaskSpec{FleetID: "full", Action: "local", Target: "task"}
	s.must(nodetest.Err(s.site.Client.PutFleet(ctx, api.Fleet{FleetID: spec.FleetID, Quota: api.FleetQuota{MaxWaitingTasks: 1}})))
	s.device.Submit(spec)
	line := &nodetest.LossyDialer{Host: s.device.NewHost()}
	for lost, want := range []api.Retry{api.RetryLater, api.RetrySameKey} {
		c, err := client.New(client.Config{URLs: s.device.URLs(), Dial: line.Dial, Patience: time.Second})
		s.must(err)
		line.Lose(lost)
		_, err = c.Submit(ctx, spec)
		c.Close()
		refusal, ok := errors.AsType[*api.Error](err)
		if !ok {
			s.t.Fatalf("a submission beyond the quota: got %v, want a refusal", err)
		}
		s.expect("same_key", fmt.Sprintf("the advice of %s after %d lost responses", refusal.Code, lost), refusal.Retry, want)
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
	s.dropCancellations("unwanted", len(keys)/2)
	s.uplink.Plug()
	s.endLoads()
}

// dropCancellations makes disk space short in one cluster, which must then delete the cancelled tasks that wait for the
// offline link. The other cluster keeps its own. Each has count such tasks with the target.
func (s *siteSimulation) dropCancellations(target string, count int) {
	short, ample, nodes := s.hub, s.site, s.c.Running()
	if s.rng.IntN(2) == 0 {
		short, ample, nodes = s.site, s.hub, s.device.Running()
	}
	setUsage := func(usage vfs.DiskUsage) {
		for _, n := range nodes {
			n.FS.(*vfs.MemFS).TestingSetDiskUsage(usage)
		}
	}
	inState := func(end *chaos.SiteEnd, state string) []api.Task {
		page, err := end.Client.Tasks(s.t.Context(), api.TaskFilter{FleetID: end.Fleet, Target: target, States: []string{state}})
		s.must(err)
		return page.Tasks
	}
	logf("space is short in the cluster of the fleet %s", short.Fleet)
	setUsage(vfs.DiskUsage{AvailBytes: raftstore.DefaultDiskReserve + 1, TotalBytes: 1 << 40}) // new work is still accepted
	defer setUsage(vfs.DiskUsage{})
	for deadline := time.Now().Add(time.Minute); len(inState(short, "cancelled")) > 0 && time.Now().Before(deadline); {
		s.pass(time.Second)
	}
	s.expectAtMost("short_disk", "the cancelled tasks that a short disk keeps", len(inState(short, "cancelled")), 0)
	s.expectAtMost("short_disk", "the cancelled tasks that an ample disk has lost", count-len(inState(ample, "cancelled")), 0)
	for _, orphan := range inState(ample, "ready") { // the link cancels no copy whose original is missing
		s.must(nodetest.Err(ample.Client.Cancel(s.t.Context(), orphan.TaskID, "its original was deleted")))
	}
}

// restoreSite loses uploaded effects at the site. The hub's ledger has the answers for all verifiers.
func (s *siteSimulation) restoreSite() {
	backup := s.device.Backup()
	verified := s.loseEffects(chaos.SiteBatch{Direction: chaos.SiteUp}, func() {
		logf("the site is restored")
		s.device.Restore(node.RestoreConfig{Backup: backup})
	})
	if !s.grown { // a node that lacks a shard cannot tell that the hub has never lost history
		s.expectAtMost("recall", "the verifiers' runs for effects that the hub lacks", verified, 0)
	}
	s.device.VerifyLedgers()
}

// restoreHub loses effects that the hub has sent. The site answers only for those, because an effect that it lacks may
// have gone to another device.
func (s *siteSimulation) restoreHub() {
	backup := s.c.Backup()
	verified := s.loseEffects(chaos.SiteBatch{Direction: chaos.SiteDown}, func() {
		logf("the hub is restored")
		s.endEra()
		s.beginEra()
		s.c.Restore(node.RestoreConfig{Backup: backup, ClusterKey: s.c.Key()}, s.era.members...)
	})
	s.expectAtMost("recall", "the new effects that the site has answered for", phaseEffects-verified, 0)
	s.c.VerifyLedgers()
}

// phaseEffects is the number of lost effects, and of new ones, in loseEffects.
const phaseEffects = 3

// loseEffects completes effects in the batch's direction, and calls restore to lose them at their origin. It then submits
// them again beside new ones, and returns how often the verifiers of the new effects have run.
func (s *siteSimulation) loseEffects(b chaos.SiteBatch, restore func()) (verified int) {
	ctx := s.t.Context()
	var lostVerifications, freshVerifications atomic.Int64
	lost := chaos.NewSiteLoad("lost", s.hub, s.site)
	fresh := chaos.NewSiteLoad("fresh", s.hub, s.site)
	defer lost.Work(ctx)()
	defer fresh.Work(ctx)()
	b.Effects = phaseEffects
	b.Verifications = &lostVerifications
	s.must(nodetest.Err(lost.Submit(ctx, b)))
	s.endLoads(lost)
	restore()
	s.must(nodetest.Err(lost.Submit(ctx, chaos.SiteBatch{Direction: b.Direction, Lost: true})))
	b.Verifications = &freshVerifications
	s.must(nodetest.Err(fresh.Submit(ctx, b)))
	s.endLoads(lost, fresh)
	s.expectAtMost("recall", "the verifiers' runs for effects that their receiver has completed", int(lostVerifications.Load()), 0)
	return int(freshVerifications.Load())
}
