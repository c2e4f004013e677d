//go:build integration

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/link"
)

// withHub runs a test in virtual time, with a hub in memory.
func withHub(t *testing.T, test func(*testing.T, *testHub)) {
	emptyPools := func() { // a pooled channel must not cross the boundary of a bubble
		runtime.GC()
		runtime.GC()
	}
	emptyPools()
	defer emptyPools()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(15 * time.Minute) }) // outlasts the timers of closed nodes and clients
		hub := startHub(t, node.Config{DataDir: "/hub", FS: vfs.NewMem(), NoListen: true})
		test(t, hub)
		hub.checkNoRepeat(t)
	})
}

func newDevice(t *testing.T, hub *testHub, fs vfs.FS) *device {
	cfg := nodeConfig("/node")
	cfg.FS = fs
	cfg.Logger = quiet
	return &device{config: cfg, spool: newSpool(t, fs), linkFile: hub.linkFile, every: time.Minute, link: link.Config{Dial: hub.node.Dial}}
}

// sense sends one reading a second, and expects each to be acknowledged.
func sense(t *testing.T, d *device, start, end int) {
	t.Helper()
	for n := start; n < end; n++ {
		check(t, d.spool.accept(reading(n)))
		time.Sleep(time.Second) // the sensor's period
	}
}

func TestOneTaskAMinuteWhileTheClockJumps(t *testing.T) {
	withHub(t, func(t *testing.T, hub *testHub) {
		d := newDevice(t, hub, vfs.NewMem())
		var offset atomic.Int64
		d.config.Now = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
		const year = 365 * 24 * time.Hour
		in1970 := time.Until(time.Unix(1, 0))
		offset.Store(int64(in1970))
		background(t, d.run)
		time.Sleep(30500 * time.Millisecond) // no reading coincides with an upload
		for i, jump := range []time.Duration{in1970, 0, 10 * year, -year} {
			offset.Store(int64(jump))
			sense(t, d, i*120, (i+1)*120)
		}
		hub.await(t, 0, 480)
		if hub.batches != 9 {
			t.Errorf("readings from nine minutes arrived in %d batches", hub.batches)
		}
	})
}

func TestPowerCutsWithARealNode(t *testing.T) {
	withHub(t, func(t *testing.T, hub *testHub) {
		random := testseed.Rand(1, 0)
		disk := vfs.NewCrashableMem()
		next := 0
		var acknowledged []int
		for range 30 {
			// The cut comes at a random write of the node or the spool. The hub then hears nothing more of this boot.
			var writes atomic.Int64
			var survivor atomic.Pointer[vfs.MemFS]
			var cutting sync.Mutex
			writes.Store(8 + random.Int64N(400))
			cut := vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * random.IntN(2), RNG: testseed.Rand(2, uint64(next))}
			line := &uplink{dial: hub.node.Dial}
			booted := disk
			d := newDevice(t, hub, errorfs.Wrap(booted, errorfs.InjectorFunc(func(op errorfs.Op) error {
				cutting.Lock()
				defer cutting.Unlock()
				if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && writes.Add(-1) == 0 {
					line.down.Store(true)
					survivor.Store(booted.CrashClone(cut))
				}
				return nil
			})))
			d.link.Dial = line.Dial
			d.every = 3 * time.Second
			stop := background(t, d.run)
			for ; survivor.Load() == nil; next++ {
				if d.spool.accept(reading(next)) == nil && survivor.Load() == nil {
					acknowledged = append(acknowledged, next)
				}
				time.Sleep(time.Second) // the sensor's period
			}
			_ = stop() // its disk is discarded
			disk = survivor.Load()
		}
		background(t, newDevice(t, hub, disk).run)
		for _, n := range acknowledged {
			hub.await(t, n, n+1)
		}
		time.Sleep(5 * time.Minute) // a repeat would arrive by now
		t.Logf("%d readings were acknowledged", len(acknowledged))
	})
}

// uplink is a connection to the hub that can go down for good.
type uplink struct {
	dial func(ctx context.Context, network, addr string) (net.Conn, error)
	down atomic.Bool
}

type uplinkConn struct {
	net.Conn
	down *atomic.Bool
}

func (u *uplink) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := u.dial(ctx, network, addr)
	return uplinkConn{conn, &u.down}, err
}

func (c uplinkConn) Write(data []byte) (int, error) {
	if c.down.Load() {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(data)
}

// The hub has a batch, but the device lost power before it deleted the file. A node counts a pause of less than a day
// towards the retention, and skips a longer one.
func TestUndeletedBatchOutlastsThePresetsRetention(t *testing.T) {
	for _, off := range []time.Duration{24*time.Hour - 10*time.Minute, 365 * 24 * time.Hour} {
		t.Run(off.String(), func(t *testing.T) {
			withHub(t, func(t *testing.T, hub *testHub) {
				d := newDevice(t, hub, cutBeforeDeletion(t, hub))
				d.config.Now = func() time.Time { return time.Now().Add(off) }
				n, err := node.Open(d.config)
				check(t, err)
				time.Sleep(20 * time.Minute) // the worst order: the node can delete tasks before the first upload
				check(t, n.Close())
				background(t, d.run)
				sense(t, d, 1, 10)
				hub.await(t, 0, 10)
				time.Sleep(2 * time.Minute) // a repeat would arrive by now
			})
		})
	}
}

// cutBeforeDeletion returns the disk of a device whose reading 0 has a completed task, and still a file.
func cutBeforeDeletion(t *testing.T, hub *testHub) vfs.FS {
	disk := vfs.NewCrashableMem()
	d := newDevice(t, hub, errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpRemoveAll && strings.HasPrefix(op.Path, "/spool/") {
			return syscall.EIO
		}
		return nil
	})))
	sense(t, d, 0, 1)
	stop := background(t, d.run)
	hub.await(t, 0, 1)
	time.Sleep(time.Minute) // the result returns
	afterCut := disk.CrashClone(vfs.CrashCloneCfg{})
	check(t, stop())
	return afterCut
}

// No task expires, so only pruning makes room. It must leave the newest key.
func TestPruningBoundsTheDisk(t *testing.T) {
	withHub(t, func(t *testing.T, hub *testHub) {
		cfg := newDevice(t, hub, vfs.NewMem()).config
		cfg.DiskBudgetBytes = node.MinDiskBudget
		n, err := node.Open(cfg)
		check(t, err)
		defer n.Close()
		check(t, n.AwaitReady(t.Context()))
		site, err := n.Client(client.Config{Patience: time.Minute})
		check(t, err)
		defer site.Close()
		defer background(t, func(ctx context.Context) error {
			worker := api.Manifest{AgentID: "uplink", Capabilities: hubManifest.Capabilities}
			return n.Work(ctx, worker, func(context.Context, *client.Task) (any, error) { return nil, nil })
		})()

		var readings [][]byte // as many as the payload limit allows, to fill the disk quickly
		for i := range 1900 {
			readings = append(readings, reading(i))
		}
		spec := api.TaskSpec{Action: "store", Target: "readings", Input: fmt.Appendf(nil, "[%s]", bytes.Join(readings, []byte(",")))}
		for i := range 2 * node.MinDiskBudget / len(spec.Input) {
			spec.IdempotencyKey = fmt.Sprint(i)
			_, err := site.Submit(t.Context(), spec)
			check(t, err)
			time.Sleep(100 * time.Millisecond) // pruning spares the last ten seconds
		}
		time.Sleep(time.Minute) // pruning catches up
		if again, err := site.Submit(t.Context(), spec); err != nil || !again.Replayed {
			t.Errorf("the newest key returned %+v (%v), want its earlier task", again, err)
		}
	})
}

// pauseLog collects the pauses before the restarts of one part of a device.
type pauseLog struct {
	slog.Handler
	part string

	mu     sync.Mutex // guards pauses
	pauses []time.Duration
}

func (p *pauseLog) Enabled(context.Context, slog.Level) bool { return true }

func (p *pauseLog) Handle(_ context.Context, r slog.Record) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	attrs := map[string]slog.Value{}
	for attr := range r.Attrs {
		attrs[attr.Key] = attr.Value
	}
	if attrs["part"].String() == p.part {
		p.pauses = append(p.pauses, attrs["pause"].Duration()/time.Second)
	}
	return nil
}

func (p *pauseLog) checkBackoff(t *testing.T) {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	want := []time.Duration{1, 2, 4, 8, 16, 32, 60, 60}
	if len(p.pauses) < len(want) || !slices.Equal(p.pauses[:len(want)], want) {
		t.Errorf("the %s restarted after pauses of %d s, want %d first", p.part, p.pauses, want)
	}
}

// failingDisk fails the writes below /node with the stored error.
func failingDisk(failure *atomic.Pointer[syscall.Errno]) vfs.FS {
	return errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		writes := op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpFileWriteAt || op.Kind == errorfs.OpCreate
		if errno := failure.Load(); errno != nil && writes && strings.HasPrefix(op.Path, "/node") {
			return *errno
		}
		return nil
	}))
}

func TestNodeAndLinkReopenAfterAFullDisk(t *testing.T) {
	withHub(t, func(t *testing.T, hub *testHub) {
		var failure atomic.Pointer[syscall.Errno]
		d := newDevice(t, hub, failingDisk(&failure))
		log := &pauseLog{Handler: slog.DiscardHandler, part: "node"}
		d.config.Logger = slog.New(log)
		background(t, d.run)
		sense(t, d, 0, 90)
		hub.await(t, 0, 30)
		failure.Store(new(syscall.ENOSPC))
		sense(t, d, 90, 690)
		failure.Store(nil)
		hub.await(t, 0, 690)
		log.checkBackoff(t)
	})
}

// nearlyFullDisk has less free space than the node's reserve while full is set.
type nearlyFullDisk struct {
	vfs.FS
	full atomic.Bool
}

func (d *nearlyFullDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	usage := vfs.DiskUsage{TotalBytes: 8 << 30, AvailBytes: 4 << 30}
	if d.full.Load() {
		usage.AvailBytes = 20 << 20
	}
	usage.UsedBytes = usage.TotalBytes - usage.AvailBytes
	return usage, nil
}

// rejectionLog counts the logged rejections of a batch.
type rejectionLog struct {
	slog.Handler
	count atomic.Int64
}

func (l *rejectionLog) Enabled(context.Context, slog.Level) bool { return true }

func (l *rejectionLog) Handle(_ context.Context, r slog.Record) error {
	for attr := range r.Attrs {
		err, _ := attr.Value.Any().(error)
		if problem, ok := errors.AsType[*api.Error](err); ok && problem.Code == "disk_full" {
			l.count.Add(1)
		}
	}
	return nil
}

func TestRejectedBatchesAreLoggedAndKept(t *testing.T) {
	withHub(t, func(t *testing.T, hub *testHub) {
		disk := &nearlyFullDisk{FS: vfs.NewMem()}
		d := newDevice(t, hub, disk)
		log := &rejectionLog{Handler: slog.DiscardHandler}
		d.config.Logger = slog.New(log)
		background(t, d.run)
		sense(t, d, 0, 30)
		disk.full.Store(true)
		sense(t, d, 30, 330)
		if got := log.count.Load(); got < 4 {
			t.Errorf("%d rejections were logged in five minutes, want one a minute", got)
		}
		disk.full.Store(false)
		hub.await(t, 0, 330)
	})
}

func TestOtherFatalErrorsEndTheProgram(t *testing.T) {
	withHub(t, func(t *testing.T, hub *testHub) {
		var failure atomic.Pointer[syscall.Errno]
		d := newDevice(t, hub, failingDisk(&failure))
		failure.Store(new(syscall.EROFS))
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := d.run(ctx); !errors.Is(err, syscall.EROFS) {
			t.Errorf("run returned %v, want %v", err, syscall.EROFS)
		}
	})
}

func TestRefusedLinkResumesWithANewFile(t *testing.T) {
	withHub(t, func(t *testing.T, hub *testHub) {
		d := newDevice(t, hub, vfs.NewMem())
		log := &pauseLog{Handler: slog.DiscardHandler, part: "link"}
		d.config.Logger = slog.New(log)
		valid, err := os.ReadFile(hub.linkFile)
		check(t, err)
		check(t, os.WriteFile(hub.linkFile, bytes.Replace(valid, []byte(`"shop"`), []byte(`"unknown"`), 1), 0o600))
		background(t, d.run)
		sense(t, d, 0, 600)
		check(t, os.WriteFile(hub.linkFile, valid, 0o600))
		hub.await(t, 0, 600)
		log.checkBackoff(t)
	})
}

func TestNodeAcceptsEveryReadingThatTheSpoolAccepts(t *testing.T) {
	withHub(t, func(t *testing.T, hub *testHub) {
		s := newSpool(t, vfs.NewMem())
		nested := strings.Repeat("[", maxReadingBytes/2) + strings.Repeat("]", maxReadingBytes/2)
		for _, odd := range []string{nested, `{"a":1,"a":2}`, `1e99999`, `"\ud800"`, `"\u0000<&>"`, `null`} {
			check(t, s.accept([]byte(odd)))
			if err := upload(t.Context(), s, hub.node, quiet); err != nil {
				t.Fatalf("the reading %s blocks the spool: %v", odd, err)
			}
		}
		check(t, submit(t.Context(), hub.node, "changed", [][]byte{reading(0)}))
		check(t, submit(t.Context(), hub.node, "changed", [][]byte{reading(1)}))
	})
}
