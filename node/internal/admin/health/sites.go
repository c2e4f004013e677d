package health

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/sites"
)

const (
	// CheckSites is the name of a hub's check of its sites. It is absent if the caller sees no site.
	CheckSites = "sites"
	// checkLink is the name of a site's check of its link.
	checkLink = "link"

	maxSitesNamed = 5

	// oldLinkFileRotations leaves time to act: Go's verifier, which links of 0.3.0 use, gives up after 49.
	oldLinkFileRotations = 24
)

// isAbsent reports whether a link, which may be nil, is offline or has never connected.
func isAbsent(l *sites.Link) bool { return l != nil && l.State != api.SiteOnline }

func (n *Health) hasAbsentLink() bool {
	return slices.ContainsFunc(n.sites.LocalLinks(), func(l sites.Link) bool { return isAbsent(&l) })
}

// absence returns how long a link has been offline, or 0.
func (n *Health) absence(l *sites.Link) time.Duration {
	if l.OfflineSince.IsZero() {
		return 0
	}
	return max(spec.TimeOf(n.LedgerMillis()).Sub(l.OfflineSince), 0)
}

// delayForLinks recounts a shard's queued tasks as delayed if only an absent link can take them.
func (n *Health) delayForLinks(r replica, caller *api.Caller, counts map[string]*lease.TableCounts) {
	if !n.hasAbsentLink() {
		return
	}
	for q, tasks := range n.surveyLive(r).forLinks {
		c := counts[q.capability]
		if c == nil || !caller.Sees(q.fleet) {
			continue
		}
		tasks = min(tasks, c.Offered) // the two counts are from different moments
		c.Offered -= tasks
		c.Queued -= tasks
		c.Delayed += tasks
		if c.Offered == 0 {
			c.Oldest = 0
		}
	}
}

// checkLinks adds one result for all sites that the caller may see, and one for this cluster's own link to a hub.
func (n *Health) checkLinks(ctx context.Context, add route.AddCheck) {
	if n.sites.Index().Empty() {
		return
	}
	caller := api.CallerOf(ctx)
	links, _ := n.sites.Links(ctx) // another check reports missing shards
	var ofHub []sites.Link
	for _, l := range links {
		switch {
		case !caller.Sees(l.Fleet):
		case !l.AtSite:
			ofHub = append(ofHub, l)
		case isAbsent(&l):
			add.In(l.Fleet)(route.LayerCommunication, checkLink, route.CheckWarn, "check that the link runs and can reach the hub; its log has the error. Uploads continue when it reconnects",
				"%s %s; %d waiting and %d held uploads", linkName(&l), linkState(&l), l.Waiting, l.Held)
		default:
			add.In(l.Fleet)(route.LayerCommunication, checkLink, route.CheckOK, "", "%s is online; %d waiting and %d held uploads", linkName(&l), l.Waiting, l.Held)
		}
	}
	if len(ofHub) > 0 {
		n.checkSites(ofHub, add.In(caller.Fleet))
		checkLinkFiles(ofHub, add.In(caller.Fleet))
	}
}

// checkLinkFiles warns about link files that have seen many rotations of the cluster key.
func checkLinkFiles(all []sites.Link, add route.AddCheck) {
	var old siteGroup
	for i := range all {
		if all[i].KeyRotations >= oldLinkFileRotations {
			old.add(&all[i])
		}
	}
	if len(old.names) > 0 {
		add(route.LayerCommunication, "link files", route.CheckWarn, "write new files with quorate site rotate SITE, and start each link with its new file",
			"the link files of %s have seen %d or more cluster key rotations; each lengthens the TLS handshake, which eventually fails", old.firstNames(), oldLinkFileRotations)
	}
}

// siteGroup sums up the sites that have one state.
type siteGroup struct {
	names         []string
	waiting, held int
}

func (g *siteGroup) add(l *sites.Link) {
	g.names = append(g.names, l.Name)
	g.waiting += l.Waiting
	g.held += l.Held
}

func (g *siteGroup) firstNames() string {
	if more := len(g.names) - maxSitesNamed; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(g.names[:maxSitesNamed], ", "), more)
	}
	return strings.Join(g.names, ", ")
}

func (g *siteGroup) tasks() string {
	return fmt.Sprintf("%d waiting and %d held tasks", g.waiting, g.held)
}

// checkSites warns if a site is offline, or if tasks wait for one that has never connected.
func (n *Health) checkSites(all []sites.Link, add route.AddCheck) {
	slices.SortStableFunc(all, func(a, b sites.Link) int { return a.OfflineSince.Compare(b.OfflineSince) })
	var offline, unconnected siteGroup
	var longest time.Duration
	for i := range all {
		switch l := &all[i]; l.State {
		case api.SiteOffline:
			offline.add(l)
			longest = max(longest, n.absence(l))
		case api.SiteNew:
			unconnected.add(l)
		}
	}
	status, hint := route.CheckOK, ""
	detail := fmt.Sprintf("%d of %d sites online", len(all)-len(unconnected.names), len(all))
	if len(offline.names) > 0 {
		status, hint = route.CheckWarn, "their tasks continue when they reconnect; see them with quorate site list --offline"
		detail = fmt.Sprintf("%d of %d sites are offline: %s", len(offline.names), len(all), offline.firstNames())
		if len(offline.names) == 1 {
			detail = "site " + offline.names[0] + " is offline"
		}
		detail += fmt.Sprintf("; longest absence %s; %s", longDuration(longest), offline.tasks())
	} else if unconnected.waiting+unconnected.held > 0 {
		status, hint = route.CheckWarn, "start the link at each site, with its link file"
	}
	if len(unconnected.names) > 0 {
		detail += fmt.Sprintf("; never connected: %s, with %s", unconnected.firstNames(), unconnected.tasks())
	}
	add(route.LayerCommunication, CheckSites, status, hint, "%s", detail)
}

// linkName returns what a message calls the other end of a link.
func linkName(l *sites.Link) string {
	if l.AtSite {
		return "the link to the hub"
	}
	return "site " + l.Name
}

// linkState completes a sentence that starts with linkName.
func linkState(l *sites.Link) string {
	absent := "offline"
	if l.AtSite {
		absent = "down"
	}
	switch {
	case l.State == api.SiteOnline:
		return "is online"
	case l.State == api.SiteNew && l.LastContact != nil && !l.AtSite:
		return "has never connected with its new link file"
	case l.State == api.SiteNew:
		return "has never connected"
	case l.OfflineSince.IsZero():
		return "is " + absent
	case l.LastContact == nil:
		return fmt.Sprintf("has been %s since %s or earlier", absent, l.OfflineSince.Format(time.RFC3339))
	}
	return fmt.Sprintf("has been %s since %s", absent, l.OfflineSince.Format(time.RFC3339))
}

// Metrics of links. A site exports them for its own link.
var (
	descSiteOnline  = prometheus.NewDesc("quorate_l2_site_online", "1 if the link of a site is online. Only the control shard's leader reports it.", []string{"fleet", "site"}, nil)
	descSiteContact = prometheus.NewDesc("quorate_l2_site_last_contact_timestamp_seconds", "Unix time of the last contact with a site's link; absent if unknown. Only the control shard's leader reports it.", []string{"fleet", "site"}, nil)
	descSiteAbsence = prometheus.NewDesc("quorate_l2_site_longest_absence_seconds", "Longest time for which a site's link has now been offline; 0 if none is. Only the control shard's leader reports it.", nil, nil)
	descSiteWaiting = prometheus.NewDesc("quorate_l2_site_waiting_tasks", "Ready tasks that a site's link has not taken yet, in the shards that this node leads.", []string{"fleet", "site"}, nil)
	descSiteHeld    = prometheus.NewDesc("quorate_l2_site_held_tasks", "Tasks that a site's link has taken and not reported on, in the shards that this node leads.", []string{"fleet", "site"}, nil)
)

// links reports the metrics of links.
func (g gauges) links(gauge gaugeFunc) {
	links := g.n.sites.LocalLinks()
	if id, _ := g.n.Leaders.Of(spec.ControlShard); id == g.n.ID.RaftID {
		g.linkStates(gauge, links)
	}
	if len(links) == 0 {
		return
	}
	var shards []map[string]sites.Counts
	for shard := range g.n.LedHere() {
		if counts, err := g.n.sites.CountsHere(g.n.Ctx, shard); err == nil {
			shards = append(shards, counts)
		}
	}
	for _, l := range links {
		for _, counts := range shards {
			l.Waiting += counts[l.Name].Waiting
			l.Held += counts[l.Name].Held
		}
		gauge(descSiteWaiting, float64(l.Waiting), l.Fleet, l.Name)
		gauge(descSiteHeld, float64(l.Held), l.Fleet, l.Name)
	}
}

func (g gauges) linkStates(gauge gaugeFunc, links []sites.Link) {
	var longest time.Duration
	for _, l := range links {
		online := 1.0
		if isAbsent(&l) {
			online = 0
		}
		gauge(descSiteOnline, online, l.Fleet, l.Name)
		if l.LastContact != nil {
			gauge(descSiteContact, float64(l.LastContact.Unix()), l.Fleet, l.Name)
		}
		longest = max(longest, g.n.absence(&l))
	}
	gauge(descSiteAbsence, longest.Seconds())
}
