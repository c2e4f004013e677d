//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// noticeOutage is long enough for both clusters to notice that a link is down.
const noticeOutage = 5 * time.Minute

// expectSite waits until the hub lists a site with a state and counts.
func (l *linked) expectSite(name, state string, waiting, held int) (site api.Site) {
	l.t.Helper()
	l.hub.Eventually("the entry of "+name, func() error {
		list, err := l.hub.Admin.Sites(l.t.Context())
		i := slices.IndexFunc(list.Sites, func(s api.Site) bool { return s.Name == name })
		if i < 0 || len(list.MissingShards) > 0 {
			return fmt.Errorf("got %+v, %v", list, err)
		}
		site = list.Sites[i]
		if site.State != state || site.Waiting != waiting || site.Held != held {
			return fmt.Errorf("it is %s with %d waiting and %d held, want %s with %d and %d", site.State, site.Waiting, site.Held, state, waiting, held)
		}
		return nil
	})
	return site
}

// stranded are the tasks of one direction during an outage.
type stranded struct{ held, cancelled, waiting string }

// hold submits a task and an effect, and waits until the link has copied them.
func (w way) hold() (s stranded) {
	s.held = w.origin.Submit(w.spec(w.plain, w.plain+"-held"))
	s.cancelled = w.origin.Submit(w.spec(w.effect, w.effect+"-cancelled"))
	w.awaitCopy(w.plain + "-held")
	w.awaitCopy(w.effect + "-cancelled")
	return s
}

// strand cancels the effect and submits another task, after the link has gone down.
func (w way) strand(s *stranded) {
	w.check(nodetest.Err(w.origin.Admin.Cancel(w.t.Context(), s.cancelled, "no longer needed")))
	s.waiting = w.origin.Submit(w.spec(w.plain, w.plain+"-waiting"))
}

func TestLinkListCountsWaitingAndHeldTasks(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 3, Shards: 3}, func(t *testing.T, l *linked) {
		down := l.down()
		tasks := down.hold()
		l.up().hold() // carriers and copies in the site's fleet
		if site := l.expectSite(shop, api.SiteOnline, 0, 2); site.LastContact == nil {
			t.Fatal("an online site has no last contact")
		}
		l.cut()
		cutAt := time.Now()
		l.hub.Advance(noticeOutage)
		down.strand(&tasks)
		l.hub.Submit(down.spec("dose.verify", "verifier"))
		l.hub.Submit(down.spec("paint", "not taken"))
		expectOffline := func(when string) {
			t.Helper()
			contact := l.expectSite(shop, api.SiteOffline, 2, 2).LastContact
			if contact == nil || contact.Sub(cutAt).Abs() > time.Minute {
				t.Fatalf("%s, the last contact is %v, want about %v", when, contact, cutAt)
			}
		}
		expectOffline("in the outage")
		l.hub.MoveLeaders(0, 1, 2)
		expectOffline("with new leaders")
		l.hub.RestartAll()
		expectOffline("after a restart")

		l.check(nodetest.Err(l.hub.Admin.ReplaceSite(t.Context(), shop)))
		l.expectSite(shop, api.SiteNew, 3, 2)
		l.check(nodetest.Err(l.hub.Admin.AddSite(t.Context(), api.NewSite{Name: "shop-8"})))
		l.hub.Submit(api.TaskSpec{FleetID: "shop-8", Action: "any", Target: "thing"})
		if site := l.expectSite("shop-8", api.SiteNew, 1, 0); site.LastContact != nil {
			t.Fatalf("a new site has the last contact %v", site.LastContact)
		}
		own, err := l.hub.ClientIn("shop-8", "manager", api.RoleViewer).Sites(t.Context())
		if err != nil || len(own.Sites) != 1 || own.Sites[0].Name != "shop-8" {
			t.Fatalf("a fleet's token got %+v, %v, want only its own site", own, err)
		}
	})
}

func TestLinkListNamesShardsWithoutLeader(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 3, Shards: 2}, func(t *testing.T, l *linked) {
		l.expectSite(shop, api.SiteOnline, 0, 0)
		survivor := l.hub.Nodes[0]
		admin := l.hub.ClientOf(survivor)
		l.check(nodetest.Err(admin.Sites(t.Context())))
		l.hub.Nodes[1].Kill()
		l.hub.Nodes[2].Kill()
		l.hub.Advance(10 * time.Second)
		list, err := admin.Sites(t.Context())
		if err != nil || len(list.Sites) != 1 || !slices.Contains(list.MissingShards, 1) {
			t.Fatalf("got %+v, %v, want the site and the missing shards", list, err)
		}
	})
}

func (l *linked) expectWhy(c *nodetest.Cluster, id, layer string, want ...string) string {
	l.t.Helper()
	w, err := c.Admin.Why(l.t.Context(), id)
	l.check(err)
	text := w.Summary + "\n" + strings.Join(w.Details, "\n")
	if layer != "" {
		want = append(want, "layer to check: "+layer)
	} else if strings.Contains(text, "layer to check") {
		l.t.Errorf("the explanation names a layer:\n%s", text)
	}
	l.expectText(text, want...)
	return text
}

func (l *linked) expectText(text string, want ...string) {
	l.t.Helper()
	for _, part := range want {
		if !strings.Contains(text, part) {
			l.t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

// warnings returns the doctor's problems, except that a single node has no replicas.
func (l *linked) warnings(c *client.Client) (lines []string) {
	l.t.Helper()
	d, err := c.Doctor(l.t.Context())
	l.check(err)
	for _, x := range d.Checks {
		if x.Hint != "" && x.Name != "placement" && x.Name != "tolerance" {
			lines = append(lines, fmt.Sprintf("L%d %s: %s → %s", x.Layer, x.Name, x.Detail, x.Hint))
		}
	}
	return lines
}

func (l *linked) expectOneWarning(c *client.Client, want ...string) {
	l.t.Helper()
	lines := l.warnings(c)
	if len(lines) != 1 {
		l.t.Fatalf("got %d warnings, want 1:\n%s", len(lines), strings.Join(lines, "\n"))
	}
	l.expectText(lines[0], want...)
}

// expectQuietStatus checks that neither the status nor the metrics blame agents for an outage of a link.
func (l *linked) expectQuietStatus(c *nodetest.Cluster) (metrics string) {
	l.t.Helper()
	status, err := c.Admin.Cluster(l.t.Context())
	l.check(err)
	for _, q := range status.Queue {
		if q.Queued > 0 && q.Workers == 0 || strings.HasPrefix(q.Capability, api.CarrierAction) {
			l.t.Errorf("the status has the queue %+v", q)
		}
	}
	if k := status.Agents[api.AgentUnresponsive]; k > 0 {
		l.t.Errorf("the status has %d unresponsive agents", k)
	}
	metrics = c.Nodes[0].Scrape()
	l.expectText(metrics, "quorate_l5_tasks_without_agent 0\n", "quorate_l5_oldest_waiting_seconds 0\n", `quorate_l3_agents{state="unresponsive"} 0`)
	return metrics
}

// keepClerks keeps the clerks in contact, without letting them take tasks.
func (l *linked) keepClerks() {
	for _, c := range []*nodetest.Cluster{l.hub, l.site} {
		c.Go(func(ctx context.Context) {
			for route.Sleep(ctx, 20*time.Second) {
				_, _ = c.Admin.Heartbeat(ctx, "clerk", api.Heartbeat{}) // a failure shows as an unresponsive agent
			}
		})
	}
}

// addSilentSite adds a site that connects once, and takes an effect and a task.
func (l *linked) addSilentSite(name string) (effect string) {
	l.t.Helper()
	ctx := l.t.Context()
	added, err := l.hub.Admin.AddSite(ctx, api.NewSite{Name: name, AutoApprove: []string{"dose:*"}})
	l.check(err)
	w := l.down()
	w.fleet = name
	effect = l.hub.Submit(w.spec("dose", "effect"))
	l.hub.Submit(w.spec("count", "task"))
	ref := api.LinkRef{Site: name, FleetID: name, Identity: &api.SiteIdentity{ClusterID: name}}
	device := l.hub.Nodes[0].ClientWith(added.Token)
	l.check(nodetest.Err(device.LinkConnect(ctx, api.LinkConnect{LinkRef: ref, Outbound: []string{"count:*", "dose:*"}})))
	var taken int
	l.hub.Eventually("the tasks of "+name, func() error {
		got, err := device.LinkLease(ctx, api.LinkLeaseRequest{LinkRef: ref, Max: 2})
		taken += len(got.Tasks)
		if taken < 2 {
			return fmt.Errorf("it has taken %d; error: %v", taken, err)
		}
		return nil
	})
	return effect
}

func TestLinkOutagesAreOneWarning(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	const sites = 100
	runLinked(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, l *linked) {
		l.keepClerks()
		l.check(l.stop())
		l.check(l.hub.Admin.RemoveSite(t.Context(), shop))
		var effects []string
		for i := range sites {
			effects = append(effects, l.addSilentSite(fmt.Sprintf("shop-%03d", i)))
		}
		l.hub.Advance(noticeOutage)
		for i, effect := range effects {
			l.check(nodetest.Err(l.hub.Admin.Cancel(t.Context(), effect, "no longer needed")))
			l.hub.Submit(api.TaskSpec{FleetID: fmt.Sprintf("shop-%03d", i), Action: "count", Target: "it"})
		}
		l.hub.Advance(40 * time.Minute)

		l.expectOneWarning(l.hub.Admin, "L2 sites", "100 of 100 sites are offline", "shop-000", "and 95 more", "longest absence 4",
			"100 waiting and 200 held tasks", "quorate site list --offline")
		metrics := l.expectQuietStatus(l.hub)
		const labels = `{fleet="shop-042",site="shop-042"} `
		l.expectText(metrics, "quorate_l2_site_online"+labels+"0\n", "quorate_l2_site_waiting_tasks"+labels+"1\n", "quorate_l2_site_held_tasks"+labels+"2\n",
			"quorate_l2_site_last_contact_timestamp_seconds"+labels, "quorate_l2_site_longest_absence_seconds 2")

		token := l.hub.Token(api.NewToken{Name: "manager", Roles: []string{api.RoleViewer}, FleetID: "shop-042"})
		l.expectOneWarning(l.hub.Nodes[0].ClientWith(token), "site shop-042 is offline", "1 waiting and 2 held tasks")
		scrape := httptest.NewRecorder() // the API refuses a fleet's token, but an embedding program can pass such a caller
		l.hub.Nodes[0].Metrics().ServeHTTP(scrape, httptest.NewRequestWithContext(api.WithCaller(t.Context(), api.Caller{Fleet: "shop-042"}), "GET", "/metrics", nil))
		if own := scrape.Body.String(); !strings.Contains(own, "quorate_l2_site_online"+labels) || strings.Contains(own, "shop-041") {
			t.Error("a fleet's token must get the metrics of its own site, and of no other")
		}

		l.hub.Submit(api.TaskSpec{FleetID: "shop-042", Action: "paint", Target: "it"})
		l.expectText(strings.Join(l.warnings(l.hub.Admin), "\n"), "no healthy agent can do paint:it")
	})
}

func TestLinkOutageIsOneWarningAtTheSite(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		l.keepClerks()
		up := l.up()
		tasks := up.hold()
		l.hub.Submit(l.down().spec("count", "down"))
		copied := l.down().work("count")
		l.cut()
		l.down().complete(copied, "1") // its carrier waits for the link
		l.site.Advance(noticeOutage)
		up.strand(&tasks)
		l.site.Advance(40 * time.Minute)
		l.expectOneWarning(l.site.Admin, "L2 link", "the link to the hub has been down since 20", "1 waiting and 2 held uploads")
		l.expectQuietStatus(l.site)
		l.reconnect()
		l.site.Advance(noticeOutage)
		if lines := l.warnings(l.site.Admin); len(lines) > 0 {
			t.Errorf("after the outage, the doctor warns: %q", lines)
		}
	})
}

func TestLinkExplainsItsTasks(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		link, absent := "site shop-7", "offline since 20"
		if w.origin == w.site {
			link, absent = "the link to the hub", "down since 20"
		}
		tasks := w.hold()
		w.expectWhy(w.origin, tasks.held, "", "has been held since 20", "by "+link, "is online")
		w.hub.Advance(time.Second) // the carrier is suspended
		carrier := w.awaitCopy(fmt.Sprintf("link/%s/%d", tasks.held, w.origin.Task(tasks.held).Epoch))
		w.expectWhy(w.receiver, carrier.TaskID, "", "is a carrier", tasks.held, w.awaitCopy(w.plain+"-held").TaskID)

		w.cut()
		w.hub.Advance(noticeOutage)
		w.strand(&tasks)
		w.expectWhy(w.origin, tasks.waiting, "L2", "waits for "+link, absent)
		w.expectWhy(w.origin, tasks.held, "L2", "has been held since 20", "by "+link, absent)
		text := w.expectWhy(w.origin, tasks.cancelled, "L2", "was cancelled", "waits for the report of "+link, absent)
		if strings.Contains(text, "task resolve") || strings.Contains(text, "reliable") {
			t.Errorf("the explanation advises a resolution:\n%s", text)
		}
	})
}

func TestLinkExplainsWhyItTakesNoTask(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		down := l.down()
		l.expectWhy(l.hub, l.hub.Submit(down.spec("paint", "")), "L3", "site shop-7 does not take paint:it", "count:*, dose:*")
		l.check(nodetest.Err(l.hub.Admin.AddSite(t.Context(), api.NewSite{Name: "shop-8"})))
		l.expectWhy(l.hub, l.hub.Submit(api.TaskSpec{FleetID: "shop-8", Action: "count", Target: "it"}), "L2", "waits for site shop-8, which has never connected")
		l.expectText(strings.Join(l.warnings(l.hub.Admin), "\n"), "never connected: shop-8, with 1 waiting")

		l.hub.Nodes[0].MustSubmitMany(api.MaxLinkHeld, down.spec("count", ""))
		l.expectSite(shop, api.SiteOnline, 0, api.MaxLinkHeld)
		l.expectWhy(l.hub, l.hub.Submit(down.spec("count", "")), "L5", "holds its limit of 1000 tasks")
	})
}

func TestLinkExplainsAFullReceiverAndAStalledCopy(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		up := l.up()
		fleet, err := l.hub.Admin.Fleet(t.Context(), shop)
		l.check(err)
		fleet.AutoApprove = nil
		l.check(nodetest.Err(l.hub.Admin.PutFleet(t.Context(), fleet)))
		unapproved := l.site.Submit(up.spec("pay", "unapproved"))
		l.site.Advance(noticeOutage)
		l.expectWhy(l.site, unapproved, "L7", "awaits approval at the hub")

		fleet, err = l.hub.Admin.Fleet(t.Context(), shop)
		l.check(err)
		fleet.Quota = api.FleetQuota{MaxWaitingTasks: 1}
		l.check(nodetest.Err(l.hub.Admin.PutFleet(t.Context(), fleet)))
		var last string
		for range 5 {
			last = l.site.Submit(up.spec("store", ""))
			l.site.Advance(2 * time.Minute)
		}
		l.expectWhy(l.site, last, "L5", "waits for the link to the hub", "the hub is probably full")
	})
}
