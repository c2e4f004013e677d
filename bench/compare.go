package bench

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"text/tabwriter"

	"github.com/quorate/quorate/bench/internal/harness"
)

func saveLines(path string, lines []SuiteLine) error {
	var b bytes.Buffer
	if err := harness.WriteLines(&b, lines...); err != nil {
		return err
	}
	return os.WriteFile(path, b.Bytes(), 0o666)
}

func (l SuiteLine) check() error {
	if len(l.Runs) == 0 || l.Metric == "" {
		return errors.New("no runs; expected output of `quorate bench suite`")
	}
	return nil
}

// Compare prints how each metric changed between two Suite result files, and whether the change exceeds the
// noise. Both files must come from the same machine under the same conditions. Across machines, only the
// ratios reported by bench/peers are comparable.
func Compare(out io.Writer, before, after string) error {
	old, errBefore := harness.ReadLines(before, SuiteLine.check)
	now, errAfter := harness.ReadLines(after, SuiteLine.check)
	if err := cmp.Or(errBefore, errAfter); err != nil {
		return err
	}
	t := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	fmt.Fprintln(t, "workload\tcase\tmetric\tbefore\tafter\tafter / before\t95 % interval\tchanged")
	found := false
	for _, a := range now {
		i := slices.IndexFunc(old, func(l SuiteLine) bool {
			return l.Workload == a.Workload && l.Case == a.Case && l.Metric == a.Metric && l.Unit == a.Unit
		})
		if i < 0 {
			continue
		}
		b := old[i]
		_, was, _ := Spread(b.Runs)
		_, is, _ := Spread(a.Runs)
		if was <= 0 || is <= 0 {
			continue // avoid division by zero
		}
		found = true
		lo, hi := Interval([][]float64{b.Runs, a.Runs}, func(m []float64) float64 { return m[1] / m[0] })
		fmt.Fprintf(t, "%s\t%s\t%s\t%s %s\t%s %s\t%.2f\t[%.2f–%.2f]\t%s\n", a.Workload, a.Case, a.Metric, Figure(was), a.Unit, Figure(is), a.Unit,
			is/was, lo, hi, Verdict(lo, hi, a.Better == lower))
	}
	if !found {
		return fmt.Errorf("bench: %s and %s have no metric in common", before, after)
	}
	return t.Flush()
}
