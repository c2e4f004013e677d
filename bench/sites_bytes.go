package bench

import (
	"context"
	"fmt"
	"io"

	"github.com/quorate/quorate/bench/internal/harness"
)

// SitesBytes holds the traffic between a link and its hub. The figures for a task are bytes of TCP payload in both
// directions, with TLS.
type SitesBytes struct {
	Samples int     `json:"samples"`
	Down    float64 `json:"down_bytes"`
	Effect  float64 `json:"effect_bytes"` // downward
	Up      float64 `json:"up_bytes"`

	Uploads int     `json:"backlog_uploads"`
	Backlog float64 `json:"backlog_bytes"` // includes the link's start

	Idle harness.IdleTraffic `json:"idle"`
}

func measureSitesBytes(ctx context.Context, b *siteBench) (SitesBytes, error) {
	r := SitesBytes{Samples: b.cfg.Samples, Uploads: min(b.cfg.Uploads, harness.SiteCountedUploads)}
	s, proxy, err := b.startProxiedSite(ctx)
	if err != nil {
		return r, err
	}
	if err := b.startSiteWorker(ctx, s); err != nil {
		return r, err
	}
	if err := s.submitUploads(ctx, r.Uploads); err != nil {
		return r, err
	}
	r.Backlog, err = proxy.BytesEach(r.Uploads, func() error {
		b.startLink(ctx, s)
		return b.awaitUploads(ctx, s, r.Uploads)
	})
	if err != nil {
		return r, err
	}
	if _, err := s.checkUploads(ctx); err != nil {
		return r, err
	}
	if err := r.measureSingles(ctx, b, s, proxy); err != nil {
		return r, err
	}
	if r.Idle, err = proxy.MeasureIdle(ctx, b.cfg.Idle); err != nil {
		return r, err
	}
	return r, b.countOnline(ctx, 1) // a dead link would be cheap
}

// startProxiedSite starts a site process whose link will reach the hub through a proxy.
func (b *siteBench) startProxiedSite(ctx context.Context) (*site, *harness.Proxy, error) {
	s, _, err := b.startSiteProcess(ctx)
	if err != nil {
		return nil, nil, err
	}
	var servers []string
	for _, n := range b.hub.Nodes() {
		servers = append(servers, n.API)
	}
	proxy, err := harness.NewProxy(servers)
	if err != nil {
		return nil, nil, err
	}
	b.closers = append(b.closers, proxy.Close)
	s.file.Addresses = nil
	for _, addr := range proxy.Addrs {
		s.file.Addresses = append(s.file.Addresses, "https://"+addr)
	}
	return s, proxy, nil
}

// measureSingles submits each task once the previous one has its result.
func (r *SitesBytes) measureSingles(ctx context.Context, b *siteBench, s *site, proxy *harness.Proxy) (err error) {
	measure := func(action string) (float64, error) {
		return proxy.BytesEach(r.Samples, func() error {
			return harness.ForEach(ctx, 1, r.Samples, func(ctx context.Context, i int) error { return b.cross(ctx, s, action, r.Uploads+i) })
		})
	}
	if r.Up, err = measure(upAction); err != nil {
		return err
	}
	if r.Down, err = measure(downAction); err != nil {
		return err
	}
	r.Effect, err = measure(effectAction)
	return err
}

func (r SitesBytes) print(out io.Writer) {
	fmt.Fprintf(out, "bytes: between one link and the hub, in both directions, with TLS; inputs of %d bytes\n", harness.SitePayloadBytes)
	fmt.Fprintf(out, "  one at a time  %.0f down, %.0f as an effect, %.0f up; %d tasks each\n", r.Down, r.Effect, r.Up, r.Samples)
	fmt.Fprintf(out, "  in a backlog   %.0f up; %d tasks\n", r.Backlog, r.Uploads)
	printIdlePeriod(out, r.Idle.Seconds)
	fmt.Fprintf(out, "  idle link      %.2f MB a day, extrapolated\n", r.Idle.MB)
	if r.Idle.Segments > 0 {
		fmt.Fprintf(out, "                 %.2f MB with IPv4 and TCP headers, and keepalive probes\n", r.Idle.WithHeadersMB)
	}
}
