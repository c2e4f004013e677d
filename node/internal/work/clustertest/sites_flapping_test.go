//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/client/link"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// flappingLine replaces the fixture's link by one whose line a test can cut.
type flappingLine struct {
	*linked
	down     atomic.Bool
	sessions atomic.Int64
}

// newFlappingLine calls onSession at the start of each session.
func newFlappingLine(l *linked, onSession func()) *flappingLine {
	l.check(l.stop())
	f := &flappingLine{linked: l}
	cfg := l.config(l.site)
	cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if f.down.Load() {
			return nil, errors.New("the line is down")
		}
		return l.uplink.Dial(ctx, network, addr)
	}
	cfg.OnStatus = func(online bool) {
		f.down.Store(false)
		if online {
			f.sessions.Add(1)
			onSession()
		}
	}
	l.site.Go(func(ctx context.Context) { _ = link.Run(ctx, cfg) })
	return f
}

func (f *flappingLine) cutNow() {
	f.down.Store(true)
	f.uplink.CloseConns()
}

// flap cuts the line for two seconds after every eight, until the test ends.
func (f *flappingLine) flap() {
	f.site.Go(func(ctx context.Context) {
		for ctx.Err() == nil {
			time.Sleep(8 * time.Second) // the line works for this long, in virtual time
			for range 200 {             // the end of a session repairs the line
				f.cutNow()
				time.Sleep(10 * time.Millisecond) // virtual time
			}
			f.down.Store(false)
		}
	})
}

func TestLinkUsesAFlappingLine(t *testing.T) {
	for _, interval := range []time.Duration{3 * time.Second, 33 * time.Second} {
		t.Run(interval.String(), func(t *testing.T) {
			eachWay(t, func(t *testing.T, w way) {
				newFlappingLine(w.linked, func() {}).flap()
				var slowest time.Duration
				for i := range 12 {
					began := time.Now()
					id := w.origin.Submit(w.spec(w.plain, fmt.Sprint("reading-", i)))
					w.complete(w.work(w.plain), "1")
					w.expectResult(id, "1")
					slowest = max(slowest, time.Since(began))
					w.hub.Advance(interval)
				}
				if limit := 8 * time.Second; slowest > limit {
					t.Errorf("the slowest task took %v, want at most %v", slowest, limit)
				}
			})
		})
	}
}

func TestIdleLinkBacksOffFromAFlappingLine(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		f := newFlappingLine(l, func() {})
		f.flap()
		w := l.up()
		id := w.origin.Submit(w.spec(w.plain, "last"))
		w.complete(w.work(w.plain), "1")
		w.expectResult(id, "1")
		l.hub.Advance(6 * time.Minute)
		before := f.sessions.Load()
		l.hub.Advance(5 * time.Minute)
		if got := f.sessions.Load() - before; got > 25 {
			t.Errorf("the idle link connected %d times during 30 cuts, want at most 25", got)
		}
	})
}

func TestLinkBacksOffFromAHubThatFailsAtOnce(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.up()
		w.origin.Submit(w.spec(w.plain, "held"))
		w.awaitCopy("held")
		var line atomic.Pointer[flappingLine]
		line.Store(newFlappingLine(l, func() { line.Load().cutNow() }))
		l.hub.Advance(2 * time.Minute)
		if got := line.Load().sessions.Load(); got < 5 || got > 25 {
			t.Errorf("the link connected %d times in two minutes, want 5 to 25", got)
		}
	})
}
