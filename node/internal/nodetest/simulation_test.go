//go:build integration

package nodetest_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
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
	"github.com/quorate/quorate/node/internal/nodetest"
)

// The simulation crosses the features of package orders with faults and operations that overlap. One loop starts an
// operation every few seconds, schedules its end, and restarts failed nodes as a service manager would. A seed fixes
// the configuration and the operations, but not the interleaving.
//
// Beside the rules of packages orders and delivery, and those of package promise for the plain HTTP workers of package payments:
//
//   - crash: A node stops only for a repair or its removal, and always starts again.
//   - unsettled: At the end, replicas are equal, outboxes are empty, and no repair, move or growth is open.
//   - idle: In a calm period, no ready task waits beside an idle, capable agent; see idle_test.go.
//   - stall: Virtual time advances and Close returns. Otherwise the product has a busy loop or a held lock.

var (
	onlyOperations = flag.String("operations", "", "comma-separated operations of the simulation; by default the seed picks half, or one or two")
	stallSeconds   = flag.Int("stall", 90, "real seconds without progress after which the simulation fails")
)

const (
	founders     = 3
	loopInterval = 250 * time.Millisecond
	maxFaultTime = 12 * time.Second
)

// simulation belongs to the loop's goroutine, except for its atomics and clocks.
type simulation struct {
	t        *testing.T
	c        *nodetest.Cluster
	load     *chaos.Orders
	payments *chaos.Payments
	grants   *grantWatcher // only in the lease simulation
	delivery *chaos.Delivery
	model    model
	rng      *rand.Rand

	scenarios *chaos.Scenarios
	idle      *idleWatch
	late      *lateMessages // nil unless the simulation repeats cross-shard messages

	clocks     sync.Map     // offset by node ID
	ticks      atomic.Int64 // iterations of the loop
	heldFormat uint8        // the nodes' setting
	held       atomic.Bool  // the format may still be held
	releasing  atomic.Bool  // the format may have been released
	badDisk    int          // index of the only node that gets damaged, so that every shard keeps an intact quorum
	grown      bool
	restores   int
	restarts   int
	era        *era
}

// era is the state that a restore ends.
type era struct {
	ctx      context.Context
	cancel   context.CancelFunc
	requests sync.WaitGroup
	open     atomic.Int32 // requests in progress
	timers   []timer

	members  []*nodetest.Node // includes those that are joining or leaving
	leaving  map[*nodetest.Node]string
	damaged  *nodetest.Node // nil until the first damage
	damages  int
	backupAt time.Time
	backup   atomic.Pointer[string]       // the path, once the backup is complete
	applied  map[uint32]uint64            // the highest index of each shard on any node
	current  map[*nodetest.Node]time.Time // when a node last had all of those
	repeated map[uint32]uint64            // the last cross-shard message of each shard that was repeated
}

type timer struct {
	due time.Time
	run func()
}

func simulate(t *testing.T, seed uint64) {
	s := &simulation{rng: rand.New(rand.NewPCG(seed, 0))}
	options := s.drawOptions()
	options.Seed = seed
	names := s.drawOperations(t, seed)
	if slices.Contains(names, "flip") || slices.Contains(names, "sector") {
		s.badDisk = s.rng.IntN(founders)
		options.Uncached = fmt.Sprint("n", s.badDisk+1)
	}
	fmt.Printf("seed %d: %d shards, log retention %d, held format %d, secure %v, operations %v\n", seed, options.Shards, options.LogRetain, s.heldFormat, options.Secure, names)
	defer watchProgress(&s.ticks)()
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		s.t = t
		s.c = c
		defer printDiskChecks(c)
		c.AwaitPlacement()
		s.beginEra()
		defer s.endEra()
		var err error
		connect := func() (*client.Client, error) { return c.Client(client.Config{URLs: c.URLs()[:founders]}), nil }
		if s.load, err = chaos.StartOrders(t.Context(), seed, connect, s.report); err != nil {
			t.Fatal(err)
		}
		defer s.load.Close()
		defer func() { printChecks(s.load.Checks()) }()
		s.load.StartMistakes(t.Context())
		s.payments = chaos.StartPayments(t.Context(), seed, c.URLs()[:founders], c.BusyTransport())
		defer s.checkPromises()
		s.startScenarios(chaos.ScenarioConfig{Seed: seed, Spread: *duration})
		defer s.scenarios.Close()
		defer s.startDelivery(seed)()
		s.startModel(seed, seed%4 == 3)
		defer s.checkModel()
		indexChecks := map[string]int{"index/backlog": 0, "index/search": 0}
		defer printChecks(indexChecks)
		defer s.watchIdleAgents()()
		stopRepeating := s.repeatMessagesLate(seed)
		defer stopRepeating()
		s.pass(8 * time.Second)
		for range *duration / (2 * time.Second) {
			s.pass(s.upTo(4 * time.Second))
			s.compareIndexes(indexChecks)
			s.awaitSuspects()
			s.operate(pick(s.rng, names...))
		}
		stopRepeating()
		if seed%2 == 1 {
			s.outlastRequests()
		}
		s.finish()
	})
}

func (s *simulation) drawOptions() nodetest.Options {
	if s.rng.IntN(6) == 0 {
		s.heldFormat = pick[uint8](s.rng, ledger.Format3, ledger.Format4, ledger.Format7, ledger.Format8)
		s.held.Store(true)
	}
	return nodetest.Options{Shards: 1 + s.rng.IntN(4), LogRetain: pick[uint64](s.rng, 0, 16, 64, 200), Secure: s.rng.IntN(8) == 0,
		Latency: 10 * time.Millisecond, DiskFaults: true,
		MaxFormat: func(string) uint8 { return ledger.FormatNow }, // so that AwaitReady accepts a held format
		Config: func(cfg *node.Config) {
			cfg.AutoApprove = []string{"pay:bank", "debit:bank", "wire:bank", "remit:bank", "deposit:bank", "refund:bank", "pay:counter", "buy:tokens"}
			cfg.TaskCacheBytes = []int64{1, 8 << 10, 0}[cfg.NodeID[1]%3]
			cfg.HoldFormat = int(s.heldFormat)
			cfg.Now = offsetClock(&s.clocks, cfg.NodeID)
		}}
}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

func (s *simulation) upTo(d time.Duration) time.Duration {
	return time.Duration(1+s.rng.Int64N(d.Milliseconds())) * time.Millisecond
}

// logf prints at once, because a panic would lose the test's log.
func logf(format string, args ...any) {
	fmt.Printf("simulation %s %s\n", time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

func (s *simulation) report(rule, format string, args ...any) {
	logf("VIOLATION %s: %s", rule, fmt.Sprintf(format, args...))
	s.t.Fail()
}

func (s *simulation) beginEra() {
	s.era = &era{members: slices.Clone(s.c.Nodes[:founders]), leaving: map[*nodetest.Node]string{}, applied: map[uint32]uint64{}, current: map[*nodetest.Node]time.Time{},
		repeated: map[uint32]uint64{}}
	s.era.ctx, s.era.cancel = context.WithCancel(s.t.Context())
}

func (s *simulation) endEra() {
	s.era.cancel()
	s.era.requests.Wait()
}

func (s *simulation) after(d time.Duration, run func()) {
	s.era.timers = append(s.era.timers, timer{time.Now().Add(d), run})
}

// request sends an operator's request in the background. A fault is a valid reason to refuse it, so the operator
// tries again.
func (s *simulation) request(name string, send func(context.Context) error) {
	e := s.era
	e.open.Add(1)
	e.requests.Go(func() {
		defer e.open.Add(-1)
		for deadline := time.Now().Add(*duration + 3*time.Minute); ; {
			attempt, cancel := context.WithDeadline(e.ctx, deadline)
			err := send(attempt)
			cancel()
			logf("%s returned %v", name, err)
			if err == nil || !sleep(e.ctx, 3*time.Second) {
				return
			}
			if time.Now().After(deadline) {
				s.report("operation", "%s keeps failing: %v", name, err)
				return
			}
		}
	})
}

func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

// pass runs the loop for d, without starting an operation.
func (s *simulation) pass(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); s.ticks.Add(1) {
		time.Sleep(min(loopInterval, time.Until(end))) // in virtual time
		timers := s.era.timers
		s.era.timers = nil
		for _, t := range timers {
			if time.Now().Before(t.due) {
				s.era.timers = append(s.era.timers, t)
			} else {
				t.run()
			}
		}
		for _, n := range s.c.Running() {
			s.exited(n, n.ExitIfFailed())
		}
		s.noteProgress()
		s.inspectQueues()
		s.sampleOutboxes()
	}
}

// exited handles the error, if any, with which a node's process has ended.
func (s *simulation) exited(n *nodetest.Node, err error) {
	if err == nil {
		return
	}
	logf("%s exited: %.400v", n.ID, err)
	switch {
	case node.NeedsRepair(err) && n == s.era.damaged:
		s.startAfter(n, 0)
	case s.era.leaving[n] == "remove" && strings.Contains(err.Error(), "removed"):
	default:
		s.report("crash", "%s: %v", n.ID, err)
		s.t.FailNow()
	}
}

func (s *simulation) startAfter(n *nodetest.Node, d time.Duration) {
	s.after(d, func() {
		logf("start %s", n.ID)
		s.restarts++
		s.exited(n, n.TryRestart())
	})
}

// finish ends all faults and operations, and checks the final state.
func (s *simulation) finish() {
	s.releaseFormat(nil, 0)
	for len(s.era.timers) > 0 || s.era.open.Load() > 0 {
		s.pass(time.Second)
	}
	s.awaitSuspects()
	s.restoreBackup()
	logf("the faults are over")
	var finished atomic.Bool
	s.era.requests.Go(func() {
		defer finished.Store(true)
		var payments sync.WaitGroup
		defer payments.Wait()
		payments.Go(s.payments.Finish)
		payments.Go(s.delivery.Finish)
		payments.Go(s.model.finish)
		tasks, err := s.load.Finish(s.era.ctx)
		logf("tasks: %v", tasks)
		if err != nil && s.era.ctx.Err() == nil {
			s.report("operation", "%v", err)
		}
	})
	for !finished.Load() {
		s.pass(time.Second)
	}
	s.finishScenarios()
	printChecks(map[string]int{"cluster/crash": s.restarts, "cluster/unsettled": 1, "cluster/stall": 1})
	deadline := time.Now().Add(3 * time.Minute)
	for err := s.settled(); err != nil; err = s.settled() {
		if time.Now().After(deadline) {
			doctor, _ := s.c.Admin.Doctor(s.t.Context()) // only an explanation
			s.report("unsettled", "%v\n%+v", err, doctor)
			return
		}
		s.pass(s.upTo(3 * time.Second))
	}
	s.c.VerifyLedgers()
}

// checkPromises stops the payments and checks their history.
func (s *simulation) checkPromises() {
	s.payments.Close()
	result := s.payments.Check()
	logf("faults of the payments: %v", s.payments.Faults())
	printChecks(result.Rules)
	aborted := s.t.Failed()
	for _, v := range result.Violations {
		if !aborted || v.Rule != "incomplete" {
			s.report(v.Rule, "task %s: %s", v.TaskID, v.Detail)
		}
	}
}

// settled returns the reason why the cluster is not at rest, or nil.
func (s *simulation) settled() error {
	digests := map[uint32]uint64{}
	for _, n := range s.era.members {
		if removed := s.era.leaving[n] == "remove"; n.Up() == removed {
			return fmt.Errorf("%s: running is %v, and removed is %v", n.ID, n.Up(), removed)
		}
	}
	for _, n := range s.c.Running() {
		if err := s.nodeSettled(n, digests); err != nil {
			return fmt.Errorf("%s: %w", n.ID, err)
		}
	}
	status, err := s.c.Admin.Cluster(s.t.Context())
	for _, shard := range status.Shards {
		if shard.Leader == "" || shard.Moving || len(shard.Diverged) > 0 {
			return fmt.Errorf("shard: %+v", shard)
		}
	}
	if g := status.Growth; g != nil && g.Stage != "" && g.Stage != api.GrowthWaiting {
		return fmt.Errorf("growth: %+v", g)
	}
	return err
}

// nodeSettled compares a node's digests with those of the nodes before it.
func (s *simulation) nodeSettled(n *nodetest.Node, digests map[uint32]uint64) error {
	router := n.Router()
	if router == nil || len(n.Files("repair/pending.json")) > 0 {
		return errors.New("it has not joined, or awaits a repair")
	}
	for shard, replica := range *router.Replicas.Of.Load() {
		digest := replica.Machine.Digest()
		if other, seen := digests[shard]; seen && other != digest {
			return fmt.Errorf("shard %d has the digest %x, and %x on another node", shard, digest, other)
		}
		digests[shard] = digest
		undelivered := false
		replica.Machine.View(func(t *ledger.Tasks) { undelivered = len(t.Outbox(1)) > 0 })
		if undelivered {
			return fmt.Errorf("the outbox of shard %d is not empty", shard)
		}
	}
	if n == s.era.damaged { // its next scrub must find what no read has met
		if v, err := n.VerifyLedger(s.t.Context()); err != nil || !v.OK {
			return errors.Join(err, fmt.Errorf("damaged audit records: %+v", v.Bad))
		}
	}
	return n.Ready()
}

// watchProgress ends the process if ticks stops growing in real time. Call it outside the bubble.
func watchProgress(ticks *atomic.Int64) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var watcher sync.WaitGroup
	watcher.Go(func() {
		var last int64
		for stalled := 0; sleep(ctx, time.Second); stalled++ {
			if now := ticks.Load(); now != last {
				last = now
				stalled = 0
			}
			if stalled >= *stallSeconds {
				printBusyStacks()
				panic("VIOLATION stall: virtual time stands still, or a node does not close")
			}
		}
	})
	return func() {
		cancel()
		watcher.Wait()
	}
}

// printBusyStacks prints the goroutines that keep virtual time from advancing, and those that close a node.
func printBusyStacks() {
	all := make([]byte, 32<<20)
	for stack := range strings.SplitSeq(string(all[:runtime.Stack(all, true)]), "\n\n") {
		if !strings.Contains(stack, "(durable)") || strings.Contains(stack, "(*Node).Close") {
			fmt.Fprint(os.Stderr, stack, "\n\n")
		}
	}
}
