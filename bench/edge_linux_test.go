//go:build e2e

package bench

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEdge(t *testing.T) {
	t.Parallel()
	r, err := Edge(t.Context(), EdgeConfig{Binary: executable(t), Duration: edgeTaskInterval, NetworkProfile: "lan"})
	if err != nil {
		t.Fatal(err)
	}
	if r.Tasks != 1 || r.ResumeSeconds <= 0 || r.TrafficMB <= 0 || r.ProgramMB < 10 || r.OwnMiB <= 0 || r.RSSMiB <= r.OwnMiB || r.DeviceKB != nil && *r.DeviceKB < 1 {
		t.Errorf("%+v", r)
	}
}

func TestEdgeRejectsAProgramThatExits(t *testing.T) {
	t.Parallel()
	program := filepath.Join(t.TempDir(), "program")
	if err := os.WriteFile(program, []byte("#!/bin/sh\necho no disk\nexit 3\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	_, err := Edge(t.Context(), EdgeConfig{Binary: executable(t), Program: program})
	if err == nil || !strings.Contains(err.Error(), "exit status 3: no disk") {
		t.Error(err)
	}
}
