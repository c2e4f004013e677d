//go:build e2e

package sites

import (
	"testing"

	"github.com/quorate/quorate/chaos/internal/releases"
	"github.com/quorate/quorate/ledger"
)

// TestUpgradeFromOlderReleases repeats [TestUpgradeInAnyOrder] for each release before the latest that has links.
func TestUpgradeFromOlderReleases(t *testing.T) {
	if testing.Short() {
		t.Skip("builds older releases")
	}
	latest := *releasedFlag
	defer func() { *releasedFlag = latest }()
	for _, release := range releases.All[:len(releases.All)-1] {
		if release.Format >= ledger.Format6 {
			*releasedFlag = release.Binary(t)
			t.Run(release.Commit, TestUpgradeInAnyOrder)
		}
	}
}
