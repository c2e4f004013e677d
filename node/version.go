package node

import (
	"regexp"
	"runtime/debug"
	"strings"
	"sync"
)

// sourceVersion is the version under which this source is released. The Python and TypeScript packages
// have the same one, and package/version.sh reads this line.
const sourceVersion = "0.6.0"

const modulePath = "github.com/quorate/quorate"

// version overrides the reported version if the linker sets it with -X.
var version string

// Version returns the version of this binary, such as v0.6.0. If Go recorded an untagged
// commit, it follows as build metadata: v0.6.0+0123456789ab, with ".dirty" for uncommitted changes.
// A program that embeds a node reports its own module version instead, if it has one.
func Version() string { return buildVersion() }

var buildVersion = sync.OnceValue(func() string {
	if version != "" {
		return version
	}
	info, _ := debug.ReadBuildInfo()
	return versionOf(info)
})

// pseudoVersion matches the version that Go derives from an untagged commit, and captures the commit.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})(\+dirty)?$`)

func versionOf(info *debug.BuildInfo) string {
	if info == nil {
		return "v" + sourceVersion
	}
	if info.Main.Path != modulePath && strings.HasPrefix(info.Main.Version, "v") {
		return info.Main.Version
	}
	recorded := moduleVersion(info)
	if match := pseudoVersion.FindStringSubmatch(recorded); match != nil {
		return "v" + sourceVersion + "+" + match[1] + strings.ReplaceAll(match[2], "+", ".")
	}
	if strings.HasPrefix(recorded, "v") {
		return recorded // a tag
	}
	return "v" + sourceVersion
}

// moduleVersion returns the version that Go recorded for this module, if any. In a program that embeds a
// node, this module is a dependency.
func moduleVersion(info *debug.BuildInfo) string {
	for _, module := range append([]*debug.Module{&info.Main}, info.Deps...) {
		if module.Path != modulePath {
			continue
		}
		if module.Replace != nil {
			return module.Replace.Version
		}
		return module.Version
	}
	return ""
}
