//go:build e2e

package applications

import (
	"maps"
	"slices"
	"testing"

	"github.com/quorate/quorate/chaos/internal/releases"
	"github.com/quorate/quorate/ledger"
)

var latestRelease = releases.All[len(releases.All)-1]

// sdkReleases are the releases that have SDKs.
var sdkReleases = releases.All[slices.IndexFunc(releases.All, func(r releases.Release) bool { return r.Commit == "554ff1b" }):]

// subtestName marks the older releases, so that the gate can omit them.
func subtestName(release releases.Release) string {
	if release == latestRelease {
		return "latest-" + release.Commit
	}
	return "older-" + release.Commit
}

// TestReleasedExamples runs the examples of each release against this build: with that release's
// SDK, with the current SDK, and with the current SDK replaying the steps that the released one saved.
func TestReleasedExamples(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the SDKs of earlier releases")
	}
	t.Parallel()
	c := startCluster(t)
	for _, release := range sdkReleases {
		t.Run(subtestName(release), func(t *testing.T) { c.runReleasedExamples(t, release) })
	}
}

func (c cluster) runReleasedExamples(t *testing.T, release releases.Release) {
	root := release.Source(t)
	inEachLanguage(t, func(t *testing.T, name string, build language) {
		fleet := name + "-" + release.Commit
		source := root + "/docs/examples/" + name
		released := build(t, root, source, exampleNames...)
		current := build(t, checkout, source, exampleNames...)
		t.Run("released SDK", func(t *testing.T) { c.runExamples(t, fleet+"-released", released, released) })
		t.Run("current SDK", func(t *testing.T) { c.runExamples(t, fleet+"-current", current, current) })
		t.Run("upgraded SDK", func(t *testing.T) { c.runExamples(t, fleet+"-upgraded", released, current) })
	})
}

// TestRollingUpgradeWithSteps upgrades a cluster of the latest release and its workers while they run
// steps, children, sleeps and a schedule. Each round kills one node and one worker, and starts the
// current build in their place. No saved step, payment or scheduled time may be lost or repeated.
//
// Other workflows wait through the whole upgrade: after a handled failure, after a submission, or in a
// backoff. The current SDKs must then finish them on the branches that the released ones took.
func TestRollingUpgradeWithSteps(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the SDKs of earlier releases")
	}
	t.Parallel()
	released := buildWorkers(t, latestRelease.Source(t), "worker", "suspended")
	current := buildWorkers(t, checkout, "worker", "suspended")
	binary := currentBinary(t)
	k := startKillTest(t, latestRelease.Binary(t), released["worker"])
	suspended := map[string]*suspendedRuns{}
	for name, argv := range released["suspended"] {
		suspended[name] = k.startSuspendedRuns(t, name, argv)
	}
	for _, runs := range suspended {
		runs.stopWorker(t)
	}
	for i, name := range slices.Sorted(maps.Keys(languages)) { // there are as many languages as nodes
		k.killWorker(name, afterPayment, true)
		node := k.Nodes()[i]
		node.Kill()
		node.Binary = binary
		must(t, node.Start())
		must(t, k.AwaitFormed(t.Context()))
		k.programs[name] = current["worker"][name]
		k.killWorker(name, afterSave, true)
	}
	eventually(t, "the newest ledger format", func() bool {
		view, err := k.admin.Cluster(t.Context())
		return err == nil && view.Format != nil && view.Format.Current == ledger.FormatNow
	})
	inEachLanguage(t, func(t *testing.T, name string, _ language) { suspended[name].finish(t, current["suspended"][name]) })
	k.checkOrders()
	k.checkSchedule()
}
