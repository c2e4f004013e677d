//go:build e2e

package main

import (
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
)

func TestCluster(t *testing.T) {
	t.Parallel()
	testscript.Run(t, testscript.Params{Dir: "testdata/cluster", Cmds: commands, RequireExplicitExec: true, Setup: clean})
}
