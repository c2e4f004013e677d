//go:build integration

package nodetest_test

import (
	"bytes"
	"context"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/chaos"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/backup"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const (
	maxRestores = 2
	maxDamages  = 2 // a node may repair itself three times a day
	maxJitter   = 400 * time.Millisecond
	// emptyTableBytes covers a table's metadata and a checkpoint key. They fill most of a small table, but not of a real one.
	emptyTableBytes = 1400
)

// operations are the simulation's faults and operations. Each gets a running node and a duration, and does nothing
// if it does not apply.
var operations = map[string]func(*simulation, *nodetest.Node, time.Duration){
	"kill":      (*simulation).kill,
	"crash":     func(s *simulation, n *nodetest.Node, d time.Duration) { s.kill(n, d/16) }, // back before its leases expire
	"stop":      (*simulation).stop,
	"power":     (*simulation).cutPower,
	"blackout":  (*simulation).blackout,
	"unplug":    (*simulation).unplug,
	"partition": (*simulation).partition,
	"oneway":    (*simulation).cutOneWay,
	"stall":     (*simulation).stallLogs,
	"reset":     (*simulation).loseResponses,
	"jitter":    (*simulation).varyDelay,
	"clock":     (*simulation).restartWithWrongClock,
	"clocks":    (*simulation).restartAllWithWrongClocks,
	"flip":      func(s *simulation, _ *nodetest.Node, d time.Duration) { s.damage(d, (*nodetest.Node).FlipBit) },
	"sector":    func(s *simulation, _ *nodetest.Node, d time.Duration) { s.damage(d, (*nodetest.Node).BadSector) },
	"grow":      (*simulation).grow,
	"drain":     (*simulation).drain,
	"remove":    (*simulation).remove,
	"pause":     (*simulation).pause,
	"deploy":    func(s *simulation, _ *nodetest.Node, _ time.Duration) { s.load.ReplaceWorker(s.t.Context()) },
	"retry":     func(s *simulation, _ *nodetest.Node, _ time.Duration) { s.request("retry", s.load.RetryDeadLetters) },
	"release":   (*simulation).releaseFormat,
	"backup":    (*simulation).backUp,
	"survivor":  (*simulation).restoreSurvivor,
}

// drawOperations returns half of the operations. Among so many, each is too rare to meet its own aftermath, so every third
// seed keeps only one or two (swarm testing). Three is coprime to the divisors by which seeds select their workloads.
func (s *simulation) drawOperations(t *testing.T, seed uint64) []string {
	all := slices.Sorted(maps.Keys(operations))
	var names []string
	for _, i := range s.rng.Perm(len(all))[:len(all)/2] {
		names = append(names, all[i])
	}
	if seed%3 == 0 {
		names = s.drawSwarm(names)
	}
	if *onlyOperations != "" {
		names = strings.Split(*onlyOperations, ",")
	}
	for _, name := range names {
		if operations[name] == nil {
			t.Fatalf("unknown operation %q; use any of %v", name, all)
		}
	}
	return names
}

// drawSwarm returns one or two of the shuffled operations. It adds a second to one that does little alone.
func (s *simulation) drawSwarm(names []string) []string {
	names = slices.DeleteFunc(names, func(name string) bool { return name == "release" }) // finish releases a held format
	switch names[0] {
	case "drain", "remove":
		return []string{names[0], "grow"} // no founder may leave before the growth
	case "grow", "survivor":
		return names[:2] // they happen only once
	}
	return names[:1+s.rng.IntN(2)]
}

// operate starts an operation. It gives the operation a generator of its own, so that the later operations do not
// depend on the cluster's state.
func (s *simulation) operate(name string) {
	schedule := s.rng
	s.rng = rand.New(rand.NewPCG(schedule.Uint64(), 0))
	defer func() { s.rng = schedule }()
	d := s.upTo(maxFaultTime)
	if s.rng.IntN(3) == 0 {
		s.restoreBackup()
	}
	if running := s.c.Running(); len(running) > 0 {
		n := pick(s.rng, running...)
		logf("%s %s %v", name, n.ID, d)
		operations[name](s, n, d)
	}
}

func (s *simulation) kill(n *nodetest.Node, d time.Duration) {
	n.Kill()
	s.startAfter(n, d)
}

func (s *simulation) stop(n *nodetest.Node, d time.Duration) {
	n.Stop()
	s.startAfter(n, d)
}

func (s *simulation) cutPower(n *nodetest.Node, d time.Duration) {
	s.model.ifSpending((*chaos.Spending).MayHaveLostCalls)
	n.PowerCut(pick(s.rng, nil, s.rng))
	s.startAfter(n, d)
}

func (s *simulation) blackout(_ *nodetest.Node, d time.Duration) {
	for _, n := range s.c.Running() {
		s.cutPower(n, s.upTo(d)/2)
	}
}

func (s *simulation) unplug(n *nodetest.Node, d time.Duration) {
	n.Host.Unplug()
	s.after(d, n.Host.Plug)
	if s.load != nil { // the hub of a site has no orders
		s.load.NoteDisconnection(d)
	}
}

func (s *simulation) partition(n *nodetest.Node, d time.Duration) {
	for _, other := range s.era.members {
		s.cut(n, other, d)
		s.cut(other, n, d)
	}
}

func (s *simulation) cutOneWay(n *nodetest.Node, d time.Duration) {
	s.cut(n, pick(s.rng, s.era.members...), d)
}

func (s *simulation) cut(from, to *nodetest.Node, d time.Duration) {
	if from != to {
		s.c.CutOneWay(from.Host, to.Host)
		s.after(d, func() { s.c.Net.Uncut(from.Host.Host, to.Host.Host) })
	}
}

// stallLogs stalls the fsyncs of n, and usually of all nodes, so that heartbeats pass while nothing commits.
func (s *simulation) stallLogs(n *nodetest.Node, d time.Duration) {
	if s.rng.IntN(4) > 0 {
		s.stallAllLogs(d / 2)
	} else {
		n.StallLog(d / 2)
	}
}

// loseResponses resets the connections of all nodes while their logs are stalled. The commands in flight then commit
// without a response, so their senders repeat them. It spares the connections to the model provider, which bills every
// call: the proxy charges nothing if such a connection is cut early and before a response.
func (s *simulation) loseResponses(*nodetest.Node, time.Duration) {
	s.stallAllLogs(time.Second)
	s.after(750*time.Millisecond, func() {
		for _, n := range s.c.Running() {
			n.Host.CloseConns(s.model.provider)
		}
	})
}

// varyDelay changes the delay of a node's TCP traffic at every iteration of the loop.
func (s *simulation) varyDelay(n *nodetest.Node, d time.Duration) {
	for start := time.Duration(0); start < d; start += loopInterval {
		delay := s.upTo(maxJitter)
		s.after(start, func() { n.Host.SetDelay(delay) })
	}
	s.after(d, func() { n.Host.SetDelay(0) })
}

// restartWithWrongClock kills a node and starts it with a wrong clock, which is corrected later.
func (s *simulation) restartWithWrongClock(n *nodetest.Node, d time.Duration) {
	s.setClock(n, pick(s.rng, clockOffsets...), d)
	s.kill(n, d/4)
}

func (s *simulation) restartAllWithWrongClocks(_ *nodetest.Node, d time.Duration) {
	offset := pick(s.rng, clockOffsets...)
	for _, n := range s.c.Running() {
		s.setClock(n, offset, d)
		s.kill(n, s.upTo(d)/4)
	}
}

// clockOffsets are far longer than a lease. A clock that is further ahead would only fire more of the orders' schedule.
var clockOffsets = []time.Duration{-48 * time.Hour, -5 * time.Minute, 2 * time.Minute, 5 * time.Minute}

func (s *simulation) setClock(n *nodetest.Node, offset, d time.Duration) {
	logf("the clock of %s is off by %v", n.ID, offset)
	s.scenarios.SettingWrongClock()
	s.tellDelivery((*chaos.Delivery).ClockIsWrong)
	s.clocks.Store(n.ID, offset)
	s.after(d, func() { s.clocks.Delete(n.ID) })
}

// damage spoils files of one kind, on a running or a stopped node.
func (s *simulation) damage(d time.Duration, spoil func(n *nodetest.Node, path string, offset int)) {
	if s.era.damages == maxDamages {
		return
	}
	n := s.c.Nodes[s.badDisk]
	s.era.damaged = n
	s.model.ifSpending((*chaos.Spending).MayLoseCalls)
	if n.Up() && s.rng.IntN(3) == 0 {
		pick(s.rng, s.kill, s.stop)(n, d)
	}
	synctest.Wait() // the files stay as they are listed
	paths := n.Files(pick(s.rng, "state/*.sst", pick(s.rng, "state/*.sst", "state/MANIFEST-*", "log/*.wal", "marks", "journal/*")))
	onlyRows := s.rng.IntN(4) > 0
	damages := s.era.damages
	for _, i := range s.rng.Perm(len(paths))[:min(len(paths), pick(s.rng, 1, 4, len(paths)))] {
		path := paths[i]
		content, err := files.FS{FS: n.FS}.Read(path)
		if err != nil {
			s.t.Fatal(err)
		}
		size := len(bytes.TrimRight(content, "\x00"))
		if onlyRows && strings.HasSuffix(path, ".sst") {
			size -= emptyTableBytes
		}
		if size <= 0 {
			continue
		}
		offset := s.rng.IntN(size)
		logf("damaging %s of %s at byte %d of %d", path, n.ID, offset, len(content))
		spoil(n, path, offset)
		s.era.damages = damages + 1
	}
}

func (s *simulation) grow(*nodetest.Node, time.Duration) {
	if s.grown {
		return
	}
	s.grown = true
	for range 3 {
		n := s.c.StartNode()
		s.era.members = append(s.era.members, n)
		s.request("add "+n.ID, func(ctx context.Context) error {
			_, err := s.c.Admin.AddNode(ctx, n.ID, "")
			if nodetest.Code(err) == "exists" { // it joined after a request whose response was lost
				return nil
			}
			return err
		})
	}
}

// mayLeave reports whether n has joined and three others stay. The first node stays too, because clients know its address.
func (e *era) mayLeave(n *nodetest.Node) bool {
	spare := len(e.members)-len(e.leaving) > founders && n != e.members[0]
	return spare && e.leaving[n] == "" && n.Router() != nil
}

func (s *simulation) drain(n *nodetest.Node, d time.Duration) {
	if !s.era.mayLeave(n) {
		return
	}
	s.era.leaving[n] = "drain"
	s.request("drain "+n.ID, func(ctx context.Context) error {
		if _, err := s.c.Admin.ChangeNode(ctx, n.ID, "drain"); err != nil {
			return err
		}
		sleep(ctx, d)
		return nodetest.Err(s.c.Admin.ChangeNode(ctx, n.ID, "promote"))
	})
}

func (s *simulation) remove(n *nodetest.Node, _ time.Duration) {
	if s.era.mayLeave(n) {
		s.era.leaving[n] = "remove"
		s.model.ifSpending((*chaos.Spending).MayLoseCalls)
		s.request("remove "+n.ID, func(ctx context.Context) error { return nodetest.Err(s.c.Admin.ChangeNode(ctx, n.ID, "remove")) })
	}
}

func (s *simulation) pause(_ *nodetest.Node, d time.Duration) {
	if !s.held.Load() {
		s.request("pause", func(ctx context.Context) error { return s.load.Pause(ctx, d) })
	}
}

func (s *simulation) releaseFormat(*nodetest.Node, time.Duration) {
	if !s.held.Load() {
		return
	}
	s.releasing.Store(true)
	s.request("release", func(ctx context.Context) error {
		_, err := s.c.Admin.ReleaseFormat(ctx)
		if err == nil {
			s.held.Store(false)
		}
		return err
	})
}

// slowReader is the far end of a backup's pipe. It pauses whenever the writer has waited for the cluster, and so
// between shards.
type slowReader struct {
	ctx      context.Context
	pause    time.Duration
	resumed  time.Time
	received []byte
}

func (r *slowReader) Write(b []byte) (int, error) {
	if time.Now().After(r.resumed) {
		sleep(r.ctx, r.pause)
		r.resumed = time.Now()
	}
	r.received = append(r.received, b...)
	return len(b), r.ctx.Err()
}

// backUp starts a slow backup, which the loop restores a few operations after it has ended.
func (s *simulation) backUp(_ *nodetest.Node, d time.Duration) {
	e := s.era
	if !e.backupAt.IsZero() || s.restores == maxRestores {
		return
	}
	e.backupAt = time.Now()
	dir := s.t.TempDir()
	s.request("backup", func(ctx context.Context) error {
		reader := &slowReader{ctx: ctx, pause: time.Second + d/3}
		if _, err := backup.Stream(ctx, s.c.Admin, reader, dir, time.Now()); err != nil {
			return err
		}
		path := filepath.Join(dir, "backup.qbk")
		if err := os.WriteFile(path, reader.received, 0o600); err != nil {
			return err
		}
		e.backup.Store(&path)
		return nil
	})
}

func (s *simulation) restoreBackup() {
	if path := s.era.backup.Load(); path != nil {
		s.restore(s.era.backupAt, func() node.RestoreConfig { return node.RestoreConfig{Backup: *path} })
	}
}

// restoreSurvivor loses all other nodes, provided that n has an intact replica of every shard.
func (s *simulation) restoreSurvivor(n *nodetest.Node, _ time.Duration) {
	complete := len(s.era.members) == founders && n != s.era.damaged
	if complete && s.restores == 0 && s.era.backupAt.IsZero() {
		s.restore(s.era.current[n], func() node.RestoreConfig { return node.RestoreConfig{Survivor: n.Export()} })
	}
}

// noteProgress records which nodes are up to date, which bounds what their restore may lose.
func (s *simulation) noteProgress() {
	behind := map[*nodetest.Node]bool{}
	for range 2 { // the first pass finds the highest indexes
		for _, n := range s.c.Running() {
			router := n.Router()
			behind[n] = router == nil
			for shard := uint32(0); router != nil && shard < router.Shards(); shard++ {
				status, _ := router.Store.ShardStatus(shard)
				s.era.applied[shard] = max(s.era.applied[shard], status.Applied)
				behind[n] = behind[n] || status.Applied < s.era.applied[shard]
			}
		}
	}
	for n, lags := range behind {
		if !lags {
			s.era.current[n] = time.Now()
		}
	}
}

// restore replaces the cluster while its workers keep running. It calls source once all nodes are down.
func (s *simulation) restore(completeUntil time.Time, source func() node.RestoreConfig) {
	logf("restoring the state of %s", completeUntil.Format("15:04:05.000"))
	s.restores++
	for _, n := range s.c.Nodes {
		n.Kill()
		n.Host.SetDelay(0)
	}
	s.clocks.Clear()
	s.payments.Restoring()
	resumeScenarios := s.scenarios.Restoring(completeUntil)
	defer resumeScenarios(s.t.Context())
	s.tellDelivery((*chaos.Delivery).Restoring)
	s.model.restoring()
	s.endEra()
	s.beginEra()
	s.heldFormat = 0 // a restored ledger has the newest format
	s.held.Store(false)
	err := s.load.Restore(s.t.Context(), completeUntil, func() {
		s.c.Heal()
		s.pass(15 * time.Second)
		s.c.Restore(source(), s.era.members...)
	})
	if err != nil {
		s.report("operation", "after a restore: %v", err)
	}
}
