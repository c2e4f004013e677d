package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestReportsRatesAndLogs(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles a package, and runs its tests 90 times")
	}
	t.Setenv("PLANTED_COUNTERS", t.TempDir())
	cfg := config{packages: []string{"./testdata/planted"}, run: ".", runs: 30, duration: time.Hour, timeout: time.Minute, jobs: 2, logs: t.TempDir()}
	var out strings.Builder
	if err := stress(t.Context(), cfg, &out); !errors.Is(err, errTestsFailed) {
		t.Errorf("got the error %v, want %v", err, errTestsFailed)
	}
	for _, want := range []string{"TestFlaky: 3 of 30 runs (10.0 %)", "TestPanics: 1 of 30 runs", "4 tests, 90 runs, 2 tests failed, 1 skipped"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the report lacks %q:\n%s", want, &out)
		}
	}
	logs, _ := filepath.Glob(filepath.Join(cfg.logs, "testdata", "planted", "TestFlaky-*.log"))
	if len(logs) != 3 {
		t.Errorf("got the logs %v, want one for each of three seeds", logs)
	}
	for _, name := range logs {
		seed := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(name), "TestFlaky-"), ".log")
		log, err := os.ReadFile(name)
		if err != nil || !strings.Contains(string(log), "planted failure with the seed "+seed) {
			t.Errorf("%s lacks the failure with its seed: %v\n%s", name, err, log)
		}
	}
}

func TestChangedInFile(t *testing.T) {
	const before = "package p\nimport \"a\"\nfunc helper() { one() }\nfunc TestA() { two() }\nfunc TestB() { three() }\n"
	for _, c := range []struct {
		name, old, new string
		want           []string
	}{
		{"an import", `"a"`, `"b"`, nil},
		{"a test", "three", "four", []string{"TestB"}},
		{"a new test", "func TestA", "func TestC() {}\nfunc TestA", []string{"TestC"}},
		{"a helper", "one", "four", []string{"TestA", "TestB"}},
	} {
		got, err := changedInFile("p_test.go", before, strings.Replace(before, c.old, c.new, 1))
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, %v; want %v", c.name, got, err, c.want)
		}
	}
}
