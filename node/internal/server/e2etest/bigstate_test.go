//go:build e2e

package e2etest_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/testhook"
	"github.com/quorate/quorate/raftstore"
)

// These flags set the size of the state in BenchmarkBigState.
var (
	liveFlag  = flag.Int("live", 20_000, "number of queued tasks in BenchmarkBigState")
	endedFlag = flag.Int("ended", 10_000, "number of finished tasks in BenchmarkBigState")
	spanFlag  = flag.Duration("span", time.Second, "duration of each throughput measurement")
)

// stalls records the longest call of each state machine method, during which the shard applies no
// other command.
type stalls struct {
	raftstore.Machine
	apply, freeze, thaw *atomic.Int64 // nanoseconds
}

func longest(a *atomic.Int64, since time.Time) {
	d := int64(time.Since(since))
	for {
		old := a.Load()
		if d <= old || a.CompareAndSwap(old, d) {
			return
		}
	}
}

func (s stalls) Apply(e raftstore.Entry) [][]byte {
	defer longest(s.apply, time.Now())
	return s.Machine.Apply(e)
}

func (s stalls) Freeze() raftstore.Changes {
	defer longest(s.freeze, time.Now())
	return s.Machine.Freeze()
}

func (s stalls) Thaw() {
	defer longest(s.thaw, time.Now())
	s.Machine.Thaw()
}

// bigState is a single node with a growing state.
type bigState struct {
	tb                  testing.TB
	n                   *node.Node
	dir                 string
	apply, freeze, thaw atomic.Int64
	seq                 atomic.Int64
}

func (b *bigState) open() time.Duration {
	b.tb.Helper()
	cfg := node.Config{DataDir: b.dir, NodeID: "n1", APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
		BootstrapExpect: 1, Shards: 4, Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))}
	testhook.Of(&cfg).WrapTaskMachine = func(m raftstore.Machine) raftstore.Machine { return stalls{m, &b.apply, &b.freeze, &b.thaw} }
	start := time.Now()
	n, err := node.Open(cfg)
	if err != nil {
		b.tb.Fatal(err)
	}
	b.n = n
	for n.Ready() != nil {
		time.Sleep(time.Millisecond) // polling: there is no event to wait for
	}
	if _, err := n.Register(b.tb.Context(), api.Manifest{AgentID: "w", Capabilities: []api.Capability{{Action: "vet", Target: "go"}}}); err != nil {
		b.tb.Fatal(err)
	}
	b.lifecycle(1) // the node counts as serving once a task has completed
	return time.Since(start)
}

func (b *bigState) submit(action string, n int) {
	specs := make([]api.TaskSpec, n)
	for i := range specs {
		specs[i] = api.TaskSpec{Action: action, Target: "go", IdempotencyKey: fmt.Sprint("k", b.seq.Add(1)), LeaseSeconds: 600,
			Input: json.RawMessage(`{"package":"net/http","flags":["-race"],"commit":"0123456789abcdef0123456789abcdef01234567"}`)}
	}
	out, err := b.n.Submit(b.tb.Context(), specs, "bench")
	if err != nil {
		b.tb.Error(err)
		return
	}
	for i := range out {
		if out[i].Error != nil {
			b.tb.Error(out[i].Error)
			return
		}
	}
}

// many calls fn n times from 8 goroutines.
func many(n int, fn func()) {
	var wg sync.WaitGroup
	var left atomic.Int64
	left.Store(int64(n))
	for range 8 {
		wg.Go(func() {
			for left.Add(-1) >= 0 {
				fn()
			}
		})
	}
	wg.Wait()
}

// lifecycle submits and completes n tasks.
func (b *bigState) lifecycle(n int) {
	b.submit("vet", n)
	for n > 0 && !b.tb.Failed() {
		ls, err := b.n.Lease(b.tb.Context(), api.LeaseRequest{AgentID: "w", Max: n, WaitSeconds: 60})
		if err != nil {
			b.tb.Error(err)
			return
		}
		out := make([]api.Settlement, len(ls.Tasks))
		for i, l := range ls.Tasks {
			out[i] = api.Settlement{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: "complete", Result: json.RawMessage(`{"ok":true}`)}
		}
		if _, err := b.n.Settle(b.tb.Context(), "w", out); err != nil {
			b.tb.Error(err)
			return
		}
		n -= len(out)
	}
}

const bigBatch = 256

// rate returns the lifecycles per second and the longest stalls.
func (b *bigState) rate() (perSecond float64, stalled string) {
	b.apply.Store(0)
	b.freeze.Store(0)
	b.thaw.Store(0)
	start := time.Now()
	var done atomic.Int64
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for time.Since(start) < *spanFlag && !b.tb.Failed() {
				b.lifecycle(bigBatch)
				done.Add(bigBatch)
			}
		})
	}
	wg.Wait()
	return float64(done.Load()) / time.Since(start).Seconds(), b.longest()
}

// stalled runs 10,000 lifecycles per second and returns the longest stalls, which shows them
// without CPU saturation.
func (b *bigState) stalled() string {
	b.apply.Store(0)
	b.freeze.Store(0)
	b.thaw.Store(0)
	tick := time.NewTicker(bigBatch * time.Second / 10_000)
	defer tick.Stop()
	for start := time.Now(); time.Since(start) < *spanFlag; <-tick.C {
		b.lifecycle(bigBatch)
	}
	return fmt.Sprintf("at 10,000/s %s", b.longest())
}

func (b *bigState) longest() string {
	ms := func(a *atomic.Int64) float64 { return float64(a.Load()) / 1e6 }
	return fmt.Sprintf("longest apply %.1f ms, freeze %.2f ms, thaw %.2f ms", ms(&b.apply), ms(&b.freeze), ms(&b.thaw))
}

// memory returns the live heap and the resident set size in MiB.
func memory() (heap, rss float64) {
	debug.FreeOSMemory()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	if status, err := os.ReadFile("/proc/self/status"); err == nil {
		for line := range strings.Lines(string(status)) {
			if n, _ := fmt.Sscanf(line, "VmRSS: %f kB", &rss); n == 1 {
				break
			}
		}
	}
	return float64(m.HeapAlloc) / (1 << 20), rss / 1024
}

// Queued and finished tasks keep their states across a restart.
func TestBigState(t *testing.T) {
	s := &bigState{tb: t, dir: t.TempDir()}
	s.open()
	many(4, func() { s.submit("nobody", 1000) })
	many(4, func() { s.lifecycle(bigBatch) })
	counts := func() map[string]int {
		v, err := s.n.Cluster(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return v.Tasks
	}
	before := counts()
	if err := s.n.Close(); err != nil {
		t.Fatal(err)
	}
	s.open() // runs one more lifecycle
	after := counts()
	if before["ready"] != 4000 || after["ready"] != 4000 || before["completed"] != 4*bigBatch+1 || after["completed"] != 4*bigBatch+2 {
		t.Errorf("before %v, after %v", before, after)
	}
	s.checkLeasedTasks()
	if err := s.n.Close(); err != nil {
		t.Fatal(err)
	}
}

// checkLeasedTasks checks that listing finds a few leased tasks and a declared action among many queued
// tasks.
func (b *bigState) checkLeasedTasks() {
	b.tb.Helper()
	held := []string{"assigned", "running"}
	list := func(f api.TaskFilter) (ids []string) {
		b.tb.Helper()
		f.States = held
		for {
			p, err := b.n.Tasks(b.tb.Context(), f)
			if err != nil {
				b.tb.Fatal(err)
			}
			for _, t := range p.Tasks {
				ids = append(ids, t.TaskID)
			}
			if f.Cursor = p.NextCursor; f.Cursor == "" {
				slices.Sort(ids)
				return ids
			}
		}
	}
	if got := list(api.TaskFilter{}); len(got) > 0 {
		b.tb.Errorf("no task is leased, but the list has %q", got)
	}
	b.submit("vet", 5)
	var want []string
	for len(want) < 5 {
		got, err := b.n.Lease(b.tb.Context(), api.LeaseRequest{AgentID: "w", Max: 5, WaitSeconds: 60})
		if err != nil {
			b.tb.Fatal(err)
		}
		for _, l := range got.Tasks {
			want = append(want, l.TaskID)
		}
	}
	slices.Sort(want)
	check := func(what string, f api.TaskFilter, want []string) {
		b.tb.Helper()
		if got := list(f); !slices.Equal(got, want) {
			b.tb.Errorf("%s: %q, want %q", what, got, want)
		}
	}
	check("by twos", api.TaskFilter{Limit: 2}, want)
	check("the newest", api.TaskFilter{Last: 10}, want)
	check("of the agent", api.TaskFilter{AgentID: "w", Action: "vet", FleetID: "default"}, want)
	check("of another", api.TaskFilter{AgentID: "v"}, nil)
	check("of another kind", api.TaskFilter{Action: "nobody"}, nil)
	v, err := b.n.Declare(b.tb.Context(), []api.ActionRequest{{TaskSpec: api.TaskSpec{Action: "post", Target: "chat", Guarantee: "at_least_once"}, AgentID: "w"}}, "w")
	if err != nil || v[0].Decision != api.DecisionGo {
		b.tb.Fatalf("%+v, %v", v, err)
	}
	want = append(want, v[0].TaskID)
	slices.Sort(want)
	check("with the action", api.TaskFilter{}, want)
	check("the newest with the action", api.TaskFilter{Last: 10}, want)
}

// BenchmarkBigState measures throughput, checkpoint stalls, memory and restart time of one node on
// a real disk as its state grows.
//
//	go test -tags e2e ./node/internal/server/e2etest -run xxx -bench BigState -benchtime 1x -timeout 30m -live 1000000 -ended 10000000 -span 10s
func BenchmarkBigState(b *testing.B) {
	s := &bigState{tb: b, dir: b.TempDir()}
	s.open()
	tell := func(what string) float64 {
		paced := s.stalled() // first, while earlier writes are still being compacted
		r, stalled := s.rate()
		heap, rss := memory()
		b.Logf("%-32s %7.0f lifecycles/s, %s; %s; heap %.0f MiB, RSS %.0f MiB", what, r, stalled, paced, heap, rss)
		return r
	}
	s.rate() // warm up
	empty := tell("empty")
	start := time.Now()
	many(*liveFlag/1000, func() { s.submit("nobody", 1000) })
	b.Logf("%d tasks submitted in %.1f s", *liveFlag, time.Since(start).Seconds())
	b.ReportMetric(tell(fmt.Sprintf("%d live", *liveFlag))/empty, "ratio-live")
	start = time.Now()
	many(*endedFlag/bigBatch, func() { s.lifecycle(bigBatch) })
	b.Logf("%d lifecycles in %.1f s", *endedFlag, time.Since(start).Seconds())
	b.ReportMetric(tell(fmt.Sprintf("%d live, %d ended", *liveFlag, *endedFlag))/empty, "ratio-ended")
	if err := s.n.Close(); err != nil {
		b.Fatal(err)
	}
	took := s.open()
	heap, rss := memory()
	b.Logf("serving %.2f s after the restart, heap %.0f MiB, RSS %.0f MiB", took.Seconds(), heap, rss)
	b.ReportMetric(took.Seconds(), "s-restart")
	if err := s.n.Close(); err != nil {
		b.Fatal(err)
	}
}
