package bench

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
)

// The workload of the part critical.
const (
	thinLineBits       = 64_000 // per second, in each direction
	thinBacklog        = 600
	thinPayloadBytes   = 800
	thinLead           = 30 // ordinary uploads that run before each critical one is submitted
	maxCriticalSamples = 5
)

// SitesCritical holds the time from the submission of a critical upload until a worker at the hub has leased it.
type SitesCritical struct {
	Seconds []float64 `json:"start_seconds"` // one for each sample, in their order
}

func measureSitesCritical(ctx context.Context, b *siteBench) (r SitesCritical, _ error) {
	s, proxy, err := b.startProxiedSite(ctx)
	if err != nil {
		return r, err
	}
	s.payloadBytes = thinPayloadBytes
	proxy.Limit(thinLineBits)
	b.startLink(ctx, s)
	submitted := 0
	for range min(b.cfg.Samples, maxCriticalSamples) {
		ran := b.tasksRun()
		next := ran + thinLead + thinBacklog
		if err := s.submitUploadRange(ctx, submitted, next); err != nil {
			return r, err
		}
		if err := b.awaitRuns(ctx, ran+thinLead); err != nil {
			return r, err
		}
		took, err := b.timeCriticalStart(ctx, s, next)
		if err != nil {
			return r, err
		}
		r.Seconds = append(r.Seconds, took.Seconds())
		submitted = next + 1
	}
	proxy.Limit(0)
	if err := b.awaitUploads(ctx, s, submitted); err != nil {
		return r, err
	}
	_, err = s.checkUploads(ctx)
	return r, err
}

// timeCriticalStart submits the site's i-th upload as a critical one, and returns the time until it runs.
func (b *siteBench) timeCriticalStart(ctx context.Context, s *site, i int) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, siteTimeout)
	defer cancel()
	spec := s.spec(upAction, i)
	spec.Priority = "critical"
	began := time.Now()
	if _, err := s.client.Submit(ctx, spec); err != nil {
		return 0, fmt.Errorf("submit %s: %w", spec.IdempotencyKey, err)
	}
	for !b.hasRun(spec.IdempotencyKey) {
		if !harness.Sleep(ctx, 10*time.Millisecond) {
			return 0, fmt.Errorf("wait for the start of %s: %w", spec.IdempotencyKey, ctx.Err())
		}
	}
	return time.Since(began), nil
}

func (r SitesCritical) print(out io.Writer) {
	sorted := slices.Sorted(slices.Values(r.Seconds))
	fmt.Fprintf(out, "critical: one upload behind %d others of %d bytes, on a line of %d kbit/s\n", thinBacklog, thinPayloadBytes, thinLineBits/1000)
	fmt.Fprintf(out, "  starts after   %.1f s (median), %.1f to %.1f s; %d samples\n", sorted[len(sorted)/2], sorted[0], sorted[len(sorted)-1], len(sorted))
}
