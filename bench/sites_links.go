package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node"
	qclient "github.com/quorate/quorate/node/client"
)

// SitesLinks holds the cost of many live links on one hub.
type SitesLinks struct {
	Links          int     `json:"links"`
	AddSeconds     float64 `json:"add_seconds"`     // one site at a time
	ConnectSeconds float64 `json:"connect_seconds"` // all links at once, until the hub lists them as online

	IdleSeconds float64  `json:"idle_seconds"`
	Unlinked    SitesUse `json:"unlinked"` // before any site is added
	Idle        SitesUse `json:"idle"`

	Down Quantiles `json:"down"` // from the submission to the result at the origin, one task at a time
	Up   Quantiles `json:"up"`
}

// SitesUse is the resource use of an idle hub and its sites. 100 % is one core, and memory excludes the executable.
type SitesUse struct {
	HubPercent   float64 `json:"hub_core_percent"` // sum over the three nodes
	HubMiB       float64 `json:"hub_own_mib"`
	SitesPercent float64 `json:"sites_core_percent"`      // this process, with all sites, links and workers
	SitesMiB     float64 `json:"sites_own_mib,omitempty"` // Linux only
}

// maxUnlinkedPeriod limits the measurement of the hub without sites.
const maxUnlinkedPeriod = 10 * time.Second

func measureSitesLinks(ctx context.Context, b *siteBench) (r SitesLinks, err error) {
	r = SitesLinks{Links: b.cfg.Links, IdleSeconds: b.cfg.Idle.Seconds()}
	if r.Unlinked, err = b.measureUse(ctx, min(b.cfg.Idle, maxUnlinkedPeriod)); err != nil {
		return r, err
	}
	sites, err := b.embedSites(ctx, r.Links)
	if err != nil {
		return r, err
	}
	if err := r.connect(ctx, b, sites); err != nil {
		return r, err
	}
	if r.Idle, err = b.measureUse(ctx, b.cfg.Idle); err != nil {
		return r, err
	}
	if err := b.countOnline(ctx, r.Links); err != nil {
		return r, fmt.Errorf("after the idle period: %w", err)
	}
	if r.Down, err = b.crossEach(ctx, sites, downAction); err != nil {
		return r, err
	}
	r.Up, err = b.crossEach(ctx, sites, upAction)
	return r, err
}

// embedSites opens n nodes in this process, each with a worker, and waits until they are ready.
func (b *siteBench) embedSites(ctx context.Context, n int) ([]*site, error) {
	const inParallel = 8
	nodes := make([]*node.Node, n)
	sites := make([]*site, n)
	b.closers = append(b.closers, func() {
		_ = harness.ForEach(context.Background(), inParallel, n, func(_ context.Context, i int) error {
			if sites[i] != nil {
				sites[i].client.Close()
			}
			if nodes[i] != nil {
				_ = nodes[i].Close() // its data is temporary
			}
			return nil
		})
	})
	err := harness.ForEach(ctx, inParallel, n, func(opening context.Context, i int) (err error) {
		cfg := node.Edge()
		cfg.DataDir = filepath.Join(b.hub.Dir(), "sites", strconv.Itoa(i+1))
		cfg.NoListen = true
		cfg.Logger = slog.New(slog.DiscardHandler)
		if nodes[i], err = node.Open(cfg); err != nil {
			return err
		}
		opening, cancel := context.WithTimeout(opening, siteTimeout)
		defer cancel()
		if err := nodes[i].AwaitReady(opening); err != nil {
			return err
		}
		client, err := nodes[i].Client(qclient.Config{})
		if err != nil {
			return err
		}
		sites[i] = &site{client: client}
		return b.startSiteWorker(ctx, sites[i])
	})
	return sites, err
}

func (r *SitesLinks) connect(ctx context.Context, b *siteBench, sites []*site) error {
	began := time.Now()
	for i, s := range sites {
		if err := b.enrol(ctx, s, fmt.Sprint("shop-", i+1)); err != nil {
			return err
		}
	}
	r.AddSeconds = time.Since(began).Seconds()
	began = time.Now()
	for _, s := range sites {
		b.startLink(ctx, s)
	}
	err := b.awaitOnline(ctx, len(sites))
	r.ConnectSeconds = time.Since(began).Seconds()
	return err
}

// measureUse lets the hub settle, and then measures an idle period.
func (b *siteBench) measureUse(ctx context.Context, period time.Duration) (u SitesUse, err error) {
	harness.Sleep(ctx, harness.SettleBefore(period))
	m := NewMeter(MeterConfig{})
	before, errBefore := m.mark(b.hub.Nodes())
	harness.Sleep(ctx, period)
	after, errAfter := m.mark(b.hub.Nodes())
	percent := func(d time.Duration) float64 { return 100 * d.Seconds() / (after.at - before.at).Seconds() }
	u.HubPercent = percent(after.nodes - before.nodes)
	u.SitesPercent = percent(after.self - before.self)
	_, u.SitesMiB, _ = residentMiB(os.Getpid()) // 0 if the system does not report it
	u.HubMiB, err = mibOf(b.hub, (*proc.Process).OwnRSS)
	return u, errors.Join(ctx.Err(), errBefore, errAfter, err)
}

// crossEach sends one task across each link in turn, and returns their latencies.
func (b *siteBench) crossEach(ctx context.Context, sites []*site, action string) (Quantiles, error) {
	took := newHistogram()
	for _, s := range sites {
		began := time.Now()
		if err := b.cross(ctx, s, action, 0); err != nil {
			return Quantiles{}, err
		}
		observe(took, time.Since(began))
	}
	return quantilesOf(took), nil
}

func (r SitesLinks) print(out io.Writer) {
	fmt.Fprintf(out, "links: %d sites in this process, added in %.1f s and connected in %.1f s\n", r.Links, r.AddSeconds, r.ConnectSeconds)
	printIdlePeriod(out, r.IdleSeconds)
	fmt.Fprintf(out, "  hub's nodes    %.1f %% of a core and %.0f MiB; without sites %.1f %% and %.0f MiB\n",
		r.Idle.HubPercent, r.Idle.HubMiB, r.Unlinked.HubPercent, r.Unlinked.HubMiB)
	fmt.Fprintf(out, "  all sites      %.1f %% of a core and %.0f MiB\n", r.Idle.SitesPercent, r.Idle.SitesMiB)
	fmt.Fprintf(out, "  one task down  p50 %.1f  p99 %.1f  max %.1f ms to its result\n", r.Down.P50Millis, r.Down.P99Millis, r.Down.MaxMillis)
	fmt.Fprintf(out, "  one task up    p50 %.1f  p99 %.1f  max %.1f ms to its result\n", r.Up.P50Millis, r.Up.P99Millis, r.Up.MaxMillis)
}
