package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestPatchesApplyTogether(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("needs git") // git applies the patches
	}
	root, _ := filepath.Abs("../../..")
	mutants, err := readMutants(root)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if _, err := plant(t.Context(), root, dir, mutants); err != nil {
		t.Fatal(err)
	}
	for _, m := range mutants {
		name := patchedFile.FindStringSubmatch(m.patch)[1]
		if patched, _ := os.ReadFile(filepath.Join(dir, name)); !strings.Contains(string(patched), m.name) {
			t.Errorf("the copy of %s lacks the mutant %s", name, m.name)
		}
	}
	if _, err := plant(t.Context(), root, t.TempDir(), append(mutants, mutants...)); err == nil {
		t.Error("overlapping patches were accepted")
	}
	page, _ := os.ReadFile(filepath.Join(root, "docs/understand/chaos.md"))
	if want := fmt.Sprintf(" %d small faults", len(mutants)); !strings.Contains(string(page), want) {
		t.Errorf("docs/understand/chaos.md does not say %q", want)
	}
}

func TestOnlyATimelyFailureOfTheMutantCounts(t *testing.T) {
	for name, x := range map[string]struct {
		fails func(trial) bool
		line  string
		found bool
	}{
		"second seed":     {func(r trial) bool { return r.mutant != "" && r.seed == 2 }, "120 s  site simulation, seed 2: effect", true},
		"never":           {func(trial) bool { return false }, "SURVIVED: A copy is repeated.", false},
		"after the limit": {func(r trial) bool { return r.mutant != "" && r.seed == 4 }, "SURVIVED", false},
		"broken check":    {func(trial) bool { return true }, "even without a mutant", false},
	} {
		s := &searcher{firstSeed: 1, limit: 3 * time.Minute, run: func(_ context.Context, r trial) (outcome, error) {
			got := outcome{trial: r, cpu: time.Minute}
			if x.fails(r) {
				got.failure = "effect"
			}
			return got, nil
		}}
		var out strings.Builder
		err := searchAll(t.Context(), s, []mutant{{"link-repeats", "A copy is repeated.\n\ndiff"}}, 2, &out)
		if (err == nil) != x.found || !strings.Contains(out.String(), x.line) {
			t.Errorf("%s: got %q and the error %v, want %q and found: %v", name, &out, err, x.line, x.found)
		}
	}
}

func TestAWatchdogsPanicIsNoFind(t *testing.T) {
	const earlier = "    cluster.go:12: an ordinary message\n"
	for name, x := range map[string]struct{ log, want string }{
		"stall":            {earlier + "panic: VIOLATION stall: virtual time stands still, or a node does not close\n", ""},
		"bubble":           {earlier + "panic: TestChaos/simulation hangs: look for a goroutine in the bubble that is not marked durable\n", ""},
		"test timeout":     {earlier + "panic: test timed out after 10m0s\n", ""},
		"violation before": {"simulation VIOLATION key: two tasks\npanic: VIOLATION stall: virtual time stands still\n", "key: two tasks"},
		"product's panic":  {earlier + "panic: index out of range\n", "panic: index out of range"},
		"failed assertion": {earlier, "cluster.go:12: an ordinary message"},
	} {
		if got := failureIn(x.log); got != x.want {
			t.Errorf("%s: got the failure %q, want %q", name, got, x.want)
		}
	}
}
