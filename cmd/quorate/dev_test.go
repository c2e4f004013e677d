//go:build e2e

package main

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"
)

// readyWatcher collects the output of quorate dev, and calls stop once the cluster is ready.
type readyWatcher struct {
	text string
	stop func()
}

func (w *readyWatcher) Write(p []byte) (int, error) {
	w.text += string(p)
	if strings.HasPrefix(string(p), "ready:") {
		w.stop()
	}
	return len(p), nil
}

func TestDevPrintsConsoleAndStopsQuietly(t *testing.T) {
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	seen := &readyWatcher{stop: stop}
	out := &lockedWriter{w: seen}
	dev := devCmd{Nodes: 3, DataDir: t.TempDir(), logFlags: logFlags{LogLevel: "info"}}
	err := dev.Run(ctx, console{out: out, err: out})
	want := regexp.MustCompile(`(?s)\nconsole: http://127\.0\.0\.1:\d+/ui/\n.*Ctrl-C\n$`)
	if err != nil || !want.MatchString(seen.text) {
		t.Errorf("got error %v and this output, want a match of %s:\n%s", err, want, seen.text)
	}
}

func TestDevReportsAPortInUse(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	port := other.Addr().(*net.TCPAddr).Port
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var warnings strings.Builder
	dev := devCmd{Nodes: 1, APIPort: uint16(port), DataDir: t.TempDir(), logFlags: logFlags{LogLevel: "error"}}
	err = dev.Run(ctx, console{out: &readyWatcher{stop: stop}, err: &lockedWriter{w: &warnings}})
	want := fmt.Sprintf("port %d is in use", port)
	if err != nil || !strings.Contains(warnings.String(), want) {
		t.Errorf("got error %v and the warnings %q, want %q", err, &warnings, want)
	}
}
