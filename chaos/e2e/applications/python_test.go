//go:build e2e

package applications

import (
	"flag"
	"testing"
)

var frameworkPython = flag.String("python", "", "path of a Python that has the package openai-agents")

const pythonTests = checkout + "/node/client/python/tests"

func TestPythonSteps(t *testing.T) {
	t.Parallel()
	runPythonSuite(t, currentBinary(t), pythonTests)
}

func TestPythonFrameworks(t *testing.T) {
	if *frameworkPython == "" {
		t.Skip("needs -python PATH") // the python stage of CI installs the packages
	}
	runPythonTests(t, *frameworkPython, currentBinary(t), pythonTests, "test_frameworks")
}

func runPythonTests(t *testing.T, python, binary, dir string, modules ...string) {
	env := startClusterOf(t, binary, "--auto-approve", "pay:*").environment(t, "default")
	run(t, dir, env, append([]string{python, "-m", "unittest"}, modules...)...)
}
