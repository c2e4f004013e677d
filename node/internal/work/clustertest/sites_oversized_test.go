//go:build integration

package clustertest_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/link"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const (
	smallPayloadLimit = 300_000
	oversizedBytes    = 600_000
)

// limitedLink is a link of which one cluster has a small payload limit.
type limitedLink struct {
	way
	limit   *atomic.Int64 // of that cluster, from its next start
	crossed atomic.Int64  // bytes on the line
}

type countedConn struct {
	net.Conn
	bytes *atomic.Int64
}

func (c countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.bytes.Add(int64(n))
	return n, err
}

func (c countedConn) Write(p []byte) (int, error) {
	c.bytes.Add(int64(len(p)))
	return c.Conn.Write(p)
}

// eachLimitedWay runs a test for both directions. The small limit is the origin's or the receiver's.
func eachLimitedWay(t *testing.T, atOrigin bool, test func(*testing.T, *limitedLink)) {
	for name, wayOf := range map[string]func(*linked) way{"down": (*linked).down, "up": (*linked).up} {
		t.Run(name, func(t *testing.T) {
			var hubLimit, siteLimit atomic.Int64
			x := &limitedLink{limit: &siteLimit}
			if atOrigin == (name == "down") {
				x.limit = &hubLimit
			}
			x.limit.Store(smallPayloadLimit)
			hub := nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) { cfg.MaxPayloadBytes = int(hubLimit.Load()) }}
			runLinked(t, hub, func(t *testing.T, l *linked) {
				l.check(l.stop())
				replaced, err := l.hub.Admin.ReplaceSite(t.Context(), shop)
				l.check(err)
				l.file.Token = replaced.Token
				l.site = nodetest.Start(t, nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) {
					cfg.AutoApprove = []string{"pay:*"}
					cfg.MaxPayloadBytes = int(siteLimit.Load())
				}})
				l.site.Register("clerk", "count:*", "dose:*", "dose.verify:*")
				cfg := l.config(l.site)
				cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
					conn, err := l.uplink.Dial(ctx, network, addr)
					if err != nil {
						return nil, err
					}
					return countedConn{conn, &x.crossed}, nil
				}
				l.site.Go(func(ctx context.Context) { _ = link.Run(ctx, cfg) })
				x.way = wayOf(l)
				test(t, x)
			})
		})
	}
}

// randomJSON returns a string that compresses badly.
func randomJSON(size int) json.RawMessage {
	var text strings.Builder
	for text.Len() < size {
		text.WriteString(rand.Text())
	}
	return json.RawMessage(`"` + text.String()[:size-2] + `"`)
}

func (x *limitedLink) expectFailure(id, ending string) {
	x.t.Helper()
	if got := x.origin.AwaitState(id, "failed").LastError; !strings.Contains(got, ending) {
		x.t.Errorf("got the error %q, want %q in it", got, ending)
	}
}

func (x *limitedLink) expectLittleCrossed() {
	x.t.Helper()
	x.expectDone()
	if got := x.crossed.Load(); got > 60_000 {
		x.t.Errorf("%d bytes have crossed the line, want at most 60,000", got)
	}
}

func tooLarge(field string) string {
	return fmt.Sprintf("%s is %d bytes; the limit is %d", field, oversizedBytes, smallPayloadLimit)
}

func TestOversizedInputDoesNotCross(t *testing.T) {
	eachLimitedWay(t, false, func(t *testing.T, x *limitedLink) {
		for _, action := range []string{x.plain, x.effect} {
			s := x.spec(action, action+"-input")
			s.Input = randomJSON(oversizedBytes)
			x.expectFailure(x.origin.Submit(s), `payload_too_large: step "copy": `+tooLarge("input"))
		}
		s := x.spec(x.plain, "context")
		s.Context = randomJSON(oversizedBytes)
		x.expectFailure(x.origin.Submit(s), `payload_too_large: step "copy": `+tooLarge("context"))
		x.expectLittleCrossed()
	})
}

func TestOversizedResultDoesNotCross(t *testing.T) {
	eachLimitedWay(t, true, func(t *testing.T, x *limitedLink) {
		id := x.origin.Submit(x.spec(x.plain, "plain"))
		x.complete(x.work(x.plain), string(randomJSON(oversizedBytes)))
		x.expectFailure(id, "the result was refused: "+tooLarge("result"))

		id = x.origin.Submit(x.spec(x.effect, "effect"))
		x.complete(x.work(x.effect), string(randomJSON(oversizedBytes)))
		x.expectResult(id, `{"result_refused":true}`)
		x.expectLittleCrossed()
	})
}

func TestPayloadWithinTheLimitCrosses(t *testing.T) {
	eachLimitedWay(t, false, func(t *testing.T, x *limitedLink) {
		cross := func(key string, size int) {
			s := x.spec(x.plain, key)
			s.Input, s.Context = randomJSON(size), randomJSON(size)
			id := x.origin.Submit(s)
			lease := x.work(x.plain)
			if string(lease.Input) != string(s.Input) || string(lease.Context) != string(s.Context) {
				t.Fatalf("%s: the copy has an input of %d bytes and a context of %d, want the original's %d", key, len(lease.Input), len(lease.Context), size)
			}
			x.complete(lease, "1")
			x.expectResult(id, "1")
		}
		cross("at-the-limit", smallPayloadLimit)
		x.limit.Store(oversizedBytes)
		x.receiver.Nodes[0].Restart()
		x.receiver.AwaitReady()
		cross("at-a-raised-limit", oversizedBytes)
	})
}

// A link can know an outdated limit if it reaches its cluster's nodes through a load balancer.
func TestNodeAsksForAWithheldPayloadThatFits(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.up()
		id := w.origin.Submit(w.spec(w.plain, "k"))
		w.awaitCopy("k")
		held := api.Held{TaskID: id, Epoch: w.origin.Task(id).Epoch}
		fits := &api.LinkPayloadSizes{Input: oversizedBytes, Result: oversizedBytes}
		for name, in := range map[string]api.LinkExchange{
			"copy":   {Copy: []api.NewCopy{{Held: held, CopySpec: api.CopySpec{Sizes: fits}}}},
			"report": {Report: []api.CopyReport{{Held: held, CopyOutcome: api.CopyOutcome{State: "completed", Sizes: fits}}}},
		} {
			in.Site = shop
			ctx, stop := context.WithCancelCause(t.Context())
			_, _ = l.site.Admin.LinkExchange(client.WithRetryObserver(ctx, stop), in)
			if e, ok := errors.AsType[*api.Error](context.Cause(ctx)); !ok || e.Retry == api.RetryNo {
				t.Errorf("%s: got %v, want an error that makes the link connect again", name, context.Cause(ctx))
			}
			stop(nil)
		}
		w.complete(w.work(w.plain), "1")
		w.expectResult(id, "1")
	})
}
