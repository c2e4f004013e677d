//go:build e2e

package applications

import (
	"os"
	"regexp"
	"testing"
)

// movedTypeScriptModules gives the current path of each private module that released tests import. Up to 0.4.0, the SDK
// had no folders.
var movedTypeScriptModules = map[string]string{
	"attempt":       "tasks/attempt",
	"cleanup":       "worker/cleanup",
	"cluster":       "transport/cluster",
	"code":          "introspection/source-text",
	"config":        "core/config",
	"context":       "worker/context",
	"decode":        "core/decode",
	"dial":          "transport/dial",
	"error-text":    "core/error-text",
	"errors":        "core/errors",
	"events":        "tasks/events",
	"forward-proxy": "transport/forward-proxy",
	"frame":         "steps/frame",
	"handlers":      "worker/handlers",
	"history":       "steps/history",
	"identity":      "steps/identity",
	"limits":        "tasks/limits",
	"memory":        "memory/cluster",
	"middleware":    "steps/middleware",
	"names":         "steps/names",
	"options":       "core/options",
	"outage":        "transport/outage",
	"outcome":       "tasks/outcome",
	"proxy":         "proxy/deferral",
	"races":         "introspection/races",
	"renewer":       "worker/renewer",
	"session":       "worker/session",
	"steps":         "steps/steps",
	"submission":    "tasks/submission",
	"timers":        "core/timers",
	"tls":           "transport/tls",
}

var flatTypeScriptModule = regexp.MustCompile(`"\.\./dist/([a-z-]+)\.js"`)

// renamePrivateTypeScriptModules updates the imports of the tests in a release's copy of the TypeScript SDK.
func renamePrivateTypeScriptModules(t *testing.T, project string) {
	for _, file := range filesOf(t, project+"/test/*.mjs") {
		source, err := os.ReadFile(file)
		must(t, err)
		renamed := flatTypeScriptModule.ReplaceAllStringFunc(string(source), func(specifier string) string {
			if current, moved := movedTypeScriptModules[flatTypeScriptModule.FindStringSubmatch(specifier)[1]]; moved {
				return `"../dist/` + current + `.js"`
			}
			return specifier
		})
		must(t, os.WriteFile(file, []byte(renamed), 0o600))
	}
}
