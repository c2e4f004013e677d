package link

// A site notices a silent link only after three heartbeat intervals, so the link also reports its status there. No
// task depends on a report, and none crosses the line to the hub.

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// offlineTimeout limits how long an unresponsive site delays a reconnection or the end of [Run].
const offlineTimeout = time.Second

// reportOnline returns when the site has stored the status, or ctx has ended.
func (l *link) reportOnline(ctx context.Context) {
	for wait := minPause; ctx.Err() == nil && l.reportStatus(ctx, true) != nil; wait = min(2*wait, maxPause) {
		pause(ctx, wait)
	}
}

// reportOffline tries once, even if ctx has ended.
func (l *link) reportOffline(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), offlineTimeout)
	defer cancel()
	_ = l.reportStatus(ctx, false) // the site then notices the silence
}

func (l *link) reportStatus(ctx context.Context, online bool) error {
	if l.identity == nil || l.siteVersion == "" {
		return nil
	}
	send := func(c *client.Client, ctx context.Context, in api.LinkStatus) (struct{}, error) {
		return struct{}{}, c.LinkStatus(ctx, in)
	}
	_, err := call(ctx, l.site, send, api.LinkStatus{LinkRef: l.site.ref, Generation: l.identity.Generation, Online: online})
	return err
}
