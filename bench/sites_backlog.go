package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
)

// SitesBacklog holds the cost of draining the uploads that a site has collected while its link was stopped.
type SitesBacklog struct {
	Uploads     int     `json:"uploads"`
	FillSeconds float64 `json:"fill_seconds"`
	Seconds     float64 `json:"drain_seconds"` // from the link's start until the last original is completed
	PerSecond   float64 `json:"uploads_per_second"`
	Stored      int     `json:"stored_at_site"` // completed originals that the site still lists; it may prune the others

	HubCoreMicros  float64 `json:"hub_core_us_per_upload"`
	SiteCoreMicros float64 `json:"site_core_us_per_upload"`
	LinkCoreMicros float64 `json:"link_core_us_per_upload"` // includes the hub's workers, which share its process
	SitePeakMiB    float64 `json:"site_peak_mib"`

	AuditBytes float64 `json:"hub_audit_bytes_per_upload"` // on each node, with hashes, but without the index
}

func measureSitesBacklog(ctx context.Context, b *siteBench) (SitesBacklog, error) {
	r := SitesBacklog{Uploads: b.cfg.Uploads}
	s, siteNode, err := b.startSiteProcess(ctx)
	if err != nil {
		return r, err
	}
	s.readings = b.cfg.Readings
	auditBefore, err := b.auditBytes(ctx)
	if err != nil {
		return r, err
	}
	began := time.Now()
	if err := s.submitUploads(ctx, r.Uploads); err != nil {
		return r, err
	}
	r.FillSeconds = time.Since(began).Seconds()
	if err := r.drain(ctx, b, s, siteNode); err != nil {
		return r, err
	}
	if r.SitePeakMiB, err = mibOf(siteNode, (*proc.Process).PeakRSS); err != nil {
		return r, err
	}
	if r.Stored, err = s.checkUploads(ctx); err != nil {
		return r, err
	}
	auditAfter, err := b.auditBytes(ctx)
	r.AuditBytes = float64(auditAfter-auditBefore) / float64(r.Uploads)
	return r, err
}

// auditBytes returns the size of one replica of the hub's audit records.
func (b *siteBench) auditBytes(ctx context.Context) (size int64, err error) {
	const hashBytes = 64 // for each record
	err = harness.Retry(ctx, siteTimeout, func() error {
		status, err := b.admin.Cluster(ctx)
		size = 0
		for _, shard := range status.Shards {
			size += shard.JournalBytes + hashBytes*int64(shard.LedgerSize)
		}
		return err
	})
	return size, err
}

func (r *SitesBacklog) drain(ctx context.Context, b *siteBench, s *site, siteNode *proc.Cluster) error {
	defer StartProfile(b.profileDir("link"))()
	hubBefore, errHub := cpuOf(b.hub)
	siteBefore, errSite := cpuOf(siteNode)
	if err := errors.Join(errHub, errSite); err != nil {
		return err
	}
	linkBefore := selfCPU()
	began := time.Now()
	b.startLink(ctx, s)
	if err := b.awaitUploads(ctx, s, r.Uploads); err != nil {
		return err
	}
	r.Seconds = time.Since(began).Seconds()
	r.PerSecond = float64(r.Uploads) / r.Seconds
	hubAfter, errHub := cpuOf(b.hub)
	siteAfter, errSite := cpuOf(siteNode)
	each := func(d time.Duration) float64 { return float64(d.Microseconds()) / float64(r.Uploads) }
	r.HubCoreMicros = each(hubAfter - hubBefore)
	r.SiteCoreMicros = each(siteAfter - siteBefore)
	r.LinkCoreMicros = each(selfCPU() - linkBefore)
	return errors.Join(errHub, errSite)
}

func (r SitesBacklog) print(out io.Writer) {
	fmt.Fprintf(out, "backlog: %d uploads at one site, submitted in %.1f s while its link was stopped\n", r.Uploads, r.FillSeconds)
	fmt.Fprintf(out, "  drained        %.0f /s, in %.1f s; each ran once, and the site lists %d as completed\n", r.PerSecond, r.Seconds, r.Stored)
	fmt.Fprintf(out, "  CPU for each   hub %.0f core-µs, site %.0f, link and workers %.0f\n", r.HubCoreMicros, r.SiteCoreMicros, r.LinkCoreMicros)
	fmt.Fprintf(out, "  audit records  %.0f bytes for each, on each of the hub's nodes\n", r.AuditBytes)
	fmt.Fprintf(out, "  site's memory  %.0f MiB at the peak\n", r.SitePeakMiB)
}
