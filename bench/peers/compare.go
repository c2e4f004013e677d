package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/quorate/quorate/bench"
	"github.com/quorate/quorate/bench/internal/harness"
)

// check validates a line of -json output.
func (l line) check() error {
	if len(l.QuorateRuns) == 0 || len(l.PeerRuns) == 0 {
		return errors.New("no runs; expected -json output")
	}
	return nil
}

// compareFiles prints how Quorate's ratio to each peer changed, for every metric in both files.
// Comparing ratios cancels out differences in machine speed between the runs.
func compareFiles(out io.Writer, before, after string) error {
	old, errBefore := harness.ReadLines(before, line.check)
	now, errAfter := harness.ReadLines(after, line.check)
	if err := cmp.Or(errBefore, errAfter); err != nil {
		return err
	}
	t := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	fmt.Fprintln(t, "workload\tmetric\tpeer\tratio before\tafter\tafter / before\t95 % interval\tchanged")
	found := false
	for _, a := range now {
		i := slices.IndexFunc(old, func(l line) bool { return l.Workload == a.Workload && l.Metric == a.Metric && l.Peer == a.Peer })
		if i < 0 {
			continue
		}
		found = true
		b := old[i]
		lo, hi := changeInterval(b, a)
		verdict := bench.Verdict(lo, hi, a.Better == "lower")
		fmt.Fprintf(t, "%s\t%s\t%s\t%.2f\t%.2f\t%.2f\t[%.2f–%.2f]\t%s\n", a.Workload, a.Metric, a.Peer, b.Ratio, a.Ratio, a.Ratio/b.Ratio, lo, hi, verdict)
	}
	if !found {
		return fmt.Errorf("%s and %s have no metric in common", before, after)
	}
	return t.Flush()
}

// changeInterval returns the 95% interval of the new ratio divided by the old one. It resamples
// the rounds unpaired, so drift in machine speed widens it.
func changeInterval(before, after line) (lo, hi float64) {
	return bench.Interval([][]float64{before.QuorateRuns, before.PeerRuns, after.QuorateRuns, after.PeerRuns},
		func(m []float64) float64 { return m[2] / m[3] / (m[0] / m[1]) })
}
