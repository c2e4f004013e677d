package link

// The hub accepts one device as a site, and one link on it. It tells them apart by the site's cluster ID, and by a
// generation that the site raises whenever a link starts; node/internal/work/sites/connect.go has the rules.

import (
	"context"
	"errors"
	"time"

	"github.com/quorate/quorate/node/api"
)

// contestWait is how long a new link lets a running one raise the generation.
const contestWait = api.LinkWatchInterval + 3*time.Second

// errContested ends a session because another link has started with the same generation.
var errContested = errors.New("another link has connected")

// connect registers the link with both clusters. After its first success, it presents the same generation, so that a
// newer link replaces this one.
func (l *link) connect(ctx context.Context) error {
	site, err := l.connectSite(ctx, false)
	if err != nil {
		return err
	}
	own := l.identity
	if own == nil || !continues(site, own) {
		return l.start(ctx, site)
	}
	contested, err := l.connectHub(ctx, own, false)
	if err == nil && contested && site.Generation != own.Generation { // a newer link on this device is starting, or has died
		pause(ctx, 2*contestWait)
		contested, err = l.connectHub(ctx, own, false)
	}
	if err != nil || !contested {
		return err
	}
	return l.advance(ctx)
}

// start raises the generation, but only once the hub has accepted the old one.
func (l *link) start(ctx context.Context, site *api.SiteIdentity) error {
	contested, err := l.connectHub(ctx, site, true)
	if err == nil && contested {
		pause(ctx, contestWait)
		if site, err = l.connectSite(ctx, false); err == nil {
			_, err = l.connectHub(ctx, site, false)
		}
	}
	if err != nil {
		return err
	}
	return l.advance(ctx)
}

func (l *link) advance(ctx context.Context) error {
	site, err := l.connectSite(ctx, true)
	if err != nil {
		return err
	}
	l.identity = site
	_, err = l.connectHub(ctx, site, false)
	return err
}

func (l *link) connectSite(ctx context.Context, advance bool) (*api.SiteIdentity, error) {
	site, err := l.site.connect(ctx, api.LinkConnect{Outbound: l.cfg.Send, Inbound: l.cfg.Take, Advance: advance})
	for _, warning := range site.Warnings {
		if advance {
			l.cfg.Logger.Warn(warning, "layer", "L7")
		}
	}
	if err == nil {
		l.siteVersion = site.Version
		l.firstClusterID = site.FirstClusterID
	}
	return &site.Identity, err
}

func (l *link) connectHub(ctx context.Context, site *api.SiteIdentity, contest bool) (contested bool, _ error) {
	l.hub.ref.Identity = site
	in := api.LinkConnect{Outbound: l.cfg.Take, Inbound: l.cfg.Send, Contest: contest, Version: l.siteVersion, FirstClusterID: l.firstClusterID}
	hub, err := l.hub.connect(ctx, in)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "unknown_field" { // a node of 0.3.0
		in.Version = ""
		in.FirstClusterID = ""
		hub, err = l.hub.connect(ctx, in)
	}
	return hub.Contested, err
}

// continues reports whether a site has lost no history since it had the earlier identity.
func continues(now, earlier *api.SiteIdentity) bool {
	return now.ClusterID == earlier.ClusterID && now.LostMillis == earlier.LostMillis && now.Generation >= earlier.Generation
}
