//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const uplinkDelay = 30 * time.Second

var reading = api.TaskSpec{Action: "upload", Target: "reading"}

// uplink is the worker of the embedding tutorial. It also counts the fsyncs of the first node.
type uplink struct {
	timeout                time.Duration // of a failing attempt
	up                     atomic.Bool
	passes                 sync.Map // IDs of the tasks that succeed anyway, as do all with an input
	tries, uploaded, syncs atomic.Int64
}

func (u *uplink) config(cfg *node.Config) {
	cfg.NetworkProfile = node.NetworkWAN
	if cfg.NodeID == "n1" {
		cfg.FS = vfs.WithLogging(cfg.FS, func(format string, _ ...any) {
			if strings.HasPrefix(format, "sync") {
				u.syncs.Add(1)
			}
		})
	}
}

func (u *uplink) upload(_ context.Context, task *client.Task) (any, error) {
	if _, passes := u.passes.Load(task.TaskID); passes || u.up.Load() || len(task.Input) > 0 {
		return u.uploaded.Add(1), nil
	}
	time.Sleep(u.timeout) // simulates a connect timeout, in virtual time
	return nil, client.Release(client.NotDone(fmt.Errorf("no route, try %d", u.tries.Add(1))), uplinkDelay)
}

func startUploader(c *nodetest.Cluster, h client.Handler) {
	c.StartWorker(c.ClientOf(c.Nodes[0]), client.WorkConfig{Manifest: nodetest.Manifest("uploader", 0, "upload:reading"), Handler: h})
}

func (u *uplink) expectResumes(c *nodetest.Cluster, tasks int) {
	c.T().Helper()
	u.up.Store(true)
	c.Advance(time.Minute)
	if got := u.uploaded.Load(); got != int64(tasks) {
		c.T().Errorf("%d tasks finished within a minute of the uplink's return, want %d", got, tasks)
	}
}

func (u *uplink) expectSyncs(c *nodetest.Cluster, span time.Duration, most int64) {
	c.T().Helper()
	syncs, tries := u.syncs.Load(), u.tries.Load()
	c.Advance(span)
	syncs, tries = u.syncs.Load()-syncs, u.tries.Load()-tries
	c.T().Logf("%d attempts in %v caused %d fsyncs", tries, span, syncs)
	if syncs > most || tries == 0 {
		c.T().Errorf("want some attempts, and at most %d fsyncs", most)
	}
}

func expectFinishesWithin(c *nodetest.Cluster, id string, limit time.Duration) {
	c.T().Helper()
	c.Advance(limit)
	if task := c.Task(id); task.State != "completed" {
		c.T().Errorf("a %s task that can finish is %s after %v", task.Priority, task.State, limit)
	}
}

func TestWaitingTasksWriteNothing(t *testing.T) {
	const tasks = 400
	var u uplink
	nodetest.Run(t, nodetest.Options{Shards: 4, Config: u.config}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		var ids []string
		for range tasks / 10 {
			ids = append(ids, c.Nodes[0].MustSubmitMany(10, reading)...)
		}
		startUploader(c, u.upload)
		c.Advance(130 * time.Second)
		u.expectSyncs(c, time.Minute, 0)
		u.passes.Store(ids[tasks/2], true)
		expectFinishesWithin(c, ids[tasks/2], uplinkDelay+time.Second)
		u.expectResumes(c, tasks)
		c.VerifyLedgers()
	})
}

func TestNewWaitingTaskCostsOnlyItsSubmission(t *testing.T) {
	var u uplink
	nodetest.Run(t, nodetest.Options{Nodes: 1, Config: u.config}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[0].MustSubmitMany(100, reading)
		startUploader(c, u.upload)
		c.Advance(130 * time.Second)
		cost := func(spec api.TaskSpec) int64 {
			before := u.syncs.Load()
			for range 9 {
				c.Submit(spec)
				c.Advance(20 * time.Second)
			}
			return u.syncs.Load() - before
		}
		if queued, released := cost(api.TaskSpec{Action: "no", Target: "agent"}), cost(reading); released > queued+4 { // one more signature of the log
			t.Errorf("9 released tasks caused %d fsyncs, want about the %d of 9 queued ones", released, queued)
		}
	})
}

func TestSlowReleasesYieldToOtherTasks(t *testing.T) {
	const tasks = 40
	u := uplink{timeout: 10 * time.Second}
	nodetest.Run(t, nodetest.Options{Nodes: 1, Config: u.config}, func(t *testing.T, c *nodetest.Cluster) {
		urgent := reading
		urgent.Priority = "high"
		ids := c.Nodes[0].MustSubmitMany(tasks, urgent)
		startUploader(c, u.upload)
		c.Advance(3 * tasks * u.timeout)
		u.expectSyncs(c, time.Minute, 0)
		for _, priority := range []string{"low", "normal", "critical"} {
			id := c.Submit(api.TaskSpec{Action: "upload", Target: "reading", Priority: priority, Input: json.RawMessage("1")})
			expectFinishesWithin(c, id, 2*u.timeout+time.Second)
		}
		u.passes.Store(ids[7], true)
		expectFinishesWithin(c, ids[7], (tasks+1)*u.timeout)
		u.expectResumes(c, tasks+3)
	})
}

func TestTasksWithLoggedLeasesBackOff(t *testing.T) {
	const tasks = 260
	var u uplink
	o := nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) {
		u.config(cfg)
		cfg.DiskBudgetBytes = node.Edge().DiskBudgetBytes
	}}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		var id string
		for i := range tasks {
			id = c.Submit(api.TaskSpec{Action: "upload", Target: "reading", AttemptTimeoutSeconds: 60, IdempotencyKey: fmt.Sprint(i)})
		}
		startUploader(c, u.upload)
		c.Advance(10 * time.Minute)
		before := u.tries.Load()
		c.Advance(100 * time.Second)
		if got := u.tries.Load() - before; got < 2 || got > 10 {
			t.Errorf("%d attempts in 100 s, want 2 trials and few others", got)
		}
		if why, err := c.Admin.Why(t.Context(), id); err != nil || !strings.Contains(fmt.Sprint(why.Details), "extended") {
			t.Errorf("why: %+v, %v; want an extended delay", why, err)
		}
		u.expectResumes(c, tasks)
	})
}

func TestReleasedTasksLeaveMemory(t *testing.T) {
	const tasks = 200
	var u uplink
	o := nodetest.Options{Nodes: 1, LogRetain: 16, Config: func(cfg *node.Config) { cfg.TaskCacheBytes = 4 << 10 }}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[0].MustSubmitMany(tasks, reading)
		startUploader(c, u.upload)
		c.Advance(80 * time.Second)
		c.RestartAll()
		c.Advance(20 * time.Second)
		c.Nodes[0].Router().TaskShard(1).View(func(x *ledger.Tasks) {
			if paged, pins := x.Paging().Tasks, len(slices.Collect(x.Pins)); paged < tasks*3/4 || pins != tasks {
				t.Errorf("of %d tasks, %d are paged out and %d have wait pins; want most and all", tasks, paged, pins)
			}
		})
		u.expectResumes(c, tasks)
	})
}

// releaseUnwritten releases a task until the log omits its releases, and then once more for uplinkDelay.
func releaseUnwritten(c *nodetest.Cluster, spec api.TaskSpec) (api.Lease, api.Settlement) {
	c.Register("uploader", "upload:reading")
	c.Submit(spec)
	s := api.Settlement{Verdict: api.VerdictRelease, RetryAfterSeconds: 0.001}
	for range 70 {
		c.Settle("uploader", c.Lease("uploader"), s)
	}
	s.RetryAfterSeconds = uplinkDelay.Seconds()
	c.Settle("uploader", c.Lease("uploader"), s)
	c.Advance(uplinkDelay)
	l := c.Lease("uploader")
	c.Advance(100 * time.Millisecond) // the peers get a copy of the lease
	s.Error = "no route"
	c.Settle("uploader", l, s)
	return l, s
}

func TestUnwrittenReleaseLooksLikeAnyOther(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		l, s := releaseUnwritten(c, reading)
		if task := c.Task(l.TaskID); task.State != "submitted" || task.Epoch != l.Epoch || task.NotBefore == nil {
			t.Errorf("task %+v, want it submitted with epoch %d and a delay", task, l.Epoch)
		}
		if why, err := c.Admin.Why(t.Context(), l.TaskID); err != nil || !strings.Contains(why.Summary, "deferred by uploader: no route") {
			t.Errorf("why: %q, %v; want the last error", why.Summary, err)
		}
		for state, want := range map[string]int{"submitted": 1, "ready": 0} {
			if page, err := c.Admin.Tasks(t.Context(), api.TaskFilter{States: []string{state}}); err != nil || len(page.Tasks) != want {
				t.Errorf("%d %s tasks, %v; want %d", len(page.Tasks), state, err, want)
			}
		}
		if v := c.Settle("uploader", l, s); !v.Replayed || v.State != "submitted" {
			t.Errorf("repeated release: %+v, want a replay", v)
		}
		v, err := c.Admin.Settle(t.Context(), "uploader", []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: api.VerdictComplete}})
		if err != nil || v[0].Error == nil || v[0].Error.Code != "stale_lease" {
			t.Errorf("completion after the release: %+v, %v; want stale_lease", v, err)
		}
		c.Advance(time.Second)
		c.Leader(1).Kill()
		c.Advance(uplinkDelay - 2*time.Second)
		if task := c.Task(l.TaskID); task.State != "submitted" {
			t.Errorf("after a failover, the delayed task is %s", task.State)
		}
		c.AwaitState(l.TaskID, "ready")
		if next := c.Lease("uploader"); next.Attempt != 1 || next.Epoch <= l.Epoch {
			t.Errorf("next lease: %+v, want attempt 1 and an epoch above %d", next, l.Epoch)
		}
	})
}

func TestFrequentRestartsDoNotExtendADelayForever(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		l, _ := releaseUnwritten(c, reading)
		for _, want := range []string{"submitted", "ready"} {
			c.RestartAll()
			c.Advance(20 * time.Second)
			if got := c.Task(l.TaskID).State; got != want {
				t.Errorf("20 s after a restart, the task is %s, want %s", got, want)
			}
		}
	})
}

// freeSpace is a file system that reports a given free space.
type freeSpace struct {
	vfs.FS
	bytes *atomic.Uint64
}

func (f freeSpace) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: f.bytes.Load()}, nil
}

func TestRepeatedAttemptsSlowBeforeTheDiskIsFull(t *testing.T) {
	var free atomic.Uint64
	free.Store(1 << 40)
	o := nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) {
		cfg.FS = freeSpace{cfg.FS, &free}
		cfg.DiskReserveBytes = 64 << 20
	}}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Submit(api.TaskSpec{Action: "upload", Target: "reading", AttemptTimeoutSeconds: 60, IdempotencyKey: "k"})
		var tries atomic.Int64
		startUploader(c, func(context.Context, *client.Task) (any, error) {
			tries.Add(1)
			return nil, client.Release(client.NotDone(errors.New("no route")), time.Second)
		})
		for _, stage := range []struct{ freeMiB, least, most int64 }{{11, 1, 1}, {30, 2, 2}, {100, 50, 60}} {
			free.Store(uint64(stage.freeMiB) << 20)
			c.Advance(5 * time.Second)
			tries.Store(0)
			c.Advance(time.Minute)
			if got := tries.Load(); got < stage.least || got > stage.most {
				t.Errorf("%d attempts in a minute, want %+v", got, stage)
			}
			if why, err := c.Admin.Why(t.Context(), id); stage.most == 1 && !strings.Contains(why.Summary, "disk space") {
				t.Errorf("why: %q, %v; want it to name the disk", why.Summary, err)
			}
		}
	})
}

func TestShortDisksOfFollowersRationAttempts(t *testing.T) {
	free := map[string]*atomic.Uint64{"n1": {}, "n2": {}, "n3": {}}
	o := nodetest.Options{Config: func(cfg *node.Config) {
		free[cfg.NodeID].Store(1 << 40)
		cfg.FS = freeSpace{cfg.FS, free[cfg.NodeID]}
		cfg.DiskReserveBytes = 64 << 20
	}}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		leader := c.Leader(1)
		for i, want := range []lease.Headroom{lease.HeadroomAmple, lease.HeadroomShort} {
			free[c.Running(leader)[i].ID].Store(30 << 20)
			c.Advance(5 * time.Second)
			if got := route.Headroom(leader.Router().Store, 1); got != want {
				t.Errorf("headroom %d with %d short followers, want %d", got, i+1, want)
			}
		}
		free[leader.ID].Store(60 << 20)
		c.Advance(5 * time.Second)
		if got := route.Headroom(leader.Router().Store, 1); got != lease.HeadroomShort {
			t.Errorf("headroom %d once the leader is low too, want %d", got, lease.HeadroomShort)
		}
	})
}

func TestReleaseThroughAnotherNodeFreesTheSlot(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		releaseUnwritten(c, reading)
		a := c.Client(client.Config{URLs: []string{c.Nodes[0].URL}, OnlyURLs: true})
		b := c.Client(client.Config{URLs: []string{c.Nodes[1].URL}, OnlyURLs: true})
		if _, err := a.Register(t.Context(), nodetest.Manifest("single", 1, "upload:reading")); err != nil {
			t.Fatal(err)
		}
		c.Nodes[0].MustSubmitMany(3, reading)
		for i, took := range []time.Duration{0, 100 * time.Millisecond, 0} { // the peers get a copy of the second lease
			got, err := a.Lease(t.Context(), api.LeaseRequest{AgentID: "single", WaitSeconds: 2})
			if err != nil || len(got.Tasks) != 1 {
				t.Fatalf("lease %d: %+v, %v; want one task", i, got, err)
			}
			c.Advance(took)
			s := api.Settlement{TaskID: got.Tasks[0].TaskID, Epoch: got.Tasks[0].Epoch, Verdict: api.VerdictRelease, RetryAfterSeconds: 30}
			if v, err := b.Settle(t.Context(), "single", []api.Settlement{s}); err != nil || v[0].Error != nil {
				t.Fatalf("release %d: %+v, %v", i, v, err)
			}
		}
	})
}

func TestIdleAgentsAddLittleTraffic(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	var u uplink
	nodetest.Run(t, nodetest.Options{Secure: true, Latency: 25 * time.Millisecond, Config: u.config}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		c.Admin.Close()
		megabytesADay := func() (sum float64) {
			const span = 5 * time.Minute
			c.Advance(90 * time.Second)
			for _, n := range c.Nodes {
				sum -= float64(n.Host.Sent())
			}
			c.Advance(span)
			for _, n := range c.Nodes {
				sum += float64(n.Host.Sent())
			}
			return sum / 1e6 * float64(24*time.Hour/span)
		}
		alone := megabytesADay()
		for _, n := range c.Nodes {
			c.Go(func(ctx context.Context) { _ = n.Work(ctx, nodetest.Manifest("at-"+n.ID, 1, "other:work"), u.upload) })
		}
		c.Nodes[0].MustSubmitMany(100, reading)
		all := megabytesADay()
		t.Logf("three nodes send %.1f MB a day, and %.1f with agents and tasks", alone, all)
		if all > alone*1.2 {
			t.Error("agents and tasks may add a fifth")
		}
	})
}
