package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A Workload is a benchmark that compares Quorate with other systems.
type Workload struct {
	Name    string
	About   string // one-line description of the metric and conditions, printed above the table
	Quorate Contender
	Peers   []Contender // default selection, in table order
}

// A Contender is one system in one workload. Its Run function measures the system once. Run starts
// everything it needs, leaves no processes or files behind, and returns one Value per metric. A peer's
// values are compared with Quorate's for the same Metric; values without a counterpart are omitted.
type Contender struct {
	Name string
	Note string                                                // configuration summary, printed below the table
	Run  func(ctx context.Context, o Options) ([]Value, error) // called once per round
	// Missing returns the reason why the contender cannot run, such as a program that is not installed. If
	// Missing is nil, the contender can always run.
	Missing func() error
}

func (c Contender) missing() error {
	if c.Missing == nil {
		return nil
	}
	return c.Missing()
}

// Value is one measured result.
type Value struct {
	Metric string // name such as "1 shard"; unique within a workload
	Unit   string // such as "proposals/s"
	Value  float64
	Lower  bool // lower values are better
}

// Options are the same for every contender.
type Options struct {
	Quorate  string        // the quorate executable
	Baseline string        // another quorate executable, for the baseline workload
	Duration time.Duration // measured period per metric
	WarmUp   time.Duration // load before measurement starts
	Rates    []int         // tasks per second at which the lifecycle workload measures latency
	Uploads  int           // size of the backlog in the sites workloads
	Metric   string        // prefix of the metrics that the fleet and baseline workloads measure
	Logf     func(format string, args ...any)
}

// workloads lists all workloads. Each is declared in its own file.
var workloads = []Workload{lifecycleWorkload, fleetWorkload, backlogWorkload, baselineWorkload, embeddedWorkload, raftstoreWorkload, schedWorkload,
	durableWorkload, replicatedWorkload, waitingWorkload, keyedWorkload, sdkWorkload, shellWorkload, sitesWorkload, sitesBytesWorkload}

func findWorkload(name string) (Workload, error) {
	names := make([]string, len(workloads))
	for i, w := range workloads {
		if w.Name == name {
			return w, nil
		}
		names[i] = w.Name
	}
	return Workload{}, fmt.Errorf("workload %q: want one of %s", name, strings.Join(names, ", "))
}

// choose returns the peers named in a comma-separated list. If the list is empty, it returns all
// peers that can run and reports the others to logSkipped.
func (w Workload) choose(list string, logSkipped func(format string, args ...any)) ([]Contender, error) {
	var out []Contender
	if list == "" {
		for _, p := range w.Peers {
			if err := p.missing(); err != nil {
				logSkipped("%s: skipping %s: %v", w.Name, p.Name, err)
				continue
			}
			out = append(out, p)
		}
		return out, nil
	}
	for name := range strings.SplitSeq(list, ",") {
		i := slices.IndexFunc(w.Peers, func(p Contender) bool { return p.Name == strings.TrimSpace(name) })
		if i < 0 {
			continue // the name may belong to another workload
		}
		p := w.Peers[i]
		if err := p.missing(); err != nil {
			return nil, fmt.Errorf("peer %s: %w", p.Name, err)
		}
		out = append(out, p)
	}
	if len(out) == 0 {
		names := make([]string, len(w.Peers))
		for i, p := range w.Peers {
			names[i] = p.Name
		}
		return nil, fmt.Errorf("workload %s has none of the peers %q: want some of %s", w.Name, list, strings.Join(names, ", "))
	}
	return out, nil
}
