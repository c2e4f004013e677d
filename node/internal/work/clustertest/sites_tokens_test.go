//go:build integration

package clustertest_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/link"
	"github.com/quorate/quorate/node/internal/cluster/pki"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// expectCrossing runs a task at the site.
func (l *linked) expectCrossing(key string) {
	l.t.Helper()
	w := l.down()
	id := w.origin.Submit(w.spec(w.plain, key))
	w.complete(w.work(w.plain), `1`)
	w.expectResult(id, `1`)
}

func (l *linked) rotateToken() string {
	l.t.Helper()
	next, err := l.hub.Admin.CreateSiteToken(l.t.Context(), shop, api.NewSiteToken{KeepOld: true})
	l.check(err)
	return next.Token
}

func (l *linked) restartWithToken(token string) {
	l.t.Helper()
	l.check(l.stop())
	l.file.Token = token
	l.start()
}

func (l *linked) expectRevoked(tokens ...string) {
	l.t.Helper()
	for _, token := range tokens {
		cfg := l.config(l.site)
		cfg.File.Token = token
		l.expectRefused("token_refused", cfg)
	}
}

func TestLinkFileOutlastsKeyRotations(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1, Shards: 1}, func(t *testing.T, l *linked) {
		ring, err := pki.ReadRing(l.hub.Key())
		l.check(err)
		ca, err := ring.PEM()
		l.check(err)
		warns := func() bool {
			report, err := l.hub.Admin.Doctor(t.Context())
			l.check(err)
			return slices.ContainsFunc(report.Checks, func(c api.DoctorCheck) bool { return c.Name == "link files" })
		}
		for range 24 {
			l.hub.RotateKey()
		}
		l.hub.Restore(node.RestoreConfig{Backup: l.hub.Backup(), ClusterKey: l.hub.Key()})
		l.restartWithToken(l.file.Token)
		l.expectCrossing("by fingerprint")
		if !warns() {
			t.Error("doctor does not warn about the old link file")
		}
		l.file.Authority, l.file.CA = "", string(ca)
		l.restartWithToken(l.rotateToken())
		l.expectCrossing("by certificate")
		if warns() {
			t.Error("doctor still warns after the site's rotation")
		}
	})
}

func TestLinkTokenWorksUntilANewerOneConnects(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 3, Shards: 4}, func(t *testing.T, l *linked) {
		first := l.file.Token
		lost, delivered, onItsWay := l.rotateToken(), l.rotateToken(), l.rotateToken()
		l.restartWithToken(first)
		w := l.down()
		id := w.origin.Submit(w.spec(w.effect, "install"))
		running := w.work(w.effect)
		l.restartWithToken(delivered)
		w.complete(running, `1`)
		w.expectResult(id, `1`)
		w.expectDone()
		l.expectRevoked(first, lost)

		l.site = l.newSite()
		l.restartWithToken(onItsWay)
		l.expectCrossing("new device")
		pending := l.rotateToken()
		l.replace()
		l.expectRevoked(delivered, onItsWay, pending)
		pending = l.rotateToken()
		l.check(l.hub.Admin.RemoveSite(t.Context(), shop))
		l.expectRevoked(l.file.Token, pending)
	})
}

func TestLinkFileIsReusedAfterARestore(t *testing.T) {
	for _, forgotten := range []string{"site", "token"} {
		t.Run(forgotten, func(t *testing.T) {
			runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
				l.check(l.stop())
				first := l.file.Token
				if forgotten == "site" {
					l.check(l.hub.Admin.RemoveSite(t.Context(), shop))
				}
				backup := node.RestoreConfig{Backup: l.hub.Backup(), ClusterKey: l.hub.Key()}
				if forgotten == "site" {
					l.check(nodetest.Err(l.hub.Admin.AddSite(t.Context(), api.NewSite{Name: shop})))
				}
				l.replace()
				l.site = l.newSite()
				l.start()
				w := l.up()
				id := w.origin.Submit(w.spec(w.plain, "sale"))
				w.work(w.plain)
				l.check(l.stop())
				l.hub.Restore(backup)
				l.expectRevoked(l.file.Token)
				for range 2 {
					l.check(nodetest.Err(l.hub.Admin.AddSite(t.Context(), api.NewSite{Name: shop, Token: l.file.Token})))
				}
				l.start()
				w.complete(w.work(w.plain), `1`)
				w.expectResult(id, `1`)
				l.expectRevoked(first)
			})
		})
	}
}

func TestLinkTokenLimits(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		ctx, admin := t.Context(), l.hub.Admin
		for _, token := range []string{"qrt_truncated", l.file.Token} {
			l.hub.ExpectCode("invalid_token", nodetest.Err(admin.AddSite(ctx, api.NewSite{Name: "other", Token: token})))
		}
		l.hub.ExpectCode("resource_not_found", nodetest.Err(admin.Fleet(ctx, "other")))
		for _, e := range []api.HubEndpoint{
			{Trust: api.TrustSystem},
			{Trust: "any", Addresses: []string{"https://hub"}},
			{Trust: api.TrustSystem, Addresses: slices.Repeat([]string{"https://hub"}, 33)},
			{Trust: api.TrustSystem, Addresses: []string{"https://" + strings.Repeat("h", 505)}},
		} {
			l.hub.ExpectCode("invalid_site", nodetest.Err(admin.CreateSiteToken(ctx, shop, api.NewSiteToken{Endpoint: &e})))
		}
		for range 8 {
			l.rotateToken()
		}
		l.hub.ExpectCode("invalid_site", nodetest.Err(admin.CreateSiteToken(ctx, shop, api.NewSiteToken{KeepOld: true})))
		l.check(admin.RevokeToken(ctx, l.expectSite(shop, api.SiteOnline, 0, 0).PendingTokenIDs[0]))
		l.rotateToken()
		l.expectCrossing("still online")
	})
}

func TestLinkReportsItsStatusAndVersion(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		if got := l.expectSite(shop, api.SiteOnline, 0, 0).Version; got != node.Version() {
			t.Errorf("the hub lists the version %q, want %q", got, node.Version())
		}
		expect := func(when, want string) {
			t.Helper()
			l.site.Advance(2 * time.Second)
			list, err := l.site.Admin.Sites(t.Context())
			if err != nil || len(list.Links) != 1 || list.Links[0].State != want {
				t.Fatalf("%s, the site lists %+v, %v; want a link that is %s", when, list.Links, err, want)
			}
		}
		l.check(l.stop())
		expect("after a stop", api.SiteOffline)
		changes := make(chan bool, 100)
		cfg := l.config(l.site)
		cfg.OnStatus = func(online bool) { changes <- online }
		l.site.Go(func(ctx context.Context) { _ = link.Run(ctx, cfg) }) // a refusal shows as a missing change
		await := func(want bool) {
			t.Helper()
			select {
			case got := <-changes:
				if got != want {
					t.Fatalf("OnStatus got %v, want %v", got, want)
				}
			case <-time.After(noticeOutage):
				t.Fatalf("OnStatus did not get %v", want)
			}
		}
		await(true)
		l.check(l.site.Admin.LinkStatus(t.Context(), api.LinkStatus{LinkRef: api.LinkRef{Site: shop}, Generation: 1}))
		expect("after an older link's report", api.SiteOnline)
		l.cut()
		await(false)
		expect("in an outage", api.SiteOffline)
		l.reconnect()
		await(true)
		expect("after the outage", api.SiteOnline)
	})
}
