package node

import (
	"runtime/debug"
	"testing"
)

func TestVersionOfEachKindOfBuild(t *testing.T) {
	const plain, pseudo = "v" + sourceVersion, "v0.0.0-20261228101500-0123456789ab"
	built := func(version string) *debug.BuildInfo {
		return &debug.BuildInfo{Main: debug.Module{Path: modulePath, Version: version}}
	}
	embedding := func(version string, replacement *debug.Module) *debug.BuildInfo {
		return &debug.BuildInfo{
			Main: debug.Module{Path: "example.org/host", Version: version},
			Deps: []*debug.Module{{Path: modulePath, Version: pseudo, Replace: replacement}},
		}
	}
	for name, tc := range map[string]struct {
		info *debug.BuildInfo
		want string
	}{
		"no build information":      {nil, plain},
		"-buildvcs=false":           {built("(devel)"), plain},
		"commit":                    {built(pseudo), plain + "+0123456789ab"},
		"uncommitted changes":       {built(pseudo + "+dirty"), plain + "+0123456789ab.dirty"},
		"commit after a tag":        {built("v0.1.1-0.20261228101500-0123456789ab"), plain + "+0123456789ab"},
		"tag":                       {built("v0.2.0-rc.1"), "v0.2.0-rc.1"},
		"host with a version":       {embedding("v7.0.0", nil), "v7.0.0"},
		"host without a version":    {embedding("(devel)", nil), plain + "+0123456789ab"},
		"host with a local replace": {embedding("(devel)", &debug.Module{Path: "../quorate", Version: "(devel)"}), plain},
	} {
		if got := versionOf(tc.info); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}
