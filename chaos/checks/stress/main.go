package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"time"
)

// config holds the command line.
type config struct {
	packages []string
	run      string
	since    string
	runs     int
	duration time.Duration
	timeout  time.Duration
	jobs     int
	logs     string
}

var errTestsFailed = errors.New("some tests failed")

func main() {
	var cfg config
	flag.StringVar(&cfg.run, "run", ".", "only the top-level tests that match this regular expression")
	flag.StringVar(&cfg.since, "since", "", "only the tests that were added or changed since this commit")
	flag.IntVar(&cfg.runs, "runs", 300, "maximum number of runs of each test")
	flag.DurationVar(&cfg.duration, "time", 10*time.Second, "time after which a test is not started again")
	flag.DurationVar(&cfg.timeout, "timeout", 30*time.Minute, "time after which a test counts as hung")
	flag.IntVar(&cfg.jobs, "jobs", 2*runtime.NumCPU(), "number of tests that run at the same time")
	flag.StringVar(&cfg.logs, "logs", "bin/stress", "directory for the logs of failures")
	flag.Parse()
	cfg.packages = flag.Args()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := stress(ctx, cfg, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "stress:", err)
		os.Exit(1)
	}
}

// stress repeats the selected tests. It also writes its report after an interruption or a build error.
func stress(ctx context.Context, cfg config, out io.Writer) error {
	if cfg.runs < 1 || cfg.jobs < 1 || cfg.duration <= 0 {
		return errors.New("-runs, -jobs and -time must be positive")
	}
	binaries, err := os.MkdirTemp("", "stress")
	if err != nil {
		return err
	}
	defer os.RemoveAll(binaries)
	results := newReport(out)
	queue := make(chan test)
	var workers sync.WaitGroup
	for range cfg.jobs {
		workers.Go(func() {
			for t := range queue {
				results.add(repeat(ctx, cfg, t))
			}
		})
	}
	err = findTests(ctx, cfg, binaries, queue)
	close(queue)
	workers.Wait()
	return errors.Join(err, context.Cause(ctx), results.summarize())
}
