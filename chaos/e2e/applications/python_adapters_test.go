//go:build e2e

package applications

import (
	"flag"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger"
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
