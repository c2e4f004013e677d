//go:build e2e && unix

package docs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// tourSteps returns the commands of start/layers.md. The page has the syntax of a tutorial, without its heading.
func tourSteps(t *testing.T) []step {
	page, err := Pages.ReadFile("start/layers.md")
	must(t, err)
	steps, err := parse(string(page))
	must(t, err)
	return steps
}

// TestTour runs the tour of the layers, and compares the output with the page.
func TestTour(t *testing.T) {
	steps := tourSteps(t)
	if *binary == "" {
		t.Skip("needs -quorate") // the stage tour of .ci/run builds the binary and passes it
	}
	s := newSession(t, "tour")

	// The reader starts in a clone with bin/quorate, and has not installed the binary.
	installed := filepath.Join(filepath.Dir(s.dir), "bin", "quorate")
	must(t, os.Mkdir(filepath.Join(s.dir, "bin"), 0o700))
	must(t, os.Rename(installed, filepath.Join(s.dir, "bin", "quorate")))
	for i := range steps {
		if strings.HasPrefix(steps[i].command, "bin/quorate dev") {
			steps[i].command += " --api-port 0" // keeps the cluster off the default port
		}
	}
	must(t, s.run(steps))
}
