//go:build e2e

package main

import (
	"context"
	"strings"
	"testing"
	"time"
)

func TestDevSaysWhenItDeletesItsData(t *testing.T) {
	for _, dir := range []string{"", t.TempDir()} {
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		seen := &readyWatcher{stop: stop}
		out := &lockedWriter{w: seen}
		dev := devCmd{Nodes: 1, DataDir: dir, logFlags: logFlags{LogLevel: "error"}}
		var stderr strings.Builder // scripts read the lines of standard output
		err := dev.Run(ctx, console{out: out, err: &lockedWriter{w: &stderr}})
		stop()
		warned := strings.Contains(stderr.String(), "deleted on exit; to keep the queue, pass --data-dir")
		if want := dir == ""; err != nil || warned != want {
			t.Errorf("--data-dir %q: got error %v and warning %t, want warning %t:\n%s", dir, err, warned, want, seen.text)
		}
	}
}
