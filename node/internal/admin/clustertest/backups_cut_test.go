//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/backup"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/admin/backups"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/raftstore"
)

// slowClient calls a function before it reads each shard.
type slowClient struct {
	*client.Client
	before func(ctx context.Context, shard uint32)
}

func (s slowClient) Backup(ctx context.Context, shard uint32) (io.ReadCloser, error) {
	s.before(ctx, shard)
	return s.Client.Backup(ctx, shard)
}

// writeChain alternates between new tasks and new agents, each after the previous one is acknowledged.
func writeChain(c *nodetest.Cluster, links int) (ids []string) {
	for i := range links {
		began := time.Now()
		v, err := c.Admin.Submit(c.T().Context(), anyTask)
		c.ExpectCode("", err)
		ids = append(ids, v.TaskID)
		c.Register(fmt.Sprint("a", i), "other:y")
		if took := time.Since(began); took >= time.Second {
			c.T().Errorf("link %d took %v of virtual time, want less than a second", i, took)
		}
	}
	return ids
}

func TestBackupIsOneInstant(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 5, Shards: 5, Latency: time.Millisecond, LogRetain: 4}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		c.Nodes[4].Host.SetDelay(20 * time.Millisecond) // its shard stops late
		chain := make(chan []string, 1)
		c.Go(func(context.Context) { chain <- writeChain(c, 80) })
		c.Advance(300 * time.Millisecond)
		source := slowClient{c.Admin, func(context.Context, uint32) { c.Advance(time.Second) }}
		path, m, err := backup.Write(t.Context(), source, t.TempDir(), time.Now())
		if err != nil || !m.Consistent {
			t.Errorf("consistent: %t, %v", m.Consistent, err)
		}
		ids := <-chain
		c.Restore(node.RestoreConfig{Backup: path}, c.Nodes[0])
		var kept []bool
		for i, id := range ids {
			kept = append(kept, nodetest.Err(c.Nodes[0].Task(t.Context(), id, 0)) == nil)
			c.Nodes[0].Router().Control.View(func(x *ledger.Control) {
				_, found := x.Agent(fmt.Sprint("a", i))
				kept = append(kept, found)
			})
		}
		if lost := slices.Index(kept, false); lost <= 0 || slices.Contains(kept[lost:], true) {
			t.Errorf("the restored writes are %v, want a proper prefix", kept)
		}
	})
}

func TestBackupCutUnderFaults(t *testing.T) {
	for name, x := range map[string]struct {
		fault func(*nodetest.Cluster)
		cuts  int
	}{
		"slow reader":      {func(c *nodetest.Cluster) { c.Advance(api.BackupCutTTL + 10*time.Second) }, 1},
		"new leaders":      {func(c *nodetest.Cluster) { c.MoveLeaders(0, 1) }, 1},
		"dead coordinator": {func(c *nodetest.Cluster) { c.Follower(1).Kill() }, 1},
		"dead leader":      {func(c *nodetest.Cluster) { c.Leader(1).Kill() }, 2},
		"restarted leader": {func(c *nodetest.Cluster) { c.Leader(1).Restart() }, 2},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
				c.AwaitPlacement()
				var cuts []string
				cl := c.Client(client.Config{URLs: []string{c.Follower(1).URL}, Patience: time.Minute})
				source := slowClient{cl, func(ctx context.Context, shard uint32) {
					if shard == 0 {
						cuts = append(cuts, api.BackupCutOf(ctx))
					} else if len(cuts) == 1 {
						x.fault(c)
						c.Submit(anyTask)
					}
				}}
				_, m, err := backup.Write(t.Context(), source, t.TempDir(), time.Now())
				if err != nil || !m.Consistent || len(cuts) != x.cuts {
					t.Errorf("consistent: %t after %d cuts, want %d: %v", m.Consistent, len(cuts), x.cuts, err)
				}
				for _, id := range cuts {
					c.ExpectCode("backup_cut_lost", nodetest.Err(cl.Backup(api.WithBackupCut(t.Context(), id), 0)))
				}
			})
		})
	}
}

func TestBackupCutsAreLimitedAndExpire(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		for range backups.MaxCuts {
			c.ExpectCode("", nodetest.Err(c.Admin.CreateBackupCut(t.Context())))
		}
		if status, body := c.Nodes[0].Fetch("POST", "/v1/backups/cuts", "", ""); status != 503 {
			t.Errorf("a cut beyond the limit: %d %s, want 503", status, body)
		}
		c.ExpectCode("bad_parameter", c.Admin.RenewBackupCut(t.Context(), "nonsense"))
		c.Advance(api.BackupCutTTL)
		c.Backup()
	})
}

// The test is a coordinator that stalls between stop and resume.
func TestBackupCutEndsItsStopAndNoticesLaterWrites(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		const limit = 700 * time.Millisecond
		leader := c.Leader(1)
		stop := func() *raftstore.Pin {
			pin, err := leader.Router().Store.NewPin(t.Context(), 1, time.Second)
			must(t, err)
			t.Cleanup(pin.Close)
			must(t, nodetest.Err(pin.Stop(t.Context(), limit)))
			return pin
		}
		pin, began := stop(), time.Now()
		c.Advance(limit - time.Millisecond)
		stop() // does not extend the first
		c.Submit(anyTask)
		if took := time.Since(began); took < limit || took >= time.Second {
			t.Errorf("the shard stopped for %v of virtual time, want %v to a second", took, limit)
		}
		if err := pin.Resume(t.Context()); !errors.Is(err, raftstore.ErrPinMissed) {
			t.Errorf("resuming after a write: got %v, want ErrPinMissed", err)
		}
		pin = stop()
		c.Partition(leader)
		c.Leader(1, leader).MustSubmit(anyTask)
		if pin.Resume(t.Context()) == nil {
			t.Error("a deposed leader resumed, although another has written")
		}
	})
}

func TestBackupCutSpansSlowLinks(t *testing.T) {
	o := nodetest.Options{Shards: 2, Latency: 150 * time.Millisecond, Config: func(cfg *node.Config) { cfg.NetworkProfile = "wan" }}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		for range 8 {
			c.Go(func(ctx context.Context) {
				for ctx.Err() == nil {
					_, _ = c.Admin.Submit(ctx, anyTask) // only load
				}
			})
		}
		if m, err := backup.Check(c.Backup()); err != nil || !m.Consistent {
			t.Errorf("consistent: %t, %v", m.Consistent, err)
		}
	})
}

// mixedClient acts as if its reads, and optionally its request for a cut, reached a node of an earlier release.
type mixedClient struct {
	*client.Client
	cuts bool
}

func (m mixedClient) CreateBackupCut(ctx context.Context) (api.BackupCut, error) {
	if !m.cuts {
		return api.BackupCut{}, &api.Error{Status: 404}
	}
	return m.Client.CreateBackupCut(ctx)
}

func (m mixedClient) Backup(ctx context.Context, shard uint32) (io.ReadCloser, error) {
	if api.BackupCutOf(ctx) != "" {
		return nil, &api.Error{Status: 400}
	}
	if _, err := m.Submit(ctx, anyTask); err != nil {
		return nil, err
	}
	return m.Client.Backup(ctx, shard)
}

func TestBackupCutIsNotClaimedDuringAnUpgrade(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		for _, cuts := range []bool{false, true} {
			_, m, err := backup.Write(t.Context(), mixedClient{c.Admin, cuts}, t.TempDir(), time.Now())
			if err != nil || m.Consistent {
				t.Errorf("with a cut: %t: consistent: %t, %v; want a backup that is marked inconsistent", cuts, m.Consistent, err)
			}
			health, err := c.Admin.Doctor(t.Context())
			if !strings.Contains(fmt.Sprint(health.Checks), "different moments") {
				t.Errorf("with a cut: %t: doctor does not warn: %v, %v", cuts, health.Checks, err)
			}
		}
	})
}

// A checkpoint that is being written keeps a busy shard from pinning its state.
func TestBackupCutOnASlowDiskIsConsistentOrFails(t *testing.T) {
	for stall, code := range map[time.Duration]string{time.Second: nodetest.Code(nil), time.Hour: "backup_too_slow"} {
		nodetest.Run(t, nodetest.Options{Nodes: 1, DiskFaults: true}, func(t *testing.T, c *nodetest.Cluster) {
			n, written := c.Nodes[0], make(chan struct{})
			finish := sync.OnceFunc(func() { close(written) })
			defer finish()
			n.InjectErrors(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpCreate && strings.Contains(op.Path, "/staging/") {
					<-written
				}
				return nil
			})
			c.Submit(anyTask)
			status, _ := n.Router().Store.ShardStatus(1)
			c.Go(func(ctx context.Context) { _ = n.Router().Store.CheckpointAt(ctx, 1, status.Commit) })
			c.Go(func(ctx context.Context) {
				for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
					timer := time.AfterFunc(stall, finish) // the checkpoint ends only during a stop of this length
					_, _ = n.Submit(ctx, []api.TaskSpec{anyTask}, "")
					timer.Stop()
				}
			})
			c.Advance(time.Second)
			cut, err := c.Admin.CreateBackupCut(t.Context())
			if nodetest.Code(err) != code || err == nil && cut.ID == "" {
				t.Errorf("a stall of %v: got %+v, %v; want a cut or the code %q", stall, cut, err, code)
			}
		})
	}
}

func TestBackupCutYieldsWhenItFillsTheDisk(t *testing.T) {
	var free atomic.Uint64
	free.Store(10 << 30)
	o := nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) { cfg.FS = sizedDisk{cfg.FS, &free} }}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		for _, wantPinned := range []bool{false, true} { // the second backup finds the disk full already
			source := slowClient{c.Admin, func(_ context.Context, shard uint32) {
				free.Store(200 << 20)
				c.Advance(25 * time.Second)
				if space := c.Nodes[0].Router().Store.Space(); space.Pinned != wantPinned {
					t.Errorf("before shard %d: got %+v, want pinned: %t", shard, space, wantPinned)
				}
			}}
			if _, err := backup.Stream(t.Context(), source, io.Discard, t.TempDir(), time.Now()); (err == nil) != wantPinned {
				t.Errorf("got %v, want success: %t", err, wantPinned)
			}
		}
	})
}

type observedWriter func()

func (w observedWriter) Write(b []byte) (int, error) {
	w()
	return len(b), nil
}

func TestBackupCutEndsBeforeItsLastShardIsPiped(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		var fetched uint32
		source := slowClient{c.Admin, func(_ context.Context, shard uint32) { fetched = shard }}
		pipe := observedWriter(func() {
			c.Advance(2 * time.Second)
			if fetched == 1 && c.Nodes[0].Router().Store.Space().Pinned {
				t.Error("the node cannot free space, although it has sent every shard")
			}
		})
		must(t, nodetest.Err(backup.Stream(t.Context(), source, pipe, t.TempDir(), time.Now())))
	})
}
