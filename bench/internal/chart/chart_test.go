package main

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const (
	samplePage = "# Title\n\n| old |\n|---|\n\nText.\n\n| other |\n"
	rateResult = `{"workload":"w","metric":"rate","peer":"p","better":"higher","quorate_runs":[2000,8000,3000],"peer_runs":[1000,2000,3000]}` + "\n"
	timeResult = `{"workload":"w","metric":"time","peer":"p","better":"lower","quorate_runs":[8],"peer_runs":[4]}` + "\n"
)

var sampleComparisons = []comparison{{key{"w", "rate", "p"}, "Rate", "A & B"}, {key{"w", "time", "p"}, "Time", "C"}}

func writeFile(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestSummaryShowsWinsAndLosses(t *testing.T) {
	page := writeFile(t, "page.md", samplePage)
	if err := update(page, []string{writeFile(t, "results", rateResult+timeResult+"\n")}, sampleComparisons); err != nil {
		t.Fatal(err)
	}
	// The median of the paired ratios is 2, and the ratio of the medians 1.5.
	want := `# Title

| Measurement | Quorate | Peer | Peer's result | Advantage |
|---|---|---|---|---|
| Rate | 3,000 [2,000–8,000] | A & B | 2,000 [1,000–3,000] | 2.00× |
| Time | 8.0 | C | 4.0 | 0.50× |

Text.

| other |
`
	if got := readFile(t, page); got != want {
		t.Errorf("page:\n%s\nwant:\n%s", got, want)
	}
	chart := readFile(t, filepath.Join(filepath.Dir(page), "page.svg"))
	if err := xml.Unmarshal([]byte(chart), new(struct{})); err != nil {
		t.Error(err)
	}
	for _, bar := range []string{`M610.0 76L717.5 76" stroke="` + quorateColour, `M610.0 100L502.5 100" stroke="` + peerColour} {
		if !strings.Contains(chart, bar) {
			t.Errorf("the chart lacks the bar %s:\n%s", bar, chart)
		}
	}
}

func TestInvalidResultsChangeNothing(t *testing.T) {
	for want, results := range map[string]string{
		"0 results":         rateResult,
		"2 results":         rateResult + timeResult + timeResult,
		"no paired rounds":  rateResult + strings.Replace(timeResult, "[8]", "[8,9]", 1),
		"no positive value": rateResult + strings.Replace(timeResult, "[8]", "[0]", 1),
		"higher or lower":   rateResult + strings.Replace(timeResult, "lower", "", 1),
	} {
		page := writeFile(t, "page.md", samplePage)
		err := update(page, []string{writeFile(t, "results", results)}, sampleComparisons)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
		if readFile(t, page) != samplePage {
			t.Errorf("%s: the page changed", want)
		}
	}
}

func TestPublishedSummaryIsCurrent(t *testing.T) {
	files, err := filepath.Glob("../../published/peers-*.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	rows, err := readRows(files, published)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"benchmarks.md": markdownTable(rows), "benchmarks.svg": svgChart(rows)} {
		if !strings.Contains(readFile(t, "../../../docs/understand/"+name), want) {
			t.Errorf("docs/understand/%s differs from bench/published; run make bench-chart", name)
		}
	}
}
