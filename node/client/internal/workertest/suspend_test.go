//go:build e2e

package workertest_test

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// The Python worker's equivalent is in python/tests/test_host_suspend.py.
func TestTypeScriptHostSuspend(t *testing.T) {
	t.Parallel()
	command := typescriptCommand(t)
	compiled := filepath.Dir(command[len(command)-1])
	if out, err := exec.CommandContext(t.Context(), "node", "testdata/host-suspend.mjs", compiled).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
