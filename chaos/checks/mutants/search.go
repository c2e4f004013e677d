package main

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"
)

// check is one of the chaos tests.
type check struct {
	name    string
	pattern string // for -test.run
}

var (
	clusterSimulation = check{"cluster simulation", "^TestChaos$/^simulation$"}
	leaseSimulation   = check{"lease simulation", "^TestLeaseSimulation$"}
	chaosRun          = check{"chaos run", "^TestChaos$/^sequential$"}
	siteSimulation    = check{"site simulation", "^TestSiteSimulation$"}
)

// checksFor returns the checks that reach a mutant's code, in the order in which they take turns.
func checksFor(mutant string) []check {
	switch area, _, _ := strings.Cut(mutant, "-"); area {
	case "link", "proxy":
		return []check{siteSimulation}
	case "sched":
		return []check{chaosRun, clusterSimulation}
	case "agents", "schedule", "steps", "task":
		return []check{clusterSimulation}
	case "budget", "control":
		return []check{leaseSimulation}
	case "lease":
		return []check{leaseSimulation, leaseSimulation, leaseSimulation, clusterSimulation}
	}
	return []check{leaseSimulation, clusterSimulation}
}

// trial is one run of a check.
type trial struct {
	check  check
	seed   uint64
	mutant string // empty for a control run
}

// outcome is the result of a trial, or of all trials of a mutant.
type outcome struct {
	trial
	failure string // the first violation; empty if there was none
	cpu     time.Duration
}

// searcher runs trials. Its methods are safe for concurrent use.
type searcher struct {
	run       func(context.Context, trial) (outcome, error)
	firstSeed uint64
	limit     time.Duration // of CPU time for each mutant
	controls  sync.Map      // func() error by trial
}

// search runs checks until one fails or the limit has passed. A failure after the limit does not count.
// Each check gets consecutive seeds, because a seed's remainder selects some of the workloads.
func (s *searcher) search(ctx context.Context, mutant string) (outcome, error) {
	checks := checksFor(mutant)
	var spent time.Duration
	runs := map[check]uint64{}
	for i := 0; ; i++ {
		next := checks[i%len(checks)]
		got, err := s.run(ctx, trial{next, s.firstSeed + runs[next], mutant})
		runs[next]++
		spent += got.cpu
		got.cpu = spent
		switch {
		case err != nil || spent > s.limit:
			return outcome{cpu: spent}, err
		case got.failure != "":
			return got, s.control(ctx, trial{check: got.check, seed: got.seed})
		}
	}
}

// control returns an error if a trial fails without a mutant. It runs each trial once.
func (s *searcher) control(ctx context.Context, t trial) error {
	once, _ := s.controls.LoadOrStore(t, sync.OnceValue(func() error {
		got, err := s.run(ctx, t)
		if err == nil && got.failure != "" {
			return fmt.Errorf("%s fails with seed %d even without a mutant: %s", t.check.name, t.seed, got.failure)
		}
		return err
	}))
	return once.(func() error)()
}
