//go:build e2e && unix

package docs

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// readmeSteps returns the commands of the README's first task and workflow, which have the syntax of a tutorial.
func readmeSteps(t *testing.T) []step {
	page, err := os.ReadFile("../README.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Your first task\n")
	section, _, _ = strings.Cut(section, "\n## Run a cluster\n")
	steps, err := parse(section)
	must(t, err)
	return steps
}

// TestTourAfterReadme runs the pages in the order in which they are read. The tour reuses the
// README's cluster, so it must work beside the agents and tasks that the README leaves there.
func TestTourAfterReadme(t *testing.T) {
	tour := slices.DeleteFunc(tourSteps(t), func(st step) bool { return st.name == "dev" })
	steps := slices.Concat(readmeSteps(t), tour)
	if *binary == "" {
		t.Skip("needs -quorate") // the stage tour of .ci/run builds the binary and passes it
	}
	s := newSession(t, "readme")

	// The README relies on the default address. The session has a free port in its place.
	address := s.env[slices.IndexFunc(s.env, func(v string) bool { return strings.HasPrefix(v, "QUORATE_API=") })]
	_, port, _ := strings.Cut(address, ":")
	steps[0].command += " --api-port " + port

	// The reader has not installed the binary.
	installed := filepath.Join(filepath.Dir(s.dir), "bin")
	must(t, os.Rename(installed, filepath.Join(s.dir, "bin")))

	// The workflow imports the Python SDK from the clone.
	must(t, os.Symlink(filepath.Join(filepath.Dir(s.dir), "quorate", "node"), filepath.Join(s.dir, "node")))
	must(t, s.run(steps))
}
