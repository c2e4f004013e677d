package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
)

// SitesConfig configures [Sites]. Zero fields take their defaults.
type SitesConfig struct {
	Binary  string   // quorate executable; default is the running executable
	Parts   []string // any of backlog, links, bytes, interval and critical; default the first three
	Uploads int      // size of the backlog; default 100,000. The part bytes uses at most 10,000
	Links   int      // default 200
	Samples int      // tasks of each kind that the part bytes sends one at a time; default 200. The part interval uses at most 3, and critical 5
	// Idle is the measured idle period of the parts links and bytes; default 220 s. It should be a multiple of a link's
	// poll of 55 s. A pause of the same length, but at most 150 s, precedes it.
	Idle    time.Duration
	Profile string // directory for profiles of the part backlog, in the subdirectories hub, site and link
	JSON    bool
	Out     io.Writer

	Interval time.Duration // between two uploads of the part interval; default 5 minutes
	Readings int           // of 128 bytes in each upload of the part backlog; default 1, at most 1,000
}

// SitesReport holds the results of the parts that ran.
type SitesReport struct {
	Backlog *SitesBacklog `json:"backlog,omitempty"`
	Links   *SitesLinks   `json:"links,omitempty"`
	Bytes   *SitesBytes   `json:"bytes,omitempty"`

	Interval *SitesInterval `json:"interval,omitempty"`
	Critical *SitesCritical `json:"critical,omitempty"`
}

// Limits of a [SitesConfig].
const (
	maxSiteUploads  = 10_000_000
	maxSiteLinks    = 1000
	maxSiteSamples  = 100_000
	maxSiteReadings = 1000
)

var (
	defaultSiteParts = []string{"backlog", "links", "bytes"}
	siteParts        = append([]string{"interval", "critical"}, defaultSiteParts...)
)

// Sites measures sites that link to a secure hub of three nodes. Each part has a new hub. It fails unless every task
// runs exactly once, and is completed at its origin.
func Sites(ctx context.Context, cfg SitesConfig) (r SitesReport, err error) {
	if cfg, err = cfg.withDefaults(); err != nil {
		return r, err
	}
	if r.Backlog, err = runSitesPart(ctx, cfg, "backlog", measureSitesBacklog); err != nil {
		return r, err
	}
	cfg.Profile = ""
	if r.Links, err = runSitesPart(ctx, cfg, "links", measureSitesLinks); err != nil {
		return r, err
	}
	if r.Bytes, err = runSitesPart(ctx, cfg, "bytes", measureSitesBytes); err != nil {
		return r, err
	}
	if r.Interval, err = runSitesPart(ctx, cfg, "interval", measureSitesInterval); err != nil {
		return r, err
	}
	if r.Critical, err = runSitesPart(ctx, cfg, "critical", measureSitesCritical); err != nil {
		return r, err
	}
	if cfg.JSON && cfg.Out != nil {
		err = harness.WriteLines(cfg.Out, r)
	}
	return r, err
}

func (c SitesConfig) withDefaults() (SitesConfig, error) {
	c.Uploads = cmp.Or(c.Uploads, harness.SiteUploads)
	c.Links = cmp.Or(c.Links, 200)
	c.Samples = cmp.Or(c.Samples, harness.SiteSamples)
	c.Idle = cmp.Or(c.Idle, 4*harness.SitePoll)
	c.Interval = cmp.Or(c.Interval, 5*time.Minute)
	c.Readings = cmp.Or(c.Readings, 1)
	if len(c.Parts) == 0 {
		c.Parts = defaultSiteParts
	}
	for _, part := range c.Parts {
		if !slices.Contains(siteParts, part) {
			return c, fmt.Errorf("bench: part %q: want backlog, links, bytes, interval or critical", part)
		}
	}
	return c, errors.Join(within("uploads", c.Uploads, 1, maxSiteUploads), within("links", c.Links, 1, maxSiteLinks),
		within("samples", c.Samples, 1, maxSiteSamples), within("idle", c.Idle, time.Millisecond, maxDuration),
		within("interval", c.Interval, time.Millisecond, maxDuration), within("readings", c.Readings, 1, maxSiteReadings))
}

// runSitesPart runs a part on a new hub, and prints its report as text. It returns nil if the part is not selected.
func runSitesPart[R printer](ctx context.Context, cfg SitesConfig, part string, measure func(context.Context, *siteBench) (R, error)) (*R, error) {
	if !slices.Contains(cfg.Parts, part) {
		return nil, nil
	}
	ctx, fail := context.WithCancelCause(ctx)
	b := &siteBench{cfg: cfg, fail: fail, runs: map[string]int{}}
	defer b.close()
	var r R
	err := b.startHub(ctx)
	if err == nil {
		r, err = measure(ctx, b)
	}
	if err = cmp.Or(context.Cause(ctx), err, b.checkRuns()); err == nil {
		err = b.saveProfiles(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("bench: sites: %s: %w", part, err)
	}
	if !cfg.JSON && cfg.Out != nil {
		r.print(cfg.Out)
	}
	return &r, nil
}

// printIdlePeriod describes an idle period, and warns if it is not representative.
func printIdlePeriod(out io.Writer, seconds float64) {
	period := time.Duration(seconds * float64(time.Second))
	fmt.Fprintf(out, "  idle period    %v, after a pause of %v\n", period, harness.SettleBefore(period))
	if period < harness.SiteSettle || period%harness.SitePoll != 0 {
		fmt.Fprintln(out, "                 only a trial: a steady figure needs three or more whole polls of 55 s")
	}
}
