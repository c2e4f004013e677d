package bench

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
)

const maxIntervalSamples = 3

// SitesInterval holds the traffic of an upload that follows a pause, in the unit of [SitesBytes].
type SitesInterval struct {
	Samples     int     `json:"samples"`
	Seconds     float64 `json:"interval_seconds"`
	Up          float64 `json:"up_bytes"`        // without the idle polls
	Connections int64   `json:"new_connections"` // for all samples
}

func measureSitesInterval(ctx context.Context, b *siteBench) (SitesInterval, error) {
	r := SitesInterval{Samples: min(b.cfg.Samples, maxIntervalSamples), Seconds: b.cfg.Interval.Seconds()}
	s, proxy, err := b.startProxiedSite(ctx)
	if err != nil {
		return r, err
	}
	b.startLink(ctx, s)
	if err := b.cross(ctx, s, upAction, 0); err != nil {
		return r, err
	}
	window := b.cfg.Interval / 2
	if window >= harness.SitePoll {
		window = window.Truncate(harness.SitePoll) // both windows then have the same number of polls
	}
	due := time.Now()
	sleepUntil := func(offset time.Duration) error {
		harness.Sleep(ctx, time.Until(due.Add(offset)))
		return context.Cause(ctx)
	}
	for i := range r.Samples {
		due = due.Add(b.cfg.Interval)
		if err := sleepUntil(-window); err != nil {
			return r, err
		}
		idle, err := proxy.During(func() error { return sleepUntil(0) })
		if err != nil {
			return r, err
		}
		active, err := proxy.During(func() error {
			if err := b.cross(ctx, s, upAction, 1+i); err != nil {
				return err
			}
			return sleepUntil(window)
		})
		if err != nil {
			return r, err
		}
		r.Up += float64(active.Bytes-idle.Bytes) / float64(r.Samples)
		r.Connections += active.Connections
	}
	return r, nil
}

func (r SitesInterval) print(out io.Writer) {
	fmt.Fprintf(out, "interval: an upload of %d bytes every %g s; both directions, with TLS\n", harness.SitePayloadBytes, r.Seconds)
	fmt.Fprintf(out, "  each upload    %.0f bytes without the idle polls; %d uploads, %d new connections\n", r.Up, r.Samples, r.Connections)
	if r.Seconds < 2*harness.SiteSettle.Seconds() {
		fmt.Fprintln(out, "                 only a trial: a steady figure needs an interval of five minutes or more")
	}
}
