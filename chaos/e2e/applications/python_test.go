package applications

import (
	"flag"
	"testing"
)

var frameworkPython = flag.String("python", "", "path of a Python that has the package openai-agents")

func TestPythonSteps(t *testing.T) {
	t.Parallel()
	runPythonTests(t, findPython(t), "test_steps")
}

func TestPythonFrameworks(t *testing.T) {
	if *frameworkPython == "" {
		t.Skip("needs -python PATH") // the interop stage of CI installs the packages
	}
	runPythonTests(t, *frameworkPython, "test_frameworks")
}

func runPythonTests(t *testing.T, python, module string) {
	env := startCluster(t, "--auto-approve", "pay:*").environment(t, "default")
	run(t, "../../../node/client/python/tests", env, python, "-m", "unittest", module)
}
