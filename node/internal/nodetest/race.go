package nodetest

import (
	"runtime/debug"
	"slices"
	"testing"
)

// SkipUnderRace skips a test that would take many minutes with the race detector.
func SkipUnderRace(t *testing.T) {
	t.Helper()
	build, ok := debug.ReadBuildInfo()
	if ok && slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("too slow for the race detector") // the integration tier runs it without
	}
}
