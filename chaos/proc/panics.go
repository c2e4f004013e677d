package proc

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
)

// ContainedPanics returns an error with the first contained panic in each node's log, or nil. A node keeps serving
// after such a panic, so the results of a workload need not show it.
func (c *Cluster) ContainedPanics() error {
	var found []error
	for _, n := range c.nodes {
		log, _ := os.ReadFile(n.Log()) // a node that never started has none
		for line := range bytes.Lines(log) {
			if bytes.Contains(line, []byte("contained a panic")) {
				found = append(found, fmt.Errorf("node %s: %s", n.ID, bytes.TrimSpace(line)))
				break
			}
		}
	}
	return errors.Join(found...)
}

// failTestAfterPanic fails a test of this module if a node has contained a panic.
func (c *Cluster) failTestAfterPanic() {
	info, ok := debug.ReadBuildInfo()
	if !ok || !strings.HasPrefix(info.Path, "github.com/quorate/quorate/") || !strings.HasSuffix(info.Path, ".test") {
		return
	}
	if err := c.ContainedPanics(); err != nil {
		panic(err)
	}
}
