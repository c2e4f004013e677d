//go:build e2e

package workertest_test

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// The Python worker's equivalent is in python/tests/test_host_suspend.py.
func TestTypeScriptHostSuspend(t *testing.T) { runTypeScriptTests(t, "testdata/host-suspend.mjs") }

// A suspend can also delay a hello beyond the node's timeout.
func TestTypeScriptLateHello(t *testing.T) { runTypeScriptTests(t, "testdata/late-hello.mjs") }

func runTypeScriptTests(t *testing.T, file string) {
	t.Parallel()
	command := typescriptCommand(t)
	compiled := filepath.Dir(command[len(command)-1])
	if out, err := exec.CommandContext(t.Context(), "node", file, compiled).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
