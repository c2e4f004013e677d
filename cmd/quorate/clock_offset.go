package main

import (
	"os"
	"strings"
	"time"
)

// offsetClock returns the system clock plus the duration in a file, or nil without a path. It reads the file
// each time, so that a chaos run can set a running node's clock. A missing or invalid file means no offset.
func offsetClock(path string) func() time.Time {
	if path == "" {
		return nil
	}
	return func() time.Time {
		text, _ := os.ReadFile(path)
		offset, _ := time.ParseDuration(strings.TrimSpace(string(text)))
		return time.Now().Add(offset).Round(0) // without the monotonic reading, like a clock that was set
	}
}
