//go:build e2e

package applications

import (
	"flag"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// conda-forge cannot install LangGraph beside openai-agents.
var langGraphPython = flag.String("langgraph-python", "", "path of a Python that has the package langgraph")

func TestPythonAgents(t *testing.T) {
	if *frameworkPython == "" {
		t.Skip("needs -python PATH") // the python stage of CI installs the packages
	}
	t.Parallel()
	released := releasedPythonSDKs(t)
	// The tests with worker processes mostly wait, so the others run beside them.
	for name, pattern := range map[string]string{"workers": "test_agents_w*.py", "memory": "test_agents_[!w]*.py"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runAdapterTests(t, *frameworkPython, pattern, released)
		})
	}
}

func TestPythonLangGraph(t *testing.T) {
	if *langGraphPython == "" {
		t.Skip("needs -langgraph-python PATH") // the python stage of CI installs the packages
	}
	t.Parallel()
	runAdapterTests(t, *langGraphPython, "test_langgraph*.py", "LANGSMITH_TRACING=false", releasedPythonSDKs(t))
}

// TestPythonToolWaits runs programs whose tool calls the proxy refuses. Their tests set budgets and approve calls.
func TestPythonToolWaits(t *testing.T) {
	t.Parallel()
	suites := []struct {
		name, python string
		modules      []string
	}{
		{"locks", *frameworkPython, []string{"test_tool_locks"}},
		{"siblings", *frameworkPython, []string{"test_tool_siblings"}},
		{"agents", *frameworkPython, []string{"test_tool_waits_agents", "test_tool_waits_guide"}},
		{"langgraph", *langGraphPython, []string{"test_tool_waits_langgraph"}},
	}
	for _, suite := range suites {
		t.Run(suite.name, func(t *testing.T) {
			if suite.python == "" {
				t.Skip("needs -python PATH and -langgraph-python PATH") // the python stage of CI installs the packages
			}
			t.Parallel()
			binary := currentBinary(t)
			c := startClusterOf(t, binary)
			admin, err := c.admin.CreateToken(t.Context(), api.NewToken{Name: "tests", Roles: []string{"admin"}})
			must(t, err)
			env := append(c.environment(t, "default"), "QUORATE_BINARY="+binary, "QUORATE_ADMIN_TOKEN="+admin.Token, "LANGSMITH_TRACING=false")
			run(t, pythonTests+"/frameworks", env, append([]string{suite.python, "-m", "unittest"}, suite.modules...)...)
		})
	}
}

// releasedPythonSDKs returns the variable that lists the directories of the released SDKs with adapters.
func releasedPythonSDKs(t *testing.T) string {
	var sdks []string
	for _, release := range sdkReleases {
		if release.Format >= ledger.Format5 {
			sdks = append(sdks, filepath.Join(release.Source(t), "node/client/python"))
		}
	}
	return "QUORATE_RELEASED_SDKS=" + strings.Join(sdks, string(filepath.ListSeparator))
}

func runAdapterTests(t *testing.T, python, pattern string, variables ...string) {
	env := startClusterOf(t, currentBinary(t), "--auto-approve", "pay:*").environment(t, "default")
	run(t, pythonTests+"/frameworks", append(env, variables...), python, "-m", "unittest", "discover", "-p", pattern)
}
