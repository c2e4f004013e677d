// Command peers benchmarks Quorate against alternative systems, in interleaved rounds on one
// machine. It is a separate module so that users of Quorate do not inherit its dependencies.
//
// A [Workload] lists Quorate and its peers as contenders. To add one, declare it in a new file and
// append it to workloads. A peer's servers are either installed programs or this program
// re-executed in one of its roles. They listen on free loopback ports, keep their data in temporary
// directories, and exit whenever the harness does.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
)

// roles maps the first argument to the server that this program runs when the harness re-executes
// it.
var roles = map[string]func(args []string) error{
	"dragonboat-node": dragonboatNode,
	"floor-node":      floorNode,
	"nats-node":       natsNode,
	"program":         programNode,
}

func main() {
	if len(os.Args) > 1 {
		if role := roles[os.Args[1]]; role != nil {
			if err := role(os.Args[2:]); err != nil {
				fmt.Fprintln(os.Stderr, os.Args[1]+":", err)
				os.Exit(1)
			}
			return
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		stop()
		fmt.Fprintln(os.Stderr, "bench-peers:", err)
		os.Exit(1)
	}
}

// Flag limits.
const (
	maxRounds   = 99
	maxDuration = time.Hour
)

func run(ctx context.Context, args []string) error {
	f := flag.NewFlagSet("bench-peers", flag.ContinueOnError)
	names := f.String("workload", "lifecycle", "comma-separated workloads: lifecycle, fleet, backlog, baseline, embedded, raftstore, sched, durable, durable-replicated, durable-waiting, durable-keyed, sdk, shell, sites, sites-bytes")
	peers := f.String("peers", "", "comma-separated peers (default: all of the workload's peers that can run on this machine)")
	asJSON := f.Bool("json", false, "print one JSON object per line")
	before := f.String("compare", "", "compare this file of -json output with the one given as the only argument")
	rounds := f.Int("rounds", 3, "runs per contender")
	o := Options{}
	f.StringVar(&o.Quorate, "quorate", "bin/quorate", "path of the quorate executable")
	f.StringVar(&o.Baseline, "baseline", "", "path of the quorate executable that the baseline workload compares with")
	f.DurationVar(&o.Duration, "duration", 10*time.Second, "measured period per metric and round; use 30s for sustained load")
	f.DurationVar(&o.WarmUp, "warm-up", 2*time.Second, "how long the load runs before measurement starts")
	f.IntVar(&o.Uploads, "uploads", harness.SiteUploads, "size of the backlog in the sites workloads; sites-bytes uses at most 10000")
	f.StringVar(&o.Metric, "metric", "", "in the fleet and baseline workloads, measure only the metrics whose names begin with this text")
	rates := f.String("rates", "2000,8000", "comma-separated rates, in tasks per second, at which lifecycle measures latency; empty to skip")
	if err := f.Parse(args); err != nil {
		return err
	}
	if *before != "" && f.NArg() == 1 {
		return compareFiles(os.Stdout, *before, f.Arg(0))
	}
	if f.NArg() > 0 || *before != "" || *rounds < 1 || *rounds > maxRounds || o.Duration <= 0 || o.Duration > maxDuration || o.WarmUp < 0 || o.WarmUp > maxDuration {
		return errors.New("rounds must be 1 to 99 and duration at most 1h; the only positional argument allowed is NEW in -compare OLD NEW")
	}
	if o.Uploads < 1 {
		return fmt.Errorf("uploads %d: want at least 1", o.Uploads)
	}
	var err error
	if o.Rates, err = parseRates(*rates); err != nil {
		return err
	}
	o.Logf = func(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }
	for name := range strings.SplitSeq(*names, ",") {
		w, err := findWorkload(strings.TrimSpace(name))
		if err != nil {
			return err
		}
		if w.Name == baselineWorkload.Name && o.Baseline == "" {
			return errors.New("the baseline workload requires -baseline PATH")
		}
		chosen, err := w.choose(*peers, o.Logf)
		if err != nil {
			return err
		}
		lines, err := runRounds(ctx, w, chosen, *rounds, o)
		if err != nil {
			return err
		}
		if len(lines) == 0 && o.Metric != "" {
			return fmt.Errorf("no metric of workload %s begins with %q; omit -metric to see them all", w.Name, o.Metric)
		}
		if *asJSON {
			err = harness.WriteLines(os.Stdout, lines...)
		} else {
			err = printTable(os.Stdout, w, chosen, lines)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// maxRate bounds -rates.
const maxRate = 1_000_000

func parseRates(list string) (rates []int, err error) {
	if list == "" {
		return nil, nil
	}
	for s := range strings.SplitSeq(list, ",") {
		r, err := strconv.Atoi(strings.TrimSpace(s))
		if err != nil || r < 1 || r > maxRate {
			return nil, fmt.Errorf("rate %q: want 1 to %d", s, maxRate)
		}
		rates = append(rates, r)
	}
	return rates, nil
}
