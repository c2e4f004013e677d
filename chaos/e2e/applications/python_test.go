package applications

import (
	"flag"
	"testing"
)

var frameworkPython = flag.String("python", "", "path of a Python that has the package openai-agents")

func TestPythonSteps(t *testing.T) {
	t.Parallel()
	runPythonTests(t, findPython(t), "test_steps", "test_replay", "test_runner", "test_values", "test_history", "test_order", "test_strict")
}

func TestPythonFrameworks(t *testing.T) {
	if *frameworkPython == "" {
		t.Skip("needs -python PATH") // the interop stage of CI installs the packages
	}
	runPythonTests(t, *frameworkPython, "test_frameworks")
}

func runPythonTests(t *testing.T, python string, modules ...string) {
	env := startCluster(t, "--auto-approve", "pay:*").environment(t, "default")
	run(t, "../../../node/client/python/tests", env, append([]string{python, "-m", "unittest"}, modules...)...)
}
