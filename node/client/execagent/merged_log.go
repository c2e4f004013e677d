package execagent

import (
	"bytes"
	"io"
	"sync"

	"github.com/quorate/quorate/node/api"
)

const (
	maxPartialLineBytes = 16 << 10            // of standard output that waits for the end of its line
	reservedStderrBytes = api.MaxLogBytes / 2 // of the task log
)

const repeatedStderrHeading = "\n--- standard error, repeated ---\n"

// mergedLog writes a command's two streams to one log, which keeps only its last [api.MaxLogBytes].
//
// Standard output must not damage the diagnostics on standard error. It arrives in blocks, so only its whole lines are
// passed on. A large result displaces everything before it, so the end of standard error is then repeated.
type mergedLog struct {
	mu      sync.Mutex // guards all fields; each stream has its own goroutine
	log     io.Writer  // never fails
	partial []byte     // the unfinished line of standard output
	stderr  tail

	stdoutBytes, stderrBytes int64 // logged since standard error began
}

func newMergedLog(log io.Writer) *mergedLog {
	return &mergedLog{log: log, stderr: tail{limit: reservedStderrBytes}}
}

// writerFunc adapts a function that cannot fail to io.Writer.
type writerFunc func([]byte)

// Write implements io.Writer.
func (f writerFunc) Write(p []byte) (int, error) {
	f(p)
	return len(p), nil
}

func (m *mergedLog) writeStdout(p []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.partial = append(m.partial, p...)
	whole := bytes.LastIndexAny(m.partial, "\r\n") + 1
	if len(m.partial)-whole > maxPartialLineBytes {
		whole = len(m.partial)
	}
	m.flush(whole)
}

func (m *mergedLog) writeStderr(p []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stderrBytes += int64(len(p))
	_, _ = io.MultiWriter(&m.stderr, m.log).Write(p) // neither fails
}

// flush logs the first n bytes of m.partial. Call with the lock held.
func (m *mergedLog) flush(n int) {
	if n == 0 {
		return
	}
	if m.stderrBytes > 0 {
		m.stdoutBytes += int64(n)
	}
	_, _ = m.log.Write(m.partial[:n]) // it never fails
	m.partial = append(m.partial[:0], m.partial[n:]...)
}

// finish completes the log after the command has exited.
func (m *mergedLog) finish() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.flush(len(m.partial))
	overflowed := m.stdoutBytes+m.stderrBytes > api.MaxLogBytes
	if overflowed && m.stdoutBytes > api.MaxLogBytes-reservedStderrBytes {
		_, _ = m.log.Write(append([]byte(repeatedStderrHeading), m.stderr.buf...)) // it never fails
	}
}
