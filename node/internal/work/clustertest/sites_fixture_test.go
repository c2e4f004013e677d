//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/link"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const shop = "shop-7"

// linked is a secure hub with one site. The link takes count:* and dose:*, and sends store:* and pay:*. Each cluster has
// an agent named clerk for the tasks that it receives, which a test drives by hand.
type linked struct {
	t         *testing.T
	hub, site *nodetest.Cluster
	uplink    *nodetest.Host // the link's host on the hub's network
	file      link.File
	stop      func() error // ends the link, and returns its error
}

// way is one direction of the link.
type way struct {
	*linked
	origin, receiver     *nodetest.Cluster
	fleet, receiverFleet string
	plain, effect        string // actions
}

func (l *linked) down() way { return way{l, l.hub, l.site, shop, api.DefaultFleet, "count", "dose"} }
func (l *linked) up() way   { return way{l, l.site, l.hub, api.DefaultFleet, shop, "store", "pay"} }

func runLinked(t *testing.T, hub nodetest.Options, test func(*testing.T, *linked)) {
	hub.Secure = true
	nodetest.Run(t, hub, func(t *testing.T, c *nodetest.Cluster) {
		l := &linked{t: t, hub: c, uplink: c.NewHost()}
		added, err := c.Admin.AddSite(t.Context(), api.NewSite{Name: shop, Pools: []string{"hq"}, AutoApprove: []string{"dose:*", "pay:*"}})
		l.check(err)
		status, err := c.Admin.Cluster(t.Context())
		l.check(err)
		l.file = link.File{Site: shop, Addresses: c.URLs(), Authority: status.Authority, Token: added.Token}
		clerk := nodetest.Manifest("clerk", 0, "store:*", "pay:*", "pay.verify:*")
		clerk.FleetID, clerk.Dedicated = "hq", true
		l.check(nodetest.Err(c.Admin.Register(t.Context(), clerk)))
		l.site = l.newSite()
		l.start()
		test(t, l)
	})
}

// eachWay runs a test for both directions, with a hub of one node.
func eachWay(t *testing.T, test func(*testing.T, way)) {
	for name, wayOf := range map[string]func(*linked) way{"down": (*linked).down, "up": (*linked).up} {
		t.Run(name, func(t *testing.T) {
			runLinked(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, l *linked) { test(t, wayOf(l)) })
		})
	}
}

func (l *linked) check(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *linked) newSite() *nodetest.Cluster {
	site := nodetest.Start(l.t, nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) { cfg.AutoApprove = []string{"pay:*"} }})
	site.Register("clerk", "count:*", "dose:*", "dose.verify:*")
	return site
}

func (l *linked) config(site *nodetest.Cluster) link.Config {
	return link.Config{Site: site.Client(client.Config{}), File: l.file, Take: []string{"count:*", "dose:*"}, Send: []string{"store:*", "pay:*"},
		Dial: l.uplink.Dial, Logger: slog.New(slog.NewTextHandler(l.t.Output(), nil))}
}

// start runs the link, and waits until the hub has accepted it.
func (l *linked) start() {
	l.t.Helper()
	ctx, cancel := context.WithCancel(l.t.Context())
	ended := make(chan error, 1)
	cfg := l.config(l.site)
	l.site.Go(func(context.Context) { ended <- link.Run(ctx, cfg) })
	l.stop = sync.OnceValue(func() error {
		cancel()
		return <-ended
	})
	l.hub.Advance(5 * time.Second)
}

// cut makes the hub unreachable while the link's polls are waiting, so that it does not notice at once.
func (l *linked) cut() {
	l.hub.Advance(time.Second)
	l.uplink.Unplug()
}

func (l *linked) reconnect() { l.uplink.Plug() }

func (w way) spec(action, key string) api.TaskSpec {
	s := api.TaskSpec{FleetID: w.fleet, Action: action, Target: "it", IdempotencyKey: key, Input: json.RawMessage(`{"n":1}`)}
	if action == w.effect {
		s.Guarantee = "exactly_once"
		s.Verify = json.RawMessage(`{"action":"` + action + `.verify"}`)
	}
	return s
}

// work leases the receiver's next task, which must have the given action.
func (w way) work(action string) api.Lease {
	w.t.Helper()
	l := w.receiver.Lease("clerk")
	if l.Action != action {
		w.t.Fatalf("the receiver got %s:%s with the key %s, want the action %s", l.Action, l.Target, l.IdempotencyKey, action)
	}
	return l
}

func (w way) complete(l api.Lease, result string) {
	w.t.Helper()
	w.receiver.Settle("clerk", l, api.Settlement{Verdict: api.VerdictComplete, Result: json.RawMessage(result)})
}

func (w way) expectResult(id, result string) api.Task {
	w.t.Helper()
	t := w.origin.AwaitState(id, "completed")
	if string(t.Result) != result {
		w.t.Fatalf("got the result %s, want %s", t.Result, result)
	}
	return t
}

func (w way) expectState(id, state string) api.Task {
	w.t.Helper()
	t := w.origin.Task(id)
	if t.State != state {
		w.t.Fatalf("the task is %s (%s), want %s", t.State, t.LastError, state)
	}
	return t
}

// awaitCopy waits until the receiver has a task with a key.
func (w way) awaitCopy(key string) (t api.Task) {
	w.t.Helper()
	w.receiver.Eventually("the copy of "+key, func() error {
		page, err := w.receiver.Admin.Tasks(w.t.Context(), api.TaskFilter{FleetID: w.receiverFleet, IdempotencyKey: key})
		if err != nil || len(page.Tasks) == 0 {
			return errors.Join(err, errors.New("it does not exist"))
		}
		t = page.Tasks[0]
		return nil
	})
	synctest.Wait() // the link has finished the step that created it
	return t
}

// expectDone waits until the receiver has no open task, so that nothing runs a second time and no carrier is left.
func (w way) expectDone() {
	w.t.Helper()
	w.receiver.Eventually("the receiver's tasks to end", func() error {
		page, err := w.receiver.Admin.Tasks(w.t.Context(), api.TaskFilter{States: strings.Fields("submitted awaiting_approval ready assigned running unknown")})
		if err == nil && len(page.Tasks) > 0 {
			t := page.Tasks[0]
			return fmt.Errorf("%s:%s is %s", t.Action, t.Target, t.State)
		}
		return err
	})
}

// commitsOf returns the number of log entries in a cluster.
func commitsOf(c *nodetest.Cluster) (sum uint64) {
	for _, s := range c.Nodes[0].Router().Store.Status() {
		sum += s.Commit
	}
	return sum
}
