package sites

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/quorate/quorate/chaos/internal/crossing"
	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/internal/oracle"
)

// Config configures [Run].
type Config struct {
	Binary   string // default: this executable
	Seed     uint64
	Sites    int
	Shards   int      // of the hub; default 4
	Cases    []string // default: all
	Short    bool     // fewer tasks and faults, shorter outages, and by default no pruning
	Keep     bool
	Progress *driver.Progress
}

// Report is the result of [Run].
type Report struct {
	Cases  []Result
	Faults map[string]int
	Dir    string // set only with Keep
}

// Result is the outcome of one case.
type Result struct {
	Name    string `json:"name"`
	Verdict string `json:"verdict"` // pass or FAIL
	Note    string `json:"note,omitempty"`
	crossing.Totals
	Violations []oracle.Violation `json:"violations,omitempty"`
	Rules      map[string]int     `json:"rules,omitempty"` // how often each rule was checked
}

// siteCase is a named script of tasks and faults.
type siteCase struct {
	name   string
	script func(*trial)
	global bool // it disturbs every site, and so runs alone
}

// cases lists the longest first, so that the sites finish together.
var cases = []siteCase{
	{name: "silence", script: longSilence},
	{name: "faults", script: randomFaults},
	{name: "prune", script: pruning},
	{name: "thin", script: thinLink},
	{name: "payload", script: largePayload},
	{name: "backlog", script: orderedBacklog},
	{name: "deadline", script: deadlineAtSite},
	{name: "lease", script: outageBeyondLease},
	{name: "cancel", script: cancelInOutage},
	{name: "pause", script: pausedAtHub},
	{name: "incident", script: failedUploads},
	{name: "wipe", script: wipedSite},
	{name: "restore", script: restoredSite},
	{name: "clone", script: clonedSite},
	{name: "fleets", script: manyFleets},
	{name: "hub", script: restoredHub, global: true},
	{name: "rotate", script: rotatedSecrets, global: true},
	{name: "broadcast", script: broadcast, global: true},
	{name: "week", script: weekOffline, global: true},
}

// CheckNames returns an error unless every name is that of a case.
func CheckNames(names []string) error {
	var known []string
	for _, c := range cases {
		known = append(known, c.name)
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return fmt.Errorf("chaos: unknown case %q: with --sites, --faults takes %s", name, strings.Join(known, ", "))
		}
	}
	return nil
}

func (c *Config) selects(name string) bool {
	if len(c.Cases) > 0 {
		return slices.Contains(c.Cases, name)
	}
	return !c.Short || name != "prune"
}

// Run runs the cases. Violations are in the report; an error means that the run could not go on.
func Run(ctx context.Context, cfg Config) (rep Report, err error) {
	cfg.Progress.Printf("seed %d: starting a hub and %d sites", cfg.Seed, cfg.Sites)
	h, err := startHub(ctx, cfg)
	if err != nil {
		return rep, fmt.Errorf("chaos: %w", err)
	}
	defer h.close()
	if cfg.Keep {
		rep.Dir = h.cluster.Dir()
	}
	selected := slices.DeleteFunc(slices.Clone(cases), func(c siteCase) bool { return !cfg.selects(c.name) })
	results := make([]Result, len(selected))
	err = h.runLocalCases(ctx, selected, results)
	for i, c := range selected {
		if c.global && err == nil {
			results[i] = h.try(ctx, c, h.sites...)
		}
	}
	if err == nil {
		results = append(results, h.try(ctx, siteCase{name: "ledgers", script: verifyLedgers}, h.sites...))
	}
	rep.Cases = slices.DeleteFunc(results, func(r Result) bool { return r.Name == "" })
	rep.Faults = h.faults
	return rep, errors.Join(err, ctx.Err(), h.cluster.ContainedPanics())
}

// runLocalCases distributes the cases that need one site.
func (h *hub) runLocalCases(ctx context.Context, selected []siteCase, results []Result) error {
	queue := make(chan int, len(selected))
	for i, c := range selected {
		if !c.global {
			queue <- i
		}
	}
	close(queue)
	errs := make([]error, len(h.sites))
	var running sync.WaitGroup
	for n, s := range h.sites {
		running.Go(func() {
			for i := range queue {
				results[i] = h.try(ctx, selected[i], s)
				if len(results[i].Violations) > 0 { // its tasks would fail the next case too
					h.sites[n], errs[n] = h.addSite(ctx, s.name+"b")
					s.close()
					s = h.sites[n]
				}
				if errs[n] != nil {
					return
				}
			}
		})
	}
	running.Wait()
	return errors.Join(errs...)
}
