//go:build e2e

package applications

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger"
)

// TestReleasedPythonPrograms checks which of the programs in test_compatibility.py each release gets right.
// TestPythonSteps runs them on the current SDK.
func TestReleasedPythonPrograms(t *testing.T) {
	if testing.Short() {
		t.Skip("needs the SDKs of earlier releases")
	}
	t.Parallel()
	python := findPython(t)
	env := startCluster(t).environment(t, "default")
	for _, release := range sdkReleases {
		if release.Format < ledger.Format5 {
			continue
		}
		t.Run(subtestName(release), func(t *testing.T) {
			sdk := []string{"PYTHONPATH=" + release.Source(t) + "/node/client/python", "SDK_RELEASE=" + release.Commit}
			run(t, pythonTests, slices.Concat(env, sdk), python, "-m", "unittest", "test_compatibility")
		})
	}
}
