//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/link"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func useWAN(cfg *node.Config) { cfg.NetworkProfile = "wan" }

// restartAt replaces the link with one that reaches only one hub node. The result moves it to another one.
func (l *linked) restartAt(first *nodetest.Node) (moveTo func(*nodetest.Node)) {
	l.check(l.stop())
	var reachable atomic.Pointer[nodetest.Node]
	reachable.Store(first)
	cfg := l.config(l.site)
	cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if !strings.HasSuffix(reachable.Load().URL, addr) {
			return nil, &net.OpError{Op: "dial", Net: network, Err: errors.New("no route to host")}
		}
		return l.uplink.Dial(ctx, network, addr)
	}
	l.site.Go(func(ctx context.Context) { _ = link.Run(ctx, cfg) })
	l.hub.Advance(5 * time.Second)
	return func(next *nodetest.Node) {
		reachable.Store(next)
		l.uplink.CloseConns()
	}
}

// The link resumes the copies that a comparison omits, so a node that has not applied a pause must still report it.
func TestLaggingNodeLiftsNoLinkedPause(t *testing.T) {
	runLinked(t, nodetest.Options{Shards: 1, DiskFaults: true}, func(t *testing.T, l *linked) {
		l.hub.AwaitPlacement()
		current, lagging := l.hub.Nodes[0], l.hub.Nodes[1]
		moveTo := l.restartAt(current)
		w := l.down()
		w.origin.Submit(w.spec(w.plain, "paused"))
		cancelled := w.origin.Submit(w.spec(w.plain, "cancelled"))
		w.awaitCopy("paused")
		cancelledCopy := w.awaitCopy("cancelled").TaskID

		l.hub.TransferLeader(0, current)
		l.hub.TransferLeader(1, current)
		lagging.StallLog(time.Minute)
		admin := l.hub.ClientOf(current)
		l.check(nodetest.Err(admin.Register(t.Context(), nodetest.Manifest("other", 0, "do:it")))) // blocks the log
		l.check(nodetest.Err(admin.PauseTasks(t.Context(), api.Pause{FleetID: shop})))
		l.hub.Advance(2 * api.LinkWatchInterval)

		moveTo(lagging)
		l.check(nodetest.Err(admin.Cancel(t.Context(), cancelled, "no longer needed")))
		l.hub.Advance(15 * time.Second)
		if copied, err := l.site.Admin.Task(t.Context(), cancelledCopy, 0); err != nil || copied.State != "cancelled" {
			t.Fatalf("the cancelled task's copy is %s (error %v), so the link has not compared at the lagging node", copied.State, err)
		}
		if n := w.runReady(); n != 0 {
			t.Fatalf("%d paused copies started", n)
		}
		l.check(nodetest.Err(admin.ResumeTasks(t.Context(), api.Pause{FleetID: shop})))
		l.hub.Advance(time.Minute)
		w.work(w.plain)
	})
}

// A node that has applied the end of the last pause needs no request to report it, even if it has begun to lag since.
func TestEndedPauseDelaysNoComparison(t *testing.T) {
	for name, latency := range map[string]time.Duration{"near": time.Millisecond, "distant": 150 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			runLinked(t, nodetest.Options{Shards: 4, Latency: latency, DiskFaults: true, Config: useWAN}, func(t *testing.T, l *linked) {
				w := l.down()
				w.origin.Submit(w.spec(w.plain, "k"))
				w.awaitCopy("k")
				l.check(l.stop())
				site, err := l.site.Admin.LinkConnect(t.Context(), api.LinkConnect{LinkRef: api.LinkRef{Site: shop}, Inbound: []string{"count:*"}})
				l.check(err)
				l.hub.AwaitPlacement()
				leader := l.hub.Leader(0)
				lagging := l.hub.Running(leader)[0]
				admin, atLagging := l.hub.ClientOf(leader), lagging.ClientWith(l.file.Token)
				compare := func(known api.LinkState) (api.LinkState, time.Duration) {
					began := time.Now()
					state, err := atLagging.LinkCompare(t.Context(), api.LinkCompare{LinkRef: api.LinkRef{Site: shop, FleetID: shop, Identity: &site.Identity},
						Blocked: known.BlockedDigest, PausesMillis: known.PausesMillis})
					l.check(err)
					return state, time.Since(began)
				}

				l.check(nodetest.Err(admin.PauseTasks(t.Context(), api.Pause{FleetID: shop})))
				paused, _ := compare(api.LinkState{})
				if len(paused.Blocked) != 1 || paused.PausesMillis == 0 {
					t.Fatalf("the comparison is %+v, want a pause and its time", paused)
				}
				l.check(nodetest.Err(admin.ResumeTasks(t.Context(), api.Pause{FleetID: shop})))
				_, plain := compare(api.LinkState{})
				lagging.StallLog(5 * time.Second)
				l.check(nodetest.Err(admin.Register(t.Context(), nodetest.Manifest("other", 0, "do:it")))) // blocks the log
				resumed, took := compare(paused)
				if resumed.BlockedDigest != 0 || resumed.PausesMillis != 0 {
					t.Errorf("the comparison is %+v, want no pause", resumed)
				}
				if took > plain+latency {
					t.Errorf("the comparison that ends the pause takes %v, and a plain one %v", took, plain)
				}
			})
		})
	}
}
