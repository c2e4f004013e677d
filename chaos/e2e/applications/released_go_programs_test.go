//go:build e2e

package applications

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// goProgramReleases are the commits of the first columns of goProgramResults. The last column is the current SDK.
var goProgramReleases = []string{"b5ab321a", "7b2c5663", "fe046e8f", "356e1cfd"}

// goProgramResults has the workflows of testdata/compatible. A number counts submitted jobs, items or calls.
var goProgramResults = map[string][5]string{
	"timeout-fallback":    {"cached", "failed", "cached", "cached", "cached"},
	"own-sentinel":        {"false", "true", "true", "true", "true"},
	"failed-job":          {"rendered", "failed", "rendered", "rendered", "rendered"},
	"failed-job-alert":    {"3", "failed", "2", "2", "2"},
	"failed-job-in-step":  {"rendered", "failed", "rendered", "rendered", "rendered"},
	"failed-job-in-batch": {"4", "failed", "3", "3", "3"},
	"cancelled-job":       {"2", "1", "2", "2", "2"},
	"caught-job":          {"rendered", "fallback", "fallback", "fallback", "fallback"},
	"job-before-wait":     {"2", "1", "1", "1", "1"},
	"reminder":            {"yes in round 0", "yes in round 0", "yes in round 1", "yes in round 1", "yes in round 1"},
	"late-signal":         {"no reply", "no reply", "no reply, unread signal", "no reply, unread signal", "no reply, unread signal"},
	"signal-next-attempt": {"yes", "yes", "yes", "yes", "yes"},
	"two-checkpoints":     {"3", "3", "3", "3", "3"},
	"passed-cursor":       {"3", "3", "3", "3", "3"},
	"long-reminder":       {"yes", "yes", "yes", "yes", "yes"},
	"handler-checkpoint":  {"2 items up to 3", "2 items up to 3", "2 items up to 3", "2 items up to 3", "2 items up to 3"},
	"plain-400":           {"3", "3", "3", "3", "3"},
	"oversized":           {"3", "3", "1", "1", "1"},
	"cut-stream":          {"text", "text", "text", "text", "text"},
}

// TestReleasedGoPrograms shows each result in which the current Go SDK differs from a released one.
func TestReleasedGoPrograms(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the SDKs of earlier releases")
	}
	t.Parallel()
	c := startCluster(t)
	check := func(t *testing.T, root, fleet string, column int) {
		t.Parallel()
		program := languages["go"](t, root, "testdata", "compatible")["compatible"]
		file := filepath.Join(t.TempDir(), "results.json")
		run(t, ".", c.environment(t, fleet), append(program, file)...)
		text, err := os.ReadFile(file)
		must(t, err)
		results := decode[map[string]string](t, text)
		for name, want := range goProgramResults {
			equal(t, name, results[name], want[column])
		}
	}
	for _, release := range sdkReleases {
		if column := slices.Index(goProgramReleases, release.Commit); column >= 0 {
			t.Run(subtestName(release), func(t *testing.T) { check(t, release.Source(t), release.Commit, column) })
		}
	}
	t.Run("current", func(t *testing.T) { check(t, checkout, "current", len(goProgramReleases)) })
}
