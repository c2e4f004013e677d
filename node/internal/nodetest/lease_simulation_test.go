//go:build integration

package nodetest_test

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// A broken promise needs a fault at the right node while the cluster is otherwise well enough to make promises.
// Overlapping faults at random nodes rarely give that. The lease simulation runs only the payments, the model and the
// scenarios of restores, on one shard. It injects these faults once each, in random order, at the leader or a follower.
// To save time, odd seeds omit the slow follower, and even seeds the lost responses.
var leaseFaults = map[string]func(s *simulation, leader, follower *nodetest.Node){
	"leader crash":   func(s *simulation, leader, _ *nodetest.Node) { s.kill(leader, s.upTo(3*time.Second)) },
	"follower crash": (*simulation).crashAfterGrant,
	"clocks":         func(s *simulation, leader, _ *nodetest.Node) { s.restartAllWithWrongClocks(leader, 2*time.Second) },
	"stalls":         (*simulation).stallRepeatedly,
	"lost responses": func(s *simulation, leader, _ *nodetest.Node) { s.loseResponses(leader, 0) },
	"slow follower":  (*simulation).restartSlowFollower,
	"isolation":      (*simulation).isolateLeader,
	"busy log":       (*simulation).disturbBusyLog,
	"bare quorum":    (*simulation).loseBareQuorum,
	"restore":        (*simulation).restoreLater,
}

func TestLeaseSimulation(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.SkipUnderRace(t)
	seed := cmp.Or(*seed, uint64(rand.Uint32()))
	s := &simulation{rng: rand.New(rand.NewPCG(seed, 2))}
	secure := seed%2 == 1 // only a cluster with a key can proxy model calls
	options := nodetest.Options{Shards: 1, Secure: secure, Latency: 10 * time.Millisecond, Seed: seed, Config: func(cfg *node.Config) {
		cfg.AutoApprove = []string{"pay:counter", "buy:tokens"}
		cfg.Now = offsetClock(&s.clocks, cfg.NodeID)
	}}
	defer watchProgress(&s.ticks)()
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		s.t = t
		s.c = c
		defer printDiskChecks(c)
		s.beginEra()
		defer s.endEra()
		s.grants = &grantWatcher{next: c.BusyTransport(), hosts: make(chan string)}
		s.payments = chaos.StartPayments(t.Context(), seed, c.URLs(), s.grants)
		defer s.checkPromises()
		s.startModel(seed, !secure)
		defer s.checkModel()
		s.startScenarios(chaos.ScenarioConfig{Seed: seed, OnlyRestores: true, Spread: time.Second})
		defer s.scenarios.Close()
		defer s.watchIdleAgents()()
		omitted := []string{"lost responses", "slow follower"}[seed%2]
		names := slices.DeleteFunc(slices.Sorted(maps.Keys(leaseFaults)), func(name string) bool { return name == omitted })
		for _, i := range s.rng.Perm(len(names)) {
			calm := 5*time.Second + s.upTo(4*time.Second)
			time.AfterFunc(calm-500*time.Millisecond-s.upTo(time.Second), s.model.spending.StartRoundNow)
			s.passCalmly(calm)
			s.awaitSuspects()
			leader := c.Leader(1)
			logf("seed %d: %s, with the leader %s", seed, names[i], leader.ID)
			leaseFaults[names[i]](s, leader, pick(s.rng, c.Running(leader)...))
			s.idle.calmSince = time.Now() // some faults run the loop themselves, without a timer
			for len(s.era.timers) > 0 {
				s.pass(loopInterval)
			}
		}
		s.passCalmly(15 * time.Second)
		var payments sync.WaitGroup
		payments.Go(s.payments.Finish)
		s.model.finish()
		payments.Wait()
		s.finishScenarios()
		c.VerifyLedgers()
	})
}

// stallRepeatedly stalls all logs for a few seconds at a time, so that renewals meet entries that are committing.
func (s *simulation) stallRepeatedly(_, _ *nodetest.Node) {
	for range 5 {
		s.payments.AwaitCancellation(5 * time.Second) // a stalled leader proposes only its next two entries
		stall := 3*time.Second + s.upTo(3*time.Second)
		for _, n := range s.c.Nodes {
			n.StallLog(stall)
		}
		s.pass(stall + 2*time.Second + s.upTo(3*time.Second))
	}
}

// isolateLeader cuts the leader off from its peers, but not from the workers.
func (s *simulation) isolateLeader(leader, _ *nodetest.Node) {
	began := time.Now()
	s.c.Partition(leader)
	s.pass(time.Second + s.upTo(4*time.Second))
	s.payments.WasIsolated(leader.URL, began)
	s.c.Heal()
}

// restartSlowFollower ends a follower while its log is stalled. It then knows of commits that it has not applied.
func (s *simulation) restartSlowFollower(_, follower *nodetest.Node) {
	follower.StallLog(3 * time.Second)
	s.pass(2500 * time.Millisecond) // longer than the interval of checkpoints
	pick(s.rng, s.kill, s.stop)(follower, time.Second)
}

// loseBareQuorum cuts the power of the leader and of its only follower, whose disk is slow. The leader returns last.
func (s *simulation) loseBareQuorum(leader, follower *nodetest.Node) {
	third := s.c.Running(leader, follower)[0]
	third.Stop()
	follower.StallLog(3 * time.Second)
	s.pass(2 * time.Second)
	s.cutPower(leader, 6*time.Second)
	s.cutPower(follower, 0)
	s.startAfter(third, 0)
}

// restoreLater lets the workers continue after a backup, and then restores it.
func (s *simulation) restoreLater(_, _ *nodetest.Node) {
	completeUntil := time.Now()
	backup := s.c.Backup()
	s.pass(15 * time.Second)
	for _, n := range s.c.Nodes {
		n.Kill()
	}
	s.payments.Restoring()
	s.model.restoring()
	resumeScenarios := s.scenarios.Restoring(completeUntil)
	s.pass(6 * time.Second) // longer than a duplicate is delayed, but shorter than some leases
	s.c.Restore(node.RestoreConfig{Backup: backup})
	resumeScenarios(s.t.Context())
	s.pass(10 * time.Second)
}
