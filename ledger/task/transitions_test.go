package task

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

// transitionPattern matches a state transition in a golden script's output.
var transitionPattern = regexp.MustCompile(`(?m)^(?:record|event) .*?([a-z_]+) -> ([a-z_]+) `)

// TestTransitionsTable checks that the golden scripts and the table in docs/reference/task-states.md contain the
// same transitions.
func TestTransitionsTable(t *testing.T) {
	shown := map[string]string{} // transition -> a script that shows it
	scripts, err := filepath.Glob("testdata/tasks/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range scripts {
		for _, m := range transitionPattern.FindAllStringSubmatch(string(must(os.ReadFile(path))), -1) {
			if m[1] != m[2] {
				shown[m[1]+" -> "+m[2]] = path
			}
		}
	}
	told := documentedTransitions(t, string(must(os.ReadFile("../../docs/reference/task-states.md"))))
	for _, turn := range slices.Sorted(maps.Keys(shown)) {
		if !told[turn] {
			t.Errorf("%s (%s) is missing from the table of transitions in docs/reference/task-states.md", turn, shown[turn])
		}
	}
	for _, turn := range slices.Sorted(maps.Keys(told)) {
		if shown[turn] == "" {
			t.Errorf("docs/reference/task-states.md lists %s, but no script in testdata/tasks shows it", turn)
		}
	}
}

// documentedTransitions parses the "| From | To | When |" table. Each row expands to every pair of states
// from its first two cells.
func documentedTransitions(t *testing.T, page string) map[string]bool {
	_, rows, ok := strings.Cut(page, "| From | To | When |\n|---|---|---|\n")
	if !ok {
		t.Fatal("docs/reference/task-states.md has no table of transitions")
	}
	told := map[string]bool{}
	for row := range strings.Lines(rows) {
		cells := strings.Split(row, "|")
		if len(cells) < 4 {
			break
		}
		for from := range strings.SplitSeq(cells[1], ",") {
			for to := range strings.SplitSeq(cells[2], ",") {
				from, to := strings.TrimSpace(from), strings.TrimSpace(to)
				if _, err := shard.ParseState(from); err != nil && from != "none" {
					t.Errorf("unknown state %q", from)
				}
				if from != to {
					told[from+" -> "+to] = true
				}
			}
		}
	}
	return told
}
