package bench

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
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

// Spread returns the minimum, median and maximum of values, which must not be empty.
func Spread(values []float64) (lo, median, hi float64) {
	v := slices.Sorted(slices.Values(values))
	mid := v[len(v)/2]
	if len(v)%2 == 0 {
		mid = (v[len(v)/2-1] + v[len(v)/2]) / 2
	}
	return v[0], mid, v[len(v)-1]
}

// resamples is the number of bootstrap resamples. Each tail outside a 95% interval then has 250 of them.
const resamples = 10_000

// Interval returns the 95% percentile bootstrap interval (Efron 1979) of the function statistic, which
// receives the median of each resampled series. The seed is fixed, so results are reproducible. With only
// three samples, the interval is little more than their range.
func Interval(series [][]float64, statistic func(medians []float64) float64) (lo, hi float64) {
	r := rand.New(rand.NewPCG(1, 2))
	draws, medians := make([]float64, resamples), make([]float64, len(series))
	for i := range draws {
		for k, values := range series {
			drawn := make([]float64, len(values))
			for j := range drawn {
				drawn[j] = values[r.IntN(len(values))]
			}
			_, medians[k], _ = Spread(drawn)
		}
		draws[i] = statistic(medians)
	}
	slices.Sort(draws)
	return draws[resamples*25/1000], draws[resamples*975/1000-1]
}

// Verdict classifies a change as better, worse or noise, given the interval [lo, hi] of the ratio of the
// new value to the old. Runs that completed nothing give a NaN bound, which counts as noise.
func Verdict(lo, hi float64, lowerIsBetter bool) string {
	less, more := hi < 1, lo > 1
	switch {
	case less && lowerIsBetter, more && !lowerIsBetter:
		return "better"
	case less, more:
		return "worse"
	}
	return "within noise"
}

// Figure formats v with at most two decimals, and fewer for large values.
func Figure(v float64) string {
	switch {
	case v >= 1000:
		return fmt.Sprintf("%.0f", v)
	case v >= 100:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.2f", v)
}
