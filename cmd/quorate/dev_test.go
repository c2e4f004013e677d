package main

import (
	"context"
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
