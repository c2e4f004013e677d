//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/link"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// expectRefused runs a link that a cluster must refuse.
func (l *linked) expectRefused(code string, cfg link.Config) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), time.Minute)
	defer cancel()
	l.hub.ExpectCode(code, link.Run(ctx, cfg))
}

func (l *linked) replace() {
	l.t.Helper()
	replaced, err := l.hub.Admin.ReplaceSite(l.t.Context(), shop)
	l.check(err)
	l.file.Token = replaced.Token
}

func TestSecondDeviceIsRefusedUntilTheSiteIsReplaced(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.down()
		happened, notYet := w.origin.Submit(w.spec(w.effect, "happened")), w.origin.Submit(w.spec(w.effect, "not-yet"))
		plain := w.origin.Submit(w.spec(w.plain, "plain"))
		for _, key := range []string{"happened", "not-yet", "plain"} {
			w.awaitCopy(key)
		}
		second := l.newSite()
		l.expectRefused("site_in_use", l.config(second))

		l.replace()
		l.hub.Advance(time.Second)
		l.hub.ExpectCode("token_refused", l.stop())
		l.site = second
		l.start()
		w = l.down()
		var ran []string
		for range 4 {
			switch got := w.receiver.Lease("clerk"); got.Action {
			case "dose.verify":
				w.complete(got, map[bool]string{true: "true", false: "false"}[strings.Contains(string(got.Context), `"happened"`)])
			default:
				ran = append(ran, got.IdempotencyKey)
				w.complete(got, `1`)
			}
		}
		for _, id := range []string{happened, notYet, plain} {
			w.origin.AwaitState(id, "completed")
		}
		if got := strings.Join(ran, " "); got != "plain not-yet" && got != "not-yet plain" {
			t.Errorf("the new device ran %s", got)
		}
		w.expectDone()
	})
}

func TestCopyOfTheDataDirectoryIsRefused(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		device := l.site.Nodes[0]
		l.check(l.stop())
		device.Stop()
		image := vfs.NewMem()
		l.check(nodetest.Err(vfs.Clone(device.FS, image, nodetest.DataDir, nodetest.DataDir)))
		device.Restart()
		l.start()
		l.check(l.stop())

		device.Stop()
		device.FS = image
		device.Restart()
		for range 2 {
			l.expectRefused("site_in_use", l.config(l.site))
		}
	})
}

func TestFreshCopyOfARunningSiteIsRefused(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		clone := l.newSite()
		original, device := l.site.Nodes[0], clone.Nodes[0]
		original.Stop()
		device.Stop()
		device.FS = vfs.NewMem()
		l.check(nodetest.Err(vfs.Clone(original.FS, device.FS, nodetest.DataDir, nodetest.DataDir)))
		original.Restart()
		device.Restart()
		l.hub.Advance(30 * time.Second)
		l.expectRefused("site_in_use", l.config(clone))

		w := l.down()
		id := w.origin.Submit(w.spec(w.plain, "k"))
		w.complete(w.work(w.plain), `1`)
		w.expectResult(id, `1`)
	})
}

func TestOrdinaryTokenCannotActAsALink(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		connect := api.LinkConnect{LinkRef: api.LinkRef{Site: "own"}, Outbound: []string{"*:*"}}
		agent, _ := l.hub.Nodes[0].ClientAs(api.NewToken{Name: "worker", Roles: []string{api.RoleAgent}})
		l.hub.ExpectCode("role_missing", nodetest.Err(agent.LinkConnect(t.Context(), connect)))
		named, _ := l.hub.Nodes[0].ClientAs(api.NewToken{Name: "link", Roles: []string{api.RoleAgent}, Agents: []string{"link.own"}})
		l.hub.ExpectCode("", nodetest.Err(named.LinkConnect(t.Context(), connect)))
		l.hub.ExpectCode("role_missing", nodetest.Err(agent.LinkLease(t.Context(), api.LinkLeaseRequest{LinkRef: connect.LinkRef, Max: 1})))
	})
}

func TestNewerLinkReplacesTheOlder(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		older := l.stop
		l.start()
		w := l.down()
		id := w.origin.Submit(w.spec(w.effect, "e"))
		w.complete(w.work(w.effect), `1`)
		w.expectResult(id, `1`)
		l.hub.Advance(time.Minute)
		l.hub.ExpectCode("site_in_use", older())
		w.expectDone()
	})
}

func TestRestoredSiteVerifiesWhatItHasLost(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.down()
		inBackup := w.origin.Submit(w.spec(w.effect, "in-backup"))
		w.awaitCopy("in-backup")
		backup := l.site.Backup()
		l.check(l.stop())
		l.start() // the backup has an older generation now
		later := w.origin.Submit(w.spec(w.effect, "later"))
		leases := []api.Lease{w.work(w.effect), w.work(w.effect)}
		l.check(l.stop()) // a cut connection would deliver the reports once it is restored
		for _, got := range leases {
			w.complete(got, `1`)
		}
		l.site.Restore(node.RestoreConfig{Backup: backup})
		l.start()
		for range 2 {
			w.complete(w.work("dose.verify"), `{"happened":true,"result":1}`)
		}
		w.expectResult(inBackup, `1`)
		w.expectResult(later, `1`)
		w.expectDone()
	})
}

func TestSiteCanBeRestoredTwiceButNotBesideItself(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		backup := l.site.Backup()
		drill := l.newSite()
		drill.Restore(node.RestoreConfig{Backup: backup})
		for range 10 { // a service manager restarts the drill's link
			l.expectRefused("site_in_use", l.config(drill))
		}
		for i := range 2 {
			l.site.Restore(node.RestoreConfig{Backup: backup})
			w := l.down()
			id := w.origin.Submit(w.spec(w.plain, fmt.Sprint("k", i)))
			w.complete(w.work(w.plain), `1`)
			w.expectResult(id, `1`)
		}
	})
}

// A second link on the device dies after it has raised the generation at the site, but not at the hub.
func TestLinkOutlastsAnAbandonedContest(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		cfg := l.config(l.site)
		atSite := api.LinkConnect{LinkRef: api.LinkRef{Site: shop}, Outbound: cfg.Send, Inbound: cfg.Take}
		before, err := cfg.Site.LinkConnect(t.Context(), atSite)
		l.check(err)
		atSite.Advance = true
		l.check(nodetest.Err(cfg.Site.LinkConnect(t.Context(), atSite)))
		atHub := api.LinkConnect{LinkRef: api.LinkRef{Site: shop, Identity: &before.Identity}, Outbound: cfg.Take, Inbound: cfg.Send, Contest: true}
		l.check(nodetest.Err(l.hub.Nodes[0].ClientWith(l.file.Token).LinkConnect(t.Context(), atHub)))
		l.hub.Advance(30 * time.Second)
		w := l.down()
		id := w.origin.Submit(w.spec(w.plain, "k"))
		w.complete(w.work(w.plain), `1`)
		w.expectResult(id, `1`)
	})
}

func TestRestoredOriginRepeatsNothing(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		s := w.spec(w.effect, "held")
		s.Verify = json.RawMessage(`{"person":"*"}`)
		held, plain := w.origin.Submit(s), w.origin.Submit(w.spec(w.plain, "plain"))
		w.awaitCopy("held")
		w.awaitCopy("plain")
		w.check(w.stop())
		waiting := w.origin.Submit(w.spec(w.effect, "waiting"))
		cfg := node.RestoreConfig{Backup: w.origin.Backup(), ClusterKey: w.origin.Key()}
		w.start()
		w.awaitCopy("waiting")
		w.origin.Restore(cfg)
		w.hub.Advance(2 * time.Minute)

		for range 3 {
			got := w.receiver.Lease("clerk")
			if strings.HasSuffix(got.Action, ".verify") {
				t.Fatalf("the verifier overtook the effect: %s", got.Context)
			}
			w.complete(got, `1`)
		}
		w.complete(w.work(w.effect+".verify"), `{"happened":true,"result":1}`)
		for _, id := range []string{held, plain, waiting} {
			w.expectResult(id, `1`)
		}
		w.expectDone()
	})
}

func TestLinkSurvivesTheHubsLeaders(t *testing.T) {
	runLinked(t, nodetest.Options{Shards: 2}, func(t *testing.T, l *linked) {
		ways := []way{l.down(), l.up()}
		for _, w := range ways {
			for i := range 40 {
				s := w.spec(w.plain, fmt.Sprint(w.plain, i))
				s.RetryPolicy = &api.RetryPolicy{MaxRetries: new(0)}
				w.origin.Submit(s)
			}
		}
		for _, n := range l.hub.Nodes {
			n.Kill()
			l.hub.Advance(30 * time.Second)
			n.Restart()
			l.hub.AwaitReady()
		}
		for _, w := range ways {
			w.drain(40)
			w.awaitCount(40, "completed")
		}
	})
}

func TestRemovedSiteGivesUpItsTasks(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		down, up := l.down(), l.up()
		plain, effect := l.hub.Submit(down.spec(down.plain, "k")), l.hub.Submit(down.spec(down.effect, "e"))
		l.site.Submit(up.spec(up.plain, "sale"))
		down.awaitCopy("k")
		down.awaitCopy("e")
		upload := up.awaitCopy("sale")
		cancelled := l.hub.Submit(down.spec(down.effect, "cancelled"))
		down.awaitCopy("cancelled")
		l.cut()
		l.check(nodetest.Err(l.hub.Admin.Cancel(t.Context(), cancelled, "")))
		l.check(l.hub.Admin.RemoveSite(t.Context(), shop))
		l.hub.AwaitState(plain, "ready")
		for _, id := range []string{effect, cancelled} {
			if task := l.hub.AwaitState(id, "unknown"); task.AwaitsLink || task.VerifyTaskID == "" {
				t.Errorf("the effect waits for a link that is gone: %+v", task)
			}
		}
		l.reconnect()
		l.hub.Advance(2 * time.Minute)
		up.complete(up.work(up.plain), `1`)
		l.hub.AwaitState(upload.TaskID, "completed")
		l.hub.ExpectCode("token_refused", l.stop())
		l.hub.ExpectCode("site_not_found", l.hub.Admin.RemoveSite(t.Context(), shop))
		l.hub.ExpectCode("", nodetest.Err(l.hub.Admin.AddSite(t.Context(), api.NewSite{Name: shop})))
	})
}

func TestRemovedSiteLeavesNoCarrierOfAFinishedUpload(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		up := l.up()
		l.site.Submit(up.spec(up.plain, "sale"))
		lease := up.work(up.plain)
		l.hub.Advance(time.Second)
		l.check(l.stop())
		up.complete(lease, `1`)
		l.hub.Advance(5 * time.Second)
		l.check(l.hub.Admin.RemoveSite(t.Context(), shop))
		up.expectDone()
		l.hub.AwaitState(lease.TaskID, "completed")
	})
}

func TestBadSitesAndLinksAreRefused(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		ctx := t.Context()
		l.check(nodetest.Err(l.hub.Admin.PutFleet(ctx, api.Fleet{FleetID: "open"})))
		for name, code := range map[string]string{shop: "site_exists", "": "invalid_site", "a/b": "invalid_site", "default": "invalid_site", "open": "invalid_site", strings.Repeat("x", 65): "invalid_site"} {
			l.hub.ExpectCode(code, nodetest.Err(l.hub.Admin.AddSite(ctx, api.NewSite{Name: name})))
		}
		l.hub.ExpectCode("site_not_found", nodetest.Err(l.hub.Admin.ReplaceSite(ctx, "open")))
		for range 2 {
			l.check(nodetest.Err(l.hub.Admin.AddSite(ctx, api.NewSite{Name: "shop-8", RequestID: "r1"})))
		}
		if tokens, err := l.hub.Admin.Tokens(ctx); err != nil || len(tokens.Tokens) != 3 {
			t.Errorf("want tokens for the administrator and two sites: %+v, %v", tokens, err)
		}

		for _, take := range [][]string{{"store:sale"}, {"*:*"}, {"pay.verify:card"}, {"count"}, {"count:a*"}, make([]string, api.MaxLinkCapabilities+1)} {
			cfg := l.config(l.site)
			cfg.Take = take
			l.expectRefused("invalid_site", cfg)
		}
		l.expectRefused("invalid_site", l.config(l.hub))
		cfg := l.config(l.newSite())
		cfg.File.Token = l.hub.Token(api.NewToken{Name: "other", Roles: []string{api.RoleAgent}, FleetID: shop})
		l.expectRefused("site_in_use", cfg)
		cfg.File = l.file
		cfg.File.Site = "shop-8"
		l.expectRefused("fleet_not_yours", cfg)
	})
}
