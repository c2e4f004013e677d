package bench

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"text/tabwriter"
)

func saveLines(path string, lines []SuiteLine) error {
	f, err := os.Create(filepath.Clean(path))
	if err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	enc := json.NewEncoder(f)
	for _, l := range lines {
		if err := enc.Encode(l); err != nil {
			_ = f.Close() // report the first error
			return fmt.Errorf("bench: %s: %w", path, err)
		}
	}
	if err := f.Close(); err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	return nil
}

// readSuite reads a file written by saveLines or by Suite's JSON output.
func readSuite(path string) ([]SuiteLine, error) {
	f, err := os.Open(filepath.Clean(path))
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	defer f.Close()
	var lines []SuiteLine
	in := bufio.NewScanner(f)
	in.Buffer(nil, 1<<20)
	for n := 1; in.Scan(); n++ {
		var l SuiteLine
		if err := json.Unmarshal(in.Bytes(), &l); err != nil {
			return nil, fmt.Errorf("bench: %s: line %d: %w", path, n, err)
		}
		if len(l.Runs) == 0 || l.Metric == "" {
			return nil, fmt.Errorf("bench: %s: line %d has no runs; expected output of `quorate bench suite`", path, n)
		}
		lines = append(lines, l)
	}
	if err := in.Err(); err != nil {
		return nil, fmt.Errorf("bench: %s: %w", path, err)
	}
	return lines, nil
}

// Compare prints the change in each metric common to two Suite result files, and whether it exceeds
// the noise. Both files must come from the same machine under the same conditions. Across machines,
// only the ratios reported by bench/peers are comparable.
func Compare(out io.Writer, before, after string) error {
	old, err := readSuite(before)
	if err != nil {
		return err
	}
	now, err := readSuite(after)
	if err != nil {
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
	if err := t.Flush(); err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	return nil
}
