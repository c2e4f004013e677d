package sites

// This file has the cases in which the link works under pressure.

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/internal/crossing"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// A chunk of TLS data in this range is a response of the hub, or a part of one. HTTP/2's control frames are smaller, and
// a handshake is larger.
const (
	minResponseBytes = 100
	maxResponseBytes = 1200
)

// randomFaults kills processes, silences the link and cuts responses, while tasks cross in both directions.
func randomFaults(t *trial) {
	s := t.site
	rng := rand.New(rand.NewPCG(t.hub.cfg.Seed, 0))
	faults, wantCuts := sized(t, 20, 4), int32(sized(t, 50, 8))
	var cuts atomic.Int32
	cutter := rand.New(rand.NewPCG(t.hub.cfg.Seed, 1))
	heal := t.hub.network.Break(s.name, func(size int) bool {
		isResponse := size >= minResponseBytes && size <= maxResponseBytes
		if !isResponse || cuts.Load() == wantCuts || cutter.IntN(4) > 0 {
			return false
		}
		cuts.Add(1)
		return true
	})
	defer heal()
	l := t.submit(s)
	t.work(l)
	submit := func() {
		t.add(l, down(6, 6))
		t.add(l, up(6, 6))
		t.pause(time.Duration(rng.IntN(1000)) * time.Millisecond)
	}
	kinds := []func(){
		func() { t.do("kill the link", s.restartLink) },
		func() { t.do("kill the site", s.killNode) },
		func() {
			shard := rng.Uint32N(2)
			t.do("kill a leader", func(ctx context.Context) error { return t.hub.killLeader(ctx, shard) })
		},
		func() {
			defer t.silence(s)()
			t.pause(time.Duration(500+rng.IntN(2500)) * time.Millisecond)
		},
	}
	for range faults / len(kinds) {
		for _, i := range rng.Perm(len(kinds)) {
			submit()
			kinds[i]()
		}
	}
	t.await("enough responses were cut", func(context.Context) error {
		if cuts.Load() == wantCuts {
			return nil
		}
		submit()
		return fmt.Errorf("%d of %d were cut", cuts.Load(), wantCuts)
	})
	t.hub.count("cut response", int(cuts.Load()))
	t.note = fmt.Sprintf("%d faults, %d cut responses", faults, cuts.Load())
}

// thinLink finishes tasks at the site while a backlog of uploads fills the link.
func thinLink(t *trial) {
	const bytesPerSecond = 32_000
	s := t.site
	results := t.copied(s, down(5, 5))
	backlog := up(200, 0)
	backlog.InputBytes = 16 << 10
	uploaded := func(l *crossing.Load) int { return crossing.Count(l).Runs }
	t.hub.stable.RLock()
	defer t.hub.stable.RUnlock()
	t.hub.count("thin", 1)
	defer t.hub.network.Throttle(s.name, bytesPerSecond)()
	uploads := t.submit(s, backlog)
	t.work(uploads)
	t.await("the first upload has arrived", func(context.Context) error {
		if uploaded(uploads) == 0 {
			return errors.New("none has run")
		}
		return nil
	})
	before, began := uploaded(uploads), time.Now()
	t.work(results)
	t.finish(results)
	ahead := uploaded(uploads) - before
	t.note = fmt.Sprintf("results took %.1f s, behind %d of %d uploads", time.Since(began).Seconds(), ahead, backlog.Ordinary-before)
	if t.err == nil && 2*ahead >= backlog.Ordinary-before {
		t.err = errors.New("the results waited for uploads: " + t.note)
	}
}

// The results that fill a site's disk.
const (
	bulkBytes = 800 << 10
	maxBulk   = 2000 // several times the disk budget
)

// pruning fills the site's disk while it has results to report and uploads to send.
func pruning(t *trial) {
	s := t.site
	held := t.copied(s, down(20, 20), up(5, 5))
	waiting := t.copied(s, down(5, 5))
	heal := t.silence(s)
	t.runCopies(held)
	t.work(t.submit(s, up(20, 20), down(10, 10)))
	pruned := t.finishLocalTask(s.atSite) // it is newer than the results
	ctx, stop := context.WithCancel(t.ctx)
	var worker sync.WaitGroup
	defer worker.Wait()
	defer stop()
	worker.Go(func() {
		m := api.Manifest{AgentID: "bulk", Capabilities: []api.Capability{{Action: "bulk", Target: "disk"}}}
		// If it fails, fill times out.
		_ = s.atSite.Client.Work(ctx, m, func(context.Context, *client.Task) (any, error) { return crossing.RandomText(bulkBytes), nil })
	})
	var filled int
	fill := func() {
		filled++
		t.await("the site has stored a large result", func(ctx context.Context) error {
			v, err := s.atSite.Client.Submit(ctx, api.TaskSpec{Action: "bulk", Target: "disk", IdempotencyKey: fmt.Sprint("bulk-", filled)})
			if err == nil {
				_, err = s.atSite.Client.Wait(ctx, v.TaskID)
			}
			return err
		})
	}
	for t.err == nil && filled < maxBulk && pruned(t.ctx) != nil {
		fill()
	}
	t.do("prune a local task", pruned)
	t.hub.count("prune", 1)
	t.note = fmt.Sprintf("pruned after %d MiB", filled*bulkBytes>>20)
	heal()
	t.work(waiting)
	for range 20 { // fewer bytes than a node always keeps, so that the uploads' results can still be read
		fill()
	}
}

func isNotFound(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && e.Status == http.StatusNotFound
}
