package chaos

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/chaos/internal/crossing"
	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/internal/sites"
	"github.com/quorate/quorate/chaos/internal/tally"
)

// MaxSites limits [RunConfig.Sites]. More sites would have no case to run.
const MaxSites = 10

// SiteCase is the verdict of one case of a run with sites, such as a long outage or a restore.
type SiteCase = sites.Result

func (c RunConfig) checkSites() error {
	if c.Sites < 0 || c.Sites > MaxSites {
		return fmt.Errorf("chaos: %d sites: use 1 to %d", c.Sites, MaxSites)
	}
	changesNodes := c.From != "" || c.Edge || c.Grow
	if changesNodes || c.Spare || c.LowLoad {
		return errors.New("chaos: a run with sites has its own nodes and load; omit --from, --preset, --grow, --spare and --load")
	}
	if c.Shards < 0 {
		return fmt.Errorf("chaos: %d shards: use a positive number, or 0 for the default", c.Shards)
	}
	return sites.CheckNames(c.siteCases())
}

func (c RunConfig) siteCases() []string {
	if c.Faults == "" {
		return nil
	}
	return strings.Split(c.Faults, ",")
}

// runSites implements [Run] for [RunConfig.Sites].
func runSites(ctx context.Context, cfg RunConfig) (RunReport, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return RunReport{}, err
	}
	progress := driver.NewProgress(cfg.Out, cfg.JSON)
	found, err := sites.Run(ctx, sites.Config{Binary: cfg.Binary, Seed: cfg.Seed, Sites: cfg.Sites, Shards: cfg.Shards,
		Cases: cfg.siteCases(), Short: cfg.Duration < defaultRunDuration, Keep: cfg.Keep, Progress: progress})
	rep := RunReport{Seed: cfg.Seed, Seconds: time.Since(progress.Began).Seconds(), Faults: found.Faults, Cases: found.Cases, Dir: found.Dir, Replay: cfg.replay()}
	for _, c := range rep.Cases {
		rep.Tasks += c.Tasks
		rep.Completed += c.Completed
		rep.Effects += c.Effects
		rep.Rules = tally.Sum(rep.Rules, c.Rules)
		for _, v := range c.Violations {
			rep.Violations = append(rep.Violations, Violation{Rule: v.Rule, Task: v.Task, Detail: c.Name + ": " + v.Detail, Guarantee: guarantee(v.Rule)})
		}
	}
	return rep, cfg.conclude(rep, err, cfg.printSites)
}

func (c RunConfig) printSites(rep RunReport, passed bool) {
	fmt.Fprintf(c.Out, "\nseed %d, %.0f s, faults: %v\n\n", rep.Seed, rep.Seconds, rep.Faults)
	const row = "%-9v %-7v %5v %7v %9v %5v %8v  %v"
	printRow := func(cells ...any) { fmt.Fprintln(c.Out, strings.TrimSpace(fmt.Sprintf(row, cells...))) }
	printRow("CASE", "VERDICT", "TASKS", "EFFECTS", "COMPLETED", "RUNS", "VERIFIED", "NOTE")
	for _, x := range rep.Cases {
		printRow(x.Name, x.Verdict, x.Tasks, x.Effects, x.Completed, x.Runs, x.Verifications, x.Note)
	}
	printRules(c.Out, rep.Rules)
	printViolations(c.Out, rep.Violations)
	if passed {
		fmt.Fprintln(c.Out, "every rule holds")
	}
	if rep.Dir != "" {
		fmt.Fprintln(c.Out, "data and logs are in", rep.Dir)
	}
}

// These types give Quorate's own simulation in virtual time the workload of a run with sites.
type (
	// SiteLoad is a set of tasks that cross a site's link, with their workers and their checker.
	SiteLoad = crossing.Load
	// SiteBatch describes tasks of a [SiteLoad].
	SiteBatch = crossing.Batch
	// SiteEnd is one of the two clusters of a [SiteLoad].
	SiteEnd = crossing.End
)

// The directions of a [SiteBatch].
const (
	SiteDown = crossing.Down // from the hub to the site
	SiteUp   = crossing.Up
)

// NewSiteLoad returns an empty workload for a link that takes count:* and dose:*, and sends store:* and pay:* to the
// pool hq. The name is the target of its tasks.
func NewSiteLoad(name string, hub, site *SiteEnd) *SiteLoad { return crossing.New(name, hub, site) }
