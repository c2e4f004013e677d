package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"
)

// config holds the command line.
type config struct {
	run   string
	seed  uint64
	limit time.Duration
	jobs  int
	logs  string
}

func main() {
	var cfg config
	flag.StringVar(&cfg.run, "run", "", "only the mutants whose names match this regular expression")
	flag.Uint64Var(&cfg.seed, "seed", 1, "first seed")
	flag.DurationVar(&cfg.limit, "time", 3*time.Minute, "CPU time after which a mutant has survived")
	flag.IntVar(&cfg.jobs, "jobs", runtime.NumCPU(), "number of mutants that run at the same time")
	flag.StringVar(&cfg.logs, "logs", "bin/mutants", "directory for the test binary and the logs of failures")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := measure(ctx, cfg, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

func measure(ctx context.Context, cfg config, out io.Writer) error {
	if cfg.jobs < 1 || cfg.seed < 1 || cfg.limit <= 0 {
		return errors.New("-jobs, -seed and -time must be positive")
	}
	pattern, err := regexp.Compile(cfg.run)
	if err != nil {
		return err
	}
	all, err := readMutants(".")
	if err != nil {
		return err
	}
	selected := slices.DeleteFunc(slices.Clone(all), func(m mutant) bool { return !pattern.MatchString(m.name) })
	if len(selected) == 0 {
		return fmt.Errorf("no patch in %s matches %q", patchDir, cfg.run)
	}
	fmt.Fprintf(out, "Building %d mutants.\n", len(all))
	tests, err := build(ctx, all, cfg.logs)
	if err != nil {
		return err
	}
	return searchAll(ctx, &searcher{run: tests.run, firstSeed: cfg.seed, limit: cfg.limit}, selected, cfg.jobs, out)
}

// searchAll prints one line for each mutant, and returns an error unless all were found.
func searchAll(ctx context.Context, s *searcher, mutants []mutant, jobs int, out io.Writer) error {
	var mu sync.Mutex // guards out and found
	found := 0
	var searches sync.WaitGroup
	slots := make(chan struct{}, jobs)
	for _, m := range mutants {
		slots <- struct{}{}
		if ctx.Err() != nil {
			break
		}
		searches.Go(func() {
			defer func() { <-slots }()
			got, err := s.search(ctx, m.name)
			mu.Lock()
			defer mu.Unlock()
			verdict := "SURVIVED: " + m.description()
			if err != nil {
				verdict = "ERROR: " + err.Error()
			} else if got.failure != "" {
				verdict = fmt.Sprintf("%s, seed %d: %.140s", got.check.name, got.seed, got.failure)
				found++
			}
			fmt.Fprintf(out, "%-32s %3.0f s  %s\n", m.name, got.cpu.Seconds(), verdict)
		})
	}
	searches.Wait()
	fmt.Fprintf(out, "Found %d of %d mutants.\n", found, len(mutants))
	if found < len(mutants) {
		return errors.New("some mutants were not found")
	}
	return nil
}
