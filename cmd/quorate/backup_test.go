package main

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/node/backup"
)

func TestInconsistentBackupWarningEndsItsLine(t *testing.T) {
	var out strings.Builder
	printManifest(console{out: &out}, backup.Manifest{})
	if !strings.HasSuffix(out.String(), "after a restore\n") {
		t.Errorf("got %q, want the warning and a line break at its end", out.String())
	}
}
