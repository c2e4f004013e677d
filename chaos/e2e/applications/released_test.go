package applications

import (
	"maps"
	"slices"
	"testing"

	"github.com/quorate/quorate/chaos/internal/releases"
)

var latestRelease = releases.All[len(releases.All)-1]

// sdkReleases are the releases that have SDKs.
var sdkReleases = releases.All[slices.IndexFunc(releases.All, func(r releases.Release) bool { return r.Commit == "554ff1b" }):]

// TestReleasedExamples runs the examples of each release against this build: with that release's
// SDK, with the current SDK, and with the current SDK replaying the steps that the released one saved.
func TestReleasedExamples(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	for _, release := range sdkReleases {
		t.Run(release.Commit, func(t *testing.T) { c.runReleasedExamples(t, release) })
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
func TestRollingUpgradeWithSteps(t *testing.T) {
	t.Parallel()
	released := buildWorkers(t, latestRelease.Source(t))
	current := buildWorkers(t, checkout)
	binary := currentBinary(t)
	k := startKillTest(t, latestRelease.Binary(t), released)
	for i, name := range slices.Sorted(maps.Keys(current)) { // there are as many languages as nodes
		k.killWorker(name, afterPayment, true)
		node := k.Nodes()[i]
		node.Kill()
		node.Binary = binary
		must(t, node.Start())
		must(t, k.AwaitFormed(t.Context()))
		k.programs[name] = current[name]
		k.killWorker(name, afterSave, true)
	}
	k.checkOrders()
	k.checkSchedule()
}
