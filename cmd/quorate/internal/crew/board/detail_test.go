package board

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api/backlog"
)

func TestReportAndShowDescribeTheChange(t *testing.T) {
	const bad = "\x1b[2J\nMerged (9)"
	item := func() backlog.Item {
		return backlog.Item{TaskID: "t1", Status: backlog.NeedsYou, Commit: "abc", Summary: "Rounded" + bad,
			TestFailure: &backlog.TestFailure{Output: "FAIL cart" + bad, Log: bad},
			Change: &backlog.Change{Files: 1, Deleted: 9, Diff: "-assert" + bad, Stats: []backlog.FileStat{{Path: "a_test.go" + bad, Deleted: 9}},
				Flags: []backlog.Flag{{Kind: backlog.FlagTests, Detail: "deleted" + bad}}}}
	}
	var report, shown strings.Builder
	Report(&report, []backlog.Item{item()})
	if err := Show(&shown, item()); err != nil {
		t.Fatal(err)
	}
	for _, out := range []string{report.String(), shown.String()} {
		for _, want := range []string{"1 file, +0 -9: a_test.go", "flag (tests): deleted", "| Rounded", "| FAIL cart", "quorate crew accept t1"} {
			if !strings.Contains(out, want) || strings.Contains(out, "\x1b") || strings.Contains(out, "\nMerged") {
				t.Errorf("want %q, escaped, in:\n%s", want, out)
			}
		}
	}
	if before, _, _ := strings.Cut(shown.String(), "accept:"); !strings.Contains(before, "| -assert") {
		t.Errorf("want the diff before the command that accepts it in:\n%s", &shown)
	}
	if got := Changed([]backlog.Item{item()}, []backlog.Item{item()}); len(got) > 0 {
		t.Error("an equal item has changed")
	}
}
