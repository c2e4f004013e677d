//go:build e2e

package bench

import (
	"bytes"
	"encoding/json"
	"testing"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
)

func TestSitesLimits(t *testing.T) {
	if _, err := (SitesConfig{Uploads: maxSiteUploads, Links: maxSiteLinks, Samples: maxSiteSamples, Readings: maxSiteReadings, Idle: maxDuration}).withDefaults(); err != nil {
		t.Errorf("at the limits: %v", err)
	}
	for _, cfg := range []SitesConfig{{Uploads: maxSiteUploads + 1}, {Links: maxSiteLinks + 1}, {Samples: maxSiteSamples + 1},
		{Idle: maxDuration + 1}, {Links: -1}, {Readings: maxSiteReadings + 1}, {Parts: []string{"link"}}} {
		if _, err := Sites(t.Context(), cfg); err == nil {
			t.Errorf("%+v was accepted", cfg)
		}
	}
}

func TestSitesRejectsRepeatedRun(t *testing.T) {
	b := siteBench{runs: map[string]int{"once": 1, "twice": 2}}
	if b.checkRuns() == nil {
		t.Error("a task that ran twice was accepted")
	}
}

// TestSitesOnProcesses runs every part at a small size. It checks the figures that do not depend on the machine.
func TestSitesOnProcesses(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	cfg := SitesConfig{Binary: executable(t), Uploads: 300, Links: 3, Samples: 3, Idle: 100 * time.Millisecond, JSON: true, Out: &out}
	if _, err := Sites(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	var r SitesReport
	if err := json.Unmarshal(out.Bytes(), &r); err != nil {
		t.Fatalf("%v in %s", err, &out)
	}
	if r.Backlog.Stored != cfg.Uploads || r.Backlog.PerSecond <= 0 {
		t.Errorf("backlog: got %+v, want %d completed uploads and a rate", r.Backlog, cfg.Uploads)
	}
	if r.Links.Down.P50Millis <= 0 || r.Links.Up.P50Millis <= 0 {
		t.Errorf("links: got %+v, want latencies in both directions", r.Links)
	}
	if min(r.Bytes.Down, r.Bytes.Effect, r.Bytes.Up, r.Bytes.Backlog) < harness.SitePayloadBytes*3/4 {
		t.Errorf("bytes: got %+v, want at least the random part of an input for each task", r.Bytes)
	}
}

// A batch costs the hub no more audit records than a single reading.
func TestBatchedReadingsShareTheirAuditRecords(t *testing.T) {
	t.Parallel()
	cfg := SitesConfig{Binary: executable(t), Parts: []string{"backlog"}, Uploads: 300, Readings: harness.SiteBatchReadings}
	r, err := Sites(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if got := r.Backlog.AuditBytes; got < 1000 || got > 2500 {
		t.Errorf("got %.0f audit bytes for each batch, want 1000 to 2500, as for a single reading", got)
	}
}

func TestOptionalSitesParts(t *testing.T) {
	t.Parallel()
	cfg := SitesConfig{Binary: executable(t), Parts: []string{"interval", "critical"}, Samples: 1, Interval: time.Second}
	r, err := Sites(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if r.Interval.Up < harness.SitePayloadBytes*3/4 {
		t.Errorf("interval: got %+v, want at least the random part of an input", r.Interval)
	}
	if onTheLine := thinPayloadBytes * 8.0 * 3 / 4 / thinLineBits; len(r.Critical.Seconds) != 1 || r.Critical.Seconds[0] < onTheLine {
		t.Errorf("critical: got %+v, want one sample of at least %g s", r.Critical, onTheLine)
	}
}
