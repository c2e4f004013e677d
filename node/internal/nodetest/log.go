package nodetest

import (
	"os"
	"strings"
	"sync"
)

// failureLogLines is how much of the log a failed test prints.
const failureLogLines = 150

// logBuffer collects the log of all nodes, one record per Write.
type logBuffer struct {
	mu    sync.Mutex
	lines []string
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(b))
	if os.Getenv("NODETEST_LOG") != "" {
		return os.Stderr.Write(b)
	}
	return len(b), nil
}

func (l *logBuffer) tail(lines int) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.lines[max(len(l.lines)-lines, 0):], "")
}
