//go:build e2e

package e2etest_test

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

var conformance = flag.String("conformance", "", "directory in which npm installed @modelcontextprotocol/conformance and @modelcontextprotocol/inspector")

// The server passes the scenarios of the public conformance suite that need no predefined tools.
func TestMCPConformance(t *testing.T) {
	if *conformance == "" {
		t.Skip("needs Node.js 26 and the conformance suite; .ci/run passes -conformance") // not every machine has npm
	}
	c := realtime.Start(t, 1, realtime.Single)
	bin := filepath.Join(*conformance, "node_modules")
	for _, scenario := range []string{"tools-list", "caching", "dns-rebinding-protection", "http-header-validation", "ping",
		"server-initialize", "resources-list", "sep-2164-resource-not-found"} {
		t.Run(scenario, func(t *testing.T) {
			out, err := exec.CommandContext(t.Context(), "node", filepath.Join(bin, ".bin", "conformance"),
				"server", "--url", "http://"+c.Nodes[0].APIAddr()+"/mcp", "--scenario", scenario).CombinedOutput()
			if err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

// The official inspector accepts the tools in strict mode, and the resources, in both protocol
// versions.
func TestMCPInspector(t *testing.T) {
	bin := filepath.Join(*conformance, "node_modules")
	inspector := filepath.Join(bin, ".bin", "mcp-inspector")
	if _, err := os.Stat(inspector); *conformance == "" || err != nil {
		t.Skip("needs Node.js 26 and the MCP inspector; .ci/run passes -conformance") // not every machine has npm
	}
	c := realtime.Start(t, 1, realtime.Single)
	for _, args := range [][]string{{"tools/list", "--strict"}, {"resources/list"}, {"tools/list", "--strict", "--protocol-era", "modern"}, {"resources/templates/list", "--protocol-era", "modern"}} {
		args = append([]string{inspector, "--cli", "--transport", "http", "--server-url", "http://" + c.Nodes[0].APIAddr() + "/mcp", "--format", "json", "--method"}, args...)
		out, err := exec.CommandContext(t.Context(), "node", args...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), `"description"`) {
			t.Errorf("%v: %v\n%s", args, err, out)
		}
	}
}
