package main

import (
	"fmt"
	"io"
	"sync"
	"time"
)

// report prints a line for each finished package and failing test, and a summary at the end.
type report struct {
	out   io.Writer
	began time.Time

	mu       sync.Mutex // guards the fields below, and writes to out
	packages map[string]tally
	total    tally
	failed   []result
}

type tally struct{ tests, runs, failed, skipped int }

func (t tally) with(r result) tally {
	t.tests++
	t.runs += r.runs
	if r.failures > 0 {
		t.failed++
	}
	if r.skipped {
		t.skipped++
	}
	return t
}

func (t tally) String() string {
	return fmt.Sprintf("%d tests, %d runs, %d tests failed, %d skipped", t.tests, t.runs, t.failed, t.skipped)
}

func newReport(out io.Writer) *report {
	return &report{out: out, began: time.Now(), packages: map[string]tally{}}
}

func (r *report) add(x result) {
	if x.runs == 0 && !x.skipped { // interrupted
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if x.failures > 0 {
		r.failed = append(r.failed, x)
		r.printRate(x)
	}
	r.total = r.total.with(x)
	r.packages[x.dir] = r.packages[x.dir].with(x)
	if t := r.packages[x.dir]; t.tests == x.siblings {
		fmt.Fprintf(r.out, "%s: %v\n", x.dir, t)
	}
}

func (r *report) printRate(x result) {
	fmt.Fprintf(r.out, "FAIL %s %s: %d of %d runs (%.1f %%)\n", x.dir, x.name, x.failures, x.runs, 100*float64(x.failures)/float64(x.runs))
}

// summarize prints the totals and each failure. It returns errTestsFailed if there is one.
func (r *report) summarize() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(r.out, "\n%v, in %v\n", r.total, time.Since(r.began).Round(time.Second))
	for _, x := range r.failed {
		r.printRate(x)
		for _, log := range x.logs {
			fmt.Fprintf(r.out, "  log: %s\n", log)
		}
		fmt.Fprintf(r.out, "  replay: %s\n", x.replay)
	}
	if len(r.failed) > 0 {
		return errTestsFailed
	}
	return nil
}
