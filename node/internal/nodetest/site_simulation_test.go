//go:build integration

package nodetest_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/link"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// The site simulation links a single node to the simulation's cluster. Tasks and effects cross in both directions
// under the faults of the hub, the site and the link. In the middle, the uplink is down for 30 days. The phases of
// site_phases_test.go follow. At the end, the device is replaced. Every fourth seed begins with an upgrade of the hub.
// The others begin with the phases of site_shards_test.go, if the hub has several task shards.
//
// Most of those days pass while the nodes are stopped, because running nodes have timers. In between, both clusters
// run, accept tasks, finish copies and apply their retention. The rules are those of package crossing and of the
// simulation, and no task or carrier may stay open. The phases add these rules:
//
//   - round_trips: An upload does not take the five requests of an effect.
//   - oversized: An input above the site's limit does not cross the line.
//   - recall: After a restore of either cluster, the other answers for the verifiers of the effects that it has
//     completed. Only a hub answers for those that it lacks.
//   - short_disk: A cancelled task waits for its offline link only while its own cluster has enough disk space.
//   - upgrade: A reused key runs again only once the hub has format 8, and an audit record names a budget's credential
//     only from format 9.
//   - lost_lease: A lease that is lost with the site's node uses no attempt, and its late result counts.
//   - same_key: After a lost response, the Go SDK's error does not deny an effect.
//   - stale_order: A task does not take the place of a cancelled one, ahead of the older tasks of other shards.
//   - unreadable_shard: Retention keeps the tasks that may have a relative on a shard that it cannot read, and no others.
//   - salvage: A salvage does not end a held format, and starts the verification period even if it loses the upgrade.

const (
	siteName     = "shop-7"
	day          = 24 * time.Hour
	siteOutage   = 30 * day
	thinUplink   = 64_000 // bits per second
	siteDrainFor = 15 * time.Minute

	sitePayloadLimit = 128 << 10
)

// hubOperations are the simulation's operations that need no orders and lose no history.
var hubOperations = []string{"kill", "stop", "power", "blackout", "unplug", "partition", "oneway", "grow", "drain", "remove"}

type siteSimulation struct {
	*simulation
	device    *nodetest.Cluster
	hub, site *chaos.SiteEnd
	uplink    *nodetest.Host // the link's host on the hub's network
	line      *nodetest.LossyDialer
	file      link.File

	steady      *chaos.SiteLoad // has workers whenever the nodes run
	delayed     *chaos.SiteLoad // is copied before the outage, and runs during it
	stopLink    func()
	stopWorkers func()
	inOutage    bool
}

func TestSiteSimulation(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.SkipUnderRace(t)
	seed := cmp.Or(*seed, uint64(rand.Uint32()))
	s := &siteSimulation{simulation: &simulation{rng: rand.New(rand.NewPCG(seed, 1))}}
	options := nodetest.Options{Secure: true, Shards: 1 + s.rng.IntN(3), LogRetain: pick[uint64](s.rng, 0, 64), Latency: 10 * time.Millisecond, Seed: seed,
		Config: func(cfg *node.Config) {
			cfg.TaskCacheBytes = []int64{1, 8 << 10, 0}[cfg.NodeID[1]%3]
			cfg.HoldFormat = int(s.heldFormat)
		}}
	if seed%4 == 3 {
		s.heldFormat = []uint8{ledger.Format7, ledger.Format8}[seed/4%2]
		s.held.Store(true)
		options.MaxFormat = func(string) uint8 { return ledger.FormatNow } // so that AwaitReady accepts a held format
	}
	thin := s.rng.IntN(4) == 0
	fmt.Printf("seed %d with a site: %d shards, log retention %d, held format %d, thin uplink %v\n", seed, options.Shards, options.LogRetain, s.heldFormat, thin)
	defer watchProgress(&s.ticks)()
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		s.t = t
		s.c = c
		defer printDiskChecks(c)
		c.AwaitPlacement()
		s.beginEra()
		defer s.endEra()
		if options.Shards > 1 && !s.held.Load() {
			s.leaseBehindCancelled(seed)
			if seed%4 == 2 {
				s.retainBesideUnreadableShard()
			}
		}
		s.addSite(seed, thin)
		s.startLink()
		defer func() { s.stopLink() }()
		s.stopWorkers = s.steady.Work(t.Context())
		defer func() { s.stopWorkers() }()
		site := &chaos.ScenarioSite{Name: siteName, Client: s.device.Admin, MaxPayloadBytes: sitePayloadLimit}
		s.startScenarios(chaos.ScenarioConfig{Seed: seed, Site: site, Spread: *duration / 3})
		defer s.scenarios.Close()
		if s.held.Load() {
			s.upgradeHub()
		}
		s.underFaults(*duration / 3)
		s.finishScenarios()
		s.outage()
		s.underFaults(*duration / 3)
		s.checkEnd()
		s.measureLine()
		if seed%4 == 1 {
			s.loseLease()
			s.loseResponse()
		}
		switch seed % 4 { // each of these phases takes over a minute
		case 0:
			s.restoreSite()
			s.replaceDevice()
		case 2:
			s.replaceDevice() // its effects must cross without a verification
			s.restoreHub()
		default:
			s.cancelDuringOutage()
			s.replaceDevice()
		}
	})
}

func (s *siteSimulation) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *siteSimulation) addSite(seed uint64, thin bool) {
	effects := []string{"dose:*", "pay:*"}
	added, err := s.c.Admin.AddSite(s.t.Context(), api.NewSite{Name: siteName, Pools: []string{"hq"}, AutoApprove: effects})
	s.must(err)
	status, err := s.c.Admin.Cluster(s.t.Context())
	s.must(err)
	s.file = link.File{Site: siteName, Addresses: s.c.URLs(), Authority: status.Authority, Token: added.Token}
	s.device = nodetest.Start(s.t, nodetest.Options{Nodes: 1, Latency: time.Millisecond, Seed: seed,
		Config: func(cfg *node.Config) {
			cfg.AutoApprove = effects
			cfg.MaxPayloadBytes = sitePayloadLimit
		}})
	s.uplink = s.c.NewHost()
	s.line = &nodetest.LossyDialer{Host: s.uplink}
	if thin {
		s.uplink.SetUplink(thinUplink)
		for _, n := range s.c.Nodes { // only traffic between two shaped hosts is limited
			n.Host.SetUplink(1_000_000_000)
		}
	}
	s.hub = &chaos.SiteEnd{Client: s.c.Admin, Fleet: siteName}
	s.site = &chaos.SiteEnd{Client: s.device.Admin, Fleet: api.DefaultFleet}
	s.steady = chaos.NewSiteLoad("steady", s.hub, s.site)
	s.delayed = chaos.NewSiteLoad("delayed", s.hub, s.site)
}

// startLink replaces the link, if one runs.
func (s *siteSimulation) startLink() {
	if s.stopLink != nil {
		s.stopLink()
	}
	site := s.device.Client(client.Config{})
	cfg := link.Config{Site: site, File: s.file, Take: []string{"count:*", "dose:*"}, Send: []string{"store:*", "pay:*"},
		Dial: s.line.Dial, Logger: slog.New(slog.NewTextHandler(os.Stdout, nil))}
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		defer site.Close()
		if err := link.Run(ctx, cfg); err != nil {
			s.report("crash", "the link has ended: %v", err)
		}
	})
	s.stopLink = func() {
		cancel()
		running.Wait()
	}
}

// underFaults submits tasks and starts overlapping faults for d, and then lets the faults end.
func (s *siteSimulation) underFaults(d time.Duration) {
	for range d / time.Second {
		s.submit()
		s.pass(s.upTo(pick(s.rng, 300*time.Millisecond, 4*time.Second))) // a short pause puts the fault inside a transfer
		pick(s.rng, s.failHub, s.failSite, s.failLink, s.throttleHub, func() {})()
	}
	for len(s.era.timers) > 0 || s.era.open.Load() > 0 {
		s.pass(time.Second)
	}
}

// submit submits a few tasks in the background. Some have a deadline, and some are cancelled.
func (s *siteSimulation) submit() {
	b := chaos.SiteBatch{Ordinary: 1 + s.rng.IntN(3), Effects: 1 + s.rng.IntN(3), InputBytes: pick(s.rng, 0, 0, 0, 20<<10)}
	if s.rng.IntN(2) == 0 {
		b.Direction++
	}
	if s.rng.IntN(6) == 0 {
		b.Deadline = pick(s.rng, 4*time.Minute, 3*day)
	}
	cancels := s.rng.IntN(4) == 0
	cancelAfter := s.upTo(pick(s.rng, 300*time.Millisecond, 5*time.Second))
	s.request("submit", func(ctx context.Context) error {
		keys, err := s.steady.Submit(ctx, b)
		if err == nil && cancels && sleep(ctx, cancelAfter) {
			err = s.steady.Cancel(ctx, keys...)
		}
		return err
	})
}

func (s *siteSimulation) failHub() {
	names := slices.Clone(hubOperations)
	if *onlyOperations != "" {
		names = slices.DeleteFunc(names, func(name string) bool { return !slices.Contains(strings.Split(*onlyOperations, ","), name) })
	}
	if len(names) > 0 && !s.inOutage {
		s.hub.Faults.Note()
		s.operate(pick(s.rng, names...))
	}
}

// throttleHub gives the site's fleet a low quota for a few seconds. Unlike an outage, that refuses single requests of a
// transfer while the others succeed.
func (s *siteSimulation) throttleHub() {
	d := s.upTo(maxFaultTime / 3)
	setRate := func(ctx context.Context, perSecond float64) error {
		fleet, err := s.c.Admin.Fleet(ctx, siteName)
		if err != nil {
			return err
		}
		fleet.Quota.SubmitsPerSecond = perSecond
		return nodetest.Err(s.c.Admin.PutFleet(ctx, fleet))
	}
	s.request("throttle", func(ctx context.Context) error {
		if err := setRate(ctx, 2); err != nil {
			return err
		}
		sleep(ctx, d)
		return setRate(ctx, 0)
	})
}

func (s *siteSimulation) failSite() {
	fail := pick(s.rng, s.kill, s.stop, s.cutPower)
	d := s.upTo(maxFaultTime / 3)
	if n := s.device.Nodes[0]; n.Up() {
		logf("the site is down for %v", d)
		s.site.Faults.Note()
		fail(n, d)
	}
}

func (s *siteSimulation) failLink() {
	kind := pick(s.rng, "restart", "restart", "reset", "silence", "lose responses", "lose responses")
	d := s.upTo(maxFaultTime)
	logf("link: %s %v", kind, d)
	switch {
	case kind == "restart":
		s.uplink.CloseConns()
		s.startLink()
	case kind == "reset":
		s.uplink.CloseConns()
	case kind == "lose responses": // the link repeats each request at the next node
		s.line.Lose(1 + s.rng.IntN(2))
		s.submit()
	case !s.inOutage:
		s.uplink.Unplug()
		s.after(d, s.uplink.Plug)
	}
}

// await runs the loop until check succeeds, and fails the test if that takes too long.
func (s *siteSimulation) await(what string, check func(context.Context) error) {
	s.awaitEvery(2*time.Second, what, check)
}

func (s *siteSimulation) awaitEvery(interval time.Duration, what string, check func(context.Context) error) {
	var done atomic.Bool
	var err error
	s.era.requests.Go(func() {
		defer done.Store(true)
		deadline := time.Now().Add(siteDrainFor)
		for err = check(s.era.ctx); err != nil && time.Now().Before(deadline) && sleep(s.era.ctx, interval); {
			err = check(s.era.ctx)
		}
	})
	for !done.Load() {
		s.pass(loopInterval)
	}
	if err != nil {
		s.report("unsettled", "%s: %v", what, err)
		s.checkLoads()
		s.t.FailNow()
	}
}

func (s *siteSimulation) collect() {
	s.await("reading the tasks", func(ctx context.Context) error { return nodetest.Err(s.steady.Collect(ctx)) })
}

// outage takes the uplink down for 30 days, with tasks at every stage of the protocol.
func (s *siteSimulation) outage() {
	s.await("the hub's recovery", func(context.Context) error { return s.settled() })
	b := chaos.SiteBatch{Ordinary: 3, Effects: 3, NoRetries: true, Deadline: day, Want: "completed"}
	for range 2 {
		s.must(nodetest.Err(s.delayed.Submit(s.t.Context(), b)))
		b.Direction++
	}
	s.await("the copies", s.delayed.Copied)
	for range 4 {
		s.submit()
	}
	s.pass(s.upTo(400 * time.Millisecond))
	logf("the outage begins")
	s.uplink.Unplug()
	s.inOutage = true
	end := time.Now().Add(siteOutage)
	stop := s.delayed.Work(s.t.Context())
	s.await("the delayed tasks' copies", s.delayed.CopiesEnded)
	stop()
	s.outlastRetention()
	for time.Now().Before(end) {
		s.powerOff(s.upTo(20 * day))
	}
	logf("the outage ends")
	s.inOutage = false
	s.uplink.Plug()
}

// outlastRetention lets finished tasks expire in both clusters, and repeats the keys of those that must not expire yet.
func (s *siteSimulation) outlastRetention() {
	ctx := s.t.Context()
	retained := s.finishLocalTasks()
	keys := pick(s.rng, s.hub, s.site).NewKeys()
	s.must(keys.Submit(ctx))
	s.must(keys.Cancel(ctx))
	s.must(keys.Submit(ctx)) // these tasks end a day later, and their retention counts from then
	// A node takes more than a day without power for a clock step, which extends its retention.
	s.powerOff(23 * time.Hour)
	s.await("the keys", keys.Cancel)
	s.powerOff(23 * time.Hour)
	s.await("the retention", retained)
	s.await("the keys", keys.Repeat)
	printChecks(keys.Checks())
	for _, v := range keys.Check() {
		s.report(v.Rule, "task %s: %s", v.Task, v.Detail)
	}
}

// finishLocalTasks ends a task in each cluster. The function that it returns fails until retention has deleted both.
func (s *siteSimulation) finishLocalTasks() func(context.Context) error {
	ids := map[*chaos.SiteEnd]string{}
	for _, end := range []*chaos.SiteEnd{s.hub, s.site} {
		v, err := end.Client.Submit(s.t.Context(), api.TaskSpec{FleetID: end.Fleet, Action: "local", Target: "task"})
		s.must(err)
		s.must(nodetest.Err(end.Client.Cancel(s.t.Context(), v.TaskID, "")))
		ids[end] = v.TaskID
	}
	return func(ctx context.Context) error {
		for end, id := range ids {
			if t, err := end.Client.Task(ctx, id, 0); nodetest.Code(err) != "task_not_found" && !t.Evicted {
				return errors.Join(err, fmt.Errorf("the fleet %s still has the task %s", end.Fleet, id))
			}
		}
		return nil
	}
}

// powerOff lets both clusters work, stops everything for d, and starts it again.
func (s *siteSimulation) powerOff(d time.Duration) {
	s.underFaults(2 * time.Second)
	s.collect()
	logf("everything is off for %v", d)
	s.stopWorkers()
	s.stopLink()
	s.hub.Faults.Note()
	s.site.Faults.Note()
	nodes := append(s.c.Running(), s.device.Running()...)
	for _, n := range nodes {
		n.PowerCut(pick(s.rng, nil, s.rng))
	}
	time.Sleep(d) // in virtual time
	for _, n := range nodes {
		s.exited(n, n.TryRestart())
	}
	s.startLink()
	s.stopWorkers = s.steady.Work(s.t.Context())
}

func (s *siteSimulation) checkEnd() {
	logf("the faults are over")
	s.await("the tasks", func(ctx context.Context) error {
		return errors.Join(s.steady.Finished(ctx), s.delayed.Finished(ctx), s.hub.Idle(ctx), s.site.Idle(ctx))
	})
	s.checkLoads()
	s.await("the hub", func(context.Context) error { return s.settled() })
	s.c.VerifyLedgers()
	s.device.VerifyLedgers()
}

func (s *siteSimulation) checkLoads() {
	if s.steady == nil { // some phases precede the site
		return
	}
	s.checkLoad(s.steady)
	s.checkLoad(s.delayed)
}

func (s *siteSimulation) checkLoad(load *chaos.SiteLoad) {
	printChecks(load.Checks())
	for _, v := range load.Check() {
		s.report(v.Rule, "task %s: %s", v.Task, v.Detail)
	}
}

// replaceDevice loses the site's disk with effects that it has not reported. Half of them have run.
func (s *siteSimulation) replaceDevice() {
	ctx := s.t.Context()
	s.stopWorkers()
	s.steady = chaos.NewSiteLoad("ran", s.hub, s.site)
	s.delayed = chaos.NewSiteLoad("waiting", s.hub, s.site)
	for _, load := range []*chaos.SiteLoad{s.steady, s.delayed} {
		s.must(nodetest.Err(load.Submit(ctx, chaos.SiteBatch{Effects: 3, Lease: 5 * time.Second})))
		s.await("the copies", load.Copied)
	}
	s.stopLink()
	s.stopWorkers = s.steady.Work(ctx)
	s.await("the effects", s.steady.CopiesEnded)
	s.stopWorkers()
	logf("the device is replaced")
	s.device.Nodes[0].Kill()
	options := nodetest.Options{Nodes: 1, Latency: time.Millisecond, Config: func(cfg *node.Config) { cfg.AutoApprove = []string{"dose:*"} }}
	if s.heldFormat == ledger.Format7 {
		s.startSalvagedDevice(options)
	} else {
		s.device = nodetest.Start(s.t, options)
	}
	s.site.Client = s.device.Admin
	replaced, err := s.c.Admin.ReplaceSite(ctx, siteName)
	s.must(err)
	s.file.Token = replaced.Token
	s.startLink()
	s.stopWorkers = s.steady.Work(ctx)
	defer s.delayed.Work(ctx)()
	s.checkEnd()
}
